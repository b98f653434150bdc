//! Values and texts are read and written without silent changes.

use super::{Finished, User, finish};
use std::process::Command;

/// A value with characters that are easily lost.
const COLOURED: &str = "\x1b[31mred\x1b[0m\tC:\\new\r\nend";

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
}

#[test]
fn quoted_words_are_read_as_in_a_shell() {
    let user = User::new();
    let text = r#"put re "^\d+$"
put path "C:\data\new"
put lines $'one\ntwo'
put more 'three
four'
"#;
    for command in ["batch", "shell"] {
        let ran = user.run_with_input(&[command], text.as_bytes());
        assert_eq!(ran.code, 0, "{ran:?}");
        assert_eq!(user.done("get re"), "^\\d+$\n");
        assert_eq!(user.done("get path"), "C:\\data\\new\n");
        assert_eq!(user.done("get lines"), "one\ntwo\n");
        assert_eq!(user.done("get more"), "three\nfour\n");
    }
    let ran = user.run_with_input(&["txn"], b"then put a \"\\d\"\nthen put b 'x\ny'\n");
    assert_eq!((ran.code, user.done("get a"), user.done("get b")), (0, "\\d\n".into(), "x\ny\n".into()));
}

#[test]
fn text_is_read_in_all_common_encodings() {
    let user = User::new();
    let file = user.home.path().join("text");
    for (command, text) in [
        ("batch", "put a caf\u{e9}\r\nrm b\r\n"),
        ("txn", "then put a caf\u{e9}\r\n"),
        ("shell", "put a caf\u{e9}\r\n"),
    ] {
        let marked = format!("\u{feff}{text}");
        for bytes in [marked.into_bytes(), utf16(text, u16::to_le_bytes), utf16(text, u16::to_be_bytes)] {
            user.run("rm a");
            user.done("put b 1");
            let ran = user.run_with_input(&[command], &bytes);
            assert_eq!((ran.code, user.done("get a").as_str()), (0, "caf\u{e9}\n"), "{command}: {ran:?}");
        }
        if command == "shell" {
            continue;
        }
        std::fs::write(&file, b"# caf\xE9\n").unwrap();
        let refused = user.run(&format!("{command} {}", file.display()));
        assert!(refused.code == 2 && refused.err.contains("text: line 1 is not UTF-8"), "{refused:?}");
        assert!(refused.err.contains("--encoding"), "{refused:?}");
        user.done("rm a");
        user.done("put b 1");
        let latin1: Vec<u8> = text.chars().map(|c| c as u8).collect();
        let ran = user.run_with_input(&[command, "--encoding", "latin1"], &latin1);
        assert_eq!((ran.code, user.done("get a").as_str()), (0, "caf\u{e9}\n"), "{command}: {ran:?}");
    }
    let settings = format!("endpoints = ['{}']\r\ngroup = 1\r\n", user.fake.address);
    std::fs::write(&file, utf16(&settings, u16::to_le_bytes)).unwrap();
    let ran = finish(user.bare(&["get", "a", "--config", file.to_str().unwrap()]), b"");
    assert_eq!((ran.code, ran.out.as_str()), (0, "caf\u{e9}\n"), "{ran:?}");
}

#[test]
fn an_import_takes_the_encoding_of_its_file() {
    let user = User::new();
    let file = user.path("a.properties");
    std::fs::write(&file, b"a=caf\xE9\n").unwrap();
    let import = format!("import {}", file.display());
    user.fails(&import, 2, "--encoding latin1");
    user.fails(&format!("{import} --encoding utf-32"), 2, "expected an encoding");
    user.done(&format!("{import} --encoding latin1"));
    assert_eq!(user.done("get a"), "caf\u{e9}\n");
}

#[test]
fn endless_input_is_refused() {
    let user = User::new();
    for (line, code, wanted) in [
        ("put k @/dev/zero", 1, "VALUE_TOO_LONG"),
        ("cas k --absent --set @/dev/zero", 1, "VALUE_TOO_LONG"),
        ("batch /dev/zero", 2, "longer than 16 MiB"),
        ("txn /dev/zero", 2, "longer than 16 MiB"),
        ("get k --config /dev/zero", 2, "longer than 16 MiB"),
    ] {
        let ran = user.run(line);
        assert!(ran.code == code && ran.err.contains(wanted), "{line}: {ran:?}");
    }
    let ran = user.run_with_input(&["put", "k", "-"], &vec![b'x'; 3 << 20]);
    assert!(ran.code == 1 && ran.err.contains("VALUE_TOO_LONG"), "{ran:?}");
}

#[test]
fn pipes_get_the_exact_values() {
    let user = User::new();
    assert_eq!(user.run_with_input(&["put", "k", "-"], COLOURED.as_bytes()).code, 0);
    let read = user.run("get k");
    assert_eq!((read.out, read.err.as_str()), (format!("{COLOURED}\n"), ""));
    assert_eq!(user.run("get k --raw").out, COLOURED);
    assert_eq!(user.run("get k -o json").json()["node"]["value"], COLOURED);
    let table = user.run("ls");
    assert!(table.out.contains(r"\x1b[31mred\x1b[0m C:\new  end"), "{table:?}");
    assert!(table.err.contains("--raw"), "{table:?}");
}

/// Runs a line at a terminal, which shows both outputs.
fn at_a_terminal(user: &User, line: &str) -> Finished {
    let mut terminal = Command::new("script");
    terminal.args(["-qec", &format!("{} {line}", env!("CARGO_BIN_EXE_dtkv")), "/dev/null"]).env_clear();
    terminal
        .env("DTKV_ENDPOINTS", &user.fake.address)
        .env("DTKV_GROUP", "1")
        .stdin(std::process::Stdio::piped());
    terminal.stdout(std::process::Stdio::piped());
    finish(terminal, b"")
}

#[test]
fn terminal_gets_escaped_control_characters() {
    let user = User::new();
    user.run_with_input(&["put", "k", "-"], COLOURED.as_bytes());
    let shown = at_a_terminal(&user, "get k");
    assert!(shown.code == 0 && shown.out.starts_with(r"\x1b[31mred\x1b[0m"), "{shown:?}");
    assert!(shown.out.contains("note: ") && shown.out.contains("--raw"), "{shown:?}");
    user.done("put k plain");
    assert_eq!(at_a_terminal(&user, "get k").out, "plain\r\n");
}

#[test]
fn dots_are_explained_when_a_parent_is_missing() {
    let user = User::new();
    for (line, input) in [
        ("put 10.0.0.7 up", ""),
        ("mkdir application.yml", ""),
        ("cas 10.0.0.7 --absent --set up", ""),
        ("batch", "put 10.0.0.7 up"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        let refused = user.run_with_input(&words, input.as_bytes());
        assert_eq!(refused.code, 1, "{line}: {refused:?}");
        let explained = ["PARENT_DIR_NOT_EXISTS", "dot separates levels", "-p", "another character"];
        assert!(explained.iter().all(|word| refused.err.contains(word)), "{line}: {refused:?}");
    }
}
