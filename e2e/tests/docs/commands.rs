//! Commands in code blocks and between backquotes: each must be one that its program would accept.

use super::pages::{self, Page};
use anyhow::Result;
use dtkv_e2e::released::Help;

/// How pages call a program, and its name.
const PROGRAMS: [(&[&str], &str); 4] = [
    (&["dtkv"], "dtkv"),
    (&["dtkv-node"], "dtkv-node"),
    (&["dtkv-operator"], "dtkv-operator"),
    (&["kubectl", "dtkv"], "kubectl-dtkv"),
];

/// The commands of a line of shell, each as its words. Quotes are removed, and nothing is expanded.
fn commands(line: &str) -> Vec<Vec<String>> {
    let mut all = Vec::new();
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    for c in line.chars() {
        match (c, quote) {
            ('\'' | '"', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (_, Some(open)) if c == open => quote = None,
            (_, Some(_)) => word.get_or_insert_default().push(c),
            ('#', None) if word.is_none() => break,
            (' ', None) => words.extend(word.take()),
            ('|' | ';' | '&' | '<' | '>' | '(' | ')', None) => {
                words.extend(word.take());
                all.push(std::mem::take(&mut words));
            }
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    all.push(words);
    all
}

/// The program that a command calls, and its arguments before any `--`.
fn call(words: &[String]) -> Option<(&'static str, &[String])> {
    let is_variable = |word: &&String| word.contains('=') && !word.starts_with('-');
    let words = &words[words.iter().take_while(|word| *word == "$" || is_variable(word)).count()..];
    let (named, program) = PROGRAMS.iter().find(|(named, _)| {
        words.len() > named.len() && named.iter().zip(words).all(|(name, word)| name == word)
    })?;
    let arguments = &words[named.len()..];
    let end = arguments.iter().position(|word| word == "--").unwrap_or(arguments.len());
    Some((program, &arguments[..end]))
}

/// Lines of shell, continued ones as one, and code between backquotes.
fn shell(page: &Page) -> Vec<(usize, String)> {
    let mut found: Vec<(usize, String)> = Vec::new();
    let mut is_continued = false;
    for line in &page.lines {
        match line.block.as_deref() {
            Some("sh" | "console" | "bash") => {
                let text = line.text.trim_end_matches('\\');
                match found.last_mut().filter(|_| is_continued) {
                    Some((_, before)) => before.push_str(text),
                    None => found.push((line.number, text.to_owned())),
                }
                is_continued = line.text.ends_with('\\');
            }
            Some(_) => {}
            None => found.extend(pages::inline_code(&line.text).map(|code| (line.number, code.to_owned()))),
        }
    }
    found
}

/// Why the program would refuse these arguments, if it would.
fn fault(program: &str, arguments: &[String]) -> Result<Option<String>> {
    // A word in capitals in place of the subcommand stands for any.
    if arguments.first().is_some_and(|word| word.chars().all(|c| !c.is_lowercase()) && !word.starts_with('-'))
    {
        return Ok(None);
    }
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).filter(|word| *word != "…").collect();
    let output = Help::run(program, &arguments)?;
    let says = || String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default().to_owned();
    Ok((!output.status.success()).then(says))
}

#[test]
fn commands_are_accepted() -> Result<()> {
    let mut checked = 0;
    let mut faults = Vec::new();
    for page in pages::all()? {
        for (number, line) in shell(&page) {
            for words in commands(&line) {
                let Some((program, arguments)) = call(&words) else { continue };
                checked += 1;
                if let Some(fault) = fault(program, arguments)? {
                    faults.push(format!("{}:{number}: {}: {fault}", page.path.display(), words.join(" ")));
                }
            }
        }
    }
    assert!(faults.is_empty(), "commands that are not accepted:\n{}", faults.join("\n"));
    assert!(checked > 50, "only {checked} commands were found");
    Ok(())
}

/// Helm drops the earlier values of a release when it gets new ones, and with them the operator's roles for teams.
#[test]
fn upgrades_of_the_operator_keep_its_values() -> Result<()> {
    let mut checked = 0;
    for page in pages::all()? {
        for (number, line) in shell(&page).iter().filter(|it| it.1.contains("helm upgrade dtkv-operator")) {
            checked += 1;
            let keeps = line.contains("--reset-then-reuse-values") && !line.contains("Namespaces={");
            assert!(keeps, "{}:{number}: {line}", page.path.display());
        }
    }
    assert!(checked >= 2, "only {checked} commands were found");
    Ok(())
}

#[test]
fn the_systemd_units_start_a_node_and_a_backup() -> Result<()> {
    for (unit, expected) in [
        (include_str!("../../../node/docs/dtkv-node.service"), "dtkv-node"),
        (include_str!("../../../node/docs/dtkv-backup.service"), "dtkv"),
    ] {
        let line =
            unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/local/bin/")).expect("ExecStart");
        let words = commands(&line.replace("${BACKUP_ROOT}", "backups")).concat();
        let (program, arguments) = call(&words).expect("a program of ours");
        assert_eq!((program, fault(program, arguments)?), (expected, None));
    }
    Ok(())
}

#[test]
fn a_line_of_shell_is_taken_apart() {
    let line = "$ X=1 dtkv put a 'b | c' | dtkv lock k -- dtkv get x; echo done # dtkv nothing";
    let all = commands(line);
    let calls: Vec<_> = all.iter().filter_map(|words| call(words)).collect();
    let words = |text: &str| text.split(',').map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(calls, [("dtkv", &words("put,a,b | c")[..]), ("dtkv", &words("lock,k")[..])]);
}
