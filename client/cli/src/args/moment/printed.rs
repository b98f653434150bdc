//! Times as other programs print them, with the name of a month: `date`, `git log`, HTTP and access logs.

use jiff::civil::Date;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// Rewrites a time with a month name so that it begins with a date like `2026-03-01`. Other text is returned unchanged.
pub fn in_numbers(text: &str) -> Result<String, String> {
    let spaced = from_access_log(text).unwrap_or_else(|| text.to_owned());
    let mut words = Vec::from_iter(spaced.split_whitespace().map(|word| word.trim_end_matches(',')));
    let Some(month) = take(&mut words, |word| position(&MONTHS, word)) else { return Ok(text.to_owned()) };
    let weekday = take(&mut words, |word| position(&WEEKDAYS, word));
    let year = take(&mut words, |word| number(word, 4..=4));
    let day = take(&mut words, |word| number(word, 1..=2));
    let (year, day) = year.zip(day).ok_or("with the name of a month, give the day and the year too")?;
    let date = Date::new(year, month as i8 + 1, day as i8)
        .map_err(|_| format!("{} has no day {day}", MONTHS[month]))?;
    let true_weekday = date.weekday().to_monday_zero_offset() as usize;
    if weekday.is_some_and(|weekday| weekday != true_weekday) {
        return Err(format!("{date} is a {}; correct the weekday or the date", WEEKDAYS[true_weekday]));
    }
    Ok(format!("{date} {}", words.join(" ")).trim_end().to_owned())
}

/// Splits an access log timestamp like `[01/Mar/2026:16:59:03 +0100]` into words.
fn from_access_log(text: &str) -> Option<String> {
    let (date, time) = text.trim_matches(['[', ']']).split_once(':')?;
    let has_month = date.split('/').nth(1).is_some_and(|word| position(&MONTHS, word).is_some());
    has_month.then(|| format!("{} {time}", date.replace('/', " ")))
}

/// Removes the first word that `read` can parse, and returns its value.
fn take<T>(words: &mut Vec<&str>, read: impl Fn(&str) -> Option<T>) -> Option<T> {
    let (at, found) = words.iter().enumerate().find_map(|(at, word)| Some((at, read(word)?)))?;
    words.remove(at);
    Some(found)
}

/// Finds a word among the names, in full or abbreviated to three letters.
fn position(names: &[&str], word: &str) -> Option<usize> {
    names.iter().position(|name| name.eq_ignore_ascii_case(word) || name[..3].eq_ignore_ascii_case(word))
}

fn number(word: &str, digits: std::ops::RangeInclusive<usize>) -> Option<i16> {
    let is_number = digits.contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { word.parse().ok() } else { None }
}
