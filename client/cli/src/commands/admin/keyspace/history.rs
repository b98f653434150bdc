//! Applies `--history` and `--history-size` to a keyspace, and detects whether the new limits erase changes.

use crate::output::size;
use dtkv_cli::error::CommandError;
use dtkv_client::admin::{HistoryView, KeyspaceView};
use dtkv_client::v1::{HistoryLimits, Keyspace};

/// The values of the two options. An omitted limit stays unchanged.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Options {
    pub age_ms: Option<u64>,
    pub size_bytes: Option<u64>,
}

/// Merges the options into the present limits. Returns `None` if neither option was given.
pub fn limits(
    options: Options,
    present: Option<HistoryLimits>,
) -> Result<Option<HistoryLimits>, CommandError> {
    let present = present.filter(HistoryLimits::is_on).unwrap_or_default();
    match (options.age_ms.unwrap_or(present.age_ms), options.size_bytes) {
        (_, None) if options.age_ms.is_none() => Ok(None),
        (0, None) => Ok(Some(HistoryLimits::default())),
        (0, Some(_)) => {
            Err(CommandError::usage("--history-size needs a history; add an age, like --history 90d"))
        }
        (age_ms, size) => Ok(Some(HistoryLimits { age_ms, size_bytes: size.unwrap_or(present.size_bytes) })),
    }
}

/// Describes the history that a keyspace loses with the settings `after`, if any. An explicitly lowered limit always
/// counts as a loss, however little the history holds now, so that scripts behave the same each time.
pub fn loss(view: &KeyspaceView, after: &Keyspace, sets_history: bool) -> Option<String> {
    let name = &view.name;
    let present = view.history.as_ref()?;
    // Without limits in the entry, the shards stay as they are.
    after.history?;
    let Some(next) = HistoryView::new(after, &[]) else {
        return Some(format!("This erases the history of {name} for good: {}.", size(present.used_bytes)));
    };
    let overflows =
        view.groups.iter().any(|it| it.history_used_bytes > next.size_bytes >> after.level(it.shard));
    let is_smaller = next.size_bytes < present.size_bytes && (sets_history || overflows || view.is_partial);
    if is_smaller || next.age_ms < present.age_ms {
        return Some(format!(
            "This lowers the history of {name} from {} to {}. It has {} now; older changes are erased for good.",
            present.limits(),
            next.limits(),
            size(present.used_bytes)
        ));
    }
    (overflows && after.shards > view.shards).then(|| {
        format!(
            "The shards of {name} divide its history of {} among them, so a busy one may erase its older changes for \
             good. A larger --history-size keeps them.",
            size(next.size_bytes)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_that_is_left_out_stays_as_it_is() {
        let of = |(age_ms, size_bytes)| HistoryLimits { age_ms, size_bytes };
        let set = |age_ms, size_bytes, present: Option<(u64, u64)>| {
            limits(Options { age_ms, size_bytes }, present.map(of)).map_err(drop)
        };
        assert_eq!(set(None, None, Some((5, 7))), Ok(None));
        assert_eq!(set(Some(9), None, Some((5, 7))), Ok(Some(of((9, 7)))));
        assert_eq!(set(None, Some(9), Some((5, 7))), Ok(Some(of((5, 9)))));
        assert_eq!(set(Some(0), None, Some((5, 7))), Ok(Some(of((0, 0)))));
        assert_eq!(set(Some(9), None, None), Ok(Some(of((9, 0)))));
        assert_eq!([set(None, Some(9), None), set(Some(0), Some(9), Some((5, 7)))], [Err(()), Err(())]);
    }
}
