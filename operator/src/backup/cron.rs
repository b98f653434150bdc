//! Parses cron schedules in the format of a Kubernetes CronJob, and translates them for `jiff_cron`.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::collections::BTreeSet;

const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// The union of one or more `jiff_cron` schedules, in a time zone.
pub struct Cron(Vec<jiff_cron::Schedule>, TimeZone);

impl Cron {
    pub fn parse(text: &str, zone: Option<&str>) -> Result<Cron, String> {
        let unknown = |_| "spec.timeZone is unknown; use a name like Europe/Berlin".to_owned();
        let zone = zone.map_or(Ok(TimeZone::UTC), TimeZone::get).map_err(unknown)?;
        let schedules =
            to_expressions(text).and_then(|lines| lines.iter().map(|line| line.parse().ok()).collect());
        let cron = schedules.map(|schedules| Cron(schedules, zone));
        cron.filter(|cron| cron.after(Timestamp::UNIX_EPOCH).is_some()).ok_or_else(|| {
            "spec.schedule names no valid time; its fields are minute, hour, day, month and weekday (0 to 7)".to_owned()
        })
    }

    /// The first scheduled time after `time`.
    pub fn after(&self, time: Timestamp) -> Option<Timestamp> {
        let next = |schedule: &jiff_cron::Schedule| {
            schedule
                .after(time.to_zoned(self.1.clone()))
                .map(|next| next.timestamp())
                .find(|next| *next > time)
        };
        self.0.iter().filter_map(next).min()
    }
}

/// Translates a five-field cron expression into `jiff_cron` expressions. Other text, like `@daily`, is passed through.
fn to_expressions(text: &str) -> Option<Vec<String>> {
    let [minute, hour, day, month, weekday] = text.split_whitespace().collect::<Vec<_>>()[..] else {
        return Some(vec![text.to_owned()]);
    };
    let is_any = |field| matches!(field, "*" | "?");
    let line = |day: &str, weekdays: &str| format!("0 {minute} {hour} {day} {month} {weekdays}");
    let weekdays = weekdays(weekday)?;
    if is_any(day) || is_any(weekday) {
        return Some(vec![line(day, &weekdays)]);
    }
    // Cron fires on days that match either field, but `jiff_cron` only on those that match both. So use two schedules.
    Some(vec![line(day, "*"), line("*", &weekdays)])
}

/// Expands the weekday field into a list of days. Sunday is 0 or 7 for cron, but 1 for `jiff_cron`.
fn weekdays(field: &str) -> Option<String> {
    let mut days = BTreeSet::new();
    for item in field.split(',') {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let step = step.parse().ok().filter(|step| *step > 0)?;
        let (first, last) = match range.split_once('-') {
            _ if matches!(range, "*" | "?") => (0, 6),
            Some((first, last)) => (weekday(first)?, weekday(last)?),
            None if item.contains('/') => (weekday(range)?, 6),
            None => (weekday(range)?, weekday(range)?),
        };
        // A range like Fri-Sun continues in the next week.
        let last = if last < first { last + 7 } else { last };
        days.extend((first..=last).step_by(step).map(|day| (day % 7 + 1).to_string()));
    }
    Some(Vec::from_iter(days).join(","))
}

fn weekday(text: &str) -> Option<usize> {
    let name = text.to_ascii_lowercase();
    let by_name = WEEKDAYS.iter().position(|day| name.starts_with(day));
    by_name.or(text.parse().ok()).filter(|day| *day <= 7)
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
            ("0 3 * * 7", None, "03-28T03:00"),
            ("0 3 * * 1-7", None, "03-28T03:00"),
            ("0 3 * * 5-0", None, "03-28T03:00"),
            ("0 0 1 * 1", None, "03-29T00:00"),
            ("0 0 28 * Tuesday", None, "03-28T00:00"),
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
        for text in ["", "61 * * * *", "0 0 30 2 *", "0 0 * * 8", "0 0 * * 1/0", "*/0 * * * *"] {
            assert!(Cron::parse(text, None).is_err(), "{text}");
        }
        assert!(Cron::parse("@daily", Some("Mars/Olympus")).is_err());
    }
}
