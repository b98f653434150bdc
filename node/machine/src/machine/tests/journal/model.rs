//! A model test: random operations on a keyspace that splits, trims and forgets, compared with a copy of its tree after
//! each entry. A read may be refused only for a reason that the test has caused, and must never be wrong.

use super::*;
use crate::journal::Paged;
use crate::machine::tests::shards::nodes;
use crate::machine::tests::splits::Growing;
use crate::tree::tests::steps::{Step, key, steps};
use dtkv_contract::key::{by_segment, covers, is_below, parent};
use dtkv_contract::keyspace::partition;
use dtkv_contract::plan::pack::Step as Edits;
use dtkv_contract::plan::{Plan, Refusal};
use dtkv_contract::v1::KeyState;
use dtkv_contract::v1::key_state::{self, Gap};
use dtkv_node_base::peer_v1::{Author, Authorship};
use prost::Message;

/// The permanent keys; None for a directory.
type Keys = BTreeMap<Bytes, Option<Bytes>>;

#[derive(Clone, Debug)]
struct Case {
    steps: Vec<Step>,
    dice: Vec<u8>,
    depth: u32,
    age_ms: u64,
    size_bytes: u64,
    refuses_unrecoverable: bool,
    /// The key whose old values are erased now and then.
    forgotten: Option<String>,
    /// The keys to read and to roll back.
    probes: Vec<String>,
}

fn cases() -> impl Strategy<Value = Case> {
    let ages = prop::sample::select(vec![LONG_MS, LONG_MS, 300]);
    let sizes = prop::sample::select(vec![1 << 20, 1 << 20, 4 << 10, 100]);
    let forgotten = prop::option::weighted(0.2, "[ab](\\.[ab])?");
    let probes = prop::collection::vec(key().prop_filter("valid", |key| is_valid(key)), 3);
    let dice = prop::collection::vec(any::<u8>(), 80);
    (steps(), dice, 0..=2_u32, ages, sizes, any::<bool>(), forgotten, probes).prop_map(
        |(steps, dice, depth, age_ms, size_bytes, refuses_unrecoverable, forgotten, probes)| Case {
            steps,
            dice,
            depth,
            age_ms,
            size_bytes,
            refuses_unrecoverable,
            forgotten,
            probes,
        },
    )
}

fn is_valid(key: &str) -> bool {
    dtkv_contract::limits::check_key_or_root(key.as_bytes()).is_ok()
}

struct World {
    case: Case,
    keyspace: Growing,
    /// The keys after each entry.
    copies: Vec<(Point, Keys)>,
}

impl World {
    fn after(case: Case) -> World {
        let mut first = shard(&map(case.depth, 1), 0);
        let Case { age_ms, size_bytes, .. } = case;
        let refuses_unrecoverable = Some(case.refuses_unrecoverable);
        change_limits(
            &mut first,
            at(1),
            NewLimits { age_ms, size_bytes, replaces: 0, refuses_unrecoverable },
        );
        let keyspace = Growing::new(case.depth, first);
        let mut world = World { case: case.clone(), keyspace, copies: vec![(at(1).point(), Keys::new())] };
        for (step, dice) in case.steps.iter().zip(case.dice) {
            // These times sometimes go back.
            let index = world.write(step.clock_ms, |tree| step.pack(tree));
            assert!(!(case.refuses_unrecoverable && world.has_lost_a_directory()));
            if let Some(key) = case.forgotten.as_ref().filter(|_| dice % 16 == 0) {
                let now_ms = world.last().0.time_ms;
                let at = ApplyContext { time_ms: now_ms, clock_ms: now_ms, ..at(index + 1) };
                world.keyspace.shards.iter_mut().for_each(|shard| forget(shard, at, key.as_bytes(), true));
            }
            // Several steps, so that some splits end.
            for offset in (5..8).filter(|_| case.depth > 0) {
                world.keyspace.advance(index + offset, dice.wrapping_mul(offset as u8));
            }
        }
        world
    }

    /// Applies an entry to every shard, which takes only its own keys. Its author is its index.
    fn write(&mut self, time_ms: u64, ops: impl Fn(&Tree) -> Vec<u8>) -> u64 {
        let last = self.last().0;
        let index = last.index + 10;
        let author = Author { reason: index.to_string(), ..Author::default() }.encode_to_vec().into();
        let authors = vec![Authorship { offset: 0, author }];
        for shard in &mut self.keyspace.shards {
            let level = shard.tree.shard().unwrap().level;
            shard.set_shard_note(Some(&ShardNote {
                level,
                authors: authors.clone(),
                ..ShardNote::default()
            }));
            let at = ApplyContext { time_ms, clock_ms: time_ms, ..at(index) };
            shard.apply(at, &ops(&shard.tree).into(), &mut EntryResult::default()).unwrap();
        }
        self.copies.push((Point { index, time_ms: time_ms.max(last.time_ms) }, self.keys(true)));
        index
    }

