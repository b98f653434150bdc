//! Reads and sets the rate limits of a keyspace, by compare-and-set of a record beside its entry in the catalog.

use super::calls::Change;
use super::{Catalog, Retries, enforces_rate_limits, not_found, refused};
use crate::admin::Admin;
use crate::error::Error;
use crate::keyspace::catalog::rate_limits_key;
use crate::keyspace::check_name;
use crate::v1::keyspace::State;
use crate::v1::{Keyspace, RateLimits};
use prost::Message;

/// Options of [`Admin::set_rate_limits`]. `None` keeps a limit, and `Some(0)` removes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RateLimitChange {
    /// Operations a second, on each node.
    pub operations_per_second: Option<u64>,
    /// Bytes of requests, responses and events a second, on each node.
    pub bytes_per_second: Option<u64>,
}

impl RateLimitChange {
    fn applied_to(self, before: RateLimits) -> RateLimits {
        RateLimits {
            number: before.number,
            operations_per_second: self.operations_per_second.unwrap_or(before.operations_per_second),
            bytes_per_second: self.bytes_per_second.unwrap_or(before.bytes_per_second),
        }
    }
}

impl Admin {
    /// Returns the rate limits of a keyspace; 0 means none. [`Admin::keyspaces`] has those of all keyspaces.
    ///
    /// # Errors
    /// `KeyspaceNotFound`, or `GroupNotReady` if the catalog cannot be read.
    pub async fn rate_limits(&self, name: &str) -> Result<RateLimits, Error> {
        check_name(name).map_err(Error::invalid)?;
        let listed = self.keyspaces(true).await?;
        let is_wanted = |entry: &&Keyspace| entry.name == name && entry.state() != State::Destroying;
        let entry = listed.keyspaces.iter().find(is_wanted).ok_or_else(|| not_found(name))?;
        Ok(listed.rate_limits_of(entry.number))
    }

    /// Changes how fast the clients of a keyspace may call each node. Returns the new limits.
    ///
    /// # Errors
    /// `KeyspaceNotFound`. `Precondition` if an operator manages the cluster, or no node would enforce the limits.
    pub async fn set_rate_limits(&self, name: &str, change: RateLimitChange) -> Result<RateLimits, Error> {
        check_name(name).map_err(Error::invalid)?;
        let mut retries = Retries::new(self, format!("the rate limits of {name} may have changed"));
        loop {
            match Box::pin(self.try_set_rate_limits(name, change, &mut retries)).await {
                Ok(limits) => return Ok(limits),
                Err(error) => retries.back_off(error).await?,
            }
        }
    }

    async fn try_set_rate_limits(
        &self,
        name: &str,
        change: RateLimitChange,
        retries: &mut Retries,
    ) -> Result<RateLimits, Error> {
        let catalog = Catalog::open(self).await?;
        let entry = retries.living_entry(&catalog, name)?;
        let record = catalog.read_record(rate_limits_key(name)).await?;
        let after = change.applied_to(limits_in(record.as_deref(), entry)?);
        if !after.is_unlimited() && !catalog.nodes.iter().any(enforces_rate_limits) {
            return Err(refused("no node that answers enforces rate limits; upgrade to 0.26.0 or later"));
        }
        let unchanged = Change::default().if_entry(name, Some(entry)).if_rate_limits(name, record);
        let written = catalog.write(unchanged.set_rate_limits(name, after)).await;
        retries.observe_write(written)?;
        catalog.publish().await;
        Ok(after)
    }
}

impl Catalog {
    /// Gives a keyspace that is being restored the rate limits of its backup, under its own number.
    ///
    /// # Errors
    /// `GroupNotReady` if the entry has changed.
    pub async fn restore_rate_limits(&self, entry: &Keyspace, limits: RateLimits) -> Result<(), Error> {
        let limits = RateLimits { number: entry.number, ..limits };
        let unchanged = Change::default().if_entry(&entry.name, Some(entry));
        self.write(unchanged.set_rate_limits(&entry.name, limits)).await
    }
}

/// Decodes the rate limits of a keyspace. A destroy by a release up to 0.25.0 leaves the record behind, so it counts
/// only if it has the number of the entry.
fn limits_in(record: Option<&[u8]>, entry: &Keyspace) -> Result<RateLimits, Error> {
    let record = record.unwrap_or_default();
    let Some(limits) = RateLimits::decode(record).ok().filter(|limits| limits.number == entry.number) else {
        return Ok(RateLimits { number: entry.number, ..RateLimits::default() });
    };
    if limits.encoded_len() < record.len() {
        return Err(refused(format!(
            "keyspace {} has rate limits of a later release, which this change would drop; upgrade this program",
            entry.name
        )));
    }
    Ok(limits)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: RateLimits = RateLimits { number: 7, operations_per_second: 100, bytes_per_second: 4_096 };

    fn entry(number: u32) -> Keyspace {
        Keyspace { name: "carts".into(), number, ..Keyspace::default() }
    }

    #[test]
    fn a_change_keeps_the_limit_that_it_does_not_name() {
        let keep = RateLimitChange::default();
        assert_eq!(keep.applied_to(LIMITS), LIMITS);
        let lower = RateLimitChange { bytes_per_second: Some(1), ..keep };
        assert_eq!(lower.applied_to(LIMITS), RateLimits { bytes_per_second: 1, ..LIMITS });
        let remove = RateLimitChange { operations_per_second: Some(0), bytes_per_second: Some(0) };
        assert!(remove.applied_to(LIMITS).is_unlimited());
    }

    #[test]
    fn only_a_record_with_the_number_of_the_keyspace_counts() {
        let record = LIMITS.encode_to_vec();
        assert_eq!(limits_in(Some(record.as_slice()), &entry(7)).unwrap(), LIMITS);
        for other in [Some(record.as_slice()), Some(b"\xff".as_slice()), None] {
            assert_eq!(
                limits_in(other, &entry(8)).unwrap(),
                RateLimits { number: 8, ..RateLimits::default() }
            );
        }
    }

    #[test]
    fn limits_of_a_later_release_are_not_dropped() {
        let field_15 = [15 << 3, 1];
        let mut record = LIMITS.encode_to_vec();
        record.extend_from_slice(&field_15);
        let error = limits_in(Some(record.as_slice()), &entry(7)).unwrap_err();
        assert!(error.message().contains("upgrade this program"), "{error}");
    }
}
