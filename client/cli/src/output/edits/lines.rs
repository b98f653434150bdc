//! A line diff of two values, by longest common subsequence.

use super::{VALUE_WIDTH, one_line};

/// Unchanged lines before and after each change.
const CONTEXT: usize = 2;
/// The most lines to show of one value.
const SHOWN_MAX: usize = 200;
/// The largest table of line pairs, which bounds time and memory. Beyond it, all lines between the first and the last
/// difference count as changed.
const PAIRS_MAX: usize = 4_000_000;

type Line<'a> = (char, &'a str);

/// Renders the changed lines with context, each preceded by a newline. Returns `None` if a line diff would not show the
/// difference well.
pub fn between(old: Option<&[u8]>, new: Option<&[u8]>) -> Option<String> {
    let [old, new] = [old, new].map(|value| value.map(str::from_utf8).transpose());
    let texts = [old.ok()?, new.ok()?];
    if !texts.iter().flatten().any(|text| text.trim_end_matches('\n').contains('\n')) {
        return None;
    }
    let remark = match texts.map(|text| text.map(|text| text.ends_with('\n'))) {
        [Some(true), Some(false)] => "\n    the last line end is removed",
        [Some(false), Some(true)] => "\n    a last line end is added",
        _ => "",
    };
    let [old, new] = texts.map(|text| Vec::from_iter(text.unwrap_or_default().split_terminator('\n')));
    let lines = compare(&old, &new);
    let is_readable = lines.iter().all(|(sign, text)| *sign == ' ' || text.len() <= VALUE_WIDTH);
    is_readable.then(|| render(&lines) + remark)
}

fn compare<'a>(old: &[&'a str], new: &[&'a str]) -> Vec<Line<'a>> {
    let start = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(|(a, b)| a == b).count();
    let mut lines = Vec::from_iter(signed(' ', &old[..start]));
    lines.extend(align(&old[start..old.len() - end], &new[start..new.len() - end]));
    lines.extend(signed(' ', &old[old.len() - end..]));
    lines
}

fn signed<'a>(sign: char, lines: &[&'a str]) -> impl Iterator<Item = Line<'a>> {
    lines.iter().map(move |line| (sign, *line))
}

/// Aligns the lines along a longest common subsequence.
fn align<'a>(old: &[&'a str], new: &[&'a str]) -> Vec<Line<'a>> {
    let mut lines = Vec::new();
    let mut o = 0;
    let mut n = 0;
    if old.len().saturating_mul(new.len()) <= PAIRS_MAX {
        let common = common_lengths(old, new);
        while o < old.len() && n < new.len() {
            let line = if old[o] == new[n] {
                (' ', old[o])
            } else if common[o + 1][n] >= common[o][n + 1] {
                ('-', old[o])
            } else {
                ('+', new[n])
            };
            o += usize::from(line.0 != '+');
            n += usize::from(line.0 != '-');
            lines.push(line);
        }
    }
    lines.extend(signed('-', &old[o..]).chain(signed('+', &new[n..])));
    lines
}

/// The length of the longest common subsequence of each pair of suffixes.
fn common_lengths(old: &[&str], new: &[&str]) -> Vec<Vec<u16>> {
    let mut common = vec![vec![0_u16; new.len() + 1]; old.len() + 1];
    for (o, old_line) in old.iter().enumerate().rev() {
        for (n, new_line) in new.iter().enumerate().rev() {
            common[o][n] = if old_line == new_line {
                common[o + 1][n + 1] + 1
            } else {
                common[o + 1][n].max(common[o][n + 1])
            };
        }
    }
    common
}

fn render(lines: &[Line<'_>]) -> String {
    let is_near_change = |at: usize| {
        lines[at.saturating_sub(CONTEXT)..lines.len().min(at + CONTEXT + 1)]
            .iter()
            .any(|(sign, _)| *sign != ' ')
    };
    let mut text = String::new();
    let mut number = 0;
    let mut shown = 0;
    let mut follows_gap = false;
    for (at, (sign, line)) in lines.iter().enumerate() {
        number += usize::from(*sign != '+');
        if !is_near_change(at) {
            follows_gap = true;
            continue;
        }
        shown += 1;
        if shown > SHOWN_MAX {
            continue;
        }
        if std::mem::take(&mut follows_gap) {
            text += &format!("\n    @ line {number}");
        }
        let start = &line[..line.floor_char_boundary(VALUE_WIDTH)];
        let cut = if start.len() < line.len() { "…" } else { "" };
        text += &format!("\n    {sign} {}{cut}", one_line(start.as_bytes()));
    }
    if shown > SHOWN_MAX {
        text += &format!("\n    and {} more lines; -o json has the whole values", shown - SHOWN_MAX);
    }
    text
}
