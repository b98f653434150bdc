//! Input of the shell: a line editor at a terminal, otherwise the text on standard input.

use super::{WORDS, grammar};
use crate::input::source;
use crate::input::words::{self, Splitter};
use crate::settings::home;
use dtkv_cli::error::CommandError;
use dtkv_client::input::{Decoder, TEXT_BYTES_MAX, Unreadable};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{Editor, Helper};
use std::io::{IsTerminal, stdin};
use std::path::PathBuf;

/// Maximum number of commands in the history file.
const HISTORY_MAX: usize = 10_000;

pub struct Input {
    /// The line editor, which keeps the history even if the input is piped.
    editor: Editor<Words, FileHistory>,
    piped: Option<Decoder>,
}

impl Input {
    pub fn open() -> Result<Input, CommandError> {
        let piped = (!stdin().is_terminal()).then(Decoder::default);
        Ok(Input { editor: editor()?, piped })
    }

    /// The text of the next command, which may span lines. None at the end.
    pub fn read(&mut self, prompt: &str) -> Result<Option<String>, CommandError> {
        let command = match &mut self.piped {
            Some(decoder) => next_command(decoder).map_err(|error| source::invalid("-", error))?,
            None => self.edit(prompt)?,
        };
        if let Some(command) = &command {
            // The command must run even if the history cannot be kept.
            let _ = self.editor.add_history_entry(command);
        }
        Ok(command)
    }

    fn edit(&mut self, prompt: &str) -> Result<Option<String>, CommandError> {
        loop {
            match self.editor.readline(prompt) {
                Ok(command) => return Ok(Some(command)),
                Err(ReadlineError::Interrupted) => {}
                Err(ReadlineError::Eof) => return Ok(None),
                Err(e) => return Err(CommandError::failed(format!("cannot read the terminal: {e}"))),
            }
        }
    }

    pub fn save_history(&mut self) {
        let Some(path) = history_path() else { return };
        let saved = path.parent().map_or(Ok(()), std::fs::create_dir_all).map_err(ReadlineError::Io);
        if let Err(e) = saved.and_then(|()| self.editor.save_history(&path)) {
            eprintln!("dtkv: note: could not save the history to {}: {e}", path.display());
        }
    }
}

/// Reads no further than the end of the command, because `put KEY -` reads the rest of standard input.
fn next_command(decoder: &mut Decoder) -> Result<Option<String>, Unreadable> {
    let mut command = String::new();
    let mut splitter = Splitter::default();
    while let Some(line) = decoder.read_line(stdin().lock())? {
        command += &line;
        // Errors are reported when the command is parsed.
        if splitter.take_line(&line).unwrap_or(true) {
            return Ok(Some(command));
        }
        command.push('\n');
        if command.len() > TEXT_BYTES_MAX {
            return Err(Unreadable::TooLong);
        }
    }
    Ok(Some(command).filter(|command| !command.is_empty()))
}

fn editor() -> Result<Editor<Words, FileHistory>, CommandError> {
    let config =
        rustyline::Config::builder().max_history_size(HISTORY_MAX).map(|b| b.auto_add_history(false));
    let config = config.map_err(terminal)?.build();
    let mut editor = Editor::with_config(config).map_err(terminal)?;
    editor.set_helper(Some(Words));
    if let Some(path) = history_path() {
        // The file does not exist before the first use.
        let _ = editor.load_history(&path);
    }
    Ok(editor)
}

fn terminal(e: ReadlineError) -> CommandError {
    CommandError::failed(format!("cannot use the terminal: {e}"))
}

fn history_path() -> Option<PathBuf> {
    home().map(|home| home.join(".local/state/dtkv/history"))
}

/// Completes commands, subcommands and options on Tab.
struct Words;

impl Helper for Words {}
impl Highlighter for Words {}
impl Hinter for Words {
    type Hint = String;
}

impl Validator for Words {
    /// Lets a command span lines while quotes are open.
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        let is_complete = words::is_complete(context.input());
        Ok(if is_complete { ValidationResult::Valid(None) } else { ValidationResult::Incomplete })
    }
}

impl Completer for Words {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(complete(&line[..at]))
    }
}

/// The start of the last word, and its possible completions.
fn complete(line: &str) -> (usize, Vec<String>) {
    let start = line.rfind(char::is_whitespace).map_or(0, |at| at + 1);
    let (before, word) = line.split_at(start);
    let mut command = grammar();
    command.build();
    let mut depth = 0;
    for name in before.split_whitespace() {
        match command.find_subcommand(name) {
            Some(found) => (command, depth) = (found.clone(), depth + 1),
            None => break,
        }
    }
    let mut candidates: Vec<String> = command.get_subcommands().map(|c| c.get_name().to_string()).collect();
    if depth == 0 {
        candidates.retain(|name| !matches!(name.as_str(), "shell" | "completions"));
        candidates.extend(WORDS.map(String::from));
    }
    if word.starts_with('-') {
        candidates =
            command.get_arguments().filter_map(|a| a.get_long()).map(|long| format!("--{long}")).collect();
    }
    candidates.retain(|candidate| candidate.starts_with(word));
    if depth == 0 && !before.trim().is_empty() {
        candidates.clear();
    }
    candidates.sort();
    (start, candidates)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_completed() {
        assert_eq!(complete("mk"), (0, vec!["mkdir".to_string()]));
        assert_eq!(complete("group tr"), (6, vec!["transfer".to_string()]));
        assert_eq!(complete("us").1, ["use"]);
        assert!(complete("cas --del").1.contains(&"--delete".to_string()));
        assert!(complete("put some").1.is_empty());
        assert!(!complete("").1.contains(&"shell".to_string()));
    }
}
