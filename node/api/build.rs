//! A minimal bundler for the web console: joins its modules into one script and its styles into one sheet, which the
//! crate embeds. A browser would otherwise need dozens of round trips. It understands only the syntax that the console
//! uses, and refuses the rest.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const SOURCE: &str = "console/src";

fn main() -> Result<()> {
    println!("cargo:rerun-if-changed={SOURCE}");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let mut script = Script { text: "const $ = [];".to_owned(), indexes: BTreeMap::new(), added: 0 };
    script.add("main.js")?;
    std::fs::write(out.join("main.js"), script.text)?;
    Ok(std::fs::write(out.join("main.css"), styles("main.css")?)?)
}

/// The lines of a file, without indentation and without comments that have their own lines.
fn code_lines(path: &str) -> Result<Vec<String>> {
    let text =
        std::fs::read_to_string(Path::new(SOURCE).join(path)).map_err(|error| format!("{path}: {error}"))?;
    let mut lines = Vec::new();
    let mut in_comment = false;
    for mut line in text.lines().map(str::trim) {
        if in_comment || line.starts_with("/*") {
            let rest = line.split_once("*/").map(|(_, rest)| rest);
            in_comment = rest.is_none();
            line = rest.unwrap_or_default();
        }
        if line.is_empty() || line.starts_with("//") {
            continue;
        }
        if line.replace("\"`\"", "").matches('`').count() % 2 == 1 {
            return Err(format!("{path}: keep a template literal on one line: {line}").into());
        }
        lines.push(line.to_owned());
    }
    Ok(lines)
}

fn styles(path: &str) -> Result<String> {
    let expand = |line: String| match line.strip_prefix("@import ") {
        Some(target) => styles(&resolve(path, target)),
        None if line.contains('"') || !line.ends_with([';', '{', '}']) => Ok(line + "\n"),
        None => Ok(line.replace(": ", ":").replace(", ", ",").replace(" {", "{")),
    };
    code_lines(path)?.into_iter().map(expand).collect()
}

/// Resolves the target of an import, like `"../a.js";`, relative to the file `from`.
fn resolve(from: &str, target: &str) -> String {
    let mut path = Vec::new();
    for step in from.split('/').chain([".."]).chain(target.trim_matches(['"', ';']).split('/')) {
        match step {
            "." => {}
            ".." => path.truncate(path.len().saturating_sub(1)),
            name => path.push(name),
        }
    }
    path.join("/")
}

struct Script {
    text: String,
    /// The index of each module in the array `$` of exports. `None` while its imports are being added.
    indexes: BTreeMap<String, Option<usize>>,
    added: usize,
}

impl Script {
    /// Appends a module as a block, after the modules that it imports. Returns its index.
    fn add(&mut self, path: &str) -> Result<usize> {
        match self.indexes.get(path) {
            Some(Some(index)) => return Ok(*index),
            Some(None) => return Err(format!("{path} imports itself; break the cycle").into()),
            None => self.indexes.insert(path.to_owned(), None),
        };
        let mut body = String::new();
        let mut exports = Vec::new();
        let mut lines = code_lines(path)?.into_iter();
        while let Some(mut line) = lines.next() {
            if line.starts_with("import ") {
                while !line.ends_with(';') {
                    line += &lines.next().ok_or("an import has no semicolon")?;
                }
                let parts = line.strip_prefix("import {").and_then(|rest| rest.split_once("} from "));
                let (names, target) = parts.ok_or(format!("{path}: import only names in braces: {line}"))?;
                let index = self.add(&resolve(path, target))?;
                writeln!(body, "const {{{}}} = $[{index}];", names.replace(" as ", ": "))?;
            } else if let Some(declaration) = line.strip_prefix("export ") {
                let refusal = format!("{path}: export one const, function or class at a time: {line}");
                exports.push(declared_name(declaration).ok_or(refusal)?.to_owned());
                writeln!(body, "{declaration}")?;
            } else {
                writeln!(body, "{line}")?;
            }
        }
        let index = self.added;
        self.added += 1;
        self.indexes.insert(path.to_owned(), Some(index));
        let body = joined(body.lines().map(minified));
        writeln!(self.text, "{{{body}$[{index}]={{{}}}}}", exports.join(","))?;
        Ok(index)
    }
}

/// Joins minified lines, without the comma or semicolon before a closing bracket.
fn joined(lines: impl Iterator<Item = String>) -> String {
    let mut text = String::new();
    for line in lines {
        if line.starts_with([')', ']', '}']) && text.ends_with([',', ';']) {
            text.pop();
        }
        text.push_str(&line);
    }
    text
}

/// A line of the script without type annotations and needless white space. From the first character that may begin a
/// string or a regular expression, the line stays as it is.
fn minified(line: &str) -> String {
    let (code, rest) = line.split_at(line.find(['"', '\'', '`', '/']).unwrap_or(line.len()));
    if let Some((_, after)) = rest.strip_prefix("/**").and_then(|comment| comment.split_once("*/ ")) {
        return minified(&format!("{code}{after}"));
    }
    let mut code = code.to_owned();
    for mark in "=,:;?{}()<>|&".chars().map(String::from) {
        code = code.replace(&format!(" {mark}"), &mark).replace(&format!("{mark} "), &mark);
    }
    let joins_next = line.ends_with([';', ',', '{', '}', '(', '[']) && !rest.contains("//");
    let end = if joins_next { "" } else { "\n" };
    format!("{code}{rest}{end}")
}

fn declared_name(declaration: &str) -> Option<&str> {
    let (keyword, rest) = declaration.trim_start_matches("async ").split_once(' ')?;
    let name = rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next()?;
    (["const", "function", "function*", "class"].contains(&keyword) && !name.is_empty()).then_some(name)
}
