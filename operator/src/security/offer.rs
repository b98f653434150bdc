//! Decides when the operator asks cert-manager to reissue a certificate (with exponential backoff), and how long a
//! certificate in use can wait for its successor.

use super::leaf::URGENT;
use dtkv_operator_decide::observed::Seconds;
use serde::{Deserialize, Serialize};

/// A request to cert-manager that takes longer counts as failed.
pub const ISSUANCE_TIMEOUT: Seconds = 300;
const BACKOFF_MIN: Seconds = 30;
const BACKOFF_MAX: Seconds = 3_600;
/// The smallest margin before expiry: several reconciles of an idle cluster.
const MARGIN_MIN: Seconds = 60;

/// The period in which a certificate and all its CAs are valid.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    /// When the certificate becomes valid.
    pub begins: Seconds,
    /// When the certificate or one of its CAs first expires.
    pub ends: Seconds,
}

impl Validity {
    /// Whether the certificate can no longer wait until a new CA is trusted everywhere. The margin is relative, because
    /// the issuer chooses the lifetime.
    pub fn is_nearly_over(self, now: Seconds) -> bool {
        let margin = (self.ends.saturating_sub(self.begins) / 6).clamp(MARGIN_MIN, URGENT);
        self.ends < now + margin
    }
}

/// The times of the first and the latest request for reissuance since the last satisfactory certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    pub first: Seconds,
    pub last: Seconds,
}

/// The updated record if another request is due at `now`. The delay doubles with each request, and shrinks again as the
/// certificate's expiry (`ends`) nears.
pub fn next_request(earlier: Option<Requests>, ends: Option<Seconds>, now: Seconds) -> Option<Requests> {
    let Some(Requests { first, last }) = earlier else { return Some(Requests { first: now, last: now }) };
    let delay_limit = ends.map_or(BACKOFF_MAX, |ends| ends.saturating_sub(last) / 4);
    let pause = last.saturating_sub(first).min(delay_limit).clamp(BACKOFF_MIN, BACKOFF_MAX);
    (now.abs_diff(last) >= pause).then_some(Requests { first, last: now })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::DAY;

    #[test]
    fn requests_slow_down_and_hurry_again_before_the_end() {
        let mut record = None;
        let mut times = Vec::new();
        for now in 0..DAY {
            if let Some(next) = next_request(record, Some(DAY), now) {
                record = Some(next);
                times.push(now);
            }
        }
        assert_eq!(times[..5], [0, 30, 60, 120, 240]);
        assert!(times.windows(2).all(|pair| pair[1] - pair[0] <= BACKOFF_MAX));
        assert!(times.len() < 50 && times[times.len() - 1] >= DAY - BACKOFF_MIN, "{times:?}");
    }

    #[test]
    fn a_short_certificate_waits_for_most_of_its_life() {
        for (ends, waits_until) in [(30 * DAY, 27 * DAY), (6 * DAY, 5 * DAY), (150, 90)] {
            let term = Validity { begins: 0, ends };
            assert!(!term.is_nearly_over(waits_until) && term.is_nearly_over(waits_until + 1), "{ends}");
        }
    }
}
