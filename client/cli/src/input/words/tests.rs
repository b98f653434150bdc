use super::*;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::io::Write;
use std::process::Command;

fn lines(text: &str) -> impl Iterator<Item = Result<String, Unreadable>> {
    text.lines().map(|line| Ok(line.to_string()))
}

#[test]
fn words_are_split_as_in_a_shell() {
    let cases: &[(&str, &[&str])] = &[
        ("put a b", &["put", "a", "b"]),
        ("  put\ta  ", &["put", "a"]),
        ("put k 'two words'", &["put", "k", "two words"]),
        (r#"put re "^\d+$""#, &["put", "re", r"^\d+$"]),
        (r#"put path "C:\data\new""#, &["put", "path", r"C:\data\new"]),
        (r#"put k "a \"b\" \\ \$c""#, &["put", "k", r#"a "b" \ $c"#]),
        (r"put k $'one\ntwo'", &["put", "k", "one\ntwo"]),
        ("put k 'one\ntwo'", &["put", "k", "one\ntwo"]),
        (r"put k a\ b", &["put", "k", "a b"]),
        ("put k ''", &["put", "k", ""]),
        ("put k $HOME~*", &["put", "k", "$HOME~*"]),
        ("put k a#b", &["put", "k", "a#b"]),
        ("rm a # it's a comment", &["rm", "a"]),
        ("# only", &[]),
        ("", &[]),
    ];
    for (line, words) in cases {
        assert_eq!(split(line).unwrap(), *words, "{line}");
    }
}

#[test]
fn incomplete_commands_and_invalid_text_are_refused() {
    for line in [
        "put 'a",
        "put \"a",
        "put $'a",
        "put $'a\\",
        "put a\\",
        "put \"a\\",
        "put a\rput b",
        "# a\rput b",
        r"put a $'\xff'",
        r"put a $'\ud800'",
    ] {
        assert!(split(line).is_err(), "{line}");
    }
}

#[test]
fn commands_may_span_lines_and_know_where_they_begin() {
    let text = "put a 1\n\n# c\nput b 'x\ny'\nput \\\n c 3\nrm d";
    let read: Result<Vec<_>, _> = Commands::new(lines(text)).collect();
    let words = |words: &[&str]| words.iter().map(ToString::to_string).collect::<Vec<_>>();
    let wanted = [
        (1, words(&["put", "a", "1"])),
        (4, words(&["put", "b", "x\ny"])),
        (6, words(&["put", "c", "3"])),
        (8, words(&["rm", "d"])),
    ];
    assert_eq!(read.unwrap(), wanted);
    let open = Commands::new(lines("rm a\nput b 'x\nrm c\n")).last().unwrap();
    assert_eq!(open.unwrap_err(), "line 2: the closing ' is missing");
}

#[test]
fn missing_closing_quote_does_not_fill_the_memory() {
    let endless = std::iter::once("put a '").chain(std::iter::repeat("0123456789abcdef"));
    let what = Commands::new(endless.map(|line| Ok(line.to_string()))).next().unwrap().unwrap_err();
    assert!(what.starts_with("line 1: the command is too long"), "{what}");
}

/// Fragments from which random words are built: separators, unquoted text, and text for each kind of quotes. They omit
/// what a shell expands or treats as an operator, NUL, which a shell cannot hold, and undocumented escapes.
const BLANKS: &[&str] = &[" ", "\t", "  ", " \\\n"];
const PLAIN: &[&str] =
    &["a", "é", "😀", "=", "*", "[b]", "{c,d}", "\u{a0}", r"\\", r"\n", r"\ ", r"\'", r"\#", "\\\n"];
const SINGLE: &[&str] = &["a", "é", " ", "\n", "\t", "\\", "\"", "$b", "`", "#"];
const DOUBLE: &[&str] =
    &["a", "é", " ", "\n", "'", "#", r"\$", r"\`", r#"\""#, r"\\", r"\n", r"\d", r"\é", r"\'", "\\\n"];
const ESCAPED: &[&str] = &[
    "a",
    "1",
    "é",
    " ",
    "\n",
    "\"",
    "$b",
    "`",
    r"\n",
    r"\t",
    r"\r",
    r"\a",
    r"\b",
    r"\e",
    r"\E",
    r"\f",
    r"\v",
    r"\\",
    r"\'",
    r#"\""#,
    r"\?",
    r"\x41",
    r"\x7e",
    r"\101",
    r"\060",
    r"\u00e9",
    r"\u41",
    r"\U0001F600",
    r"\q",
    r"\8",
    r"\xg",
    r"\ug",
    r"\cA",
    r"\c?",
    r"\c[",
    r"\é",
    "\\\n",
];

/// A word made of random pieces in random quotes.
fn word(random: &mut StdRng) -> String {
    let mut word = String::new();
    for _ in 0..random.random_range(1..4) {
        let (open, pieces, close) = *[
            ("", PLAIN, ""),
            ("'", SINGLE, "'"),
            ("\"", DOUBLE, "\""),
            ("$\"", DOUBLE, "\""),
            ("$'", ESCAPED, "'"),
        ]
        .choose(random)
        .unwrap();
        let inside: String =
            (0..random.random_range(0..6)).map(|_| *pieces.choose(random).unwrap()).collect();
        word += &format!("{open}{inside}{close}");
    }
    word
}

#[test]
fn random_words_are_the_same_in_bash() {
    let random = &mut StdRng::seed_from_u64(7);
    let mut line = || {
        let words = (0..random.random_range(1..5)).map(|_| word(random) + BLANKS.choose(random).unwrap());
        words.collect::<String>() + "end # it's \"over"
    };
    let lines: Vec<String> = (0..3000).map(|_| line()).collect();
    let mut script = tempfile::NamedTempFile::new().unwrap();
    let calls: String = lines.iter().map(|line| format!("show {line}\n")).collect();
    write!(script, "set -f +B\nshow() {{ printf '%s\\0' \"$#\" \"$@\"; }}\n{calls}").unwrap();
    let bash = Command::new("bash").arg(script.path()).env("LC_ALL", "C.UTF-8").output().unwrap();
    assert!(bash.status.success() && bash.stderr.is_empty(), "{}", String::from_utf8_lossy(&bash.stderr));
    let mut shown =
        bash.stdout.split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into_owned());
    for line in lines {
        let count = shown.next().unwrap().parse().unwrap();
        let wanted: Vec<String> = shown.by_ref().take(count).collect();
        assert_eq!(split(&line).unwrap(), wanted, "{line}");
    }
}
