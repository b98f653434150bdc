use super::*;

/// Name, content and keys.
const FILES: &[(&str, &str, &str)] = &[
    (
        "a.json",
        "{\n\"a\": {\"n\": 1.10, \"x.y z\": null},\n\"a.l\": [true, 1E3, {}], \"é\": \"😀\"}",
        "a.n=1.10 a.x%2Ey%20z= a.l.0=true a.l.1=1E3 a.l.2 é=😀",
    ),
    (
        "a.jsonl",
        "{\"key\":\"a\",\"value\":1.10}\n\n{\"key\":\"a.b.\",\"value\":null}\n",
        "a.%value=1.10 a.b.%=",
    ),
    (
        "a.yml",
        "# c\na: 007\nb: no\nc: 2024-01-02\nd:\ne: 'null'\nf: [1.10]\n---\n",
        "a=007 b=no c=2024-01-02 d= e=null f.0=1.10",
    ),
    (
        "a.yaml",
        "a: &a {x: 1, y: {p: 1}}\nb: &b {x: 2, z: 2}\nc:\n  <<: [*a, *b]\n  y: {q: 3}\n",
        "a.x=1 a.y.p=1 b.x=2 b.z=2 c.x=1 c.z=2 c.y.q=3",
    ),
    (
        "a.toml",
        "v = 1.10\n[a]\nn = 0x1_F\n'x.y' = 1979-05-27t07:32:00.50z\n[[l]]\ns = \"\\u00e9\"\n",
        "v=1.10 a.n=0x1_F a.x%2Ey=1979-05-27t07:32:00.50z l.0.s=é",
    ),
    (
        ".env.local",
        "export A=0\nA=007 # c\nB=\nC=\"\\$HOME\\\"\" # c\nD=a#b\nE='\\n'\n",
        "A=007 B= C=$HOME\" D=a#b E=\\n",
    ),
    (
        "a.properties",
        "# C:\\users\na.b=\na = 1,\\\n  2\nx\\ y: \\ud83d\\ude00\n%dev.p=é\n",
        "a.b= a.%value=1,2 x%20y=😀 %dev.p=é",
    ),
    ("a.csv", "key,value\na.b,\"1,\"\"2\"\n\nc,\n", "a.b=1,\"2 c="),
    ("a.csv", "Settings;;\n\nNote;\"Value\";Key\n\"x\ny\";1,5;a\n;;\n", "a=1,5"),
    ("a.csv", "key, value\na, 1\n \n\"b\" , \"x,\"\"y\" \nc,\t\n", "a=1 b=x,\"y c="),
    ("a.csv", "value ; key\n1,5   ; a\n", "a=1,5"),
    (
        "appsettings.json",
        "// \"é\n/** {\n*/{\"a\": \"http://x/*\\\"//\", // */\n\"l\": [1, /**/ 2,],\n\"m\": {\"n\"/* : */: 1,}, }//",
        "a=http://x/*\"// l.0=1 l.1=2 m.n=1",
    ),
    (".env", "A='it\\'s'\nB='\\'x\\''\nC='C:\\' # c\nD='a\\'\\''b'\n", "A=it's B='x' C=C:\\ D=a\\'b"),
    (".env", "A=\"x\"#c\nB='`$y`'#c\nC=5$\nD=\"5$\"\nE=a=1;B=2\n", "A=x B=`$y` C=5$ D=5$ E=a=1;B=2"),
    ("a.yaml", "a: !!str null\nb: ! ~\nc: !!int 1\nd: !!set {x}\n", "a=null b=~ c=1 d.x="),
    (
        "gateway.json",
        r#"{"header":{"cluster_id":"7","raft_term":"2"},"kvs":[{"key":"YQ==","mod_revision":"2","value":"MQ=="},{"key":"bA==","lease":"7"}],"count":"2"}"#,
        "a=1",
    ),
    ("a.yml", "--- # web\na:\n  b: 1\n--- # database\na:\n  c: 2\n", "a.b=1 a.c=2"),
    ("a.properties", "a.b=1\n#---\nspring.config.activate.on-profile=dev\na.b=2\n", "a.b=1"),
    (
        "consul.json",
        r#"[{"key":"app/","flags":0,"value":""},{"key":"app/a.b","flags":0,"value":null},{"key":"e/","flags":0,"value":null}]"#,
        "app.a%2Eb= e",
    ),
    (
        "etcd.json",
        r#"{"header":{"cluster_id":1},"kvs":[{"key":"L2Eu","value":"MQ=="},{"key":"/w=="},{"key":"bA==","lease":7}],"count":3}"#,
        "%.a%2E=1 %FF=",
    ),
];

