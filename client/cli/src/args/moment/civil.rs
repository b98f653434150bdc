//! Dates and times of day: an optional day, an optional time, and an optional zone, in this order.

use super::FORMS;
use super::age::split_while;
use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

enum Day {
    Unnamed,
    Today,
    Yesterday,
    On(Date),
}

pub fn read(text: &str, now: Timestamp, local: Result<TimeZone, String>) -> Result<Timestamp, String> {
    // Use the ISO 8601 parser only for unambiguous text: it would read `10-15` as ten o'clock at offset -15.
    let has_minutes =
        text.find(':').is_some_and(|at| !text[..at].contains('+') && text[..at].matches('-').count() <= 2);
    let is_unambiguous = has_minutes || text.ends_with(['Z', 'z']) || is_packed(text);
    if is_unambiguous && let Ok(time) = text.parse::<Timestamp>() {
        return Ok(time);
    }
    let (day, rest) = split_day(text)?;
    let (word, after_word) = split_while(rest, char::is_alphabetic);
    let (time, rest) = split_time(if word.eq_ignore_ascii_case("at") { after_word } else { rest })?;
    let time = match (&day, time) {
        (Day::Unnamed, None) => return Err(FORMS.into()),
        (Day::Today | Day::Yesterday, None) => {
            return Err("add a time of day, as in 'yesterday 16:59'".into());
        }
        (_, time) => time,
    };
    let own = match (&day, time, &local) {
        (Day::On(date), Some(time), Ok(local)) => own_zone(rest, date.to_datetime(time), local),
        _ => None,
    };
    let zone = if rest.is_empty() { local? } else { own.map_or_else(|| read_zone(rest), Ok)? };
    let today = zone.to_datetime(now).date();
    let date = match day {
        Day::Unnamed | Day::Today => today,
        Day::Yesterday => today.yesterday().map_err(|error| error.to_string())?,
        Day::On(date) => date,
    };
    let Some(time) = time else {
        // The start of a day is unambiguous even if daylight saving time changes at midnight.
        return zone.to_timestamp(date.into()).map_err(|error| error.to_string());
    };
    let found = in_zone(date.to_datetime(time), &zone)?;
    if matches!(day, Day::Unnamed) && found > now {
        let clock = zone.to_datetime(now).strftime("%H:%M");
        return Err(format!(
            "that is still to come today, as it is {clock}; write 'yesterday {text}', or add the date"
        ));
    }
    Ok(found)
}

/// Whether the text is in the ISO 8601 basic format, like `20260301T165903+0100`.
fn is_packed(text: &str) -> bool {
    text.split_once(['T', 't'])
        .is_some_and(|(_, time)| time.bytes().take_while(u8::is_ascii_digit).count() >= 4)
}

/// Resolves an abbreviation like `CET`, as `date` prints it, if this machine's zone used it at that time.
fn own_zone(abbreviation: &str, time: DateTime, local: &TimeZone) -> Option<TimeZone> {
    let found = local.to_ambiguous_timestamp(time);
    [found.earlier(), found.later()].into_iter().flatten().find_map(|time| {
        let info = local.to_offset_info(time);
        info.abbreviation().eq_ignore_ascii_case(abbreviation).then(|| TimeZone::fixed(info.offset()))
    })
}

fn in_zone(time: DateTime, zone: &TimeZone) -> Result<Timestamp, String> {
    let shown = time.strftime("%Y-%m-%d %H:%M:%S");
    let with = |offset: Offset| format!("'{shown} {offset}'");
    match zone.to_ambiguous_timestamp(time).offset() {
        AmbiguousOffset::Unambiguous { offset } => {
            offset.to_timestamp(time).map_err(|error| error.to_string())
        }
        AmbiguousOffset::Fold { before, after } => Err(format!(
            "the clocks were put back, so {shown} came twice; write {} for the first time, or {} for the second",
            with(before),
            with(after)
        )),
        AmbiguousOffset::Gap { .. } => Err(format!(
            "the clocks were put forward, and skipped {shown}; choose an earlier or a later time"
        )),
    }
}

