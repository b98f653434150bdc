//! Tables, sizes and times as people read and write them.

use comfy_table::{CellAlignment, Table, presets};
use dtkv_contract::v1::{BackupHistory, Integrity};
use std::time::Duration;

/// Blanks between two columns.
const GAP: u16 = 2;

/// Formats a table without borders. `right` lists the columns to align to the right.
pub fn table<R>(header: &[&str], right: &[usize], rows: impl IntoIterator<Item = R>) -> String
where
    R: IntoIterator<Item = String>,
{
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header).add_rows(rows);
    for (at, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, GAP));
        if right.contains(&at) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table.trim_fmt() + "\n"
}

/// Formats two columns, names and values.
pub fn pairs(rows: &[(&str, String)]) -> String {
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    rows.iter().map(|(name, value)| format!("{name:width$}  {value}\n")).collect()
}

/// Formats a size, like `1.5 KiB` or `12 MiB`.
pub fn size(bytes: u64) -> String {
    let in_largest_unit = bytes >> (bytes.max(1).ilog2() / 10 * 10);
    let decimals = if in_largest_unit < 100 { 1 } else { 0 };
    format!("{:.decimals$}", bytesize::ByteSize(bytes).display().iec())
}

/// Reads `4096`, `1G`, `1.5 GB`, `8Gi` or `512MiB`, in either case. As in Kubernetes, only a unit with `i` is a power of 1024.
pub fn parse_size(text: &str) -> Option<u64> {
    let text = text.trim();
    let bytes = text.parse::<bytesize::ByteSize>().ok()?.as_u64();
    // The library saturates on overflow, and reads `1.5`, whose unit was forgotten, as one byte.
    let is_in_bytes = !text.trim_end_matches(['b', 'B']).ends_with(char::is_alphabetic);
    let is_fraction_of_byte = is_in_bytes && text.contains('.');
    (bytes < u64::MAX && !is_fraction_of_byte).then_some(bytes)
}

/// Formats a duration, like `350 ms`, `12 s`, `3 h 05 m` or `4 d 02 h`.
pub fn age(ms: u64) -> String {
    let s = ms / 1000;
    let m = ms / 60_000;
    let h = ms / 3_600_000;
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..60_000 => format!("{s} s"),
        60_000..3_600_000 => format!("{m} m {:02} s", s % 60),
        3_600_000..86_400_000 => format!("{h} h {:02} m", m % 60),
        _ => format!("{} d {:02} h", h / 24, h % 24),
    }
}

/// Reads `500ms`, `5s`, `2m`, `1h30m`, `7d` or `2w`.
///
/// # Errors
/// What was expected instead.
pub fn parse_duration(mut text: &str) -> Result<Duration, String> {
    let is_digit = |c: char| c.is_ascii_digit() || matches!(c, '.' | '+');
    let mut seconds = 0.0;
    loop {
        let (number, rest) = text.split_at(text.find(|c| !is_digit(c)).unwrap_or(text.len()));
        let (unit, rest) = rest.split_at(rest.find(is_digit).unwrap_or(rest.len()));
        let unit = match unit {
            "ms" => 0.001,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            "d" => 86_400.0,
            "w" => 604_800.0,
            _ => return Err("use a number and a unit: 500ms, 5s, 2m, 1h30m, 7d".into()),
        };
        seconds += unit * number.parse::<f64>().map_err(|_| format!("`{number}` is not a number"))?;
        if rest.is_empty() {
            return Duration::try_from_secs_f64(seconds).map_err(|e| e.to_string());
        }
        text = rest;
    }
}

/// A hint for a key like `config/prod/db`, whose author probably expects slashes to make levels, as in other stores.
pub fn slash_hint(key: &[u8]) -> Option<&'static str> {
    // A key with a dot before its first slash needs no hint.
    let first = key.iter().find(|byte| b"./".contains(byte));
    (first == Some(&b'/')).then_some("A slash is part of a name; dots make levels, as in config.prod.db")
}