#[test]
fn every_format_is_recognized_however_it_was_saved() {
    for (name, text, keys) in FILES {
        for line_end in ["\n", "\r\n", "\r"] {
            let text = text.replace('\n', line_end);
            let marked = format!("\u{feff}{text}");
            let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
            for file in
                [text.as_bytes(), marked.as_bytes(), &utf16(u16::to_le_bytes), &utf16(u16::to_be_bytes)]
            {
                assert_eq!(import(file, &named(name)), Ok(Tree::of(keys)), "{name}: {text}");
                assert_eq!(import(file, &named("-")), Ok(Tree::of(keys)), "{text}");
            }
        }
    }
}

#[test]
fn options_and_the_name_settle_what_is_ambiguous() {
    let document =
        |number| import("a: [1]\n---\nb: 2\n---\nc: 3", &ReadOptions { document: Some(number), ..named("") });
    assert_eq!(document(2), Ok(Tree::of("b=2")));
    assert!(document(4).unwrap_err().cause.contains("at most 3"));

    let record = r#"{"key": "a", "value": "1"}"#;
    assert_eq!(import(record, &named("a.json")), Ok(Tree::of("key=a value=1")));
    assert_eq!(import(record, &named("-")), Ok(Tree::of("a=1")));
    assert_eq!(
        import(format!("[{record}]"), &ReadOptions { format: Some(Format::Json), ..named("a.csv") }),
        Ok(Tree::of("a=1"))
    );

    let paths = ReadOptions { separator: Some("/".into()), strip_prefix: "/".into(), ..named("") };
    assert_eq!(import("/a/b.c=1", &paths), Ok(Tree::of("a.b%2Ec=1")));
    assert_eq!(import("/a=1\nb=2", &paths).unwrap_err().line, Some(2));
}