    fn last(&self) -> &(Point, Keys) {
        self.copies.last().unwrap()
    }

    /// The permanent keys in the partitions, or the others.
    fn keys(&self, are_permanent: bool) -> Keys {
        let all = Vec::from_iter(self.keyspace.shards.iter().flat_map(nodes));
        let is_permanent = |key: &[u8]| !all.iter().any(|it| (it.temp || it.lock) && covers(&it.key, key));
        let is_real = |key: &[u8]| partition::of(key, self.case.depth).is_some();
        let kept = all.iter().filter(|node| is_real(&node.key) && is_permanent(&node.key) == are_permanent);
        kept.map(|node| (node.key.clone(), node.value.clone())).collect()
    }

    /// All pages of all shards.
    fn read<T: Paged + Default>(
        &self,
        mut query: Query,
        page: impl Fn(&Machine, &Query) -> Result<Page<T>, Unreadable>,
    ) -> Result<Vec<T>, Unreadable> {
        let mut all = Vec::new();
        loop {
            let mut merged = Page::default();
            for shard in &self.keyspace.shards {
                merged = merged.merge(page(shard, &query)?, query.limit);
            }
            assert!(query.limit == 0 || merged.items.len() <= query.limit as usize);
            all.append(&mut merged.items);
            if merged.next.is_empty() {
                return Ok(all);
            }
            query.after = merged.next;
        }
    }

    /// Whether a journal lacks the contents of a removed directory.
    fn has_lost_a_directory(&self) -> bool {
        let changes = self.read(Query { recursive: true, ..Query::default() }, changes_page).unwrap();
        let mut states = changes.into_iter().filter_map(|change| change.before);
        states.any(|state| state.kind() == key_state::Kind::Directory && state.gap() == Gap::TooLarge)
    }

    fn may_have_gaps(&self) -> bool {
        self.case.forgotten.is_some() || self.case.size_bytes < 1 << 20
    }

    /// Unwraps the result of a read, or returns `None` for a justified refusal.
    fn answer<T>(&self, moment: Point, result: Result<T, Unreadable>) -> Option<T> {
        let is_within_age = moment.time_ms.saturating_add(self.case.age_ms) >= self.last().0.time_ms;
        match result {
            Ok(answer) => return Some(answer),
            Err(Unreadable::BeforeHorizon(horizon)) => {
                assert!(moment.index < horizon.index && (!is_within_age || self.case.size_bytes < 1 << 20));
            }
            Err(Unreadable::Gap(_)) => assert!(self.may_have_gaps()),
            Err(other) => panic!("{other:?}"),
        }
        None
    }

    /// Whether a state is that of a key in a copy, as far as the journal has it.
    fn agrees(&self, state: &Option<KeyState>, key: &[u8], copy: &Keys) -> bool {
        let state = state.as_ref().unwrap();
        let value = (state.kind() == key_state::Kind::Value).then(|| state.value.clone());
        let found = state.exists().then_some(value);
        match state.gap() {
            Gap::None => found.as_ref() == copy.get(key),
            _ => self.may_have_gaps(),
        }
    }

    fn check_listings(&self, (point, copy): &(Point, Keys), at: At, limit: u32) {
        for (key, recursive) in
            self.case.probes.iter().map(|key| (&key[..], limit.is_multiple_of(2))).chain([("", true)])
        {
            let query = Query { key: key.to_owned().into(), limit, recursive, ..Query::default() };
            let listed = self.read(query, |shard, query| list_page(shard, query, at));
            let Some(listed) = self.answer(*point, listed) else { continue };
            let is_listed =
                |it: &[u8]| is_below(it, key.as_bytes()) && (recursive || parent(it) == key.as_bytes());
            let mut expected = Vec::from_iter(copy.clone().into_iter().filter(|(it, _)| is_listed(it)));
            expected.sort_by(|a, b| by_segment(&a.0, &b.0));
            assert_eq!(
                Vec::from_iter(listed.into_iter().map(|node| (node.key, node.value))),
                expected,
                "{key} {at:?}"
            );
        }
    }

