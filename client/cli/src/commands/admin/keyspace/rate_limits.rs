//! The rate limits in `keyspace create` and `keyspace set`.

use crate::args::RateLimitArgs;
use dtkv_client::Error;
use dtkv_client::admin::{Admin, RateLimitChange, RateLimitsView};
use dtkv_client::v1::RateLimits;

/// A lower limit is probably a number whose unit was forgotten.
const USUAL_BYTES_PER_SECOND_MIN: u64 = 1 << 10;

/// Sets the limits given in the options, and returns all limits of the keyspace. Returns `None` if no option was given.
pub async fn set(admin: &Admin, name: &str, args: RateLimitArgs) -> Result<Option<RateLimits>, Error> {
    let RateLimitArgs { operations_per_second, bytes_per_second } = args;
    let change = RateLimitChange { operations_per_second, bytes_per_second };
    if change == RateLimitChange::default() {
        return Ok(None);
    }
    let limits = admin.set_rate_limits(name, change).await?;
    if let Some(bytes) = bytes_per_second.filter(|bytes| (1..USUAL_BYTES_PER_SECOND_MIN).contains(bytes)) {
        eprintln!(
            "dtkv: warning: the rate limit is only {bytes} B/s. A number without a unit is bytes; to change the limit, \
             run for example dtkv keyspace set {name} --bytes-per-second 10MiB"
        );
    }
    Ok(Some(limits))
}

/// A further line for the output of a command that has set limits.
pub fn line(limits: Option<RateLimits>) -> String {
    match limits.map(RateLimitsView::new) {
        None => String::new(),
        Some(None) => "\nit has no rate limit".into(),
        Some(Some(view)) => format!("\nit is limited to {view} on each node"),
    }
}
