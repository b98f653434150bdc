//! Short runs of the benchmark.

use super::User;
use dtkv_client::v1::failure::Reason;
use dtkv_fake_node::unknown;

const BRIEF: &str = "-d 300ms -w 100ms -k 50 -p 64 -q -o json";

#[test]
fn every_api_measures_puts_gets_and_mixes() {
    let user = User::new();
    for api in ["async", "await", "unary"] {
        for what in ["put", "get", "--mix 50", "put --rate 500 -c 2", "get --groups all"] {
            let ran = user.run(&format!("bench {what} --api {api} {BRIEF}"));
            assert_eq!(ran.code, 0, "{what} {api}: {ran:?}");
            let json = ran.json();
            assert_eq!(json["runs"][0]["failed"], 0, "{what} {api}: {json}");
            assert!(json["runs"][0]["succeeded"].as_u64().unwrap() > 50, "{what} {api}: {json}");
            assert!(json["runs"][0]["latency"]["p99_us"].as_f64().unwrap() > 0.0);
        }
    }
}

#[test]
fn open_loop_keeps_its_rate() {
    let user = User::new();
    let json = user.run("bench put --rate 1000 -d 1s -w 200ms -q -o json").json();
    let rate = json["ops_per_second"]["median"].as_f64().unwrap();
    assert!((800.0..1200.0).contains(&rate), "{json}");
}

#[test]
fn runs_are_repeated_and_shown_as_a_table() {
    let user = User::new();
    let ran = user.run("bench put --runs 2 -d 1s -w 0s -p 8 -k 10");
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.out.contains("\nops/s: minimum "), "{ran:?}");
    assert!(ran.err.contains("run 2 "), "{ran:?}");
}

#[test]
fn builds_that_are_not_optimized_are_named_on_standard_error() {
    let user = User::new();
    let line = format!("bench put {BRIEF}");
    let ran = user.run(&line);
    assert_eq!(ran.err.contains("the build of dtkv is not optimized"), cfg!(debug_assertions), "{ran:?}");
    assert!(!ran.err.contains("the build of n1"), "{ran:?}");

    user.fake.settings().identity.unoptimized = true;
    let ran = user.run(&line);
    for part in ["the build of n1 is not optimized", "e2e/up --optimized", "cargo build --release"] {
        assert!(ran.err.contains(part), "{ran:?}");
    }
    assert_eq!(ran.json()["runs"][0]["failed"], 0);
}

#[test]
fn failures_are_counted_by_reason() {
    let user = User::new();
    user.done("mkdir bench");
    user.fake.fail_writes(unknown(Reason::Timeout));
    let ran = user.run(&format!("bench put --no-prefill --api unary {BRIEF} --groups 1 --timeout 1s"));
    // Creating the directory already fails.
    assert_eq!(ran.code, 4, "{ran:?}");
    let ran = user.run(&format!("bench get -g 7 {BRIEF}"));
    assert_eq!(ran.code, 3, "{ran:?}");
}
