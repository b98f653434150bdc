use super::*;
use dtkv_transfer::Counts;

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
fn prune_removes_only_permanent_keys_below_the_directory() {
    let stays = "apple=1 app.x.TEMP.inside=1 app.y.z.LOCK.holder=1 app.same=1";
    let (before, after) =
        (format!("{stays} app.a=1 app.x.old=1 app.z.old=1"), format!("{stays} app.a=2 app.b="));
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

fn crowded() -> impl Strategy<Value = Tree> {
    trees(keys("a|a-|!|%value"), prop::option::of(bytes("[12]?")))
}

proptest! {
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
