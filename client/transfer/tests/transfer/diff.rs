use super::*;
use dtkv_transfer::{Action, Counts, Stage};

const PLAIN: DiffOptions = DiffOptions { prune: false, if_absent: false, partition_depth: 0 };
const PRUNE: DiffOptions = DiffOptions { prune: true, ..PLAIN };
const IF_ABSENT: DiffOptions = DiffOptions { if_absent: true, ..PLAIN };

fn under_app() -> ReadOptions {
    ReadOptions { under: b"app".into(), ..named("") }
}

#[track_caller]
fn check(before: &str, file: &str, options: DiffOptions, after: &str) -> Counts {
    let mut tree = Tree::of(before);
    let plan = tree.plan(file, &under_app(), options).unwrap();
    tree.apply(&plan, usize::MAX);
    assert_eq!(tree, Tree::of(after));
    plan.counts()
}

#[track_caller]
fn refused(before: &str, file: &str, options: DiffOptions, cause: &str) {
    let error = Tree::of(before).plan(file, &under_app(), options).err().unwrap().to_string();
    assert!(error.contains(cause), "{error}");
}

#[test]
fn exceptions_are_neither_written_nor_pruned() {
    let before = "app.a=1 app.dir.x=1 app.old.kept=1 app.old.gone=1";
    for (except, after, unused) in [
        ("app.a app.old.kept", "app.a=1 app.dir=2 app.new=2 app.old.kept=1", "app.old.kept"),
        ("app.dir.x app.new", "app.a=2 app.dir.%value=2 app.dir.x=1", "app.dir.x"),
        ("app.a app.dir.%value app.new", "app.a=1", ""),
    ] {
        let document = dtkv_transfer::read(&b"a=2\ndir=2\nnew=2"[..], &under_app()).unwrap();
        let mut diff = Diff::new(document, PRUNE).unwrap();
        let exceptions = dtkv_contract::plan::Exceptions::new("app", except.split(' ')).unwrap();
        assert_eq!(diff.leave_out(exceptions).concat(), unused.as_bytes());
        let mut tree = Tree::of(before);
        tree.apply(&tree.compare(diff).unwrap(), usize::MAX);
        assert_eq!(tree, Tree::of(after), "{except}");
    }
}

#[test]
fn prune_removes_only_permanent_keys_below_the_directory() {
    let stays = "apple=1 app.x.TEMP.inside=1 app.y.z.LOCK.holder=1 app.same=1";
    let before = format!("{stays} app.a=1 app.x.old=1 app.z.old=1");
    let after = format!("{stays} app.a=2 app.b=");
    let counts = check(&before, "a=2\nb=\nsame=1", PRUNE, &after);
    assert_eq!(counts, Counts { created: 1, changed: 1, same: 1, removed: 3, ..Counts::default() });
}

#[test]
fn values_and_directories_change_places_without_loss() {
    check("app.a=1", "a.b=2", PLAIN, "app.a.%value=1 app.a.b=2");
    check("app.a=1", "a.b=2", PRUNE, "app.a.b=2");
    check("app.a.b=2", "a=1", PLAIN, "app.a.%value=1 app.a.b=2");
    check("app.a.b=2", "a=1", PRUNE, "app.a=1");
    check("app.a.TEMP=2", "a=1", PRUNE, "app.a.%value=1 app.a.TEMP=2");
}

#[test]
fn if_absent_changes_no_node() {
    let before = "app.a=1 app.b=1 app.TEMP=1";
    assert_eq!(check(before, "a=2\nb.c=2\nTEMP=2\nd=2", IF_ABSENT, &format!("{before} app.d=2")).kept, 3);
}

#[test]
fn conflicts_are_found_before_any_write() {
    refused("app.TEMP", "a=1\nTEMP.b=1", PLAIN, "line 2: app.TEMP is a temporary node");
    refused("app=1", "a=1", PLAIN, "--under needs a directory");
    refused(
        "",
        "a.b=1\nc=1",
        DiffOptions { partition_depth: 3, ..PLAIN },
        "line 2: app.c is above the partitions",
    );
}

