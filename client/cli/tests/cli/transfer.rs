//! Import and export. `dtkv-transfer` has the tests of the formats.

use super::User;
use dtkv_checker::wait::WAIT_TIMEOUT;
use dtkv_client::v1::{Failure, failure::Reason};
use dtkv_fake_node::Act;
use serde_json::json;
use std::sync::{Once, mpsc};

fn user() -> User {
    let user = User::new();
    for pair in ["app.port 80", "app.same 1", "app.old.x 1"] {
        user.done(&format!("put -p {pair}"));
    }
    std::fs::write(user.path("a.yaml"), "port: 8080\nsame: 1\nnew:\n").unwrap();
    user
}

/// Runs an import, while another client puts the key between the comparison and the first write.
fn interfere(user: &User, import: &str, key: &str) {
    let (writes, first_write) = mpsc::channel();
    user.fake.script(move |frame| {
        if frame.read || String::from_utf8_lossy(&frame.ops).contains("theirs") {
            return Act::Serve;
        }
        let _ = writes.send(());
        Act::Fail(Failure { reason: Reason::Overloaded.into(), ..Failure::default() })
    });
    std::thread::scope(|scope| {
        scope.spawn(|| user.done(import));
        first_write.recv_timeout(WAIT_TIMEOUT).unwrap();
        user.done(&format!("put {key} theirs"));
        user.fake.serve();
    });
}

#[test]
fn import_shows_the_difference_and_asks_before_it_prunes() {
    let user = user();
    let before = user.done("export");
    let preview = r#"+ app.new = ""
~ app.port = "80" -> "8080"
- app.old.x = "1"
- app.old (directory)
yaml: 1 created, 1 changed, 1 same, 2 removed (dry run: nothing was changed)
"#;
    assert_eq!(user.done("import a.yaml --under app --prune --dry-run"), preview);
    user.fails("import a.yaml --under app --prune", 2, "will remove 2 keys below app");
    user.fails("import - --under app --prune --yes", 2, "standard input: the file is empty");
    user.fails("import a.yaml --under= --prune --yes", 2, "write . for the root");
    let broken = user.run_with_input(&["import", "-"], b"A=1\nB='");
    assert!(broken.code == 2 && broken.err.contains("line 2"), "{broken:?}");
    assert_eq!(user.done("export"), before);

    assert!(user.done("import a.yaml --under app --prune --yes").contains("~ app.port\n"));
    assert_eq!(user.run("export app").json(), json!({"new": "", "port": "8080", "same": "1"}));
    assert_eq!(user.run("import a.yaml --under app --prune -o json").json()["same"], 3);
}

#[test]
fn nothing_is_removed_after_a_failed_write() {
    let user = user();
    let first = Once::new();
    user.fake.script(move |frame| {
        if frame.read || first.is_completed() {
            return Act::Serve;
        }
        first.call_once(|| ());
        Act::Fail(Failure { reason: Reason::QuotaExceeded.into(), ..Failure::default() })
    });
    user.fails("import a.yaml --under app --prune --yes", 1, "none was removed");
    user.done("get app.old.x");
}

#[test]
fn keys_that_others_create_meanwhile_stay() {
    for (key, option) in [("app.new", "--if-absent"), ("app.old.y", "--prune --yes")] {
        let user = user();
        interfere(&user, &format!("import a.yaml --under app --timeout 1m {option}"), key);
        assert_eq!(user.done(&format!("get {key}")), "theirs\n");
    }
}

#[test]
fn export_fails_if_the_format_loses_a_value() {
    let user = user();
    user.run_with_input(&["put", "app.blob", "-"], b"\xff");
    user.fails("export app", 1, "not UTF-8 (app.blob)");
    user.fails("export missing", 1, "NOT_FOUND");
    assert_eq!(user.done("export app.port --format env --prefix MY_"), "MY_port='80'\n");
}

#[test]
fn dry_run_shows_where_long_values_differ() {
    let user = User::new();
    let url = "jdbc:postgresql://orders-primary.databases.svc.cluster.local:5432";
    user.done(&format!("put url {url}/live"));
    user.run_with_input(&["put", "text", "-"], b"a b");
    std::fs::write(user.path("a.yaml"), format!("url: {url}/scratch\ntext: \"a\\nb\"")).unwrap();
    let preview = r#"~ text = "a b" -> "a\nb"
~ url = "….cluster.local:5432/live" -> "….cluster.local:5432/scratch" (at byte 67)
"#;
    let shown = user.done("import a.yaml --dry-run");
    assert!(shown.starts_with(preview), "{shown}");
    let change = user.run("import a.yaml --dry-run -o json").json()["changes"][1].take();
    assert_eq!(
        (&change["value"], &change["difference"]["offset"]),
        (&json!(format!("{url}/scratch")), &json!(66))
    );
    assert_eq!(
        user.run("import a.yaml -o json").json()["changes"][1],
        json!({"action": "changed", "key": "url"})
    );
}

#[test]
fn a_profile_goes_in_and_its_lists_come_back() {
    let user = User::new();
    let file = "hosts: [a, b, c]\n---\nspring.config.activate.on-profile: prod & eu\nhosts: [x, y]\n";
    std::fs::write(user.path("a.yaml"), file).unwrap();
    user.done("import a.yaml --under app --profile prod,eu");
    assert_eq!(user.run("export app --lists").json(), json!({"hosts": ["x", "y"]}));
    user.fails("import a.yaml --profile=", 2, "--profile takes names");
    user.fails("export app --lists --format env", 2, "--lists needs the format json or yaml");
}
