//! An age is counted by this machine's clock, and changes are dated by that of the store. If they differ, the age would
//! select another moment than was meant.

use crate::args::When;
use dtkv_cli::error::CommandError;
use dtkv_client::Group;
use dtkv_client::history::{CLOCK_TOLERANCE_MS, HistoryOptions};
use dtkv_client::v1::failure::Reason;
use jiff::Timestamp;

/// Compares the clocks if one of the moments is an age. The caller must have the right to read the key.
pub async fn check_ages(
    group: &Group,
    key: &str,
    moments: impl IntoIterator<Item = When>,
) -> Result<(), CommandError> {
    if !moments.into_iter().any(|moment| matches!(moment, When::Ago(_))) {
        return Ok(());
    }
    let own_ms = || u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0);
    let asked_ms = own_ms();
    match group.history(key, HistoryOptions::default().keys_only(true).limit(1)).await {
        Ok(page) => compare(page.now_ms, asked_ms, own_ms()),
        // The read itself explains that.
        Err(error) if error.reason() == Reason::NoHistory => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// The store has read its clock between the two readings of this machine. Earlier releases answer 0.
fn compare(store_ms: u64, asked_ms: u64, answered_ms: u64) -> Result<(), CommandError> {
    let plausible = asked_ms.saturating_sub(CLOCK_TOLERANCE_MS)..=answered_ms + CLOCK_TOLERANCE_MS;
    if store_ms == 0 || plausible.contains(&store_ms) {
        return Ok(());
    }
    let (own, store) = (When::Time(answered_ms), When::Time(store_ms));
    let message =
        format!("an age is ambiguous, because it is {own} on this machine and {store} for the store");
    Err(CommandError::refused(message)
        .then("Correct the wrong clock, or use an index that dtkv history shows."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certain_difference_refuses_an_age() {
        let is_accepted = |store_ms| compare(store_ms, 10_000, 15_000).is_ok();
        assert_eq!([0, 7_999, 8_000, 17_000, 17_001].map(is_accepted), [true, false, true, true, false]);
    }
}