#[test]
fn prune_refuses_empty_and_incomplete_files() {
    for file in ["", "\u{feff}\n", "# nothing", "{}", "[]", "---\n"] {
        refused("app.a=1", file, PRUNE, "no keys");
    }
    refused(
        "",
        r#"{"header":{"raft_term":1},"kvs":[{"key":"YQ==","value":"YQ=="}],"more":true}"#,
        PRUNE,
        "--limit",
    );
    let (file, _) = Tree::of("a=1 b=2").export(Format::Jsonl, None);
    for end in 0..file.trim_end().len() {
        refused("", &file[..end], PRUNE, if file[..end].contains('}') { "was cut" } else { "" });
    }
    refused("", file.splitn(3, '\n').last().unwrap(), PRUNE, "it had 2 keys, and now has 1");
}

#[test]
fn small_file_does_not_list_the_whole_store() {
    let diff = Diff::new(dtkv_transfer::read(&b"a.x=1\na.y=1\nb=1"[..], &named("")).unwrap(), PLAIN).unwrap();
    assert_eq!(diff.lookups().into_iter().map(|lookup| lookup.key).collect::<Vec<_>>(), [b"a", b"b"]);
}

#[test]
fn difference_is_shown_where_it_is() {
    let between = |old: &[u8], new: &str| {
        let mut store = Tree::of("a=1 z=1");
        store.put(b"k", Some(old.into()));
        let file = format!(r#"{{"a": 2, "k": {new:?}, "z": 2}}"#);
        let diff = Diff::new(dtkv_transfer::read(file.as_bytes(), &named("")).unwrap(), PLAIN).unwrap();
        let found = store.compare(diff.with_differences()).unwrap().difference(b"k").unwrap().unwrap();
        (found.line, format!("{} {}", found.old, found.new), found.has_more)
    };
    let long = "é".repeat(500);
    let near = "é".repeat(19);
    assert_eq!(between(b"80", "8080"), (1, "80 8080".into(), false));
    assert_eq!(between(b"a\xff", "ab"), (1, "0x61ff 0x6162".into(), false));
    assert_eq!(
        between(format!("{long}\nä").as_bytes(), &format!("{long}\nö")),
        (2, format!("…{near}\nä …{near}\nö"), false)
    );
    assert!(!between(format!("1{long}1").as_bytes(), &format!("2{long}1")).2);
    assert!(between(format!("1{long}1").as_bytes(), &format!("2{long}2")).2);
}

/// What a node would count against a quota.
fn usage(tree: &Tree) -> u64 {
    tree.nodes().map(|node| 176 + node.key.len() + node.value.map_or(0, |value| value.len())).sum::<usize>()
        as u64
}

fn crowded() -> impl Strategy<Value = Tree> {
    trees(keys("a|a-|!|%value"), prop::option::of(bytes("[12]?")))
}

proptest! {
    #[test]
    fn making_room_first_ends_the_same_and_as_estimated(mut store in crowded(), wanted in crowded(), prune: bool) {
        let plan = store.plan(wanted.export(Format::Jsonl, None).0, &named(""), DiffOptions { prune, ..PLAIN }).unwrap();
        let (before, sizes, mut usual) = (usage(&store), plan.sizes(), store.clone());
        usual.apply(&plan, usize::MAX);
        store.apply_changes(&plan, plan.writes_of(Stage::FreeSpace).chain(plan.removals_of(Stage::FreeSpace)));
        prop_assert_eq!(usage(&store), before - sizes.freed);
        let moves = plan.changes().filter(|change| change.as_ref().unwrap().action == Action::Moved);
        let rest = plan.writes_of(Stage::Rest).chain(plan.removals_of(Stage::Rest));
        store.apply_changes(&plan, moves.chain(rest).chain(plan.collapses()));
        prop_assert_eq!(&store, &usual);
        if plan.counts().moved == 0 {
            prop_assert_eq!(usage(&store), before - sizes.freed + sizes.added);
        }
    }

    #[test]
    fn interrupted_import_ends_like_a_whole_one(mut store in crowded(), wanted in crowded(), steps in 0..20usize, prune: bool) {
        let (file, _) = wanted.export(Format::Jsonl, None);
        let plan = |store: &Tree| store.plan(&file, &named(""), DiffOptions { prune, ..PLAIN }).unwrap();
        let mut whole = store.clone();
        whole.apply(&plan(&store), usize::MAX);
        store.apply(&plan(&store), steps);
        store.apply(&plan(&store), usize::MAX);
        prop_assert_eq!(&store, &whole);
        prop_assert_eq!(plan(&store).changes().count(), 0);
        if prune {
            prop_assert_eq!(store, wanted);
        }
    }
}
