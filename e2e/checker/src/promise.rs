//! Violations of guarantees. Unlike a timeout, they cannot be caused by a busy machine, so the test runner does not
//! retry a test that reports one.

/// A guarantee that the store violated. The test runner recognizes it by the first word of the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("VIOLATION: {0}")]
pub struct Broken(pub String);

/// Returns the error [`Broken`] if the condition is false. Otherwise like `anyhow::ensure`.
#[macro_export]
macro_rules! promise {
    ($condition:expr $(,)?) => {
        $crate::promise!($condition, "this is false: {}", stringify!($condition))
    };
    ($condition:expr, $($what:tt)+) => {
        if !$condition {
            return Err($crate::promise::Broken(format!($($what)+)).into());
        }
    };
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_broken_promise_is_marked_for_the_test_runner() {
        let check = |kept: bool| -> anyhow::Result<()> {
            promise!(kept, "{} is lost", "key");
            Ok(())
        };
        check(true).unwrap();
        assert_eq!(check(false).unwrap_err().to_string(), "VIOLATION: key is lost");
    }
}