#[test]
fn notes_point_at_what_may_be_unintended() {
    for (name, file, note) in [
        ("a.properties", "a=\"1\"", "quotes"),
        ("a.properties", "a=C:\\data", "backslash"),
        ("a.env", "A=1\nA=2", "A on line 2"),
        ("a.yaml", "a:\n\u{a0}\u{a0}b: 1", "no-break spaces"),
        ("a.yaml", "a:\n  b:\u{a0}1", "a no-break space after"),
        ("a.yaml", "a: 1\nspring.profiles.active: prod", "are not read; import them too (line 2)"),
        ("a.properties", "spring.profiles.include=prod", "are not read"),
        ("a.json", "", "no keys"),
        ("a.properties", "a=C:\\temp", "control characters"),
        (
            "a.json",
            r#"[{"key": "a", "flags": 0, "value": "", "namespace": "shop"}]"#,
            "no part of the keys (shop)",
        ),
        ("a.csv", "key,value\n#a,1", "no comments"),
        ("a.csv", "key, value\na, 1", "all rows lose theirs"),
        ("a.yaml", "level:\n  org.hibernate: debug", "--separator ."),
        ("appsettings.json", r#"{"Logging:Level": 1}"#, "--separator :"),
        ("a.json", r#"{"/my%20file": 1}"#, "becomes %25"),
    ] {
        let notes = notes(file, name);
        assert!(notes.contains(note), "{file}: {notes}");
    }
}

#[test]
fn base64_of_other_stores_is_never_imported_as_text() {
    let consul = r#"[{"key": "a", "flags": 0, "value": "MQ=="}]"#;
    let etcd = r#"[{"key": "YQ==", "mod_revision": 2, "value": "MQ=="}]"#;
    for (file, format, cause) in [
        (consul, Format::Json, "--format consul"),
        (etcd, Format::Json, "etcdctl get"),
        (etcd, Format::Consul, "etcdctl get"),
    ] {
        let error = import(file, &ReadOptions { format: Some(format), ..named("") }).unwrap_err();
        assert!(error.cause.contains(cause), "{error}");
    }
}

#[test]
fn variables_that_their_programs_read_differently_are_refused() {
    for (line, cause) in [
        ("ROOM=`room #4`", "backticks are quotes"),
        ("KEY=`a\nb`", "backticks are quotes"),
        ("A=\"at `date`\"", "backticks are quotes"),
        ("URL=http://${HOST}/", "shells and Compose expand"),
        ("A=\"é\n$B\"", "shells and Compose expand"),
        ("A=$(date)", "shells and Compose expand"),
        ("A=pa$$", "shells and Compose expand"),
        ("A=pa$!x", "shells and Compose expand"),
        ("A=\"a$#\"", "shells and Compose expand"),
        ("export A=http://h/?a=1&b=2", "shells read a blank"),
        ("export A=a|b", "shells read a blank"),
        ("export A=/bin:~/bin", "shells read a blank"),
        (r#"export A="x\ny""#, r"shells keep \n"),
        (r"A='a\\b'", r"python-dotenv reads \\ in single quotes"),
        ("A=1 B=2", "shells read several"),
        ("A=1\\\nB=2", "shells continue"),
        ("export A=1;", "shells read a blank"),
        ("export A=~/x", "shells read a blank"),
        (r"export A=a\ b", "shells read a blank"),
        (r#"DIR="C:\temp""#, r"python-dotenv decodes \t"),
    ] {
        refused(".env", format!("FIRST=1\n{line}"), &format!("line 2: {cause}"));
    }
    let tree = import("OPTS=-Xmx1g -Da=b\nDSN=host=a user=b\nexport C=x # y", &named(".env")).unwrap();
    assert!(tree.0.into_values().flatten().eq([&b"x"[..], b"host=a user=b", b"-Xmx1g -Da=b"]));
    for line in ["room=`a`", "url=${HOST}", "db_pass=$SECRET", "x=$(cmd)", r"dir=C:\data", "a=1 "] {
        refused("-", line, "name the format with --format");
    }
}

#[test]
fn tags_of_applications_are_refused() {
    for value in
        ["!ENV DB_PASSWORD", "!Join [a, b]", "!!python/name:os.name", "!<tag:example.org,2026:x> {a: 1}"]
    {
        refused("a.yaml", format!("a: 1\nb: {value}"), "line 2: only the file's own program knows");
    }
    let document = |number| {
        import(
            "!A {a: 1}\n---\nb: 2\n---\nc: !C 3",
            &ReadOptions { document: Some(number), ..named("a.yaml") },
        )
    };
    assert_eq!(document(2), Ok(Tree::of("b=2")));
    assert!(document(1).is_err() && document(3).is_err());
}

#[test]
fn formats_that_are_not_read_are_named() {
    refused("app.ini", "[db]\nhost = \"primary\" # main", "INI files are not read");
    refused("my.cnf", "[db]\nhost = primary", "INI files are not read");
    refused("-", "; settings\n[db]\nhost = primary", "INI files are not read");
    let tree = r#"{"key":"/a","dir":true,"nodes":[{"key":"/a/b","value":"1","modifiedIndex":4}]}"#;
    refused("dump.json", tree, "etcd's version 2");
    refused("dump.json", tree, "--separator / --strip-prefix /");
    refused("-", format!(r#"{{"action":"get","node":{tree}}}"#), "etcd's version 2");
    let mixed = r#"[{"key":"a","flags":0,"value":"","namespace":"shop"},{"key":"b","flags":0,"value":""}]"#;
    refused("a.json", mixed, "several namespaces");
}

#[track_caller]
fn refused(name: &str, file: impl AsRef<[u8]>, cause: &str) {
    let error = import(file, &named(name)).unwrap_err().to_string();
    assert!(error.contains(cause), "{error}");
}

#[test]
fn doubtful_files_are_refused_with_line_and_cause() {
    refused("a.env", b"A=1\nB=caf\xe9", "line 2: not valid UTF-8");
    refused("a.env", b"A\0=\0x\0", "line 1: a zero byte");
    refused("a.env", "A=1\nB='x\nC=2", "line 2: a quote is never closed");
    refused("a.env", "A='x' y", "line 1: text follows");
    refused("a.properties", "My settings\na=1", "line 1: expected key=value");
    refused("a.properties", "a=1\nb=C:\\users", "line 2: \\u needs");
    refused("-", "a.b=1\nc=\"x\"", "line 2: env, properties and toml");
    refused("-", "dir=C:\\temp", "line 1: env, properties and toml");
    refused("a.properties", "=== Settings ===\na=1", "line 1: expected key=value");
    refused("a.properties.bak", "{\"dtkv_export\":1}\n", "was cut");
    refused("a.csv", "key,value\na,1\nvalue,key\n2,b", "line 3: a second header");
    refused("a.csv", "a,1\nb,2", "header");
    refused("a.csv", "key,value,note\na,1,5,", "line 2: the cells do not match");
    refused("a.csv", "key,value\na,1,5", "line 2: the cells do not match");
    refused("a.csv", "key,value\na,\"1\nb,\"2\"", "line 2: a quote is not closed");
    refused("a.json", "{\"a\": {\"b\": 1},\n\"a.b\": 2}", "line 2: a.b has another value on line 1");
    refused("a.json", "{ /*\n*/ \"a\": 1,\n,}", "line 3: not valid JSON");
    refused("a.json", "{\"a\": 1}\n/* {\n}", "line 2: a comment is never closed");
    refused("a.json", "{\"a\": 1 / 2}", "line 1: not valid JSON");
    refused("a.json", "{\"a\": 1}/", "line 1: text follows");
    refused(
        "a.yaml",
        "a:\n  v: @project.version@",
        "line 2: not valid YAML: text that begins with @ needs quotes",
    );
    refused("a.json", "{\n\"a\": 1}\n{}", "line 3: text follows");
    refused("a.json", r#"[{"key": "a", "value": "MQ=="}]"#, "--format consul");
    refused("a.json", r#"{"header":{"raft_term":1},"kvs":[{"key":"YQ=="}]}"#, "--keys-only");
    refused(
        "a.jsonl",
        "{\"key\":\"a\",\"value\":1}\n{\"key\":\"b\"}",
        "line 2: an entry has no field \"value\"",
    );
    refused("a.yaml", "a: 1\n---\na: 2", "line 3: a is also in an earlier document, on line 1");
    refused("a.yaml", "A=1\nB=2", "line 1: a value has no key");
    refused("a.toml", "a = 1\nb = x", "line 2: not valid TOML");
}

#[test]
fn a_repeated_map_or_list_is_refused() {
    for file in [
        "a: [1, 2]\nb: 1\na: [1]",
        "a: {x: 1}\nb: 1\na: {y: 1}",
        "a:\nb: 1\na: {y: 1}",
        "a: []\nb: 1\n'a': 1",
        "a: &x {y: 1}\nb: 1\na: *x",
        "x: &x {a: [1],\n b: 1,\n a: [2]}",
        "<<: {a: [1],\n b: 1,\n a: [2]}",
    ] {
        refused("a.yaml", file, "line 3: a is also on line 1");
    }
    refused("a.json", "{\"m\": {\"a\": [1, 2],\n\"a\": [1]}}", "line 2: a is also on line 1");
    refused("a.yaml", "a.b: [1, 2]\na:\n  b: [1]", "line 3: a.b is also on line 1");
    refused("a.json", "{\"a.b\": [1, 2],\n\"a\": {\"b\": [1]}}", "line 2: a.b is also on line 1");
    refused(
        "a.yaml",
        "<<: {x: {y: 1}, a: [1, 2]}\n<<: [{y: a}, {a: [1]}]",
        "line 2: a is also merged on line 1",
    );
    assert_eq!(import("<<: {x: {y: a}}\n<<: {y: x, a: 1}", &named("a.yaml")), Ok(Tree::of("a=1 x.y=a y=x")));
    refused("a.toml", "[a]\nx = 1\n[a]\ny = 1", "line 3");
    let dotted = "a.b: 1\na: {c: 2}\nd: 1\nd: 1\ne: {<<: {f: [1]}, <<: {g: 1}, f: [2]}";
    assert_eq!(import(dotted, &named("a.yaml")), Ok(Tree::of("a.b=1 a.c=2 d=1 e.f.0=2 e.g=1")));
}

#[test]
fn a_no_break_space_is_named() {
    for (name, file) in [
        ("a.yaml", "a: 1\nb:\u{a0}2\nc: 3"),
        ("a.yaml", "a: 1\nb:\u{a0}2\n"),
        ("a.yaml", "#\nb:\u{a0}2\nc: 3"),
        ("a.toml", "a = 1\nb\u{a0}= 2"),
        ("a.json", "{\n\"b\":\u{a0}2}"),
    ] {
        refused(name, file, "line 2 has a no-break space");
    }
}

#[test]
fn limits_stop_large_deep_and_expanding_files() {
    let deep = "[".repeat(10_000);
    refused("a.json", &deep, "64 levels");
    refused("a.yaml", &deep, "64 levels");
    refused("a.toml", format!("a = {deep}"), "line 1");
    refused("a.toml", "a.".repeat(100_001), "100000 dots");
    let small = ReadOptions { bytes_max: 256, ..named("a.toml") };
    assert!(import("a = 1", &small).unwrap_err().cause.contains("limited to 4 B"));
    let levels: Vec<_> = (1..40).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}]", n - 1)).collect();
    refused("a.yaml", format!("a0: &a0 {}\n{}", "x".repeat(1000), levels.join("\n")), "expand to more than");
    refused("a.yaml", "a: &a [*a]", "without end");
    refused("a.env", format!("A={}", "x".repeat((1 << 20) + 1)), "the limit is 1048576");
    refused("a.env", format!("{}=1", "x".repeat(8193)), "the limit is 8192");
    for name in ["a.env", "a.toml", "a.properties"] {
        assert!(
            dtkv_transfer::read(std::io::repeat(b'a'), &named(name)).err().unwrap().cause.contains("MiB")
        );
    }
    for options in [ReadOptions { keys_max: 1, ..named("") }, ReadOptions { bytes_max: 6, ..named("") }] {
        assert!(import("a=1\nb=2", &options).unwrap_err().cause.ends_with("split it"));
    }
}

#[test]
fn characters_and_line_ends_can_span_the_pieces_of_a_file() {
    for shift in 0..12 {
        let file = format!("#{}\r\na=é\\\r\n😀", "x".repeat((256 << 10) - 4 - shift));
        assert_eq!(import(file, &named("a.properties")), Ok(Tree::of("a=é😀")));
    }
    refused("a.yaml", format!("a: 1\n#{}\n\0", "x".repeat(300_000)), "line 3: a zero byte");
}

#[test]
fn comments_can_span_the_pieces_of_a_file() {
    for shift in 0..16 {
        let file = format!("{{{}/**/\"\\\"//\":1,//\n}}", " ".repeat((256 << 10) - 1 - shift));
        assert_eq!(import(file, &named("a.json")), Ok(Tree::of("\"//=1")));
    }
}

#[test]
fn blanks_in_quotes_stay_in_a_padded_table() {
    let tree = import("key, value\na, \" x \"\nb, y z ", &named("a.csv")).unwrap();
    assert!(tree.0.into_values().flatten().eq([&b" x "[..], b"y z"]));
}

#[test]
fn another_encoding_is_read_only_if_it_is_named() {
    let file = b"# Gr\xfc\xdfe\r\na=caf\xe9\r\n";
    let encoded = |label: &str| ReadOptions { encoding: label.parse().unwrap(), ..named("a.properties") };
    assert_eq!(import(file, &encoded("latin1")), Ok(Tree::of("a=café")));
    assert_eq!(import("\u{feff}a=é", &encoded("latin1")), Ok(Tree::of("a=é")));
    for shift in 0..4 {
        let comment = format!("#{}\na=", "x".repeat((256 << 10) - 4 - shift));
        assert_eq!(
            import([comment.as_bytes(), b"\x93\xfa"].concat(), &encoded("sjis")),
            Ok(Tree::of("a=日"))
        );
        assert_eq!(import(comment + "😀", &named("a.properties")), Ok(Tree::of("a=😀")));
    }
    refused("-", file, "--encoding latin1");
    refused("a.properties", file, "line 1: not valid UTF-8");
    refused("a.properties", b"a=\xc3\xa9\nb=\xe9\n", "line 2: not valid UTF-8");
    refused(
        "a.properties",
        [b"a=1\n#", &[b'x'; 300_000][..], b"\nb=\xe9"].concat(),
        "line 3: not valid UTF-8",
    );
}

#[test]
fn values_beyond_the_memory_come_back() {
    let value = |n: usize| n.to_string().repeat(500_000);
    let lines: Vec<String> = (10..46).rev().map(|n| format!("k{n}={}", value(n))).collect();
    let tree = import(lines.join("\n"), &named("a.properties")).unwrap();
    assert!(tree.0.into_values().eq((10..46).map(|n| Some(value(n).into_bytes()))));
}

proptest! {
    #[test]
    fn damaged_files_give_valid_keys_or_an_error(file in prop::sample::select(FILES), at: prop::sample::Index, damage in bytes(r#"[\[\]{}"'\\,:\n&*é\u{feff}]{0,3}"#)) {
        let (mut text, at) = (file.1.as_bytes().to_vec(), at.index(file.1.len()));
        text.splice(at..=at, damage);
        drop(import(text, &named(file.0)));
    }
}
