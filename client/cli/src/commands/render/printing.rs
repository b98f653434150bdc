//! Turns values into text. The engine prints `True` and `None` as Python does, which no configuration format reads. Here
//! booleans print as `true` and `false`, and printing a null is an error.

use super::leaves;
use super::typed::invalid;
use minijinja::value::{Kwargs, Object, ObjectRepr, Rest, ValueKind, ValueOrKwargs};
use minijinja::{Environment, Error, State, Value, escape_formatter, filters};
use std::fmt;
use std::sync::Arc;

/// The filter that [`adapt`](super::adapt) applies to the operands of `~`.
pub const PRINTABLE: &str = "_printable";
/// `adapt` puts this before the name of a filter that [has a wrapper](has_wrapper). The engine's filter must keep its
/// name, because that is the only way to call it.
pub const WRAPPER_PREFIX: &str = "_printing_";

/// The engine's filters that turn their input into text.
const PRINT_INPUT: [&str; 13] = [
    "capitalize",
    "e",
    "escape",
    "indent",
    "lines",
    "lower",
    "safe",
    "split",
    "string",
    "title",
    "trim",
    "upper",
    "urlencode",
];
/// The engine's filters that turn their input and their arguments into text.
const PRINT_ARGUMENTS: [&str; 2] = ["format", "replace"];

const NULL: &str =
    r#"a null has no text; correct the value, test it with is none, or use default("", true) or tojson"#;

pub fn add(environment: &mut Environment<'static>) {
    environment.set_formatter(|out, state, value| {
        let value = printable(state, value)?;
        escape_formatter(out, state, &value)
    });
    environment.add_filter(PRINTABLE, printable);
    for (names, printed) in [(&PRINT_INPUT[..], 1), (&PRINT_ARGUMENTS[..], usize::MAX)] {
        for &name in names {
            environment.add_filter(
                wrapper(name),
                move |state: &mut State, arguments: Rest<ValueOrKwargs>| {
                    let mut arguments = arguments.into_values();
                    for argument in arguments.iter_mut().take(printed) {
                        *argument = printable(state, argument)?;
                    }
                    state.apply_filter(name, &arguments)
                },
            );
        }
    }
    environment.add_filter(wrapper("join"), join);
    environment.add_filter(wrapper("map"), map);
}

pub fn has_wrapper(filter: &str) -> bool {
    PRINT_INPUT.contains(&filter) || PRINT_ARGUMENTS.contains(&filter) || matches!(filter, "join" | "map")
}

fn wrapper(filter: &str) -> String {
    format!("{WRAPPER_PREFIX}{filter}")
}

/// Returns a value that the engine prints correctly.
pub fn printable(state: &State, value: &Value) -> Result<Value, Error> {
    if value.kind() == ValueKind::Bool {
        return Ok(value.is_true().to_string().into());
    }
    leaves::replace(state, value, &|leaf| match leaf.kind() {
        ValueKind::None => Err(invalid(NULL)),
        ValueKind::Bool => Ok(Some(Value::from_object(Boolean(leaf.is_true())))),
        // This fails, except for the result of an `if` without `else`.
        ValueKind::Undefined => filters::string(state, leaf).map(|_| None),
        _ => Ok(None),
    })
}

fn join(
    state: &mut State,
    items: Value,
    joiner: Option<Value>,
    attribute: Option<Value>,
    named: Kwargs,
) -> Result<Value, Error> {
    let joiner = joiner.or(named.get("d")?).unwrap_or_else(|| "".into());
    let attribute = attribute.or(named.get("attribute")?);
    named.assert_all_used()?;
    // Check only what is joined: other attributes may be null.
    let items = match attribute {
        Some(path) => state.apply_filter("map", &[items, Kwargs::from_iter([("attribute", path)]).into()])?,
        None => filters::list(state, items)?,
    };
    let arguments = [printable(state, &items)?, printable(state, &joiner)?];
    state.apply_filter("join", &arguments)
}

/// Uses the wrapper of a filter that is named in a string, as in `map("trim")`.
fn map(state: &mut State, arguments: Rest<ValueOrKwargs>) -> Result<Value, Error> {
    let mut arguments = arguments.into_values();
    if let Some(filter) = arguments.get(1).and_then(Value::as_str).filter(|filter| has_wrapper(filter)) {
        arguments[1] = wrapper(filter).into();
    }
    state.apply_filter("map", &arguments)
}

/// A boolean inside a list or a map, where a string would be printed with quotes.
#[derive(Debug)]
struct Boolean(bool);

impl Object for Boolean {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
