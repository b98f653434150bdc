//! `dtkv cert` and `dtkv token`.

use super::User;
use dtkv_credentials::access_file::AccessFile;
use dtkv_credentials::{Credentials, Files, token};
use serde_json::json;
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn files(user: &User, directory: &str) -> Files {
    Files::read(&user.path(directory)).unwrap()
}

#[test]
fn certificates_name_their_holder_and_are_renewed() {
    let user = User::new();
    let ca = user.run("cert ca ca --cluster-id c --days 10 -o json").json();
    for (command, name) in
        [("node --id 3", "n3"), ("client --name ci", "ci.client"), ("operator", "operator")]
    {
        let line = format!("cert {command} {name} --ca ca");
        let identity = format!("cert:{name}.c.dtkv.internal");
        let first = user.run(&format!("{line} --days 1"));
        assert!(first.out.contains(&identity) && first.err.is_empty(), "{first:?}");
        let old = files(&user, name);
        let renewed = user.run(&format!("{line} -o json"));
        assert_eq!(renewed.json()["not_after_ms"], ca["not_after_ms"]);
        assert!(renewed.err.contains("expires with its CA"), "{renewed:?}");
        assert_ne!(files(&user, name), old);
        assert_eq!(Credentials::new(files(&user, name)).unwrap().identity(), Some(identity));
    }
    for (flags, host) in [("--host a.test", "a.test"), ("", "a.test"), ("--host b.test", "b.test")] {
        let made = user.run(&format!("cert node n3 --ca ca --id 3 -o json {flags}")).json();
        assert_eq!(made["hosts"], json!(["127.0.0.1", "::1", host, "localhost"]));
    }
}

#[test]
fn mistakes_are_named_and_change_no_file() {
    let user = User::new();
    for line in [
        "cert ca ca",
        "cert ca unrelated",
        "cert node n1 --ca ca --id 1",
        "cert node restored --ca ca --id 1 --cluster-id second",
        "token t t",
    ] {
        user.done(line);
    }
    let all = || ["ca", "n1", "restored", "t"].map(|directory| files(&user, directory));
    let before = all();
    for (line, text) in [
        ("cert ca ca", "exists"),
        ("cert ca n1", "exists"),
        ("cert operator ca --ca ca", "holds a CA"),
        ("cert node n1 --ca ca --id 2", "belongs to cert:n1."),
        ("cert node n1 --ca ca --id 1 --cluster-id other", "not to cert:n1.other."),
        (
            "cert node n1 --ca ca --id 1 --cluster-id other",
            "remove its tls.crt and tls.key and give each --host again",
        ),
        ("cert node n1 --ca unrelated --id 1", "name another directory"),
        ("cert node restored --ca ca --id 1", "as after a restore, give --cluster-id second; otherwise"),
        ("cert node restored --ca ca --id 1 --cluster-id first", "give --cluster-id second"),
        ("cert node restored --ca unrelated --id 1", "so check --ca first; otherwise name another directory"),
        ("cert node restored --ca ca --id 1", "internal; if that is your cluster"),
        ("cert node n1 --ca ca --id 1 --host a:9332", "without a port"),
        ("cert operator new --ca n1", "n1: tls.crt is not a CA"),
        ("cert operator new --ca missing", "missing: the directory cannot be read"),
        ("cert operator new --ca ca --days 0", "--days"),
        ("cert client new --ca ca --name Ci", "not a valid name"),
        ("token a_b new", "not a valid name"),
        ("token t ca", "holds a CA"),
        ("token t t", "has a token already"),
        ("token t new --ca t", "ca.crt is missing"),
    ] {
        user.fails(line, 2, text);
    }
    assert!(all() == before && !user.path("new").exists());
}

#[test]
fn a_new_ca_passes_on_all_trusted_ones() {
    let user = User::new();
    let [old, new] = ["old", "new"].map(|ca| {
        user.done(&format!("cert ca {ca} --cluster-id c"));
        files(&user, ca).ca.unwrap()
    });
    user.done("cert operator admin --ca old");
    fs::write(user.path("new/ca.crt"), &old).unwrap();
    user.fails("cert operator admin --ca new", 2, "not signed by a CA in ca.crt");
    fs::write(user.path("new/ca.crt"), old + &new).unwrap();
    let renewed = user.run("cert operator admin --ca new");
    assert!(renewed.code == 0 && renewed.err.is_empty(), "{renewed:?}");
    let admin = Credentials::new(files(&user, "admin")).unwrap();
    assert_eq!(admin.issuer_of(admin.chain()).unwrap(), admin.authorities()[1]);
}

#[test]
fn a_renewal_by_an_unrelated_ca_warns() {
    let user = User::new();
    for line in
        ["cert ca ca --cluster-id c", "cert ca unrelated --cluster-id c", "cert node n1 --ca ca --id 1"]
    {
        user.done(line);
    }
    let renewed = user.run("cert node n1 --ca unrelated --id 1");
    assert!(renewed.code == 0 && renewed.err.contains("n1 has moved to another CA"), "{renewed:?}");
}

#[test]
fn only_the_hash_of_a_token_is_printed_and_secrets_are_private() {
    let user = User::new();
    user.done("cert ca ca");
    for (name, layout) in [("shop", "json"), ("shop.eu", "table")] {
        let made = user.run(&format!("token {name} {name} --ca ca -o {layout}"));
        let Files { token: Some(secret), ca, key: None, .. } = files(&user, name) else { panic!("{made:?}") };
        assert!(!format!("{made:?}").contains(&secret[secret.len() - 32..]));
        assert_eq!(ca, files(&user, "ca").ca);
        let line = if layout == "json" { made.json()["line"].as_str().unwrap().to_owned() } else { made.out };
        let access = AccessFile::parse(&format!("mode = 'enforce'\n[tokens]\n{line}")).unwrap();
        assert_eq!(access.tokens[name].all(), [token::hash(&secret)]);
    }
    for secret in ["shop/token", "ca/tls.key"] {
        assert_eq!(fs::metadata(user.path(secret)).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