/// The end of a sentence about a new leader: `; pinned for 1 h 00 m`, or nothing without a pin.
pub fn pinned(ms: u64) -> String {
    if ms == 0 { String::new() } else { format!("; pinned for {}", age(ms)) }
}

/// Formats a count, like `1 replica` or `3 replicas`.
pub fn count(n: usize, noun: &str) -> String {
    count_of(n as u64, noun, &format!("{noun}s"))
}

/// Like [`count`], for nouns with an irregular plural.
pub fn count_of(n: u64, one: &str, many: &str) -> String {
    format!("{n} {}", if n == 1 { one } else { many })
}

/// Formats node ids, like `n1 n2 n3`, or `-` if there are none.
pub fn nodes(ids: &[u64]) -> String {
    if ids.is_empty() {
        return "-".into();
    }
    ids.iter().map(|id| format!("n{id}")).collect::<Vec<_>>().join(" ")
}

/// `sound`, `damaged` or `disputed`; `unchecked` while a comparison is due, and for nodes before version 0.10.0.
pub fn integrity(integrity: Integrity) -> &'static str {
    match integrity {
        Integrity::Unspecified => "unchecked",
        Integrity::Sound => "sound",
        Integrity::Damaged => "damaged",
        Integrity::Disputed => "disputed",
    }
}

/// The age of the newest backup, and whether one was ever restored.
pub fn backups(history: &BackupHistory, now_ms: u64) -> String {
    let ago = |ms| age(now_ms.saturating_sub(ms));
    match (history.newest_at_ms, history.restored_at_ms) {
        (0, 0) => "no backup".to_owned(),
        (0, restored) => format!("no backup since the restore {} ago", ago(restored)),
        (newest, 0) => format!("newest backup {} ago, never restored", ago(newest)),
        (newest, restored) => format!("newest backup {} ago, restored {} ago", ago(newest), ago(restored)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_and_sizes_are_readable() {
        assert_eq!(
            [age(9), age(61_000), age(7_260_000), age(90_000_000)].join(", "),
            "9 ms, 1 m 01 s, 2 h 01 m, 1 d 01 h"
        );
        assert_eq!([size(12), size(1536), size(300 << 20)].join(", "), "12 B, 1.5 KiB, 300 MiB");
        assert_eq!([0, 1023, 99 << 10, 100 << 10].map(size), ["0 B", "1023 B", "99.0 KiB", "100 KiB"]);
    }

    #[test]
    fn tables_have_no_borders_and_no_trailing_spaces() {
        let rows = [["a".to_string(), "1".into()], ["bcd".into(), "100".into()]];
        assert_eq!(table(&["KEY", "N"], &[1], rows), "KEY    N\na      1\nbcd  100\n");
    }

    #[test]
    fn wide_characters_and_lines_inside_cells_keep_the_columns() {
        let rows = [["\u{952e}", "1\n2", "x"], ["", "3", "y"]].map(|row| row.map(str::to_owned));
        assert_eq!(table(&["K", "N", "V"], &[], rows), "K   N  V\n\u{952e}  1  x\n    2\n    3  y\n");
    }

    #[test]
    fn sizes_are_read_as_people_write_them() {
        for (texts, bytes) in [
            (["1G", "1gb", "1000 MB"], 1_000_000_000),
            (["8Gi", "8GiB", "8 gib"], 8 << 30),
            (["1536", "1536B", "1.5Ki"], 1536),
            (["0.5TiB", ".5Ti", "512Gi"], 512 << 30),
        ] {
            assert_eq!(texts.map(parse_size), [Some(bytes); 3], "{texts:?}");
        }
        for bad in
            ["", "G", ".G", "-1G", "1,5G", "1.5", "1.5B", "1.2.3G", "1i", "1GG", "1e9", "1Gbit", "99999Pi"]
        {
            assert_eq!(parse_size(bad), None, "{bad}");
        }
    }
}
