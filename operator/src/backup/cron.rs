//! The times of a schedule, in the format of a Kubernetes CronJob.

use jiff::Timestamp;
use jiff::tz::TimeZone;

pub struct Cron(jiff_cron::Schedule, TimeZone);

impl Cron {
    pub fn parse(text: &str, zone: Option<&str>) -> Result<Cron, String> {
        let unknown = |_| "spec.timeZone is unknown; use a name like Europe/Berlin".to_owned();
        let zone = zone.map_or(Ok(TimeZone::UTC), TimeZone::get).map_err(unknown)?;
        let is_any = |field| matches!(field, "*" | "?");
        let line = match text.split_whitespace().collect::<Vec<_>>()[..] {
            [minute, hour, day, month, weekday] if is_any(day) || is_any(weekday) => {
                format!("0 {minute} {hour} {day} {month} {}", from_one(weekday))
            }
            // Cron would take either of them, and the library both.
            [_, _, _, _, _] => {
                return Err("spec.schedule can name days of the month or weekdays, not both".to_owned());
            }
            _ => text.to_owned(),
        };
        let cron = line.parse().ok().map(|schedule| Cron(schedule, zone));
        cron.filter(|cron| cron.after(Timestamp::UNIX_EPOCH).is_some()).ok_or_else(|| {
            "spec.schedule names no valid time; its fields are minute, hour, day, month and weekday (0 to 6)".to_owned()
        })
    }

    /// The first planned time after this one.
    pub fn after(&self, time: Timestamp) -> Option<Timestamp> {
        self.0.after(time.to_zoned(self.1.clone())).map(|next| next.timestamp()).find(|next| *next > time)
    }
}

/// Sunday is 0 for cron, and 1 for the library.
fn from_one(weekdays: &str) -> String {
    let shift = |day: &str| day.parse::<u8>().map_or(day.to_owned(), |day| day.saturating_add(1).to_string());
    let item = |item: &str| {
        let (range, step) = item.split_at(item.find('/').unwrap_or(item.len()));
        range.split('-').map(shift).collect::<Vec<_>>().join("-") + step
    };
    weekdays.split(',').map(item).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_of_cron() {
        // A Saturday, before Berlin changes to summer time.
        let from = "2027-03-27T03:00:00Z".parse().expect("a time");
        for (text, zone, next) in [
            ("0 3 * * *", None, "03-28T03:00"),
            ("0 3 * * *", Some("Europe/Berlin"), "03-28T01:00"),
            ("0 3 * * *", Some("America/New_York"), "03-27T07:00"),
            ("*/20 * * * *", None, "03-27T03:20"),
            ("0 0 * * 0", None, "03-28T00:00"),
            ("0 0 * * 1-5", None, "03-29T00:00"),
            ("0 0 * * Fri,2-6/2", None, "03-30T00:00"),
            ("0 0 1 * *", None, "04-01T00:00"),
            ("@hourly", None, "03-27T04:00"),
        ] {
            let found = Cron::parse(text, zone).expect(text).after(from).expect(text);
            assert_eq!(found.to_string(), format!("2027-{next}:00Z"), "{text}");
        }
    }

    #[test]
    fn a_change_of_the_clocks_does_not_end_a_schedule() {
        let cron = Cron::parse("30 2 * * *", Some("Europe/Berlin")).expect("valid");
        let first: Timestamp = "2027-01-01T00:00:00Z".parse().expect("a time");
        let year = std::iter::successors(cron.after(first), |time| cron.after(*time));
        let days = year.take_while(|time| time.duration_since(first).as_hours() < 365 * 24).count();
        assert!((364..=366).contains(&days), "{days}");
    }

    #[test]
    fn what_would_run_never_or_at_other_times_is_refused() {
        for text in ["", "61 * * * *", "0 0 30 2 *", "0 0 1 * 1", "0 0 * * 0-7", "*/0 * * * *"] {
            assert!(Cron::parse(text, None).is_err(), "{text}");
        }
        assert!(Cron::parse("@daily", Some("Mars/Olympus")).is_err());
    }
}
