//! Checks the output of the examples `counter` and `watch`, for a key that only this counter writes.

use crate::checker::promise;
use anyhow::Result;

/// The last number that a counter has taken.
///
/// # Errors
/// When a number repeats, because an acknowledged write was lost, or is missing, because an increment happened twice.
pub fn counted(output: &str) -> Result<u64> {
    let mut last = 0;
    for number in output.lines().filter_map(|line| line.parse::<u64>().ok()) {
        promise!(number == last + 1, "the counter took {number} after {last}");
        last = number;
    }
    Ok(last)
}

/// The last number that a watch of the counter has seen.
///
/// # Errors
/// When an event repeats or is missing. Only a listing may skip numbers, and it may already contain the first events
/// that follow it.
pub fn watched(output: &str) -> Result<u64> {
    let mut last = 0;
    let mut last_event = 0;
    for line in output.lines() {
        if let [what @ ("NODE" | "PUT" | "EVENT_PUT"), _, value] = line.split(' ').collect::<Vec<_>>()[..] {
            let number = value.parse()?;
            if what == "NODE" {
                promise!(number >= last, "the watch printed {line:?} after {last}");
            } else {
                let expected = last_event + 1..=last + 1;
                promise!(expected.contains(&number), "the watch printed {line:?} instead of {expected:?}");
                last_event = number;
            }
            last = number;
        }
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_and_missing_numbers_are_found() {
        assert_eq!(counted("1\nretrying after TIMEOUT\n2\n").ok(), Some(2));
        assert_eq!(watched("LISTING 9\nNODE a.n 4\nEVENT_PUT a.n 5\n").ok(), Some(5));
        for wrong in [1, 3] {
            assert!(counted(&format!("1\n{wrong}\n")).is_err());
            assert!(watched(&format!("EVENT_PUT a.n 1\nEVENT_PUT a.n {wrong}\n")).is_err());
        }
        assert!(watched("NODE a.n 4\nNODE a.n 3\n").is_err());
    }

    #[test]
    fn a_listing_may_contain_the_events_that_follow_it() {
        assert_eq!(watched("NODE a.n 2\nEVENT_PUT a.n 2\nEVENT_PUT a.n 3\n").ok(), Some(3));
        assert_eq!(watched("NODE a.n 4\nEVENT_PUT a.n 2\nEVENT_PUT a.n 3\n").ok(), Some(3));
        assert!(watched("NODE a.n 4\nEVENT_PUT a.n 2\nEVENT_PUT a.n 4\n").is_err());
        assert!(watched("NODE a.n 4\nEVENT_PUT a.n 6\n").is_err());
        assert!(watched("EVENT_PUT a.n 1\nNODE a.n 2\nEVENT_PUT a.n 1\n").is_err());
    }
}
