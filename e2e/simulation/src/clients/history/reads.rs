//! Reads the past of a diary. Every answer must agree with the acknowledged writes, and every refusal must have a cause.

mod by_time;

use super::diary::{Diary, Forget, State, covers, differences};
use super::limits::SLACK;
use super::writes::AUTHOR;
use super::{DIRECTORY, Program, Shared};
use crate::machine::WALL_CLOCK_MS;
use crate::nemesis::WrongClocks;
use crate::plan::{log_uniform, pick};
use crate::time::{self, Ms};
use crate::trace::{self, conditions, require};
use bytes::Bytes;
use dtkv_client::history::{HistoryOptions, Moment};
use dtkv_client::plan::Plan;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::key_state::{Gap, Kind};
use dtkv_client::v1::{Code, Edit, KeyChange, KeyState, ListChangesResponse};
use dtkv_client::{Consistency, Error, Group, ListOptions, Node};
use futures::TryStreamExt;
use std::time::UNIX_EPOCH;

const PAST: &str = "the past is as it was written";
const CHANGES: &str = "the history has every change once, with its author and reason";
const ERASED: &str = "a forgotten value never comes back";
const KEPT: &str = "the history keeps what its limits allow";
const WHOLE: &str = "a reader sees all of a write, or nothing";
pub(super) const REFUSALS: &str = "the history refuses only for a cause that holds";
/// A part of the refusal of a moment around which a leader had not measured or convinced the other clocks.
const UNCONFIRMED: &str = "no other node has confirmed";

/// A moment, and an index at which the diary had the same state.
type Known = (Moment, u64);

/// One read of a diary that has writes. The methods return `None` if a call has failed.
pub(super) struct Reader<'a> {
    program: &'a Program,
    group: Group,
    diary: &'a Shared<Diary>,
    root: String,
    /// When the read began. `last_index` and `forgets` are the diary's at that time.
    began: Ms,
    last_index: u64,
    forgets: Vec<Forget>,
}

pub(super) fn moment_at(at: Ms) -> Moment {
    Moment::Time(UNIX_EPOCH + time::ms(WALL_CLOCK_MS + at))
}

fn text(key: &[u8]) -> &str {
    str::from_utf8(key).unwrap_or_default()
}

fn recursive() -> ListOptions {
    ListOptions { recursive: true, ..ListOptions::default() }
}

/// The state that the permanent nodes at and below `root` make up. Adds the root itself, which a listing omits.
fn state_of(root: &str, nodes: &[Node]) -> State {
    let own = nodes.iter().filter(|node| !node.temp && covers(root, text(&node.key)));
    own.map(|node| (text(&node.key).to_owned(), node.value.clone()))
        .chain([(root.to_owned(), None)])
        .collect()
}

/// Reads all changes and the present of a diary, and some of its past. Repeats calls that fail.
pub(super) async fn read_whole(program: &Program, group: &Group, diary: &Shared<Diary>) {
    if diary.borrow().writes.is_empty() {
        return;
    }
    let reader = || Reader::new(program, group.clone(), diary);
    let root = diary.borrow().root.clone();
    let read = async || {
        reader().list_changes(&root, 0).await?;
        reader().list_present(Consistency::Linearizable).await?;
        reader().list().await?;
        reader().diff().await
    };
    while read().await.is_none() {
        time::sleep(500).await;
    }
}

