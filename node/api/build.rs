//! Joins the modules of the console into one script and its styles into one sheet, which the crate embeds. A browser
//! would otherwise need dozens of round trips. This understands only the syntax that the console uses, and refuses the
//! rest.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const SOURCE: &str = "console/src";

fn main() -> Result<()> {
    println!("cargo:rerun-if-changed={SOURCE}");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let mut script = Script { text: "const $modules = {};\n".to_owned(), is_added: BTreeMap::new() };
    script.add("main.js")?;
    std::fs::write(out.join("main.js"), script.text)?;
    Ok(std::fs::write(out.join("main.css"), styles("main.css")?)?)
}

/// The lines of a file, without indentation and without comments that have their own lines.
fn code_lines(path: &str) -> Result<Vec<String>> {
    let text =
        std::fs::read_to_string(Path::new(SOURCE).join(path)).map_err(|error| format!("{path}: {error}"))?;
    let (mut lines, mut in_comment) = (Vec::new(), false);
    for mut line in text.lines().map(str::trim) {
        if in_comment || line.starts_with("/*") {
            let rest = line.split_once("*/").map(|(_, rest)| rest);
            (in_comment, line) = (rest.is_none(), rest.unwrap_or_default());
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
        None => Ok(line + "\n"),
    };
    code_lines(path)?.into_iter().map(expand).collect()
}

/// The path that the end of an import, like `"../a.js";`, means in the file `from`.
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
    /// False while a module waits for its imports.
    is_added: BTreeMap<String, bool>,
}

impl Script {
    /// Appends a module as a block, after the modules that it imports.
    fn add(&mut self, path: &str) -> Result<()> {
        match self.is_added.get(path) {
            Some(true) => return Ok(()),
            Some(false) => return Err(format!("{path} imports itself; break the cycle").into()),
            None => self.is_added.insert(path.to_owned(), false),
        };
        let (mut body, mut exports, mut lines) = (String::new(), Vec::new(), code_lines(path)?.into_iter());
        while let Some(mut line) = lines.next() {
            if line.starts_with("import ") {
                while !line.ends_with(';') {
                    line += &lines.next().ok_or("an import has no semicolon")?;
                }
                let parts = line.strip_prefix("import {").and_then(|rest| rest.split_once("} from "));
                let (names, target) = parts.ok_or(format!("{path}: import only names in braces: {line}"))?;
                let target = resolve(path, target);
                self.add(&target)?;
                writeln!(body, "const {{{}}} = $modules[{target:?}];", names.replace(" as ", ": "))?;
            } else if let Some(declaration) = line.strip_prefix("export ") {
                let refusal = format!("{path}: export one const, function or class at a time: {line}");
                exports.push(declared_name(declaration).ok_or(refusal)?.to_owned());
                writeln!(body, "{declaration}")?;
            } else {
                writeln!(body, "{line}")?;
            }
        }
        self.is_added.insert(path.to_owned(), true);
        Ok(writeln!(self.text, "{{\n{body}$modules[{path:?}] = {{ {} }};\n}}", exports.join(", "))?)
    }
}

fn declared_name(declaration: &str) -> Option<&str> {
    let (keyword, rest) = declaration.trim_start_matches("async ").split_once(' ')?;
    let name = rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next()?;
    (["const", "function", "function*", "class"].contains(&keyword) && !name.is_empty()).then_some(name)
}
