//! The error of deserializing a snapshot.

use std::fmt;

/// A key of a [`Snapshot`](crate::Snapshot) is missing, or does not fit its type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeserializeError {
    /// `None` until the error has reached the node that it is about.
    key: Option<String>,
    /// The field that this node lacks.
    missing_field: Option<&'static str>,
    problem: String,
}

impl DeserializeError {
    /// Returns the full key.
    pub fn key(&self) -> &str {
        self.key.as_deref().unwrap_or_default()
    }

    /// Sets the key, unless a node further down has done so.
    pub(super) fn at(mut self, key: &[u8]) -> DeserializeError {
        let key = String::from_utf8_lossy(key);
        self.key.get_or_insert_with(|| match self.missing_field.map(crate::names::escape) {
            Some(field) if key.is_empty() => field,
            Some(field) => format!("{key}.{field}"),
            None => key.into_owned(),
        });
        self
    }
}

impl serde::de::Error for DeserializeError {
    fn custom<T: fmt::Display>(problem: T) -> DeserializeError {
        DeserializeError { key: None, missing_field: None, problem: problem.to_string() }
    }

    fn missing_field(field: &'static str) -> DeserializeError {
        DeserializeError { missing_field: Some(field), ..DeserializeError::custom("the key does not exist") }
    }
}

impl fmt::Display for DeserializeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.key() {
            "" => write!(f, "the root: {}", self.problem),
            key => write!(f, "{key}: {}", self.problem),
        }
    }
}

impl std::error::Error for DeserializeError {}
