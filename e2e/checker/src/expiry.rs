//! Expiry of temporary nodes: never before the TTL has passed, but some time after it, with all children at once.

use crate::promise;
use anyhow::Result;
use std::time::Duration;

/// One read of the node: the time from sending the last renewal until the response, and the number of children (`None`
/// if the node did not exist).
pub type Observation = (Duration, Option<u32>);

/// Observations of a temporary node after its last renewal.
#[derive(Clone, Debug, Default)]
pub struct Expiry {
    /// In the order of the reads.
    pub observations: Vec<Observation>,
    /// Whether a child still existed after the node had expired.
    pub has_orphans: bool,
}

impl Expiry {
    /// Whether the node did not exist at the last read.
    pub fn has_expired(&self) -> bool {
        self.observations.last().is_some_and(|(_, children)| children.is_none())
    }

    /// Compares the observations with the TTL.
    ///
    /// # Errors
    /// When the node expired early, never expired, reappeared, or lost its children before or after itself.
    pub fn verify(&self, key: &str, ttl: Duration) -> Result<()> {
        promise!(self.has_expired(), "{key} did not expire");
        let (present, absent): (Vec<&Observation>, Vec<&Observation>) =
            self.observations.iter().partition(|(_, children)| children.is_some());
        let end = absent.first().map_or(Duration::ZERO, |(at, _)| *at);
        promise!(end >= ttl, "{key} expired {end:?} after its last renewal was sent; its TTL is {ttl:?}");
        let last = present.last().map_or(Duration::ZERO, |(at, _)| *at);
        promise!(last <= end, "{key} expired after {end:?}, but existed again after {last:?}");
        let children = |observation: Option<&&Observation>| observation.and_then(|(_, children)| *children);
        let before = children(present.first());
        let after = children(present.last());
        promise!(before == after, "{key} lost children before it expired: {before:?}, {after:?}");
        promise!(!self.has_orphans, "{key} expired, but a child still exists");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(4);

    fn verdict(observations: &[(u64, Option<u32>)]) -> Result<()> {
        let seconds = |(at, children): &(u64, Option<u32>)| (Duration::from_secs(*at), *children);
        let observations = observations.iter().map(seconds).collect();
        Expiry { observations, has_orphans: false }.verify("t", TTL)
    }

    #[test]
    fn expiry_after_the_ttl_is_accepted() {
        verdict(&[(1, Some(3)), (4, Some(3)), (5, None)]).unwrap();
        verdict(&[(6, None)]).unwrap();
    }

    #[test]
    fn early_expiry_is_found() {
        assert!(verdict(&[(1, Some(0)), (3, None)]).is_err());
    }

    #[test]
    fn missing_expiry_is_found() {
        assert!(verdict(&[(1, Some(0)), (90, Some(0))]).is_err());
        assert!(verdict(&[]).is_err());
    }

    #[test]
    fn expiry_in_several_steps_is_found() {
        assert!(verdict(&[(1, Some(3)), (4, Some(2)), (5, None)]).is_err());
        let observations = vec![(2 * TTL, None)];
        assert!(Expiry { observations, has_orphans: true }.verify("t", TTL).is_err());
    }

    #[test]
    fn node_that_reappears_is_found() {
        assert!(verdict(&[(1, Some(0)), (5, None), (6, Some(0)), (7, None)]).is_err());
    }
}
