//! Decides which issuers' ServiceAccount tokens are accepted. When the issuer of the Kubernetes cluster changes, pods
//! still have tokens of the previous one, so both are accepted for an overlap period. Keys that an issuer withdraws are
//! dropped at once.

use dtkv_credentials::access_file::Issuer;
use dtkv_operator_decide::observed::Seconds;
use std::collections::BTreeMap;

/// The URLs of earlier issuers, and until when they are accepted.
pub type Replaced = BTreeMap<String, Seconds>;

/// Makes `current` the issuer, and keeps each other one for `overlap`.
pub fn advance(
    accepted: &mut Vec<Issuer>,
    replaced: &mut Replaced,
    current: Issuer,
    now: Seconds,
    overlap: Seconds,
) {
    let until = |url: &String| replaced.get(url).copied().unwrap_or(now.saturating_add(overlap));
    accepted.retain(|issuer| issuer.url != current.url && now < until(&issuer.url));
    *replaced = accepted.iter().map(|issuer| (issuer.url.clone(), until(&issuer.url))).collect();
    accepted.push(current);
    // Sort for a stable result: during the change, different API servers report different issuers.
    accepted.sort_by(|a, b| a.url.cmp(&b.url));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_is_accepted_for_the_overlap_after_it_was_last_replaced() {
        let (mut accepted, mut replaced) = Default::default();
        for (now, url, expected) in
            [(0, "a", "a"), (1, "b", "ab"), (2, "a", "ab"), (5, "b", "ab"), (14, "b", "ab"), (15, "b", "b")]
        {
            let current = Issuer { url: url.into(), audience: String::new(), keys: String::new() };
            advance(&mut accepted, &mut replaced, current, now, 10);
            assert_eq!(accepted.iter().map(|it| it.url.as_str()).collect::<String>(), expected, "at {now}");
        }
        assert!(replaced.is_empty());
    }
}