    fn check_gets(&self, (point, copy): &(Point, Keys)) {
        let keys =
            self.case.probes.iter().map(String::as_bytes).chain(self.last().1.keys().map(|key| &key[..]));
        for key in keys.filter(|key| !key.is_empty()) {
            let Some(partition) = partition::of(key, self.case.depth) else { continue };
            let home = self.keyspace.shards.iter().find(|shard| shard.tree.shard().unwrap().has(partition));
            if let Some(found) = self.answer(*point, get_at(home.unwrap(), key, At::Index(point.index))) {
                assert_eq!(found.map(|node| node.value).as_ref(), copy.get(key), "{key:?} at {point:?}");
            }
        }
    }

    fn diff(&self, key: &str, moments: [Moment; 2], limit: u32) -> Result<Vec<Edit>, Unreadable> {
        let query = Query { key: key.to_owned().into(), limit, recursive: true, ..Query::default() };
        self.read(query, |shard, query| diff_page(shard, query, moments))
    }

    fn check_diff(&self, from: &(Point, Keys), to: &(Point, Keys), limit: u32) {
        let diff = self.diff("", [from, to].map(|(point, _)| moment(At::Index(point.index))), limit);
        let Some(edits) = self.answer(if from.0.index < to.0.index { from.0 } else { to.0 }, diff) else {
            return;
        };
        for Edit { key, before, after } in &edits {
            assert!(
                self.agrees(before, key, &from.1) && self.agrees(after, key, &to.1),
                "{key:?} {before:?} {after:?}"
            );
            assert!(from.1.get(key) != to.1.get(key) || has_gap(before) || has_gap(after), "{key:?}");
        }
        let stands_for = |edit: &Edit, key: &[u8]| {
            edit.key == key || covers(&edit.key, key) && (has_gap(&edit.before) || has_gap(&edit.after))
        };
        for key in differences(&from.1, &to.1) {
            assert!(edits.iter().any(|edit| stands_for(edit, key)), "{key:?} is missing");
        }
    }

    fn check_changes(&self, key: &str, recursive: bool, limit: u32) {
        let query = Query { key: key.to_owned().into(), limit, recursive, ..Query::default() };
        let changes = self.read(query, changes_page).unwrap();
        assert!(changes.is_sorted_by(|a, b| a.position() < b.position()));
        let horizons = self.keyspace.shards.iter().map(|shard| shard.tree.past().horizon().unwrap().index);
        let horizon = horizons.max().unwrap();
        for ((_, before), (point, after)) in self.copies.iter().zip(&self.copies[1..]) {
            let own = Vec::from_iter(changes.iter().filter(|change| change.index == point.index));
            for change in &own {
                assert!(covers(key.as_bytes(), &change.key), "{change:?} is outside of {key}");
                assert_eq!((change.time_ms, &change.reason), (point.time_ms, &point.index.to_string()));
                assert!(self.agrees(&change.before, &change.key, before), "{change:?}");
                assert!(self.agrees(&change.after, &change.key, after), "{change:?}");
            }
            let is_asked = |it: &&Bytes| if recursive { covers(key.as_bytes(), it) } else { *it == key };
            for changed in differences(before, after).filter(is_asked).filter(|_| point.index > horizon) {
                // A directory can be removed as too large in an entry that has changed it before.
                let stands_for =
                    |it: &&KeyChange| it.key == changed || self.may_have_gaps() && covers(&it.key, changed);
                assert!(own.iter().any(stands_for), "{changed:?} at {point:?} is missing");
            }
        }
    }

    /// Returns whether all keys at and below this one are as they were.
    fn roll_back(&mut self, key: &str, (point, copy): (Point, Keys), limit: u32) -> bool {
        let edits = self.diff(key, [Moment::default(), moment(At::Index(point.index))], limit);
        let Some(edits) = self.answer(point, edits) else { return false };
        let plan = match Plan::new(edits, self.case.depth) {
            Err(Refusal::NoHistory(_)) if self.may_have_gaps() => return false,
            plan => plan.unwrap(),
        };
        let (last, before) = self.last().clone();
        let temporary = self.keys(false);
        // The key cannot come back below a value.
        if before.iter().any(|(above, value)| value.is_some() && is_below(key.as_bytes(), above)) {
            return false;
        }
        for edits in plan.step().ok().filter(|_| limit > 0).map_or_else(|| plan.batches(), |step| vec![step])
        {
            self.write(last.time_ms, |_| {
                frame(None, &[Op::new(Kind::Txn, b"", &Edits::new(&edits).unwrap().pack())])
            });
        }
        assert_eq!(self.keys(false), temporary);
        let now = &self.last().1;
        for wrong in differences(now, &copy).filter(|it| covers(key.as_bytes(), it)) {
            assert!(plan.left_alone().contains(wrong), "{wrong:?} after a rollback of {key:?} to {point:?}");
        }
        assert!(differences(now, &before).all(|it| covers(key.as_bytes(), it) || covers(it, key.as_bytes())));
        plan.left_alone().is_empty()
    }
}

