//! Prints answers: each report renders itself as text for people, or as JSON.

pub mod edits;
pub mod keys;
pub mod progress;

pub use dtkv_cli::report::{Layout, Report, render, write};
pub use dtkv_client::text::{age, count, count_of, nodes, pairs, size, table};
use dtkv_host::stderr::{self, FlushOnDrop};
use serde::{Serialize, Serializer};
use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether log lines go through bounded queues, as they do for long-running commands. Other commands write directly, so
/// that logs stay in order with prompts and results.
static IS_LOG_QUEUED: AtomicBool = AtomicBool::new(false);

const CHANGED: &str = "dtkv: note: control characters are shown like \\x1b, and values that are not UTF-8 as hex; \
     dtkv get KEY --raw writes the exact bytes";

/// Prints a report to standard output. If the text does not show the exact values, a note on standard error
/// says so.
pub fn print(report: &impl Report, layout: Layout) -> io::Result<()> {
    write(render(report, layout))?;
    if layout == Layout::Table && !report.values().into_iter().all(is_shown_as_it_is) {
        eprintln!("{CHANGED}");
    }
    Ok(())
}

/// Makes [`log`] and [`log_result`] drop lines instead of blocking on a slow reader. Keep the returned guard until the
/// process exits.
pub fn log_without_blocking() -> FlushOnDrop {
    IS_LOG_QUEUED.store(true, Ordering::Relaxed);
    stderr::capture_panics()
}

/// Writes a line to standard error. Unlike `eprintln!`, it does not panic if standard error is closed.
pub fn log(message: &str) {
    use std::io::Write;
    let line = format!("dtkv: {}", show(message.as_bytes()));
    if IS_LOG_QUEUED.load(Ordering::Relaxed) {
        return stderr::line(line);
    }
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

/// Like [`log`], but for standard output. A failure to write never fails the command.
pub fn log_result(line: &str) {
    if IS_LOG_QUEUED.load(Ordering::Relaxed) {
        return stderr::stdout_line(line);
    }
    let _ = write(format!("{line}\n"));
}

/// Makes bytes safe for a terminal: control characters become escapes as in `$'…'`, and bytes that are not
/// UTF-8 become `0x` and hex digits.
pub fn show(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => visible(text),
        Err(_) => format!("0x{}", hex(bytes)),
    }
}

/// As [`show`], on one line and cut to `width` characters.
pub fn show_short(bytes: &[u8], width: usize) -> String {
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => {
            let start: String = text.chars().take(width + 1).collect();
            visible(&start.replace(['\n', '\r', '\t'], " "))
        }
        Err(_) => format!("0x{}", hex(&bytes[..bytes.len().min(width)])),
    };
    if text.chars().count() <= width {
        return text;
    }
    text.chars().take(width.saturating_sub(1)).chain(['…']).collect()
}

/// Text for standard output: unchanged for pipes and files, as by [`show`] for terminals.
pub fn for_reader(text: &str) -> String {
    if io::stdout().is_terminal() { visible(text) } else { text.to_string() }
}

/// Escapes control characters. A carriage return alone is one of them, because it would let a value overwrite
/// the text before it.
fn visible(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            '\n' | '\t' => shown.push(c),
            '\r' if text[at..].starts_with("\r\n") => shown.push(c),
            c if c.is_ascii_control() => shown += &format!("\\x{:02x}", c as u32),
            c if c.is_control() => shown += &format!("\\u{:04x}", c as u32),
            c => shown.push(c),
        }
    }
    shown
}

fn is_shown_as_it_is(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| visible(text) == text)
}

/// Quotes a text as one shell word. A plain word gets no quotes, so that it also works inside the user's own quotes.
pub fn shell_word(text: &str) -> String {
    if text.chars().all(|c| c.is_alphanumeric() || "/._-+@:".contains(c)) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Bytes that serialize to a string if they are UTF-8, otherwise to `{"hex": ".."}`.
pub struct JsonBytes<'a>(pub &'a [u8]);

impl Serialize for JsonBytes<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match std::str::from_utf8(self.0) {
            Ok(text) => to.serialize_str(text),
            Err(_) => to.collect_map([("hex", hex(self.0))]),
        }
    }
}

/// For `#[serde(serialize_with)]` on bytes that may be absent.
pub fn json_bytes_option<S: Serializer>(bytes: &Option<bytes::Bytes>, to: S) -> Result<S::Ok, S::Error> {
    bytes.as_ref().map(|bytes| JsonBytes(bytes)).serialize(to)
}

/// A wall clock time in UTC, `2026-03-01 12:30:05.250`; `-` for 0.
pub fn time(ms: u64) -> String {
    if ms == 0 {
        return "-".into();
    }
    let (year, month, day) = civil((ms / 86_400_000) as i64);
    let hour = ms / 3_600_000 % 24;
    let minute = ms / 60_000 % 60;
    let second = ms / 1000 % 60;
    format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{:03}", ms % 1000)
}

/// Converts days since 1970-01-01 to a proleptic Gregorian date, by the `civil_from_days` algorithm with 400-year eras.
fn civil(day: i64) -> (i64, i64, i64) {
    let shifted = day + 719_468;
    let era = shifted.div_euclid(146_097);
    let of_era = shifted.rem_euclid(146_097);
    let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let march_month = (5 * of_year + 2) / 153;
    let month = if march_month < 10 { march_month + 3 } else { march_month - 9 };
    let turned = i64::from(month <= 2);
    (year + era * 400 + turned, month, of_year - (153 * march_month + 2) / 5 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_text_when_they_can_be() {
        assert_eq!(show("grüße\n".as_bytes()), "grüße\n");
        assert_eq!(show(&[0xff, 0x00]), "0xff00");
        assert_eq!(show("\x1b[31mred\u{9b}\u{7f}".as_bytes()), "\\x1b[31mred\\u009b\\x7f");
        assert_eq!(show(b"one\r\ntwo\rthree\t"), "one\r\ntwo\\x0dthree\t");
        assert_eq!(show_short(b"a\nb", 10), "a b");
        assert_eq!(show_short(b"abcdef", 4), "abc…");
        assert_eq!(show_short(b"\x1babcdef", 6), "\\x1ba…");
        let json = |bytes| serde_json::to_string(&JsonBytes(bytes)).unwrap();
        assert_eq!(json(b"a"), "\"a\"");
        assert_eq!(json(&[0xff]), "{\"hex\":\"ff\"}");
    }

    #[test]
    fn times_are_readable() {
        assert_eq!(time(0), "-");
        assert_eq!(time(1_709_210_096_007), "2024-02-29 12:34:56.007");
        assert_eq!(time(4_102_444_799_999), "2099-12-31 23:59:59.999");
    }
}
