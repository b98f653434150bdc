//! Corrects ages like `2h` for clock skew. An age is counted on this machine's clock, but changes carry timestamps from
//! the store's clock, so any difference would select the wrong moment.

use crate::args::When;
use dtkv_cli::error::CommandError;
use dtkv_client::Group;
use dtkv_client::history::HistoryOptions;
use dtkv_client::v1::failure::Reason;
use jiff::Timestamp;

/// The largest skew that is corrected. Beyond it, the store's clock may just as well be the wrong one, and have
/// misdated the changes.
const CORRECTION_MS_MAX: u64 = 60_000;

/// Shifts the ages among these moments to the store's clock. The caller needs the right to read the key.
pub async fn correct_ages(
    group: &Group,
    key: &str,
    moments: impl IntoIterator<Item = &mut When>,
) -> Result<(), CommandError> {
    let ages = moments
        .into_iter()
        .filter_map(|moment| if let When::TimeFromAge(ms) = moment { Some(ms) } else { None });
    let ages: Vec<&mut u64> = ages.collect();
    if ages.is_empty() {
        return Ok(());
    }
    let own_ms = || u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0);
    let asked_ms = own_ms();
    let correction_ms = match group.history(key, HistoryOptions::default().keys_only(true).limit(1)).await {
        Ok(page) => correction(page.now_ms, asked_ms, own_ms())?,
        // The actual read will report this error.
        Err(error) if error.reason() == Reason::NoHistory => 0,
        Err(error) => return Err(error.into()),
    };
    for ms in ages {
        *ms = ms.saturating_add_signed(correction_ms);
    }
    Ok(())
}

/// Whether a moment has passed by the store's clock. The store takes a slightly later time for the present.
pub async fn is_past(group: &Group, key: &str, moment: When) -> Result<bool, CommandError> {
    match moment {
        When::Now => Ok(false),
        When::Index(_) => Ok(true),
        When::Time(ms) | When::TimeFromAge(ms) => {
            let page = group.history(key, HistoryOptions::default().keys_only(true).limit(1)).await?;
            Ok(page.now_ms == 0 || ms < page.now_ms)
        }
    }
}

/// The skew of the store's clock in ms, positive if it is ahead. The store read its clock between `asked_ms` and
/// `answered_ms`, so only the distance from that interval counts. Earlier releases report 0 as their time.
fn correction(store_ms: u64, asked_ms: u64, answered_ms: u64) -> Result<i64, CommandError> {
    if store_ms == 0 {
        return Ok(0);
    }
    let nearest_ms = store_ms.max(asked_ms).min(answered_ms);
    if store_ms.abs_diff(nearest_ms) <= CORRECTION_MS_MAX {
        return Ok(store_ms.cast_signed() - nearest_ms.cast_signed());
    }
    let own = When::Time(answered_ms);
    let store = When::Time(store_ms);
    let message =
        format!("an age is ambiguous, because it is {own} on this machine and {store} for the store");
    Err(CommandError::refused(message)
        .with_advice("Correct the wrong clock, or use an index that dtkv history shows."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certain_difference_is_corrected_and_a_large_one_refused() {
        let corrected = |store_ms| correction(store_ms, 100_000, 105_000).ok();
        assert_eq!([0, 102_000, 97_000, 165_000].map(corrected), [0, 0, -3_000, 60_000].map(Some));
        assert_eq!([39_999, 165_001].map(corrected), [None, None]);
    }
}
