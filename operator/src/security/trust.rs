//! The state machine of CA rotation: which CAs are trusted, and which may sign. A new CA is trusted everywhere before
//! it signs, and an old one stays trusted until nothing uses it. The same steps apply wherever the new CA comes from.

use dtkv_operator_decide::observed::{Loaded, Seconds};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The rotation phase of a trusted CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Phase {
    /// The CA has been trusted since this time, but a namespace of clients may still lack it.
    Pending(Seconds),
    /// All namespaces of clients have had the CA since this time, but it does not sign yet.
    Announced(Seconds),
    /// The CA signs new certificates.
    Signing,
    /// The CA has a successor, but its certificates may still be in use.
    Replaced,
    /// No certificate of the CA has been in use since this time.
    Unused(Seconds),
}

impl Phase {
    /// When the overlap began, if the CA does not sign yet.
    pub fn waits_since(self) -> Option<Seconds> {
        match self {
            Phase::Pending(since) | Phase::Announced(since) => Some(since),
            _ => None,
        }
    }
}

/// The trusted CAs, by fingerprint.
pub type Phases = BTreeMap<String, Phase>;

/// The input of one rotation step.
pub struct RotationInput<'a> {
    /// The CAs that should sign, at least one.
    pub wanted: &'a BTreeSet<String>,
    /// The CAs of the certificates in Secrets.
    pub in_secrets: &'a BTreeSet<String>,
    /// The CAs that all namespaces of clients have.
    pub published: &'a BTreeSet<String>,
    /// The CAs that expire too soon for their successor to wait for a namespace.
    pub expiring: &'a BTreeSet<String>,
    /// The answers of the nodes that have a pod with TLS.
    pub nodes: &'a [Option<Loaded>],
    pub now: Seconds,
    /// Time that clients get for each step, because the operator cannot see which CAs they have loaded.
    pub overlap: Seconds,
}

