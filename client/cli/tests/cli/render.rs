//! `dtkv render` with real files and commands.

mod several;

use super::run::{Background, put, read, wait_for};
use super::{Finished, User, signal};
use dtkv_checker::wait::eventually_blocking;
use nix::sys::signal::SIGTERM;
use std::fs::{self, Permissions};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::os::unix::net::UnixStream;
use std::path::Path;

/// Renders a template, which gets the name `t.yaml.j2`.
fn render(user: &User, template: &str, words: &[&str]) -> Finished {
    fs::write(user.path("t.yaml.j2"), template).unwrap();
    user.run_with_input(&[&["render", "t.yaml.j2"], words].concat(), b"")
}

fn hidden_files(user: &User) -> Vec<String> {
    let names =
        fs::read_dir(user.path("")).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.starts_with('.') && name != ".config").collect()
}

#[test]
fn templates_read_keys_and_values_stay_text() {
    let user = User::new();
    put(&user, "app.text", b"{{ 1 + 1 }} <a> \"b\"\nc\0");
    put(&user, "app.db.port", b"5432");
    put(&user, "app.next", b"app.db.port");
    put(&user, "hosts.a%2Eorg", br#"{"port": 80, "tags": ["x"]}"#);
    put(&user, "hosts.binary", b"\xff");
    for name in ["c", "d.e", "f"] {
        put(&user, &format!("hosts.{name}"), b"1");
    }
    put(&user, "app.debug", b"false");
    for item in 0..11 {
        put(&user, &format!("app.list.{item}"), item.to_string().as_bytes());
    }
    for (template, wanted) in [
        ("{% if get('app.debug') or get('app.db.port') > 10000 %}a{% else %}b{% endif -%}", "b"),
        (
            "{{ ls('app.list') | map(attribute='value') | join }} {{ tree('app.list') | last }}",
            "012345678910 10\n",
        ),
        ("{{ (tree('app.list') | text).values() | sort | join(' ') }}", "0 1 10 2 3 4 5 6 7 8 9\n"),
        ("{{ ls('hosts') | text | sort(attribute='name') | join(attribute='name') }}", "a.orgbinarycdf\n"),
        ("{{ tree('app.list') | text | last }}", "10\n"),
        ("{{ tree('app.list') | dictsort | map('last') | join }}", "012345678910\n"),
        ("{{ (ls('app.list') | sort(attribute='name', reverse=true))[0].value }}", "10\n"),
        ("{% for k, v in tree('app.db').items() %}{{ k }}={{ v }}{% endfor -%}", "port=5432"),
        ("{{ tree('app.list').values() | last }} {{ tree('app').keys() | first }}", "10 db\n"),
        ("{{ tree('app.db').get('port') }} {{ tree('app.db').get('no', 1) }}", "5432 1\n"),
        ("{{ get_bytes('hosts.binary') | b64encode }}", "/w==\n"),
        ("{{ tree('app.db') | toyaml }}", "\"port\": \"5432\"\n"),
        ("{{ get('app.text') }}", "{{ 1 + 1 }} <a> \"b\"\nc\0\n"),
        ("{{ get(get('app.next')) | int + 1 -}}", "5433"),
        ("{{ get('no', 'x') }} {{ get('no', none) is none }} {{ ls('no', []) | length }}", "x true 0\n"),
        ("{{ exists('app.db') }} {{ exists('app.no') }} {{ zone }}", "true false a=b\n"),
        ("{{ ls('hosts') | rejectattr('dir') | map(attribute='name') | join(' ') }}", "a.org binary c f\n"),
        ("{{ (ls('hosts')[0].value | fromjson).port }} {{ tree('app').db.port }}", "80 5432\n"),
        (
            "\u{feff}a\r\n  {% for top in ls('.') %}\r\n  {{ top.key }}\r\n  {% endfor %}\r\n",
            "a\n  app\n  hosts\n",
        ),
    ] {
        let ran = render(&user, template, &["--var", "zone=a=b"]);
        assert_eq!((ran.code, ran.out.as_str()), (0, wanted), "{template}: {ran:?}");
    }
}

#[test]
fn every_failure_leaves_the_file_and_names_its_cause_without_values() {
    let user = User::new();
    put(&user, "app.password", b"first hunter2hunter2\nsecond-line");
    put(&user, "app.binary", b"\xff");
    put(&user, "app.word", b"hunter2");
    put(&user, "app.encoded", b"aHVudGVyMg==");
    put(&user, "app.odd", b"hunter2<\\&");
    fs::write(user.path("out"), "good").unwrap();
    let password = "{{ get('app.password') }}";
    let nobody = dtkv_checker::ports::free_address().to_string();
    let cases: [(&str, &[&str], i32, &str); 26] = [
        ("{{ get('app.odd') | toyaml }}", &["--check", "cat {}; false"], 1, "<value of app.odd>"),
        ("{{ get('app.odd') | nginx }}", &["--check", "cat {}; false"], 1, "<value of app.odd>"),
        ("{{ get('app.odd') | b64encode }}", &["--check", "cat {}; false"], 1, "<value of app.odd>"),
        ("{{ get(get('app.encoded') | b64decode) }}", &[], 1, "<value of app.encoded> does not exist"),
        ("\n{{ get('app.word') > 1 }}", &[], 2, "line 2: invalid operation: a text beside > is not a number"),
        ("{{ ls('.')[0].value == 1 }}", &[], 2, "app is a directory"),
        ("{{ ls('app') | toyaml }}", &[], 2, "app.binary is not UTF-8"),
        ("{{ get(get('app.word')) }}", &[], 1, "<value of app.word> does not exist"),
        ("{{ get('app.odd') | tojson }}", &["--check", "cat {}; false"], 1, "<value of app.odd>"),
        ("\n{{ get('app.no') }}", &[], 1, "line 2: app.no does not exist"),
        ("{% for a in ls('no') %}{% endfor %}x", &[], 1, "no does not exist"),
        ("{{ get('app', 'x') }}", &[], 1, "is a directory"),
        ("{{ ls('.') | map(attribute='value') | join }}x", &[], 2, "app is a directory"),
        ("{{ get('app.binary') }}", &[], 1, "app.binary is not UTF-8"),
        ("{{ ls('app')[0].value }}", &[], 2, "app.binary is not UTF-8"),
        ("{{ ls('app') | tojson }}", &[], 2, "app.binary is not UTF-8"),
        ("{% if exists('no') %}x{% endif %} ", &[], 1, "--allow-empty"),
        ("{% set p = get('app.password') %}{{ p }}{{ typo }}", &[], 2, "typo"),
        ("{{ get('app.password') | fromjson }}", &[], 2, "not JSON"),
        ("{{ get(get('app.password')) }}", &[], 2, "key is not valid"),
        ("{% for %}", &[], 2, "line 1: syntax error"),
        ("{% include 'out' %}", &[], 2, "syntax error"),
        (password, &["--check", "true"], 2, "would check the old file"),
        (password, &["--check", "cat {}; cut -d' ' -f2 {}; false"], 1, "<value of app.password>"),
        (password, &["--check", "yes {}", "--command-timeout", "200ms"], 1, "was killed"),
        (password, &["-e", &nobody, "--timeout", "200ms"], 3, "out was not changed"),
    ];
    for (template, words, code, wanted) in cases {
        let ran = render(&user, template, &[&["out", "--reload", "touch hit"], words].concat());
        assert!(ran.code == code && ran.err.contains(wanted), "{template}: {ran:?}");
        assert!(!ran.err.contains("hunter2") && !ran.err.contains("second-line"), "{ran:?}");
        assert_eq!((read(&user, "out").as_str(), hidden_files(&user)), ("good", vec![]), "{template}");
    }
    assert!(!user.path("hit").exists());
    assert!(render(&user, "x", &["t.yaml.j2"]).err.contains("overwrite its template"));
    assert!(render(&user, "x", &["."]).err.contains("not a regular file"));
    assert!(render(&user, "x", &["no/out"]).err.contains("/no does not exist; create it"));
}

#[test]
fn an_ambiguous_value_keeps_the_last_file_and_a_dry_run_foresees_it() {
    let user = User::new();
    put(&user, "tls", b"on");
    fs::write(user.path("t.j2"), "{{ get('tls') }}\n{{ 'secure' if get('tls') }}").unwrap();
    let ran = user.run("render t.j2 out --dry-run");
    assert!(ran.code == 0 && ran.err.contains("t.j2, line 2 can fail with other values"), "{ran:?}");
    let _render = Background::start(&user, &["render", "t.j2", "out", "--follow"]);
    wait_for(&user, "out", "on\nsecure");
    put(&user, "tls", b"off");
    wait_for(&user, "log", "t.j2, line 2: invalid operation: a text like no, off or 0");
    assert_eq!(read(&user, "out"), "on\nsecure\n");
    assert!(!read(&user, "log").contains("note:"));
}

#[test]
fn a_missing_path_fails_if_it_exists_with_dots() {
    let user = User::new();
    for key in ["app.debug", "hosts.a%2Eorg", "%.etcd.key", "routes./api/v1"] {
        put(&user, key, b"yes");
    }
    for (expression, key) in [
        ("get('app/debug', 'no')", "app.debug"),
        ("exists('/app/debug')", "app.debug"),
        ("ls('app/', [])", "app"),
        ("tree('/etcd/', {})", "%.etcd"),
        ("get_bytes('hosts/a.org')", "hosts.a%2Eorg"),
    ] {
        let ran = render(&user, &format!("{{{{ {expression} }}}}"), &[]);
        assert!(ran.code == 1 && ran.err.contains(&format!("but {key} does;")), "{expression}: {ran:?}");
    }
    let ran = render(&user, "{{ {'a': {'b': 1}}.get('a/b', 2) }}", &[]);
    assert!(ran.code == 2 && ran.err.contains("has no a/b, but has it as levels"), "{ran:?}");
    let others = "{{ get('routes./api/v1') }} {{ get('routes./api/v2', 'no') }} {{ exists('app/debug/x') }}";
    assert_eq!(render(&user, others, &[]).out, "yes no false\n");
}

#[test]
fn a_failed_check_shows_the_name_that_it_got() {
    let ran = render(&User::new(), "x", &["a.conf", "--check", "echo {}; false"]);
    assert!(ran.err.contains("/.dtkv-new-XXXXXX.a.conf"), "{ran:?}");
}

#[test]
fn a_free_lock_needs_no_time() {
    assert_eq!(render(&User::new(), "x", &["out", "--command-timeout", "0s"]).code, 0);
}

#[test]
fn endless_template_is_stopped() {
    let template = "{% for a in range(9999) %}{% set b = 'x' * 1000000 ~ a %}{% endfor %}";
    let ran = render(&User::new(), template, &[]);
    assert!(ran.code == 2 && ran.err.contains("5000000 steps"), "{ran:?}");
}

#[test]
fn mode_owner_and_link_are_kept_and_an_unchanged_file_is_not_reloaded() {
    let user = User::new();
    let real = user.path("it's real");
    fs::write(&real, "old").unwrap();
    fs::set_permissions(&real, Permissions::from_mode(0o640)).unwrap();
    // Only root can give a file away.
    let _ = chown(&real, Some(12), Some(34));
    symlink("it's real", user.path("out")).unwrap();
    let before = real.metadata().unwrap();
    let words = ["out", "--check", "grep -q new {} && grep -q old out", "--reload", "cat {} >>reloads"];
    assert_eq!(render(&user, "new", &words).out, "out written and reloaded\n");
    let after = real.metadata().unwrap();
    assert_eq!((after.mode(), after.uid(), after.gid()), (before.mode(), before.uid(), before.gid()));
    assert!(after.ino() != before.ino() && user.path("out").is_symlink());
    let again = render(&user, "new", &[&words[..], &["--mode", "600", "-o", "json"]].concat());
    assert_eq!(again.json(), serde_json::json!({"file": "out", "changed": false, "reloaded": false}));
    assert_eq!((real.metadata().unwrap().mode() & 0o777, read(&user, "reloads").as_str()), (0o600, "new\n"));
}

#[test]
fn failed_reload_is_due_until_it_succeeds() {
    let user = User::new();
    let stuck = ["out", "--reload", "sleep 1000 & echo $! >id; wait", "--command-timeout", "500ms"];
    let ran = render(&user, "new", &stuck);
    assert!(ran.code == 4 && ran.err.contains("out is written, but the reload took longer"), "{ran:?}");
    let state = Path::new("/proc").join(read(&user, "id").trim()).join("stat");
    eventually_blocking("the end of the reload", || {
        !fs::read_to_string(&state).is_ok_and(|it| it.contains(") S "))
    });
    let _render =
        Background::start(&user, &["render", "t.yaml.j2", "out", "--follow", "--reload", "test -e up"]);
    wait_for(&user, "log", "the reload failed");
    fs::write(user.path("up"), "").unwrap();
    wait_for(&user, "log", "out reloaded");
    eventually_blocking("the end of the update", || hidden_files(&user).is_empty());
}

#[test]
fn next_render_removes_what_a_killed_one_has_left() {
    let user = User::new();
    for name in [".dtkv-new-a1B2c3.out", ".out.dtkv-new-a1B2c3", ".dtkv-new-a1B2c3.other.out"] {
        fs::write(user.path(name), "secret").unwrap();
    }
    assert_eq!(render(&user, "new", &["out"]).code, 0);
    assert_eq!(hidden_files(&user), [".dtkv-new-a1B2c3.other.out"]);
}

#[test]
fn check_gets_a_file_that_ends_with_the_real_name() {
    let ran =
        render(&User::new(), "new", &["a.conf", "--check", "case {} in */.*.a.conf) ;; *) false; esac"]);
    assert_eq!(ran.code, 0, "{ran:?}");
}

#[test]
fn a_signal_lets_the_reload_finish() {
    let user = User::new();
    fs::write(user.path("t"), "new").unwrap();
    // The reload outlasts the signal that it sends.
    let reload = "kill -TERM $PPID; sleep 0.3; echo finished >reloaded";
    let mut render = Background::start(&user, &["render", "t", "out", "--follow", "--reload", reload]);
    assert_eq!((render.code(), read(&user, "reloaded").as_str()), (Some(0), "finished\n"));
    assert_eq!(hidden_files(&user), [] as [String; 0]);
}

#[test]
fn renders_of_one_file_take_turns() {
    let user = User::new();
    fs::write(user.path("first"), "old").unwrap();
    let check = "echo began >checking; until test -e go; do sleep 0.02; done # {}";
    let mut first = Background::start(&user, &["render", "first", "out", "--check", check]);
    wait_for(&user, "checking", "began");
    let second = render(&user, "new", &["out", "--command-timeout", "200ms"]);
    assert!(second.code != 0 && second.err.contains("another dtkv render"), "{second:?}");
    fs::write(user.path("go"), "").unwrap();
    assert_eq!((first.code(), read(&user, "out").as_str()), (Some(0), "old\n"));
    assert_eq!(render(&user, "new", &["out"]).code, 0);
}

#[test]
fn file_follows_the_keys_and_the_template() {
    let user = User::new();
    fs::write(user.path("t"), "{{ get('a') }} {{ get('b') }}").unwrap();
    let line = ["render", "t", "out", "--follow", "--reload", "cat {} >>reloads"];
    let mut render = Background::start(&user, &line);
    wait_for(&user, "log", "a does not exist");
    user.run_with_input(&["batch"], b"put a 1\nput b 1\nput c 1");
    wait_for(&user, "reloads", "1 1\n");
    fs::write(user.path("t"), "{{ get('c' }}").unwrap();
    wait_for(&user, "log", "syntax error");
    fs::write(user.path("t"), "c={{ get('c') }}").unwrap();
    wait_for(&user, "reloads", "c=1\n");
    put(&user, "c", b"2");
    wait_for(&user, "reloads", "c=2\n");
    signal(&render.0, SIGTERM);
    assert_eq!((render.code(), read(&user, "reloads").as_str()), (Some(0), "1 1\nc=1\nc=2\n"));
}

#[test]
fn a_log_that_hangs_or_is_gone_stops_neither_render_nor_run() {
    let render = ["render", "t.j2", "out", "--follow", "--reload", "echo reloading && cp out seen"];
    let run = ["run", "--key", "A=a", "--", "sh", "-c", "printf $A >seen; exec sleep 1000"];
    for (line, is_gone) in [(&render[..], false), (&render[..], true), (&run[..], false)] {
        let user = User::new();
        fs::write(user.path("t.j2"), "{{ get('a') }}").unwrap();
        let (reader, mut log) = UnixStream::pair().unwrap();
        log.set_nonblocking(true).unwrap();
        while log.write(&[b'.'; 4096]).is_ok() {}
        log.set_nonblocking(false).unwrap();
        let _reader = (!is_gone).then_some(reader);
        put(&user, "a", b"first");
        let mut command = user.bare(line);
        command.env("DTKV_ENDPOINTS", &user.fake.address);
        command.stdout(OwnedFd::from(log.try_clone().unwrap())).stderr(OwnedFd::from(log));
        let mut dtkv = Background(command.spawn().unwrap());
        wait_for(&user, "seen", "first");
        put(&user, "a", b"second");
        wait_for(&user, "seen", "second");
        signal(&dtkv.0, SIGTERM);
        assert!(dtkv.code().is_some());
    }
}

#[test]
fn bytes_are_the_whole_file_or_an_error() {
    let user = User::new();
    put(&user, "raw", b"\xff\0\n");
    put(&user, "encoded", b"/wAK\n");
    for template in
        ["{{ get_bytes('raw') }}\n", "{% if true %}\n {{ get('encoded') | b64decode_bytes }}\n{% endif %}"]
    {
        assert_eq!(render(&user, template, &["out"]).code, 0);
        assert_eq!(fs::read(user.path("out")).unwrap(), b"\xff\0\n");
        fs::remove_file(user.path("out")).unwrap();
    }
    for template in
        ["a{{ get_bytes('raw') }}", "{{ get_bytes('raw') | upper }}", "{{ get_bytes('raw') | tojson }}"]
    {
        let ran = render(&user, template, &["out"]);
        assert!(ran.code == 2 && ran.err.contains("the whole result"), "{template}: {ran:?}");
    }
}

#[test]
fn file_owner_sets_the_owner_and_owner_is_refused() {
    let user = User::new();
    fs::write(user.path("t"), "new").unwrap();
    user.fails("render t out --owner nobody", 2, "use --file-owner");
    user.fails("--owner nobody render t out", 2, "use --file-owner");
    user.fails("render t out --file-owner no-such-user", 2, "knows no user no-such-user");
    user.fails("render t out --file-owner :4294967295", 2, "knows no group");
    user.fails("render t out --file-owner root:", 2, "USER:GROUP");
    assert!(!user.path("out").exists());
    let mut command = user.bare(&["render", "t", "other"]);
    command.env("DTKV_ENDPOINTS", &user.fake.address).env("DTKV_OWNER", "alice");
    let ran = super::finish(command, b"");
    assert_eq!((ran.code, ran.err.as_str()), (0, ""));
    if user.path("t").metadata().unwrap().uid() != 0 {
        return user.fails("render t out --file-owner root", 3, "cannot set the owner");
    }
    for (owner, ids) in [("12:34", (12, 34)), ("root", (0, 34)), (":56", (0, 56))] {
        user.done(&format!("render t out --file-owner {owner}"));
        let metadata = user.path("out").metadata().unwrap();
        assert_eq!((metadata.uid(), metadata.gid()), ids);
    }
}

#[test]
fn a_dry_run_shows_a_diff_and_writes_and_runs_nothing() {
    let user = User::new();
    fs::write(user.path("out"), "a\nb\n").unwrap();
    let words = ["--dry-run", "--check", "touch hit # {}", "--reload", "touch hit", "--mode", "400"];
    let ran =
        render(&user, "a\nc\n", &[&["out", "--also", "t.yaml.j2", "new/file", "-p"], &words[..]].concat());
    let wanted = "out would get the mode 400\n--- out\n+++ out\n@@ -1,2 +1,2 @@\n a\n-b\n+c\n\
                  new/file would get the mode 400\n--- /dev/null\n+++ new/file\n@@ -0,0 +1,2 @@\n+a\n+c\n";
    assert_eq!((ran.code, ran.out.as_str()), (0, wanted), "{ran:?}");
    assert_eq!((read(&user, "out").as_str(), hidden_files(&user)), ("a\nb\n", vec![]));
    assert!(!user.path("hit").exists() && !user.path("new").exists());
    assert_eq!(render(&user, "a\nb\n", &["out", "--dry-run"]).out, "out is up to date\n");
    user.fails("render t.yaml.j2 new/file --dry-run", 3, "add --parents");
    user.done("render t.yaml.j2 new/file --parents");
    assert_eq!(read(&user, "new/file"), "a\nb\n");
}

#[test]
fn the_status_file_shows_that_a_file_is_stuck() {
    let user = User::new();
    put(&user, "a", b"1");
    fs::write(user.path("t"), "{{ get('a') | int }}").unwrap();
    user.fails("render t out --follow --status-file ./out", 2, "written twice");
    let mut render = Background::start(&user, &["render", "t", "out", "--follow", "--status-file", "status"]);
    wait_for(&user, "status", r#""current":true"#);
    put(&user, "a", b"many");
    wait_for(&user, "status", "out was not changed");
    assert!(read(&user, "status").contains(r#""current":false"#));
    put(&user, "a", b"2");
    wait_for(&user, "status", r#""current":true"#);
    signal(&render.0, SIGTERM);
    assert_eq!(render.code(), Some(0));
    assert!(read(&user, "status").contains(r#""current":false"#));
}

#[test]
fn an_option_without_effect_gets_a_note() {
    let user = User::new();
    put(&user, "app.a", b"1");
    fs::write(user.path("t"), "new").unwrap();
    for (line, note) in [
        ("render t out --splay 1s", "--splay has no effect"),
        ("render t -o json", "--output has no effect"),
        ("render t --command-timeout 1s", "--command-timeout has no effect"),
        ("--reason why render t", "--reason has no effect"),
        ("render t --consistency stale", "--consistency has no effect"),
        ("render t --var ls=1", "--var ls has no effect"),
        ("render t --var a=1 --var a=2", "--var a is repeated"),
        ("run --env app --owner nobody -- true", "not the user of the command"),
        ("run --key A=app.a --prefix X_ -- true", "--prefix has no effect"),
        ("run --env app --on-change ignore --settle 1s -- true", "--settle has no effect"),
        ("run --env app --on-change HUP --stop-signal INT -- true", "--stop-signal has no effect"),
        ("run --env app --settle 6s --max-delay 1s -- true", "cuts it short"),
    ] {
        let ran = user.run(line);
        assert!(ran.code == 0 && ran.err.contains(note) && ran.err.lines().count() == 1, "{line}: {ran:?}");
    }
    assert_eq!(user.run("run --env app --prefix X_ --settle 6s --stop-signal INT -- true").err, "");
}
