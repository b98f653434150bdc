use super::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use prop::option;
use std::process::Command;

const NAME: &str =
    r"a|a-|no|<<|key|value|header|dtkv_export|(%|%2E|%20|%0A|%25|[!-\-/-~]|[é😀\u{85}\u{feff}]){1,3}";
const TEXT: &str = r#"null|~|1\.10|([ \n\\'"$#=:]|[\x00-\x7f]|[é😀\u{85}\u{2028}\u{feff}\u{ffff}]){0,8}"#;
const BINARY: &str = "(?s-u:.){0,5}";

fn round_trip(tree: &Tree, format: Format) {
    let (file, _) = tree.export(format, None);
    assert_eq!(import(&file, &named("")).as_ref(), Ok(tree), "{file}");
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
