//! Checks exactly-once semantics: sends plain writes with sequence numbers in any order, and repeats them late and on
//! other nodes.

use super::{GroupHandle, Program};
use crate::plan::{log_uniform, pick};
use crate::time;
use crate::trace::{self, reach, require};
use dtkv_client::Error;
use dtkv_client::v1::{Code, PutRequest, Session};
use rand::seq::SliceRandom;
use std::collections::BTreeMap;

pub(super) const RULE: &str = "writes happen once";
const WRITES_PER_ROUND: u64 = 3;

pub(super) async fn work(program: Program) {
    let client_id = rand::random::<[u8; 16]>();
    let mut first = 1;
    while let Some(group) = program.next_active_group(10_000, || program.first_group()).await {
        let mut sequences: Vec<u64> = (first..first + WRITES_PER_ROUND).flat_map(|it| [it, it]).collect();
        sequences.shuffle(&mut rand::rng());
        // For each write that has been sent, the index of its first success.
        let mut indexes: BTreeMap<u64, Option<u64>> = BTreeMap::new();
        // As if the network had held the first attempts back.
        let retries_overtake = rand::random_bool(0.3);
        for sequence in sequences {
            let client_id = client_id.to_vec().into();
            let retry = indexes.contains_key(&sequence) != retries_overtake;
            let session = Session { client_id, sequence, acknowledged_below: first, retry, generation: 0 };
            let index = put(&program, &group, session).await;
            let known = indexes.entry(sequence).or_default();
            if let Some((known, index)) = known.zip(index) {
                trace::reach(reach::WRITE_REPEATED);
                require!(known == index, RULE, "write {sequence} of a client is at {known} and at {index}");
            }
            *known = known.or(index);
            time::sleep(log_uniform(&mut rand::rng(), 10, 16_000)).await;
        }
        first += WRITES_PER_ROUND;
    }
}

/// Sends one numbered write to any node, and returns its index if it has succeeded.
pub(super) async fn put(program: &Program, group: &GroupHandle, session: Session) -> Option<u64> {
    let request = |group_id| PutRequest {
        group_id,
        key: group.key("repeated").into(),
        value: "v".into(),
        session: Some(session),
        ..Default::default()
    };
    let answer = pick(&mut rand::rng(), &program.plain).put(group.plain(request)).await;
    let answer = program.answered("a numbered write", answer.map_err(|status| Error::from(&status))).ok()?;
    match answer.get_ref().code() {
        Code::Success | Code::SuccessOverwrite => return Some(answer.get_ref().index),
        Code::SessionExpired if program.setup().sessions_max.is_some() => {
            trace::reach(reach::SESSION_EXPIRED)
        }
        code => trace::violation("valid calls are not refused", format!("a numbered write: {code:?}")),
    }
    None
}
