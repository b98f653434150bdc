use super::*;
use serde::Deserialize;

#[derive(Debug, Deserialize, PartialEq)]
struct Settings {
    port: u16,
    debug: bool,
    ratio: f32,
    password: Option<String>,
    proxy: Option<String>,
    hosts: Vec<String>,
    spares: Vec<String>,
    weights: BTreeMap<String, i64>,
    level: Level,
    store: Store,
}

#[derive(Debug, Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Level {
    Info,
    Debug,
}

#[derive(Debug, Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Store {
    Disk { size: (u8, u8) },
}

/// Each word is `KEY=VALUE`, or the key of a directory. A later word replaces an earlier one.
fn snapshot(root: &'static str, words: &str) -> Snapshot {
    let mut snapshot = Snapshot::empty(root.into());
    for word in words.split(' ').filter(|word| !word.is_empty()) {
        let (key, value) = word.split_once('=').map_or((word, None), |(key, value)| (key, Some(value)));
        snapshot.nodes.insert_mut(key.to_owned().into(), value.map(|value| value.to_owned().into()));
    }
    snapshot
}

const SETTINGS: &str = "app app.port=8_080\r\n app.debug=No app.ratio=1.5e1 app.password= app.hosts app.hosts.0=a \
    app.hosts.1=007 app.hosts-unused=1 app.spares app.weights.a%2Eb=-2 app.weights.c=0x1F app.level=debug \
    app.store.disk.size.0=1 app.store.disk.size.1=2";

#[test]
fn values_are_read_as_their_types() {
    let expected = Settings {
        port: 8080,
        debug: false,
        ratio: 15.0,
        password: None,
        proxy: None,
        hosts: vec!["a".into(), "007".into()],
        spares: Vec::new(),
        weights: [("a.b".into(), -2), ("c".into(), 31)].into(),
        level: Level::Debug,
        store: Store::Disk { size: (1, 2) },
    };
    assert_eq!(snapshot("app", SETTINGS).deserialize(), Ok(expected));
    assert_eq!(snapshot("app.port", "app.port=1").deserialize(), Ok(1_u8));
    assert_eq!(snapshot("", "7=on").deserialize(), Ok(BTreeMap::from([(7_u8, true)])));
}

#[test]
fn a_list_has_its_numeric_order() {
    let words: String = (0..12).map(|index| format!("list.{index}={index} ")).collect();
    assert_eq!(snapshot("list", &words).deserialize(), Ok(Vec::from_iter(0..12)));
}

#[test]
fn an_error_names_the_key() {
    for (change, message) in [
        ("app.port=65536", "app.port: the value must be an integer from 0 to 65535"),
        ("app.debug=secret", "app.debug: the value must be true or false"),
        ("app.debug", "app.debug: it is a directory, but must be a value"),
        ("app.spares=a,b", "app.spares: it is a value, but must be a directory"),
        ("app.hosts.3=c", "app.hosts: the list has 3 children, but none is named 2"),
        ("app.store.disk.size.2=3", "app.store.disk.size.2: the list must end before it"),
        ("app.store.cloud=1", "app.store: it must have exactly one child, which names the variant"),
        ("app.level=loud", "app.level: unknown variant `loud`, expected `info` or `debug`"),
    ] {
        let error = snapshot("app", &format!("{SETTINGS} {change}")).deserialize::<Settings>().unwrap_err();
        assert_eq!(error.to_string(), message);
    }
    let error = snapshot("app", "").deserialize::<Settings>().unwrap_err();
    assert_eq!((error.key(), error.to_string().as_str()), ("app.port", "app.port: the key does not exist"));
}

#[test]
fn a_deep_key_does_not_overflow_the_stack() {
    #[derive(Debug, Deserialize)]
    struct Nested(#[allow(dead_code, reason = "only its depth matters")] BTreeMap<String, Nested>);

    let error = snapshot("", &["a"; 4_000].join(".")).deserialize::<Nested>().unwrap_err();
    assert!(error.to_string().ends_with("more than 128 levels deep"), "{error}");
}