impl<'a> Reader<'a> {
    pub fn new(program: &'a Program, group: Group, diary: &'a Shared<Diary>) -> Reader<'a> {
        let known = diary.borrow();
        let root = known.root.clone();
        let last_index = known.last_index();
        let forgets = known.forgets.clone();
        Reader { program, group, diary, root, began: time::now(), last_index, forgets }
    }

    fn clocks(&self) -> WrongClocks {
        self.program.records.wrong_clocks.get()
    }

    pub async fn read_any(&self) -> Option<()> {
        match rand::random_range(0..if self.clocks().were_exact() { 9 } else { 12 }) {
            9.. => self.list_near(&self.root, std::slice::from_ref(self.diary)).await,
            0..2 => self.get().await,
            2..4 => self.list().await,
            4 => self.diff().await,
            5 => self.list_changes(&self.root, pick(&mut rand::rng(), &[0, 100])).await,
            6 => self.list_changes(&self.any_key(), pick(&mut rand::rng(), &[0, 10])).await,
            7 => self.list_present(Consistency::Linearizable).await,
            _ => self.list_present(Consistency::Stale).await,
        }
    }

    /// The position of a write, mostly of a recent one.
    fn any_write(&self) -> usize {
        let writes = self.diary.borrow().writes.len();
        writes - log_uniform(&mut rand::rng(), 1, writes as u64) as usize
    }

    fn any_key(&self) -> String {
        let keys = Vec::from_iter(self.diary.borrow().writes[self.any_write()].state.keys().cloned());
        pick(&mut rand::rng(), &keys)
    }

    /// A time just after a write, and the index with that state. `None` if wrong clocks or the next write make the
    /// state at that time uncertain.
    fn time_after(&self, position: usize) -> Option<(Ms, u64)> {
        let diary = self.diary.borrow();
        let at = diary.writes[position].ended + SLACK + 1;
        let is_usable = at + 2 * SLACK < self.began && self.clocks().were_exact() && !diary.has_lapses;
        let index = diary.index_at(at)?;
        is_usable.then_some((at, index))
    }

    fn any_moment(&self) -> Known {
        let diary = self.diary.borrow();
        let position = self.any_write();
        let mut index = diary.writes[position].index;
        if let Some(next) = diary.writes.get(position + 1)
            && !diary.has_lapses
            && rand::random::<bool>()
        {
            index = next.index - 1;
        }
        match self.time_after(position) {
            Some((at, index)) if rand::random_bool(0.4) => (moment_at(at), index),
            _ => (Moment::Index(index), index),
        }
    }

    async fn get(&self) -> Option<()> {
        let key = self.any_key();
        let (moment, index) = self.any_moment();
        let found = self.group.get_at(&key, moment).await;
        let may_lack = self.diary.borrow().may_lack_any(&key, index);
        if let Some(node) = self.accept(&key, &[moment], may_lack, found).await? {
            self.check_key(&key, index, &node.map(|node| KeyState::new(node.value)).unwrap_or_default());
        }
        Some(())
    }

    async fn list(&self) -> Option<()> {
        let (moment, index) = self.any_moment();
        let limit = pick(&mut rand::rng(), &[0, 4]);
        let listing = self.group.list_all_at(&self.root, moment, ListOptions { limit, ..recursive() });
        let found = listing.try_collect::<Vec<_>>().await;
        let may_lack = self.diary.borrow().may_lack_any(&self.root, index);
        if let Some(nodes) = self.accept(&self.root, &[moment], may_lack, found).await? {
            self.check_listing(index, &nodes);
        }
        Some(())
    }

    /// Lists all partitions at one time.
    pub async fn list_across(&self, diaries: &[Shared<Diary>]) -> Option<()> {
        if !self.clocks().were_exact() {
            return self.list_near(DIRECTORY, diaries).await;
        }
        let (at, _) = self.time_after(self.any_write())?;
        let reader = |diary| Reader::new(self.program, self.group.clone(), diary);
        let readers = Vec::from_iter(diaries.iter().map(reader));
        let listing = self.group.list_all_at(DIRECTORY, moment_at(at), recursive());
        let found = listing.try_collect::<Vec<_>>().await;
        let may_lack = diaries.iter().map(|diary| diary.borrow()).any(|diary| match diary.index_at(at) {
            Some(index) => diary.may_lack_any(DIRECTORY, index),
            None => true,
        });
        let nodes = self.accept(DIRECTORY, &[moment_at(at)], may_lack, found).await??;
        for reader in readers {
            let index = reader.diary.borrow().index_at(at);
            index.filter(|index| *index > 0).inspect(|index| reader.check_listing(*index, &nodes));
        }
        trace::count(conditions::PAST_ACROSS_SHARDS);
        Some(())
    }

    async fn diff(&self) -> Option<()> {
        let (from, from_index) = self.any_moment();
        let (to, to_index) = self.any_moment();
        let found = self.group.diff(&self.root, from, to).try_collect::<Vec<_>>().await;
        if let Some(edits) = self.accept(&self.root, &[from, to], false, found).await? {
            self.check_edits(&self.root, [from_index, to_index], &edits);
        }
        Some(())
    }

    /// Plans a rollback to a random moment, for the writer of the diary. Also returns the index that the plan restores.
    pub async fn plan_rollback(&self, key: &str) -> Option<(Plan, u64)> {
        let (moment, index) = self.any_moment();
        let planned = self.group.plan_rollback(key, moment).await;
        let may_lack = self.diary.borrow().may_lack_any(key, index);
        let plan = self.accept(key, &[moment], may_lack, planned).await??;
        self.check_edits(key, [self.last_index, index], &Vec::from_iter(plan.changes().cloned()));
        Some((plan, index))
    }

    async fn list_present(&self, consistency: Consistency) -> Option<()> {
        let page = match self.group.clone().with_consistency(consistency).list(&self.root, recursive()).await
        {
            Err(error) if consistency == Consistency::Stale && error.code() == Some(Code::NotFound) => {
                return None;
            }
            listed => self.program.answered("a list of a diary", listed).ok()?,
        };
        let diary = self.diary.borrow();
        let found = state_of(&self.root, &page.nodes);
        let is_unsure =
            page.index > diary.last_index() && diary.unsure.iter().any(|write| *write.state == found);
        let wrong = differences(&diary.state_at(page.index), &found);
        require!(wrong.is_empty() || is_unsure, WHOLE, "at {}, these differ: {wrong:?}", page.index);
        Some(())
    }

    /// The changes, and the highest horizon of their pages.
    async fn all_changes(&self, key: &str, limit: u32) -> Result<(Vec<KeyChange>, u64), Error> {
        let options = HistoryOptions::default().recursive(key == self.root).limit(limit);
        let mut changes = Vec::new();
        let mut horizon = 0;
        let mut after = Bytes::new();
        loop {
            let page = self.group.history(key, options.clone().after(after)).await?;
            changes.extend(page.changes);
            horizon = horizon.max(page.horizon_index);
            after = page.continuation;
            if after.is_empty() {
                return Ok((changes, horizon));
            }
        }
    }

    /// Reads the changes of one key, or of all keys if `key` is the root.
    async fn list_changes(&self, key: &str, limit: u32) -> Option<()> {
        let found = self.all_changes(key, limit).await;
        let Some((changes, horizon)) = self.accept(key, &[], false, found).await? else { return Some(()) };
        self.check_horizon(horizon);
        changes.iter().for_each(|change| self.check_change(change));

        let diary = self.diary.borrow();
        let is_due = |index: u64| horizon < index && index <= self.last_index;
        let writes = diary.writes.iter().rev().filter(|write| is_due(write.index));
        let expected =
            writes.flat_map(|write| write.changed.iter().map(|changed| (write.index, &changed[..])));
        let expected = Vec::from_iter(expected.filter(|(_, changed)| key == self.root || *changed == key));
        let found = changes.iter().filter(|change| is_due(change.index));
        let found = Vec::from_iter(found.map(|change| (change.index, text(&change.key))));
        let same = expected.iter().zip(&found).take_while(|(expected, found)| expected == found).count();
        let expected = expected.get(same);
        let found = found.get(same);
        require!(
            expected == found,
            CHANGES,
            "{found:?} came instead of {expected:?}; the horizon is {horizon}"
        );
        Some(())
    }

    /// Classifies an answer: `Some(Some(_))` for a result, `Some(None)` for a refusal with a valid cause, and `None` if
    /// there is nothing to check.
    async fn accept<T>(
        &self,
        key: &str,
        moments: &[Moment],
        may_lack: bool,
        answer: Result<T, Error>,
    ) -> Option<Option<T>> {
        // A clock has been set during this read.
        if moments.iter().any(|moment| matches!(moment, Moment::Time(_))) && !self.clocks().were_exact() {
            return None;
        }
        match answer {
            Err(error) if error.reason() == Reason::NoHistory && may_lack => Some(None),
            Err(error) if error.reason() == Reason::NoHistory => {
                self.check_refusal(key, moments, &error).await.map(|()| None)
            }
            answer => self.program.answered("a read of the history", answer).ok().map(Some),
        }
    }

    /// Checks a refusal that no gap explains: the history must have been off or begin after one of the moments, or a
    /// fault must have kept a leader from confirming its clock. The horizon never moves back, so it can be read afterwards.
    async fn check_refusal(&self, key: &str, moments: &[Moment], refusal: &Error) -> Option<()> {
        if refusal.to_string().contains(UNCONFIRMED) {
            let calm_from =
                UNIX_EPOCH + time::ms(WALL_CLOCK_MS + self.program.records.disturbed.get().calm_from());
            let is_disturbed =
                moments.iter().any(|moment| matches!(moment, Moment::Time(at) if *at < calm_from));
            require!(is_disturbed, REFUSALS, "{key} at {moments:?}: {refusal}");
            return Some(());
        }
        let page = match self.group.history(key, HistoryOptions::default().keys_only(true).limit(1)).await {
            Err(error) if error.reason() == Reason::NoHistory => ListChangesResponse::default(),
            page => self.program.answered("a read of the horizon", page).ok()?,
        };
        self.check_horizon(page.horizon_index);
        let is_too_early = moments.iter().any(|moment| match moment {
            Moment::Index(index) => *index < page.horizon_index,
            Moment::Time(at) => *at < UNIX_EPOCH + time::ms(page.horizon_ms),
            _ => false,
        });
        let may_be_off = self.diary.borrow().limits.borrow().may_have_been_off(self.began);
        require!(is_too_early || may_be_off, REFUSALS, "{key} at {moments:?}: {refusal}");
        trace::count(if is_too_early { conditions::BEFORE_HORIZON } else { conditions::HISTORY_OFF });
        Some(())
    }

    fn check_horizon(&self, horizon: u64) {
        let diary = self.diary.borrow();
        let Some(dropped) = diary.writes_through(horizon).last() else { return };
        require!(
            diary.limits.borrow().may_have_dropped(dropped.began),
            KEPT,
            "the horizon {horizon} has passed {}, which began at {}",
            dropped.reason,
            time::show(dropped.began)
        );
    }

    fn check_key(&self, key: &str, index: u64, found: &KeyState) {
        let diary = self.diary.borrow();
        let is_right = match (diary.state_at(index).get(key), found.kind(), found.gap()) {
            (None, Kind::Absent, Gap::None) | (Some(None), Kind::Directory, Gap::None) => true,
            (Some(Some(value)), Kind::Value, Gap::None) => {
                require!(!diary.is_erased(key, index, &self.forgets), ERASED, "{key} at {index}");
                *value == found.value
            }
            (Some(Some(_)), Kind::Value, gap) => {
                trace::count(if gap == Gap::Forgotten {
                    conditions::VALUE_FORGOTTEN
                } else {
                    conditions::VALUE_TOO_LARGE
                });
                found.value.is_empty() && diary.may_lack(key, index, gap)
            }
            _ => false,
        };
        require!(is_right, PAST, "{key} at {index} was {:?}, not {found:?}", diary.state_at(index).get(key));
    }

    fn check_listing(&self, index: u64, nodes: &[Node]) {
        require!(nodes.is_sorted_by(|a, b| a.key < b.key), PAST, "{} at {index} is not sorted", self.root);
        let expected = self.diary.borrow().state_at(index);
        let found = state_of(&self.root, nodes);
        let wrong = differences(&expected, &found);
        require!(wrong.is_empty(), PAST, "in a listing at {index}, these differ: {wrong:?}");
        for (key, value) in found {
            self.check_key(&key, index, &KeyState::new(value));
        }
    }

    fn check_edits(&self, dir: &str, indexes: [u64; 2], edits: &[Edit]) {
        let [before, after] = indexes.map(|index| self.diary.borrow().state_at(index));
        let mut missing = differences(&before, &after);
        missing.retain(|key| covers(dir, key));
        for edit in edits {
            let key = text(&edit.key);
            let states = [&edit.before, &edit.after].map(|it| it.clone().unwrap_or_default());
            let has_gap = states.iter().any(|state| state.gap() != Gap::None);
            require!(missing.remove(key) || has_gap, PAST, "the diff of {indexes:?} has {edit:?}");
            indexes.iter().zip(&states).for_each(|(index, state)| self.check_key(key, *index, state));
        }
        require!(missing.is_empty(), PAST, "the diff of {indexes:?} lacks {missing:?}");
    }

    fn check_change(&self, change: &KeyChange) {
        let diary = self.diary.borrow();
        let key = text(&change.key);
        let index = change.index;
        let acknowledged = diary.writes_through(index).last().filter(|write| write.index == index);
        let unsure: &[_] = if index > diary.last_index() { &diary.unsure[..] } else { &[] };
        // A write that was under way when the history was turned on has no author.
        let is_by_author = change.author.as_ref().is_some_and(|author| author.name == AUTHOR);
        let write = acknowledged.into_iter().chain(unsure).find(|write| {
            is_by_author && change.reason == write.reason
                || change.reason.is_empty() && diary.limits.borrow().may_have_been_off(write.began)
        });
        let Some(write) = write.filter(|write| write.changed.contains(key)) else {
            let reason = acknowledged.map(|write| &write.reason);
            return trace::violation(CHANGES, format!("{reason:?} has the index of {change:?}"));
        };
        let at = change.time_ms.saturating_sub(WALL_CLOCK_MS);
        let clocks = self.clocks();
        let slack = if clocks.were_exact() { SLACK } else { SLACK + clocks.tolerance() };
        let is_in_time = write.began <= at + slack && at <= write.ended.saturating_add(slack);
        // A listing reflects the correction of a clock only once an entry has recorded it, which each later write does.
        let last_began = diary.writes_through(self.last_index).last().map_or(0, |last| last.began);
        let is_estimate = !clocks.are_corrected_at(last_began) || clocks.may_affect(write.began, write.ended);
        require!(is_in_time || is_estimate, CHANGES, "{} has the time {at}", write.reason);
        if acknowledged.is_some() {
            self.check_key(key, index - 1, &change.before.clone().unwrap_or_default());
            self.check_key(key, index, &change.after.clone().unwrap_or_default());
        }
    }
}
