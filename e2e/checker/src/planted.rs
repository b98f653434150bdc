//! Mutation testing: helps a test prove that it finds a deliberately planted bug.

use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseResult, TestError, TestRng, TestRunner};

/// Whether slow tests should also run with their planted mistakes, which checks the test rather than the product.
/// `e2e/test --long` asks for that by setting `DTKV_TEST_PLANTED`.
pub fn are_wanted() -> bool {
    std::env::var_os("DTKV_TEST_PLANTED").is_some()
}

/// Asserts that a property holds, and that it fails while the guard that `plant` returns is alive.
pub fn assert_found<S: Strategy, Planted>(
    plant: impl FnOnce() -> Planted,
    cases: &S,
    property: impl Fn(S::Value) -> TestCaseResult,
) {
    let run = |count| {
        let config =
            Config { cases: count, max_shrink_iters: 0, failure_persistence: None, ..Config::default() };
        let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
        TestRunner::new_with_rng(config, rng).run(cases, &property)
    };
    assert!(run(50).is_ok(), "the property fails although nothing is planted");
    let _planted = plant();
    match run(10_000) {
        Err(TestError::Fail(reason, _)) => println!("found: {reason}"),
        other => panic!("the planted mistake was not found: {other:?}"),
    }
}
