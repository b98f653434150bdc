//! Where settings come from, and completions.

use super::{SETTINGS_FILE, User, finish};

#[test]
fn flags_override_the_environment_which_overrides_the_file() {
    let user = User::new();
    user.done("put k one");
    user.done("-g 2 put k two");
    let config = user.home.path().join("dtkv.toml");
    std::fs::write(&config, format!("endpoints = ['{}']\ngroup = 2\n", user.fake.address)).unwrap();
    let run = |line: &[&str], env: &[(&str, &str)]| {
        let mut command = user.bare(line);
        command.env("DTKV_CONFIG", &config).envs(env.iter().copied());
        finish(command, b"").out
    };
    assert_eq!(run(&["get", "k"], &[]), "two\n");
    assert_eq!(run(&["get", "k"], &[("DTKV_GROUP", "1")]), "one\n");
    assert_eq!(run(&["get", "k", "-g", "2"], &[("DTKV_GROUP", "1")]), "two\n");
    assert!(run(&["get", "k"], &[("DTKV_OUTPUT", "json")]).starts_with('{'));
}

#[test]
fn empty_variables_are_ignored_and_invalid_ones_are_named() {
    let user = User::new();
    let run = |line: &[&str], variables: &[(&str, &str)]| {
        let mut command = user.bare(line);
        command.env("DTKV_ENDPOINTS", &user.fake.address).envs(variables.iter().copied());
        finish(command, b"")
    };
    let names = ["ADDRESS_MAP", "GROUP", "TIMEOUT", "CONSISTENCY", "OUTPUT", "OWNER", "CONFIG"];
    let names = names.map(|name| format!("DTKV_{name}"));
    let empty: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    assert_eq!(run(&["put", "k", "v"], &empty).code, 0);
    for name in names.iter().filter(|name| *name != "DTKV_CONFIG") {
        // As an owner, this is an id that lacks a digit.
        let wrong = run(&["get", "k"], &[(name, &"f".repeat(31))]);
        assert!(wrong.code == 2 && wrong.err.contains(&format!("'{name}'")), "{wrong:?}");
        assert!(!wrong.err.contains("for '--"), "{wrong:?}");
    }
    let typed = run(&["get", "k", "-g", "x"], &[("DTKV_GROUP", "1")]);
    assert!(typed.code == 2 && typed.err.contains("--group"), "{typed:?}");
}

#[test]
fn nodes_are_reached_where_the_address_map_says() {
    let user = User::new();
    let map = format!("store.invalid:9332={}", user.fake.address);
    let run = |line: &[&str], map: &str| {
        let mut command = user.bare(line);
        command.env("DTKV_ENDPOINTS", "store.invalid:9332").env("DTKV_ADDRESS_MAP", map);
        finish(command, b"")
    };
    assert_eq!(run(&["put", "k", "v"], &map).code, 0);
    let refused = run(&["get", "k"], "store.invalid:9332");
    assert_eq!(refused.code, 2);
    assert!(refused.err.contains("ADVERTISED=REACHABLE"), "{refused:?}");
}

#[test]
fn file_in_the_home_directory_is_found() {
    let user = User::new();
    let text = format!("endpoints = ['{}']\ngroup = 1\noutput = 'json'\n", user.fake.address);
    std::fs::write(user.path(SETTINGS_FILE), text).unwrap();
    let ran = finish(user.bare(&["put", "k", "v"]), b"");
    assert_eq!(ran.json()["code"], "SUCCESS");
}

#[test]
fn mistakes_in_the_file_are_named() {
    let user = User::new();
    let config = user.home.path().join("bad.toml");
    std::fs::write(&config, "timeout = '5 days'\n").unwrap();
    let config = config.to_str().unwrap();
    let ran = finish(user.bare(&["--config", config, "get", "k"]), b"");
    assert_eq!(ran.code, 2);
    assert!(ran.err.contains("bad.toml") && ran.err.contains("500ms"), "{ran:?}");
}

#[test]
fn every_shell_has_completions() {
    let user = User::new();
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let ran = finish(user.bare(&["completions", shell]), b"");
        assert_eq!(ran.code, 0);
        assert!(ran.out.contains("add-learner") && ran.out.contains("consistency"), "{shell}");
    }
}

#[test]
fn keyspace_and_group_are_one_setting() {
    let user = User::new();
    user.world.create_keyspace("carts", 1, 0, 1);
    user.done("-K carts put k keyspace");
    user.done("put k group");
    let keyspace = ("DTKV_KEYSPACE", "carts");
    let group = ("DTKV_GROUP", "1");
    for (line, variables, file, wanted) in [
        ("get k", &[][..], "keyspace = 'carts'", "keyspace\n"),
        ("get k", &[group], "keyspace = 'carts'", "group\n"),
        ("get k", &[keyspace], "group = 1", "keyspace\n"),
        ("-g 1 get k", &[keyspace], "", "group\n"),
        ("get k -g 1", &[keyspace, group], "", "group\n"),
        ("get k -K carts", &[group], "", "keyspace\n"),
        ("shell", &[keyspace], "", "keyspace\ngroup\ngroup\nkeyspace\n"),
        ("get k", &[keyspace, group], "", "DTKV_KEYSPACE and DTKV_GROUP are both set"),
        ("-K carts get k -g 1", &[], "", "give only one"),
        ("get k", &[], "keyspace = 'carts'\ngroup = 1", "remove one"),
        ("get k -K Carts", &[], "", "lower-case letters"),
    ] {
        std::fs::write(user.path("dtkv.toml"), file).unwrap();
        let mut command = user.bare(&line.split(' ').collect::<Vec<_>>());
        command
            .env("DTKV_CONFIG", "dtkv.toml")
            .env("DTKV_ENDPOINTS", &user.fake.address)
            .envs(variables.iter().copied());
        let ran = finish(command, b"get k\nget k -g 1\nuse 1\nget k\nuse carts\nget k\n");
        assert!(
            ran.out == wanted || ran.code == 2 && ran.err.contains(wanted),
            "{line} {variables:?}: {ran:?}"
        );
    }
}

#[test]
fn commands_on_keys_need_a_keyspace_or_group() {
    let user = User::new();
    std::fs::remove_file(user.path(SETTINGS_FILE)).unwrap();
    let names_both =
        |ran: &super::Finished| ran.err.contains("DTKV_KEYSPACE") && ran.err.contains("DTKV_GROUP");
    for line in [
        "put k v",
        "get k",
        "lock l -- true",
        "run --env app -- true",
        "render template",
        "export",
        "bench get",
        "bench watch --groups all",
        "backup get b/latest k",
        "backup put-back b/latest --prefix k --from-group 1",
    ] {
        let ran = user.run(line);
        assert!(ran.code == 2 && names_both(&ran), "{line}: {ran:?}");
    }
    assert!(user.fake.seen().is_empty());
    user.done("groups");

    let ran = user.run_with_input(&["shell"], b"put k early\nuse 2\nput k late\n");
    assert!(names_both(&ran) && ran.out.matches("k created").count() == 1, "{ran:?}");
    user.fails("-g 1 get k", 1, "NOT_FOUND");
    // The command of a lock works where the lock is.
    assert_eq!(user.done(&format!("-g 2 lock l -- {} get k", env!("CARGO_BIN_EXE_dtkv"))), "late\n");
}