fn has_gap(state: &Option<KeyState>) -> bool {
    state.as_ref().is_some_and(|state| state.gap() != Gap::None)
}

fn differences<'a>(one: &'a Keys, other: &'a Keys) -> impl Iterator<Item = &'a Bytes> {
    one.keys().chain(other.keys()).filter(|key| one.get(*key) != other.get(*key))
}

fn the_past_is_as_it_was(case: Case) -> Result<(), TestCaseError> {
    let mut world = World::after(case.clone());
    let picks = Vec::from_iter(
        case.dice.chunks(2).take(6).map(|dice| (usize::from(dice[0]), u32::from(dice[1] % 5))),
    );
    for ((pick, limit), (other, _)) in picks.iter().zip(picks.iter().rev()) {
        let [copy, other] = [pick, other].map(|number| &world.copies[number % world.copies.len()]);
        let same_time = world.copies.iter().rfind(|(point, _)| point.time_ms == copy.0.time_ms).unwrap();
        world.check_listings(copy, At::Index(copy.0.index), *limit);
        world.check_listings(same_time, At::TimeMs(copy.0.time_ms), *limit);
        world.check_gets(copy);
        world.check_diff(copy, other, *limit);
    }
    for (key, (pick, limit)) in case.probes.iter().map(String::as_str).chain([""]).zip(&picks) {
        world.check_changes(key, key.is_empty() || pick % 2 == 0, *limit);
        let present = world.last().clone();
        let earlier = world.copies[pick % world.copies.len()].clone();
        if world.roll_back(key, earlier, *limit) && pick % 3 == 0 {
            world.roll_back(key, present, *limit);
        }
    }
    Ok(())
}

/// One replica writes checkpoints in pieces and restarts; the other one detaches every directory that is removed.
fn replicas_agree(case: Case) -> Result<(), TestCaseError> {
    let [mut one, mut other] = [(); 2].map(|()| recording(case.age_ms, case.size_bytes));
    other.tree.limit_events(0);
    let mut disk = Disk::default();
    let mut frozen = None;
    for ((index, step), dice) in (10..).step_by(2).zip(&case.steps).zip(case.dice) {
        for machine in [&mut one, &mut other] {
            // The wall clock jumps back and forth.
            let time_ms = step.clock_ms + u64::from(dice / 200) * 3_600_000;
            let at = ApplyContext { time_ms, clock_ms: step.clock_ms, ..at(index) };
            machine.set_term(index / 16);
            machine.set_time_unconfirmed(dice % 5 == 0);
            machine.apply(at, &step.pack(&machine.tree).into(), &mut EntryResult::default()).unwrap();
            if let Some(key) = case.forgotten.as_ref().filter(|_| dice % 4 == 0) {
                forget(machine, ApplyContext { index: index + 1, ..at }, key.as_bytes(), true);
            }
        }
        prop_assert_eq!(one.digest(), other.digest());
        prop_assert!(one.tree.journal().bytes() <= case.size_bytes);
        if frozen.is_none() || dice % 8 == 0 {
            one.freeze_dirty();
            frozen = Some(one.digest());
        }
        let mut changes = Changes::default();
        let is_drained = one.drain_frozen(usize::from(dice % 3), &mut changes);
        disk.write(changes);
        if let Some(digest) = frozen.take_if(|_| is_drained) {
            let walked = walk_records(&mut disk).unwrap();
            prop_assert_eq!((walked.digest, walked.tally, disk.tally()), (digest, one.tally(), one.tally()));
            if digest == one.digest() {
                one = disk.restore(Bounds::default());
            }
        }
    }
    Ok(())
}

proptest! {
    #[test]
    fn reads_diffs_and_rollbacks_agree_with_copies_of_the_tree(case in cases()) {
        the_past_is_as_it_was(case)?;
    }

    #[test]
    fn the_journal_is_the_same_on_every_replica_and_after_a_restart(case in cases()) {
        replicas_agree(case)?;
    }
}

#[test]
fn a_journal_that_misses_changes_is_found() {
    for mistake in [Mistake::RemovedContentsNotRecorded, Mistake::JournalNotCopied] {
        assert_found(|| mistake.plant(), &cases(), the_past_is_as_it_was);
    }
    assert_found(|| Mistake::JournalNotSaved.plant(), &cases(), replicas_agree);
}
