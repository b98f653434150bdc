//! Ages: `2h`, `-2h`, `1h30m`, `90 minutes ago`, `an hour ago`.

use jiff::SignedDuration;

/// The names of each unit, and its length in seconds.
const UNITS: [(&[&str], f64); 6] = [
    (&["ms"], 0.001),
    (&["s", "sec", "secs", "second", "seconds"], 1.0),
    (&["m", "min", "mins", "minute", "minutes"], 60.0),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600.0),
    (&["d", "day", "days"], 86_400.0),
    (&["w", "week", "weeks"], 604_800.0),
];
/// `M` is a month in some programs, and a minute in others.
const UNCLEAR_UNITS: [&str; 7] = ["M", "mo", "month", "months", "y", "year", "years"];

/// Parses an age. Returns `None` if the text is not an age.
pub fn read(text: &str) -> Result<Option<SignedDuration>, String> {
    let text = text.strip_prefix('-').or(text.strip_suffix("ago")).unwrap_or(text).trim_end();
    let one = text.strip_prefix("an ").or(text.strip_prefix("a ")).map(|unit| format!("1{unit}"));
    let mut rest = one.as_deref().unwrap_or(text);
    let mut seconds = 0.0;
    loop {
        let (number, after) = split_while(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, after) = split_while(after, char::is_alphabetic);
        let Ok(number) = number.parse::<f64>() else { return Ok(None) };
        if UNCLEAR_UNITS.contains(&unit) {
            return Err("months and years differ in length; write days (30d), minutes (30m) or a date".into());
        }
        let is_named = |names: &[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(unit));
        let Some((_, length)) = UNITS.iter().find(|(names, _)| is_named(names)) else { return Ok(None) };
        seconds += number * length;
        if after.is_empty() {
            return Ok(Some(SignedDuration::try_from_secs_f64(seconds).unwrap_or(SignedDuration::MAX)));
        }
        rest = after;
    }
}

/// Splits off the longest prefix whose characters satisfy `passes`, and trims the start of the rest.
pub fn split_while(text: &str, passes: impl Fn(char) -> bool) -> (&str, &str) {
    let (first, rest) = text.split_at(text.find(|c| !passes(c)).unwrap_or(text.len()));
    (first, rest.trim_start())
}
