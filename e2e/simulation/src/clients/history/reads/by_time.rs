//! Reads by timestamp after a wall clock has been wrong. An answer must be right within the tolerance, and only the
//! moments that the wrong clock may have affected may be refused.

use super::{Diary, REFUSALS, Reader, SLACK, Shared, State, moment_at, recursive, state_of};
use crate::time::{self, Ms};
use crate::trace::{self, conditions, require};
use dtkv_client::history::CLOCK_TOLERANCE_MS;
use dtkv_client::v1::Code;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Error, Node};
use futures::TryStreamExt;
use std::rc::Rc;

const NEAR: &str = "a read by time is right within the tolerance";
/// A part of the refusal of a moment whose state is uncertain.
const MISDATED: &str = "a clock was wrong";

/// The states that a diary may have had between two times, each with its index.
fn states_between(diary: &Diary, from: Ms, to: Ms) -> Vec<(u64, Rc<State>)> {
    let ended = diary.writes.partition_point(|write| write.ended < from);
    let index = diary.writes[..ended].last().map_or(0, |write| write.index);
    let later = diary.writes[ended..].iter().chain(&diary.unsure).filter(|write| write.began <= to);
    later.map(|write| (write.index, write.state.clone())).chain([(index, diary.state_at(index))]).collect()
}

impl Reader<'_> {
    /// Lists a directory that contains these diaries, at a time soon after a write.
    pub(super) async fn list_near(&self, dir: &str, diaries: &[Shared<Diary>]) -> Option<()> {
        let at =
            self.diary.borrow().writes[self.any_write()].ended + rand::random_range(0..CLOCK_TOLERANCE_MS);
        if at + CLOCK_TOLERANCE_MS + SLACK >= self.began {
            return None;
        }
        let found = self.group.list_all_at(dir, moment_at(at), recursive()).try_collect::<Vec<_>>().await;
        // Until it is corrected, a wrong clock that no majority outvotes looks like downtime of the group.
        if !self.clocks().are_corrected_at(self.began) {
            return None;
        }
        let nodes = match found {
            Err(error) if error.reason() == Reason::NoHistory => {
                return self.check_refusal_near(dir, diaries, at, &error).await;
            }
            Err(error) if error.code() == Some(Code::NotFound) => Vec::new(),
            found => self.program.answered("a read of the history by time", found).ok()?,
        };
        if self.may_have_begun_misdated(0) && self.may_be_affected(diaries, at) {
            return None;
        }
        diaries.iter().for_each(|diary| self.check_near(&diary.borrow(), at, &nodes));
        trace::count(conditions::READ_BESIDE_WRONG_CLOCK);
        Some(())
    }

    /// Whether the journal may have begun after `since` under a wrong clock. A new journal has no earlier time to
    /// compare that clock with.
    fn may_have_begun_misdated(&self, since: Ms) -> bool {
        let may_have_begun =
            |from: Ms| self.diary.borrow().limits.borrow().may_have_been_off(from.max(since));
        self.clocks().misdating_from().is_some_and(may_have_begun)
    }

    fn window_around(&self, at: Ms) -> (Ms, Ms) {
        let tolerance = self.clocks().tolerance() + SLACK;
        (at.saturating_sub(tolerance), at + tolerance)
    }

    /// Whether a wrong clock may have affected the time `at`. The uncertainty of a misdated change extends to the
    /// nearest changes with exact times.
    fn may_be_affected(&self, diaries: &[Shared<Diary>], at: Ms) -> bool {
        let (from, to) = self.window_around(at);
        diaries.iter().map(|diary| diary.borrow()).any(|diary| {
            let before = diary.writes.iter().rfind(|write| write.ended < from);
            let after = diary.writes.iter().find(|write| write.began > to);
            self.clocks().may_affect(before.map_or(0, |it| it.began), after.map_or(Ms::MAX, |it| it.ended))
        })
    }

    fn check_near(&self, diary: &Diary, at: Ms, nodes: &[Node]) {
        let (from, to) = self.window_around(at);
        let found = state_of(&diary.root, nodes);
        let is_found = |state: &State| *state == found || state.is_empty() && found.len() == 1;
        let possible = states_between(diary, from, to);
        require!(
            possible.iter().any(|(_, state)| is_found(state)),
            NEAR,
            "{} at {} has the state of none of the indexes {:?}, but that of {:?}",
            diary.root,
            time::show(at),
            Vec::from_iter(possible.iter().map(|(index, _)| index)),
            diary.writes.iter().find(|write| is_found(&write.state)).map(|write| write.index)
        );
    }

    async fn check_refusal_near(
        &self,
        dir: &str,
        diaries: &[Shared<Diary>],
        at: Ms,
        refusal: &Error,
    ) -> Option<()> {
        // A journal that began under a wrong clock lacks the moment, but cannot know that: its first clock may have
        // been right before a suspension, or a restart may have taken any time.
        if self.may_be_affected(diaries, at) || self.may_have_begun_misdated(at) {
            return None;
        }
        require!(!refusal.to_string().contains(MISDATED), REFUSALS, "{dir} at {}: {refusal}", time::show(at));
        let (from, to) = self.window_around(at);
        let may_lack = diaries.iter().map(|diary| diary.borrow()).any(|diary| {
            let states = states_between(&diary, from, to);
            !diary.is_open() || states.iter().any(|(index, _)| diary.may_lack_any(dir, *index))
        });
        if may_lack { None } else { self.check_refusal(dir, &[moment_at(from)], refusal).await }
    }
}