/// The phases after the next rotation step. `trusted` has no expired CAs, so the rotation never waits for one.
pub fn advance(trusted: &Phases, input: &RotationInput<'_>) -> Phases {
    let RotationInput { wanted, in_secrets, published, expiring, nodes, now, overlap } = *input;
    let all_nodes = |test: &dyn Fn(&Loaded) -> bool| nodes.iter().all(|node| node.as_ref().is_some_and(test));
    let old = || trusted.iter().filter(|(ca, _)| !wanted.contains(*ca));
    let of_wanted = |ca: &String| {
        let is_published = published.contains(ca);
        let phase = match trusted.get(ca) {
            _ if trusted.keys().all(|other| other == ca) => Phase::Signing,
            Some(phase @ (Phase::Announced(_) | Phase::Signing)) => *phase,
            // The overlap begins again, so that the clients of the last namespace get all of it.
            _ if is_published => Phase::Announced(now),
            Some(phase @ Phase::Pending(_)) => *phase,
            _ => Phase::Pending(now),
        };
        // Waiting helps a namespace only while some node has a certificate of an old CA that lasts.
        let is_too_late =
            !nodes.is_empty() && all_nodes(&|node| node.issuer == *ca || expiring.contains(&node.issuer));
        let is_due = phase.waits_since().is_some_and(|since| now >= since.saturating_add(overlap));
        let is_loaded = all_nodes(&|node| node.authorities.contains(ca));
        if is_due && is_loaded && (is_published || is_too_late) { Phase::Signing } else { phase }
    };
    let mut next: Phases = wanted.iter().map(|ca| (ca.clone(), of_wanted(ca))).collect();
    let has_successor = next.values().all(|phase| *phase == Phase::Signing);
    for (ca, phase) in old() {
        let is_needed = !has_successor || in_secrets.contains(ca);
        let is_gone = all_nodes(&|node| node.issuer != *ca);
        let phase = match *phase {
            _ if is_needed => Phase::Replaced,
            Phase::Unused(since) if is_gone && now >= since.saturating_add(overlap) => continue,
            Phase::Unused(since) => Phase::Unused(since),
            _ if is_gone => Phase::Unused(now),
            _ => Phase::Replaced,
        };
        next.insert(ca.clone(), phase);
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const OVERLAP: Seconds = 3;

    static NONE: BTreeSet<String> = BTreeSet::new();

    /// An input in which all namespaces have the wanted CAs, and no CA is expiring.
    fn input<'a>(
        wanted: &'a BTreeSet<String>,
        nodes: &'a [Option<Loaded>],
        now: Seconds,
    ) -> RotationInput<'a> {
        RotationInput {
            wanted,
            in_secrets: &NONE,
            published: wanted,
            expiring: &NONE,
            nodes,
            now,
            overlap: OVERLAP,
        }
    }

    fn step(trusted: &Phases, wanted: &str, signer: &str, nodes: &[Option<Loaded>], now: Seconds) -> Phases {
        let wanted = &[wanted.to_owned()].into();
        let in_secrets = &[signer.to_owned()].into();
        advance(trusted, &RotationInput { in_secrets, ..input(wanted, nodes, now) })
    }

    fn load(trusted: &Phases, signer: &str) -> Loaded {
        Loaded {
            issuer: signer.to_owned(),
            authorities: trusted.keys().cloned().collect(),
            ..Loaded::default()
        }
    }

    #[test]
    fn clients_get_the_overlap_before_the_new_ca_signs_and_before_the_old_one_goes() {
        let mut trusted = step(&Phases::new(), "old", "", &[None], 0);
        let mut signer = "old";
        assert_eq!(trusted["old"], Phase::Signing, "the first CA waits for nobody");
        let mut history = Vec::new();
        for now in 0..8 {
            trusted = step(&trusted, "new", signer, &[Some(load(&trusted, signer))], now);
            signer = if trusted["new"] == Phase::Signing { "new" } else { "old" };
            history.push((signer, trusted.len()));
        }
        assert_eq!(history, [&[("old", 2); 3][..], &[("new", 2); 4], &[("new", 1)]].concat());
    }

    #[test]
    fn a_second_ca_is_announced_although_the_first_is_still_wanted() {
        let trusted = Phases::from([("old".to_owned(), Phase::Signing)]);
        let wanted = &["old", "new"].map(str::to_owned).into();
        let next = advance(&trusted, &input(wanted, &[], 7));
        assert_eq!((next["old"], next["new"]), (Phase::Signing, Phase::Announced(7)));
    }

    #[test]
    fn the_overlap_begins_when_the_last_namespace_has_the_new_ca() {
        let mut trusted = Phases::from([("old".to_owned(), Phase::Signing)]);
        let wanted = BTreeSet::from(["new".to_owned()]);
        for (now, published, expected) in [
            (0, &NONE, Phase::Pending(0)),
            (50, &NONE, Phase::Pending(0)),
            (60, &wanted, Phase::Announced(60)),
            (62, &wanted, Phase::Announced(60)),
            (63, &NONE, Phase::Announced(60)),
            (64, &wanted, Phase::Signing),
        ] {
            let nodes = [Some(load(&trusted, "old"))];
            trusted = advance(&trusted, &RotationInput { published, ..input(&wanted, &nodes, now) });
            assert_eq!(trusted["new"], expected, "at {now}");
        }
    }

    #[test]
    fn a_namespace_is_awaited_only_while_a_node_has_a_lasting_certificate_that_it_accepts() {
        let trusted =
            Phases::from([("old".to_owned(), Phase::Replaced), ("new".to_owned(), Phase::Pending(0))]);
        let wanted = BTreeSet::from(["new".to_owned()]);
        for (issuers, expiring, now, signs) in [
            (["old", "old"], "unused", 9, false),
            (["old", "new"], "unused", 9, false),
            (["new", "new"], "unused", 9, true),
            (["old", "old"], "old", 9, true),
            (["old", "old"], "old", OVERLAP - 1, false),
        ] {
            let nodes = issuers.map(|issuer| Some(load(&trusted, issuer)));
            let expiring = &BTreeSet::from([expiring.to_owned()]);
            let next = advance(
                &trusted,
                &RotationInput { published: &NONE, expiring, ..input(&wanted, &nodes, now) },
            );
            assert_eq!(next["new"] == Phase::Signing, signs, "{issuers:?} {expiring:?} {now}");
        }
    }

    proptest! {
        #[test]
        fn nodes_trust_each_other_however_late_they_load(events in prop::collection::vec((0..12, 0..3usize), 0..200)) {
            let (mut wanted, mut signer) = ("first".to_owned(), "first".to_owned());
            let mut trusted = step(&Phases::new(), &wanted, "", &[], 0);
            let mut nodes = vec![load(&trusted, &signer); 3];
            let calm = (0..20).map(|n| (1, n % 3));
            for (now, (event, n)) in (1..).zip(events.into_iter().chain(calm)) {
                match event {
                    0 => wanted = now.to_string(),
                    1..=6 => nodes[n] = load(&trusted, &signer),
                    _ => {}
                }
                let answers: Vec<_> = (0..3).map(|at| (event < 9 || at != n).then(|| nodes[at].clone())).collect();
                trusted = step(&trusted, &wanted, &signer, &answers, now);
                if trusted[&wanted] == Phase::Signing {
                    signer.clone_from(&wanted);
                }
                prop_assert!(nodes.iter().all(|a| nodes.iter().all(|b| a.authorities.contains(&b.issuer))), "{nodes:?}");
            }
            prop_assert_eq!(trusted, Phases::from([(wanted, Phase::Signing)]));
        }
    }
}
