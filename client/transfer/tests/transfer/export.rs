use super::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use prop::option;
use std::process::Command;

const NAME: &str =
    r"a|a-|no|<<|key|value|header|dtkv_export|(%|%2E|%20|%0A|%25|25|20|[!-\-/-~]|[é😀\u{85}\u{feff}]){1,3}";
const TEXT: &str = r#"null|~|1\.10|([ \n\\'"$#=:]|[\x00-\x7f]|[é😀\u{85}\u{2028}\u{feff}\u{ffff}]){0,8}"#;
const BINARY: &str = "(?s-u:.){0,5}";

fn round_trip(tree: &Tree, format: Format) {
    let (file, _) = tree.export(format, None);
    assert_eq!(import(&file, &named("")).as_ref(), Ok(tree), "{file}");
}

fn with_lists(tree: &Tree, format: Format) -> (String, Exported) {
    let mut file = Vec::new();
    let mut exporter =
        Exporter::with_lists(&mut file, ExportOptions { format, ..ExportOptions::default() }).unwrap();
    tree.nodes().for_each(|node| exporter.add(&node).unwrap());
    let exported = exporter.finish().unwrap();
    (String::from_utf8(file).unwrap(), exported)
}

proptest! {
    #[test]
    fn json_lines_hold_every_tree(tree in trees(keys(&format!(r"{NAME}|%value|(?-u:[\x80-\xff])")), option::of(bytes(&format!("{TEXT}|{BINARY}"))))) {
        round_trip(&tree, Format::Jsonl);
    }

    #[test]
    fn nested_formats_hold_all_text(tree in trees(keys(&format!("{NAME}|%value")), option::of(bytes(TEXT)))) {
        round_trip(&tree, Format::Json);
        round_trip(&tree, Format::Yaml);
    }

    #[test]
    fn names_come_back_as_they_went_in(top in "(%|25|20|2E|0A| |a){0,4}", nested in r"(%|25|20|2E|0A| |a|\.){0,4}") {
        let file = format!("{{\n  \"{top}\": {{\n    \"{nested}\": \"1\"\n  }}\n}}\n");
        prop_assert_eq!(import(&file, &named("a.json")).unwrap().export(Format::Json, None).0, file);
    }

    #[test]
    fn trees_with_lists_come_back(tree in trees(keys("0|0|1|2|00|a"), option::of(bytes(TEXT)))) {
        for format in [Format::Json, Format::Yaml] {
            let (file, _) = with_lists(&tree, format);
            let options = ReadOptions { format: Some(format), ..named("") };
            prop_assert_eq!(import(&file, &options), Ok(tree.clone()), "{}", file);
        }
    }

    #[test]
    fn properties_hold_all_text_values(tree in trees(keys(NAME), bytes(TEXT).prop_map(Some))) {
        round_trip(&tree, Format::Properties);
    }

    #[test]
    fn variables_come_back(tree in trees(bytes("[aB_]{1,3}"), bytes(r#"[ \n\\'"$#=:aé]{0,8}"#).prop_map(Some))) {
        round_trip(&tree, Format::Env);
    }

    #[test]
    fn consul_gets_its_keys_back(entries in prop::collection::btree_map("(a|/|/|[. %é]|%value){1,5}", bytes(BINARY), 1..10)) {
        let entry = |(key, value)| format!(r#"{{"key": "{key}","flags": 0,"value": "{}"}}"#, BASE64_STANDARD.encode(value));
        let entries: Vec<String> = entries.into_iter().map(entry).collect();
        let tree = import(format!("[{}]", entries.join(",")), &ReadOptions { keep_folders: true, ..named("") }).unwrap();
        let (file, exported) = tree.export(Format::Consul, None);
        prop_assert_eq!(exported, Exported { keys: entries.len() as u64, omitted: 0, notes: Vec::new() });
        let file = file.replace(['\n', '\t'], "");
        prop_assert!(entries.iter().all(|entry| file.contains(entry)), "{}", file);
    }
}

#[test]
fn flat_formats_put_the_own_value_back() {
    let tree = Tree::of("level.%value=1 level.a%2Eb=2 empty");
    let file = "{\n  \"empty/\": \"\",\n  \"level\": \"1\",\n  \"level/a.b\": \"2\"\n}\n";
    assert_eq!(tree.export(Format::Json, Some("/")).0, file);
    assert!(tree.export(Format::Properties, None).0.ends_with("\nlevel=1\nlevel.a%2Eb=2\n"));
    assert_eq!(import(tree.export(Format::Jsonl, Some("/")).0, &named("")), Ok(tree));
}

#[test]
fn notes_name_what_is_left_out() {
    let mut tree = Tree::of("a.b=1 a_b=2 dir.TEMP.x=1 LOCK.x=1");
    tree.put(b"blob", Some(vec![0xff]));
    let (file, Exported { omitted, notes, .. }) = tree.export(Format::Env, None);
    assert_eq!((file.as_str(), omitted), ("a_b='1'\n", 2));
    for end in ["(LOCK, dir.TEMP)", "(a_b)", "not UTF-8 (blob)", "empty directories (dir)"] {
        assert!(notes.iter().any(|note| note.ends_with(end)), "{end}: {notes:?}");
    }
}

#[test]
fn yaml_holds_long_names_and_binary_values() {
    let mut tree = Tree::default();
    tree.put(format!("{0}.{0}", "n".repeat(2000)).as_bytes(), Some(vec![0xff, 0]));
    round_trip(&tree, Format::Yaml);
}

#[test]
fn shells_read_variables_as_text() {
    let value = "$(echo ran) `echo ran` ${HOME} '; echo ran; ' \"\\\n!! ~ * é\n";
    let mut tree = Tree::default();
    tree.put(b"1;a.b", Some(value.into()));
    tree.put(b"OPTIND", Some("x[$(echo ran >&2)]".into()));
    let script = tree.export(Format::Env, None).0 + "printf %s \"$_1_a_b\"";
    for shell in ["sh", "bash"] {
        let output = Command::new(shell).env("LC_ALL", "C").args(["-c", &script]).output().unwrap();
        assert_eq!((output.stdout, output.stderr), (value.into(), Vec::new()), "{shell}");
    }
}

#[test]
fn lists_come_back_in_their_order() {
    let items: String = (0..12).map(|n| format!("\n  - \"v{n}\"")).collect();
    let file = format!(
        "empty: []\ngap:\n  \"0\": \"a\"\n  \"2\": \"b\"\nlong:{items}\nmaps:\n  - a: \"1\"\n    b:\n      - - \"2\"\n  - \"3\"\n"
    );
    let tree = import(&file, &named("a.yaml")).unwrap();
    let (written, exported) = with_lists(&tree, Format::Yaml);
    assert_eq!(written, file);
    assert!(exported.notes.concat().ends_with("may have been {} (empty)"));
    assert!(tree.export(Format::Yaml, None).1.notes.concat().contains("--lists"));
    assert_eq!(
        with_lists(&Tree::of("0=a 1.b=c"), Format::Json).0,
        "[\n  \"a\",\n  {\n    \"b\": \"c\"\n  }\n]\n"
    );
    let flat = ExportOptions { format: Format::Properties, ..ExportOptions::default() };
    assert!(Exporter::with_lists(Vec::new(), flat).is_err());
}

#[test]
fn only_names_that_look_like_escapes_get_other_keys() {
    let file = r#"{"a%2Eb": {"%": 1, "x%20y": 2, "100%": 3, "100%25": 4, "%2F": 5, "%value": 6}}"#;
    let keys = "a%2Eb.%25=1 a%2Eb.x%2520y=2 a%2Eb.100%=3 a%2Eb.100%25=4 a%2Eb.%2F=5 a%2Eb.%value=6";
    assert_eq!(import(file, &named("a.json")), Ok(Tree::of(keys)));
    assert_eq!(import("key,value\nx%20y.%,1", &named("a.csv")), Ok(Tree::of("x%20y.%=1")));
    let (_, exported) = Tree::of("level.org%2Ehibernate=1").export(Format::Properties, None);
    assert!(exported.notes.concat().contains("--separator ."));
}

#[test]
fn variables_are_quoted_for_all_readers_or_get_a_note() {
    for (name, value, quoted, note) in [
        ("A", r#"$a `b` "c" \d"#, r#"'$a `b` "c" \d'"#, None),
        ("A", r#"it's "x""#, r#""it's \"x\"""#, None),
        ("A", r"\\host", r#""\\\\host""#, None),
        ("A", r"C:\", r#""C:\\""#, None),
        ("A", "${B}", "'${B}'", Some("python-dotenv expands")),
        ("A", "'$", r#""'\$""#, Some("python-dotenv misreads")),
        ("A", "'`", r#""'\`""#, Some("python-dotenv and Compose")),
        ("UID", "1", "'1'", Some("bash cannot")),
    ] {
        let mut tree = Tree::default();
        tree.put(name.as_bytes(), Some(value.into()));
        let (file, Exported { notes, .. }) = tree.export(Format::Env, None);
        assert_eq!(file, format!("{name}={quoted}\n"));
        assert!(note.map_or(notes.is_empty(), |note| notes.concat().starts_with(note)), "{value}: {notes:?}");
    }
}
