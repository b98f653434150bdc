//! A difference in one key, in JSON.

use super::tree_node::{KeyName, ValueText};
use dtkv_contract::v1;
use dtkv_contract::v1::key_state::{Gap, Kind};
use schemars::JsonSchema;
use serde::Serialize;

const BEGINNING_BYTES: usize = 256;

/// What a key was before and after.
#[derive(Serialize, JsonSchema)]
pub struct KeyEdit {
    #[schemars(extend("enum" = ["created", "changed", "removed"]))]
    action: &'static str,
    #[serde(flatten)]
    key: KeyName,
    before: KeyState,
    after: KeyState,
}

/// What a key is at some moment.
#[derive(Serialize, JsonSchema)]
struct KeyState {
    /// `unknown`: below a directory that was too large. `temporary`: also a lock, or below either.
    #[schemars(extend("enum" = ["absent", "value", "dir", "unknown", "temporary"]))]
    kind: &'static str,
    #[serde(flatten)]
    value: ValueText,
    /// Why the history lacks the value, or the contents of the directory: `forgotten` or `too_large`.
    #[serde(skip_serializing_if = "Option::is_none")]
    gap: Option<&'static str>,
}

/// How much of each value a response has.
#[derive(Clone, Copy)]
pub enum Values {
    Omitted,
    Beginnings,
    Whole,
}

impl KeyEdit {
    pub fn new(edit: &v1::Edit, values: Values) -> KeyEdit {
        let absent = v1::KeyState::default();
        let [before, after] =
            [&edit.before, &edit.after].map(|state| KeyState::new(state.as_ref().unwrap_or(&absent), values));
        KeyEdit { action: action(edit), key: KeyName::new(&edit.key), before, after }
    }
}

pub fn action(edit: &v1::Edit) -> &'static str {
    match edit.kinds() {
        (Kind::Absent | Kind::Temporary, _) => "created",
        (_, Kind::Absent | Kind::Temporary) => "removed",
        _ => "changed",
    }
}

impl KeyState {
    fn new(state: &v1::KeyState, values: Values) -> KeyState {
        let kind = match state.kind() {
            Kind::Absent => "absent",
            Kind::Value => "value",
            Kind::Directory => "dir",
            Kind::Unknown => "unknown",
            Kind::Temporary => "temporary",
        };
        let gap = match state.gap() {
            Gap::None => None,
            Gap::Forgotten => Some("forgotten"),
            Gap::TooLarge => Some("too_large"),
        };
        let has_value = state.kind() == Kind::Value && gap.is_none();
        let value = if has_value { values.of(&state.value) } else { None };
        KeyState { kind, value: ValueText::new(value), gap }
    }
}

impl Values {
    pub fn of(self, value: &[u8]) -> Option<&[u8]> {
        match self {
            Values::Omitted => None,
            Values::Beginnings => {
                let end = str::from_utf8(value)
                    .map_or(BEGINNING_BYTES, |text| text.floor_char_boundary(BEGINNING_BYTES));
                Some(&value[..value.len().min(end)])
            }
            Values::Whole => Some(value),
        }
    }
}
