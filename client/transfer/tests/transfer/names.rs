use super::*;
use dtkv_text::names::{escape, key_to_path, path_to_key, unescape};

#[test]
fn names_match_the_vectors_of_all_clients() {
    for line in
        include_str!("../../../contract/tests/names.tsv").lines().filter(|line| !line.starts_with('#'))
    {
        let [kind, hex, escaped, _] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let raw: Vec<u8> =
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
        let holds = match kind {
            "name" => escape(&raw) == escaped && unescape(escaped) == raw,
            "unescape" => unescape(escaped) == raw,
            "path" => path_to_key(&raw, "/") == escaped && key_to_path(escaped, "/") == raw,
            _ => key_to_path(escaped, "/") == raw,
        };
        assert!(holds, "{line}");
    }
}

proptest! {
    #[test]
    fn every_path_has_a_valid_key_and_comes_back(path in bytes("([/_.% ]|%value|2E|(?s-u:.)){1,12}"), separator in r"/|__|\.") {
        let key = path_to_key(&path, &separator);
        prop_assert_eq!(dtkv_contract::limits::check_key(key.as_bytes()), Ok(()));
        prop_assert_eq!(key_to_path(key, &separator), path);
    }
}
