//! Files with several documents. The expected keys are those that Spring Boot 3.3 binds.

use super::*;

const PROFILES: &str = "
port: 1
spring.profiles.group.live: [prod, eu]
---
spring: {config: {activate: {on-profile: default}}}
port: 2
---
spring.config.activate.on-profile: dev, test
port: 3
---
spring.config.activate.onProfile: prod & (eu | !us)
port: 4
---
spring.config.activate.on-cloud-platform: kubernetes
port: 5
";

fn merged(file: &str, options: &ReadOptions, profiles: &str) -> Result<(Tree, String), Error> {
    let profiles: Vec<String> = profiles.split_terminator(',').map(str::to_owned).collect();
    let document = dtkv_transfer::read_with_profiles(file.as_bytes(), options, &profiles)?;
    let mut tree = Tree::default();
    let plan = Diff::new(document, DiffOptions::default())?.finish();
    tree.apply(&plan, usize::MAX);
    Ok((tree, plan.notes().join("\n")))
}

#[track_caller]
fn check(name: &str, file: &str, profiles: &str, keys: &str) -> String {
    let (tree, notes) = merged(file, &named(name), profiles).unwrap();
    assert_eq!(tree, Tree::of(keys), "{profiles}");
    notes
}

#[track_caller]
fn refused(name: &str, file: &str, profiles: &str, cause: &str) {
    let error = merged(file, &named(name), profiles).unwrap_err().to_string();
    assert!(error.contains(cause), "{error}");
}

#[test]
fn profiles_choose_the_documents() {
    let group = "spring.profiles.group.live.0=prod spring.profiles.group.live.1=eu";
    for (profiles, port) in
        [("", 2), ("test", 3), ("prod", 4), ("prod,us", 1), ("prod,dev", 4), ("live,us", 4), ("prdo", 1)]
    {
        let notes = check("a.yaml", PROFILES, profiles, &format!("port={port} {group}"));
        assert!(notes.contains("other profiles are left out") && notes.contains("cloud platform"), "{notes}");
        assert_eq!(notes.contains("no document names this profile"), profiles == "prdo", "{notes}");
    }
}

#[test]
fn the_file_activates_profiles_unless_the_user_does() {
    let file = |setting: &str| {
        format!("spring.profiles.{setting}\n---\nspring.profiles: a\na: 1\n---\nspring.profiles: [b]\nb: 1")
    };
    let notes = check("a.yaml", &file("active: a"), "", "spring.profiles.active=a a=1");
    assert!(notes.contains("--profile chooses others (a)"), "{notes}");
    check("a.yaml", &file("active: a"), "b", "spring.profiles.active=a b=1");
    check("a.yaml", &file("include: a"), "b", "spring.profiles.include=a a=1 b=1");
    check("a.yaml", &file("default: a"), "", "spring.profiles.default=a a=1");
    check("a.yaml", &file("active: ${P:a}"), "b", "spring.profiles.active=${P:a} b=1");
    refused("a.yaml", &file("active: ${P:a}"), "", "line 1: a placeholder decides");
    // The file of one profile is imported as it is.
    check("a.yaml", "spring.profiles: a\na: 1", "", "spring.profiles=a a=1");
}

#[test]
fn a_profile_that_activates_another_needs_both_named() {
    let file = "a: 1\n---\nspring.profiles: p\nspring.profiles.include: q\n---\nspring.profiles: q\na: 2";
    refused("a.yaml", file, "p", "line 4: the document of a profile activates others");
    check("a.yaml", file, "p,q", "a=2 spring.profiles.include=q");
}

#[test]
fn options_for_names_do_not_hide_a_condition() {
    let file = "spring.a: 1\n---\nspring.config.activate.on-profile: dev\nspring.a: 2";
    let options = ReadOptions {
        strip_prefix: "spring.".into(),
        separator: Some("/".into()),
        under: b"x".into(),
        ..named("")
    };
    assert_eq!(merged(file, &options, "").unwrap().0, Tree::of("x.a=1"));
}

#[test]
fn maps_are_merged_and_lists_replaced() {
    let file = "l: [{a: [1, 2]}, 3]\ne: [1]\ns: [1]\nm: {0: a, 1: b}\nmax-size: 1\n---\nl: [{b: 4}]\ne: []\ns: x\nm: {0: c}\nmaxSize: 2";
    let notes = check("application.yaml", file, "", "l.0.b=4 e s=x m.0=c m.1=b maxSize=2");
    assert!(notes.contains("overrides an earlier one (l, e, s, m.0, max-size)"), "{notes}");
    check("application.properties", "l[0].a=1\nl[1]=2\nk=1\n#---\nl[0].b=3", "", "l[0].b=3 k=1");
    // In files of other programs, an override is more likely a mistake.
    refused("pods.yaml", file, "", "--document 1");
    check("pods.yaml", "a: 1\n---\na: 2", "default", "a=2");
    check("other.properties", "l[0]=1\n#---\nl[1]=2", "", "l[0]=1 l[1]=2");
}

#[test]
fn properties_have_documents_where_spring_sees_them() {
    let file = |between: &str| format!("a=1\n{between}\nspring.config.activate.on-profile=dev\na=2\n");
    for between in ["#---", "!--- ", "# c\n\n#---", "! c\n#---", "#---\n#---\n"] {
        check("a.properties", &file(between), "", "a=1");
        check("a.properties", &file(between), "dev", "a=2");
    }
    for between in ["# c\n#---", "#---\n# c", "#---\n\n# c", "#----", " #---"] {
        refused("a.properties", &file(between), "", "Spring ignores");
    }
    let second = ReadOptions { document: Some(2), ..named("a.properties") };
    assert_eq!(import("#---\na=1\n#---\nb=2", &second), Ok(Tree::of("b=2")));
}

#[test]
fn wrong_choices_are_refused() {
    for expression in ["a & b | c", "(a", "a)", "a &", "!", &"!".repeat(10_000), &"(".repeat(10_000)] {
        let file = format!("a: 1\n---\nspring.config.activate.on-profile: '{expression}'");
        refused("a.yaml", &file, "a", "line 3: expected a profile");
    }
    refused(
        "a.yaml",
        "a: 1\n---\nspring.profiles: '@p@'",
        "a",
        "line 3: the profile of a document is a placeholder",
    );
    refused("a.json", "{}", "a", "--profile is for yaml and properties");
    refused("a.yaml", "a: 1", "a,,b", "--profile takes names");
}
