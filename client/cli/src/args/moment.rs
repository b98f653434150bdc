//! Parses a point in the history, as users type it: an age, a time or an index.

mod age;
mod civil;
mod printed;
#[cfg(test)]
mod tests;

use dtkv_client::history::Moment;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use serde::{Serialize, Serializer};
use serde_json::json;
use std::fmt;

const FORMS: &str = "write an age (2h, '90 minutes ago'), a time (16:59, 'yesterday 16:59', 2026-03-01T09:00Z), \
                     or an index that dtkv history shows";
/// The indexes of a keyspace have this many digits, which distinguishes them from any other number that a user may
/// mean.
const INDEX_DIGITS: usize = 16;
/// A time that was copied from the history can be ahead of this machine's clock.
const CLOCK_TOLERANCE: SignedDuration = SignedDuration::from_mins(1);

/// A point in the history. An age is converted to an absolute time when it is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    Now,
    Index(u64),
    /// In ms since the Unix epoch.
    Time(u64),
    /// An absolute time in ms since the Unix epoch, like `Time`. The user gave it as an age, so it depends on this
    /// machine's clock being right.
    TimeFromAge(u64),
}

/// Parses a moment, using the clock and time zone of this machine.
pub fn parse_moment(text: &str) -> Result<When, String> {
    read(text.trim(), Timestamp::now(), local_zone())
}

fn local_zone() -> Result<TimeZone, String> {
    match (TimeZone::try_system(), std::env::var_os("TZ")) {
        (Ok(zone), _) => Ok(zone),
        // Default to UTC, for example in a container without a time zone database.
        (Err(_), None) => Ok(TimeZone::UTC),
        (Err(_), Some(name)) => Err(format!(
            "TZ is {name:?}, which this machine does not know; correct it, or add an offset like +01:00"
        )),
    }
}

/// Parses a moment. The `local` zone, or its error, matters only for a time without a zone.
fn read(text: &str, now: Timestamp, local: Result<TimeZone, String>) -> Result<When, String> {
    let lower = text.to_ascii_lowercase();
    if lower == "now" {
        return Ok(When::Now);
    }
    if let Some(index) = lower.strip_prefix("index") {
        let index = index.trim_start_matches([':', ' ']).parse();
        return index.map(When::Index).map_err(|_| "an index is a whole number, as in index:4711".into());
    }
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return bare_number(text);
    }
    let age = age::read(text)?;
    let time = match (text.strip_prefix('@'), age) {
        (Some(seconds), _) => unix_time(seconds)?,
        (None, Some(age)) => now.checked_sub(age).unwrap_or(Timestamp::MIN),
        (None, None) => civil::read(&printed::in_numbers(text)?, now, local)?,
    };
    if time.duration_since(now) > CLOCK_TOLERANCE {
        return Err(format!("that is in the future; it is {now:.0} now"));
    }
    let when = if age.is_some() { When::TimeFromAge } else { When::Time };
    time.as_millisecond().try_into().map(when).map_err(|_| "that is before 1970".into())
}

fn bare_number(digits: &str) -> Result<When, String> {
    let index = if digits.len() == INDEX_DIGITS { digits.parse().ok() } else { None };
    index.map(When::Index).ok_or_else(|| {
        "a number alone could be an age, a time or an index; write it like 2h, '2 hours ago' in quotes, 16:59, \
         2026-03-01, index:4711, or @1772355600 for seconds since 1970"
            .into()
    })
}

fn unix_time(seconds: &str) -> Result<Timestamp, String> {
    let ms = seconds.parse::<f64>().ok().filter(|it| it.is_finite()).map(|it| (it * 1000.0).round() as i64);
    let time = ms.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.ok_or_else(|| "@ takes seconds since 1970, as in @1772355600 or @1772355600.250".into())
}

fn timestamp(ms: u64) -> Timestamp {
    i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX)
}

impl When {
    /// Formats the moment as one shell word that [`parse_moment`] accepts.
    pub fn word(self) -> String {
        match self {
            When::Now => "now".into(),
            When::Index(index) if index.to_string().len() == INDEX_DIGITS => index.to_string(),
            When::Index(index) => format!("index:{index}"),
            When::Time(ms) | When::TimeFromAge(ms) => format!("{:.3}", timestamp(ms)),
        }
    }
}

impl From<When> for Moment {
    fn from(when: When) -> Moment {
        match when {
            When::Now => Moment::Now,
            When::Index(index) => Moment::Index(index),
            When::Time(ms) | When::TimeFromAge(ms) => Moment::Time(timestamp(ms).into()),
        }
    }
}

/// Shows a time in the local zone and at full precision, so that it can be typed in again.
impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            When::Now => f.write_str("now"),
            When::Index(index) => write!(f, "index {index}"),
            When::Time(ms) | When::TimeFromAge(ms) => {
                let local = timestamp(ms).to_zoned(local_zone().unwrap_or(TimeZone::UTC));
                write!(f, "{}", local.strftime("%Y-%m-%d %H:%M:%S%.3f %:z"))
            }
        }
    }
}

impl Serialize for When {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match *self {
            When::Now => to.serialize_none(),
            When::Index(index) => json!({ "index": index }).serialize(to),
            When::Time(ms) | When::TimeFromAge(ms) => {
                json!({ "time": self.word(), "time_ms": ms }).serialize(to)
            }
        }
    }
}