fn split_day(text: &str) -> Result<(Day, &str), String> {
    let (word, rest) = split_while(text, char::is_alphabetic);
    match word.to_ascii_lowercase().as_str() {
        "today" => return Ok((Day::Today, rest)),
        "yesterday" => return Ok((Day::Yesterday, rest)),
        _ => {}
    }
    let (date, rest) = split_while(text, |c| c.is_ascii_digit() || "-/.".contains(c));
    let parts = Vec::from_iter(date.split(['-', '/', '.']));
    match parts[..] {
        [_] => Ok((Day::Unnamed, text)),
        [year, month, day] if year.len() == 4 => {
            let found = format!("{year}-{month:0>2}-{day:0>2}").parse();
            let found =
                found.map_err(|_| format!("{date} is no date; write the year, the month and the day"))?;
            Ok((Day::On(found), rest.strip_prefix(['T', 't']).unwrap_or(rest)))
        }
        _ if parts.contains(&"") => Err(FORMS.into()),
        _ => Err(format!(
            "{date} can be read in several ways; write a date like 2026-03-04, and a time like 16:59"
        )),
    }
}

fn split_time(text: &str) -> Result<(Option<Time>, &str), String> {
    let (digits, rest) = split_while(text, |c| c.is_ascii_digit() || ":.,".contains(c));
    if digits.is_empty() {
        return Ok((None, text));
    }
    let (word, after_word) = split_while(rest, char::is_alphabetic);
    let half_day = ["am", "pm"].iter().position(|half| half.eq_ignore_ascii_case(word));
    let (hour, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if half_day.is_some() => (digits, "00"),
        None if rest.starts_with(['-', '+']) => {
            return Err(format!(
                "{text} can be read in several ways; write a time like 10:15 or 10:00-05:00"
            ));
        }
        None => return Err(FORMS.into()),
    };
    let hour = hour.parse::<usize>().ok().and_then(|hour| match half_day {
        Some(half) => (1..=12).contains(&hour).then_some(hour % 12 + 12 * half),
        None => Some(hour),
    });
    let time = hour.and_then(|hour| format!("{hour:02}:{minutes}").parse::<Time>().ok());
    let time =
        time.ok_or_else(|| format!("{digits} is no time of day; write it like 16:59, 16:59:30 or 4:59pm"))?;
    Ok((Some(time), if half_day.is_some() { after_word } else { rest }))
}

fn read_zone(text: &str) -> Result<TimeZone, String> {
    let upper = text.to_ascii_uppercase();
    let offset = ["UTC", "GMT", "Z"].iter().find_map(|name| upper.strip_prefix(name)).unwrap_or(&upper);
    let found = match offset.split_at_checked(1) {
        _ if offset.is_empty() => Some(TimeZone::UTC),
        Some(("+", amount)) => read_offset(amount).map(TimeZone::fixed),
        Some(("-", amount)) => read_offset(amount).map(|offset| TimeZone::fixed(-offset)),
        _ if text.contains('/') => TimeZone::get(text.trim_matches(['[', ']'])).ok(),
        // Abbreviations like CST and IST stand for several zones.
        _ => None,
    };
    found.ok_or_else(|| {
        format!("{text:?} is no clear time zone; write Z, +01:00 or Europe/Berlin, or leave it out")
    })
}

/// Reads `1`, `01`, `0530` or `05:30`.
fn read_offset(text: &str) -> Option<Offset> {
    let packed = if text.len() == 4 { text.split_at_checked(2) } else { None };
    let (hours, minutes) = text.split_once(':').or(packed).unwrap_or((text, "0"));
    let minutes = minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?;
    Offset::from_seconds(i32::from(hours.parse::<u8>().ok()?) * 3_600 + i32::from(minutes) * 60).ok()
}
