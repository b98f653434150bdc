//! The state machine for a rolling migration from plaintext to TLS and back. Nodes must be able to talk to each other
//! at every moment, and active clients must not be locked out.

use dtkv_crds::TlsStage::{self, Mixed, Plaintext, Required};
use dtkv_operator_decide::observed::{Clients, Loaded, Seconds};
use std::collections::BTreeSet;

/// Plaintext or TLS is turned off only after no client has used it for this long.
pub const QUIET_PERIOD: Seconds = 600;

/// A node of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// The stage of the node's pod, if it has one.
    pub pod: Option<TlsStage>,
    /// The node's last report, if it answered.
    pub loaded: Option<Loaded>,
}

/// What the next stage waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Pods to be replaced.
    Roll,
    /// Clients to leave, with the addresses that are known.
    Clients(BTreeSet<String>),
}

/// A stage that fits the existing pods, for a cluster without a record; `None` without pods.
pub fn found(members: &[Member]) -> Option<TlsStage> {
    let pods = || members.iter().filter_map(|member| member.pod);
    Some(pods().min()?.max(pods().max()?.min(Mixed)))
}

/// The stage for new pods. With `is_forced`, clients are not waited for.
///
/// # Errors
/// Why the stage stays at `current`.
pub fn next(
    current: TlsStage,
    target: TlsStage,
    members: &[Member],
    is_forced: bool,
) -> Result<TlsStage, Wait> {
    if current == target {
        return Ok(target);
    }
    if current != Mixed && (current == Plaintext || target == Plaintext) {
        return Ok(Mixed);
    }
    let fits = |member: &Member| match target {
        Plaintext => member.pod.is_some_and(|pod| pod <= Mixed),
        _ => member.pod >= Some(Mixed) && member.loaded.as_ref().is_some_and(|it| !it.certificate.is_empty()),
    };
    if current == Mixed && !members.iter().all(fits) {
        return Err(Wait::Roll);
    }
    match target {
        Plaintext if !is_forced => quiet(members, target, |loaded| &loaded.encrypted),
        Required if !is_forced => quiet(members, target, |loaded| &loaded.plaintext),
        _ => Ok(target),
    }
}

/// Returns `target` once no node has recently seen a client of the kind that `of` selects. A silent node may have such
/// clients, so it blocks the change.
fn quiet(members: &[Member], target: TlsStage, of: fn(&Loaded) -> &Clients) -> Result<TlsStage, Wait> {
    let open = members.iter().filter(|member| member.pod != Some(target));
    let clients = open.map(|member| member.loaded.as_ref().map(of));
    let recent: Vec<_> = clients.filter(|clients| clients.is_none_or(|it| it.idle < QUIET_PERIOD)).collect();
    if recent.is_empty() {
        return Ok(target);
    }
    Err(Wait::Clients(recent.into_iter().flatten().flat_map(|it| it.addresses.clone()).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_crds::TlsStage::Peers;
    use proptest::prelude::*;

    fn member(pod: TlsStage) -> Member {
        let gone = Clients { idle: QUIET_PERIOD, addresses: vec!["gone".into()] };
        let loaded =
            Loaded { certificate: "c".into(), plaintext: gone.clone(), encrypted: gone, ..Loaded::default() };
        Member { pod: Some(pod), loaded: Some(loaded) }
    }

    #[test]
    fn recent_clients_and_silent_nodes_delay_only_the_stage_that_locks_clients_out() {
        let mut members = [member(Mixed), member(Mixed)];
        let recent = Clients { idle: QUIET_PERIOD - 1, addresses: vec!["10.0.3.7".into()] };
        let waits = Err(Wait::Clients(["10.0.3.7".into()].into()));
        let all = |members: &[Member], is_forced| {
            [Plaintext, Peers, Required].map(|to| next(Mixed, to, members, is_forced))
        };
        members[0].loaded.as_mut().expect("answers").plaintext = recent.clone();
        assert_eq!(all(&members, false), [Ok(Plaintext), Ok(Peers), waits.clone()]);
        members[1].loaded.as_mut().expect("answers").encrypted = recent;
        assert_eq!(all(&members, false), [waits.clone(), Ok(Peers), waits]);
        assert_eq!(all(&members, true), [Ok(Plaintext), Ok(Peers), Ok(Required)]);
        let silent = [Member { pod: Some(Peers), loaded: None }];
        assert_eq!(next(Peers, Required, &silent, false), Err(Wait::Clients(BTreeSet::new())));
    }

    proptest! {
        #[test]
        fn nodes_can_always_talk_and_reach_the_last_target(events in prop::collection::vec((0..8, 0..3usize), 0..120)) {
            let (mut stage, mut target, mut members) = (Plaintext, Plaintext, vec![member(Plaintext); 3]);
            let rolls = (0..9).map(|n| (7, n % 3));
            for (event, n) in events.into_iter().chain(rolls) {
                match event {
                    0 => target = [Plaintext, Peers, Required][n],
                    1 => members[n] = Member::default(),
                    2 => stage = found(&members).unwrap_or(target),
                    _ => members[n] = member(stage),
                }
                stage = next(stage, target, &members, false).unwrap_or(stage);
                let has = |stage| members.iter().any(|member| member.pod == Some(stage));
                prop_assert!(!(has(Plaintext) && (has(Peers) || has(Required))), "{members:?}");
            }
            prop_assert!(members.iter().all(|member| member.pod == Some(target)), "{members:?}");
        }
    }
}
