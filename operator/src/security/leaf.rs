//! Decides when to renew a leaf certificate: that of a node, a client or the operator.

use super::DAY;
use dtkv_operator_decide::observed::Seconds;
use std::collections::BTreeSet;

/// How long a certificate is valid.
pub const LIFETIME: Seconds = 30 * DAY;
/// A certificate is renewed with this much time left, so that a failure is noticed long before it matters.
pub const RENEW_BEFORE: Seconds = 20 * DAY;
/// With this much time left, a certificate is renewed even if the new CA is not trusted everywhere yet.
pub const URGENT: Seconds = 3 * DAY;

/// A certificate that is valid, trusted and matches its key.
#[derive(Clone, Debug)]
pub struct Leaf {
    pub fingerprint: String,
    /// The fingerprint of the issuing CA.
    pub issuer: String,
    /// The subject alternative names: DNS names and IP addresses.
    pub names: BTreeSet<String>,
    pub expires: Seconds,
}

/// The CA that would sign.
pub struct Signer<'a> {
    pub fingerprint: &'a str,
    /// When the CA expires, and with it every certificate that it signs.
    pub expires: Seconds,
    /// Whether all nodes and clients trust the CA.
    pub is_established: bool,
}

/// Whether to replace a certificate that should have these names.
pub fn is_due(leaf: &Leaf, names: &BTreeSet<String>, signer: &Signer<'_>, now: Seconds) -> bool {
    let margin = if signer.is_established { RENEW_BEFORE } else { URGENT };
    let is_old = leaf.expires < now + margin && leaf.expires < signer.expires;
    if signer.is_established {
        is_old || leaf.names != *names || leaf.issuer != signer.fingerprint
    } else {
        is_old || !leaf.names.is_superset(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_names_and_another_ca_are_reasons_to_renew() {
        let names = |name: &str| BTreeSet::from([name.to_owned()]);
        let leaf =
            Leaf { fingerprint: String::new(), issuer: "a".into(), names: names("n"), expires: LIFETIME };
        for (what, day, name, fingerprint, last_day, is_established, expected) in [
            ("young", 10, "n", "a", 999, true, false),
            ("old", 11, "n", "a", 999, true, true),
            ("a new one would not last longer", 29, "n", "a", 30, true, false),
            ("other names", 0, "m", "a", 999, true, true),
            ("another CA", 0, "n", "b", 999, true, true),
            ("a CA that some do not trust yet", 27, "n", "b", 999, false, false),
            ("no time to wait for them", 28, "n", "b", 999, false, true),
        ] {
            let signer = Signer { fingerprint, expires: last_day * DAY, is_established };
            assert_eq!(is_due(&leaf, &names(name), &signer, day * DAY), expected, "{what}");
        }
    }
}
