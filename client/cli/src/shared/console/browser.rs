//! Opens a URL in the user's browser.

use std::io::{self, Write};
use std::path::Path;
use std::process::Stdio;
use tempfile::NamedTempFile;
use tokio::process::{Child, Command};

const OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
const NO_BROWSER: &str = "No browser could be started. Open the URL yourself, or set BROWSER.";

/// Starts the browser without waiting for it. All local users can see its command line, so a secret URL is passed
/// through a private redirect file. Dropping the result removes that file.
pub fn open(url: &str, is_secret: bool) -> Option<NamedTempFile> {
    let file = is_secret.then(|| redirect(url)).transpose();
    let file = file
        .inspect_err(|e| eprintln!("Cannot write a file for the browser: {e}. Open the URL yourself."))
        .ok()?;
    let target = file.as_ref().map_or_else(|| url.to_owned(), |file| file.path().display().to_string());
    let named = std::env::var("BROWSER").ok().filter(|named| !named.is_empty());
    let browser =
        named.as_deref().unwrap_or(OPENER).split(':').find_map(|it| start(&command_line(it, &target)?));
    tokio::spawn(async move {
        let is_opened = match browser {
            Some(mut browser) => browser.wait().await.is_ok_and(|status| status.success()),
            None => false,
        };
        if !is_opened {
            eprintln!("{NO_BROWSER}");
        }
    });
    file
}

fn redirect(url: &str) -> io::Result<NamedTempFile> {
    let mut file = tempfile::Builder::new().prefix("dtkv-console-").suffix(".html").tempfile()?;
    writeln!(file, r#"<!doctype html><title>DtKV</title><meta http-equiv="refresh" content="0;url={url}">"#)?;
    writeln!(file, r#"<a href="{url}">Open the console</a>"#)?;
    Ok(file)
}

/// The command line for an entry of `BROWSER`: the target replaces `%s`, or comes last.
fn command_line(entry: &str, target: &str) -> Option<Vec<String>> {
    let mut words = if Path::new(entry).is_file() { vec![entry] } else { entry.split_whitespace().collect() };
    if !words.split_first()?.1.iter().any(|word| word.contains("%s")) {
        words.push("%s");
    }
    Some(words.iter().map(|word| word.replace("%s", target)).collect())
}

fn start(words: &[String]) -> Option<Child> {
    let (program, arguments) = words.split_first()?;
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // In its own process group, the browser survives Ctrl-C.
    command.process_group(0).spawn().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_replaces_the_placeholder_or_comes_last() {
        assert_eq!(command_line("firefox --new-tab", "a b").unwrap(), ["firefox", "--new-tab", "a b"]);
        assert_eq!(command_line("chromium --app=%s -x", "url").unwrap(), ["chromium", "--app=url", "-x"]);
        assert_eq!(command_line(" ", "url"), None);
    }
}
