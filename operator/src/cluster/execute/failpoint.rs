//! Failpoints: aborts the process at a chosen point, so that tests can show that the operator survives a crash
//! anywhere.

use parking_lot::Mutex;

/// The environment variable that chooses the point.
pub const VARIABLE: &str = "DTKV_OPERATOR_DIE_AT";

/// The boundary at which the process aborts.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DieAt {
    /// `before-CreatePod`, `after-Bootstrap`, ..., or `any`.
    name: String,
    /// Abort when the boundary is reached for the nth time, counting from 1.
    nth: u64,
}

/// Where the process aborts, if anywhere. Every step has a boundary before and after it; `within-CreateNode` is between
/// the two writes of that step.
#[derive(Debug, Default)]
pub struct Failpoints {
    die_at: Option<DieAt>,
    passed: Mutex<u64>,
}

impl Failpoints {
    /// Parses `name` or `name:nth`, for example `before-CreatePod:2` or `any:17`.
    ///
    /// # Errors
    /// A message that describes the expected format.
    pub fn parse(text: &str) -> Result<Failpoints, String> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(Failpoints::default());
        }
        let (name, nth) = text.split_once(':').unwrap_or((text, "1"));
        match nth.parse() {
            Ok(nth) if nth > 0 && !name.is_empty() => {
                let die_at = Some(DieAt { name: name.to_owned(), nth });
                Ok(Failpoints { die_at, passed: Mutex::new(0) })
            }
            _ => Err(format!("{VARIABLE} = {text:?}: expected NAME or NAME:NTH, like before-CreatePod:2")),
        }
    }

    /// A warning for the log at startup, if the process is going to abort.
    pub fn warning(&self) -> Option<String> {
        let DieAt { name, nth } = self.die_at.as_ref()?;
        Some(format!(
            "{VARIABLE} is set: this process will abort at {name}, occurrence {nth}; never set this in production"
        ))
    }

    /// Passes the boundary `when-step`, or aborts the process there.
    pub fn reach(&self, when: &str, step: &str) {
        if self.is_due(&format!("{when}-{step}")) {
            tracing::error!(when, step, "aborting here because of {VARIABLE}");
            dtkv_host::stderr::flush();
            std::process::abort();
        }
    }

    fn is_due(&self, boundary: &str) -> bool {
        let Some(die_at) = &self.die_at else { return false };
        if die_at.name != "any" && die_at.name != boundary {
            return false;
        }
        let mut passed = self.passed.lock();
        *passed += 1;
        *passed == die_at.nth
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dies_at_the_named_boundary_and_time_only() {
        let points = Failpoints::parse("before-CreatePod:2").expect("valid");
        assert!(!points.is_due("before-CreatePod"));
        assert!(!points.is_due("after-CreatePod"));
        assert!(points.is_due("before-CreatePod"));
        assert!(!points.is_due("before-CreatePod"));
    }

    #[test]
    fn any_counts_every_boundary() {
        let points = Failpoints::parse("any:3").expect("valid");
        assert!(!points.is_due("before-a"));
        assert!(!points.is_due("after-a"));
        assert!(points.is_due("before-b"));
    }

    #[test]
    fn without_the_variable_nothing_dies() {
        let points = Failpoints::parse("").expect("valid");
        assert!(!points.is_due("before-CreatePod"));
        assert_eq!(points.warning(), None);
    }

    #[test]
    fn nonsense_is_refused_with_an_example() {
        for bad in ["a:0", "a:x", ":3"] {
            assert!(Failpoints::parse(bad).is_err_and(|error| error.contains("before-CreatePod:2")), "{bad}");
        }
        assert!(Failpoints::parse("a").expect("valid").warning().is_some_and(|text| text.contains("abort")));
    }
}
