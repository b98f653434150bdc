//! A cluster's problems outside of its store: in its specification, the API server and the kubelet.

/// A state or a fault, as a condition names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cause {
    /// One word, the same as in Kubernetes if possible.
    pub reason: &'static str,
    /// One line for users.
    pub message: String,
}

impl Cause {
    pub fn new(reason: &'static str, message: impl Into<String>) -> Cause {
        Cause { reason, message: message.into() }
    }
}

/// The obstacles of one cluster. Only `hold` changes which steps are taken; the rest is for the conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obstacles {
    /// If set, no step is taken. The text says what the operator waits for.
    pub hold: Option<String>,
    /// What is wrong with the specification. The policy is then that of the last valid one.
    pub spec_error: Option<String>,
    /// Whether `spec_error` only reports a check that has not been possible yet.
    pub is_spec_unchecked: bool,
    /// Whether the API server keeps refusing the services or the configuration.
    pub are_objects_refused: bool,
    /// All requests that the API server keeps refusing.
    pub refusals: Vec<String>,
    /// Lasting faults of pods and volumes.
    pub faults: Vec<Cause>,
    /// Why pods do not serve at this moment, which is normal while they start.
    pub pods: Option<String>,
}
