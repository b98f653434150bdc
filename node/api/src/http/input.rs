//! Parses the JSON in the body of a request.

use super::problem::ProblemDetails;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use dtkv_contract::limits::BATCH_ITEMS_MAX;
use serde::de::{DeserializeOwned, Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::json;

/// Reads JSON in the encodings that editors write. Ignores the content type, because `curl -d` always declares a form.
pub fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, ProblemDetails> {
    let unreadable = |cause: String| {
        ProblemDetails::invalid(format!("the body is not the JSON that this call takes: {cause:.400}"))
    };
    let parsed = match std::str::from_utf8(body) {
        Ok(text) if !text.contains('\0') => serde_json::from_str(text.trim_start_matches('\u{feff}')),
        _ => serde_json::from_str(
            &dtkv_text::input::read(body).map_err(|cause| unreadable(cause.to_string()))?,
        ),
    };
    parsed.map_err(|cause| unreadable(cause.to_string()))
}

/// The bytes of a field that is given as text, or in base64 under another name.
pub fn optional_bytes(
    name: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Bytes>, ProblemDetails> {
    match (text, base64) {
        (text, None) => Ok(text.map(Bytes::from)),
        (None, Some(base64)) => match BASE64_STANDARD.decode(base64.replace(['\r', '\n'], "")) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(cause) => Err(ProblemDetails::invalid(format!("{name}_base64 is not base64: {cause}"))),
        },
        (Some(_), Some(_)) => Err(ProblemDetails::invalid(format!("give {name} or {name}_base64, not both"))),
    }
}

pub fn bytes(name: &str, text: Option<String>, base64: Option<String>) -> Result<Bytes, ProblemDetails> {
    optional_bytes(name, text, base64)?.ok_or_else(|| ProblemDetails::invalid(format!("{name} is missing")))
}

/// Requires a key in a schema. With `anyOf`, generators would make two types of it.
pub fn needs_key(schema: &mut schemars::Schema) {
    schema.insert("if".into(), json!({"not": {"required": ["key_base64"]}}));
    schema.insert("then".into(), json!({"required": ["key"]}));
}

/// Converts the items of a list. A problem names its item.
pub fn each<T, U>(
    name: &str,
    items: Vec<T>,
    convert: impl Fn(T) -> Result<U, ProblemDetails>,
) -> Result<Vec<U>, ProblemDetails> {
    let convert = |(at, item)| convert(item).map_err(|problem| problem.at(format!("{name}[{at}]")));
    items.into_iter().enumerate().map(convert).collect()
}

/// Deserializes a list, and fails as soon as it is too long. Short items take far more memory than their JSON.
pub fn bounded<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    from.deserialize_seq(Bounded(Vec::new()))
}

struct Bounded<T>(Vec<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Bounded<T> {
    type Value = Vec<T>;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Vec<T>, A::Error> {
        while let Some(item) = items.next_element()? {
            if self.0.len() == BATCH_ITEMS_MAX {
                return Err(A::Error::custom(format!(
                    "a list has more than {BATCH_ITEMS_MAX} items; split it"
                )));
            }
            self.0.push(item);
        }
        Ok(self.0)
    }
}
