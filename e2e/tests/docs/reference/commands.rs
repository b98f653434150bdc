//! The commands of each program, from its help.

use anyhow::Result;
use dtkv_e2e::checker::reference::{check, code, prose, table};
use dtkv_e2e::released::{Entry, Help};

/// Arguments and options, without those that every program has.
fn options<'a>(title: &str, entries: impl IntoIterator<Item = &'a Entry>) -> String {
    let row = |entry: &Entry| {
        let mut text = entry.text.clone();
        let [default, variable] = ["default", "env"].map(|name| {
            let value = entry.remark(name).unwrap_or_default();
            text = text.replace(&format!("[{name}: {value}]"), "");
            code(value.trim_end_matches('='))
        });
        let lines: Vec<String> = text.lines().map(prose).filter(|line| !line.is_empty()).collect();
        [code(&entry.name), default, variable, lines.join("<br>")]
    };
    let is_own = |entry: &&Entry| !entry.name.ends_with("--help") && !entry.name.ends_with("--version");
    table([title, "default", "variable", "meaning"], entries.into_iter().filter(is_own).map(row))
}

/// A paragraph of a help text. One with indented lines keeps its layout.
fn paragraph(text: &str) -> String {
    match text.strip_prefix("Examples:\n  ") {
        Some(examples) => format!("Examples:\n\n```sh\n{}\n```\n\n", examples.replace("\n  ", "\n")),
        None if text.contains("\n ") => format!("```text\n{text}\n```\n\n"),
        None => format!("{}\n\n", prose(text)),
    }
}

fn paragraphs(text: &str) -> String {
    text.split_terminator("\n\n").map(paragraph).collect()
}

/// The section of a command, followed by those of the commands below it.
fn section(program: &str, path: &[&str]) -> Result<String> {
    let help = Help::read(program, path)?;
    let called = [&[&*program.replace("kubectl-", "kubectl ")], path].concat().join(" ");
    let link = |command: &Entry| {
        let anchor = format!("{called} {}", command.name).replace(' ', "-");
        [format!("[{}](#{anchor})", command.name), prose(&command.text)]
    };
    let mut text = match path.len() {
        0 => String::new(),
        depth => format!("#{} {called}\n\n", "#".repeat(depth)),
    };
    text += &paragraphs(&help.about);
    text += &format!("```text\n{}\n```\n\n", help.usage);
    text += &table(["command", "purpose"], help.commands.iter().map(link));
    text += &options("argument or option", help.arguments.iter().chain(&help.options));
    if path.is_empty() {
        text += &options("option of all commands", &help.global_options);
    }
    text += &paragraphs(&help.notes);
    for command in &help.commands {
        text += &section(program, &[path, &[&command.name]].concat())?;
    }
    Ok(text)
}

#[test]
fn the_pages_are_up_to_date() -> Result<()> {
    for (folder, program) in [
        ("client", "dtkv"),
        ("node", "dtkv-node"),
        ("operator", "kubectl-dtkv"),
        ("operator", "dtkv-operator"),
    ] {
        check(&format!("{folder}/docs/reference/{program}.md"), &section(program, &[])?)?;
    }
    Ok(())
}
