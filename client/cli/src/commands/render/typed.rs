//! Values are text. This reads them as numbers and booleans where a template uses them so, or fails.

use minijinja::value::{Kwargs, Rest, ValueKind};
use minijinja::{Environment, Error, ErrorKind, State, Value, filters};

/// The functions that [`adapt`](super::adapt) puts into a template.
pub const COMPARE: &str = "_compare";
pub const CONDITION: &str = "_condition";

/// Each operator, and the other names of its test.
const OPERATORS: [&[&str]; 6] = [
    &["==", "eq", "equalto"],
    &["!=", "ne"],
    &["<", "lt", "lessthan"],
    &["<=", "le"],
    &[">", "gt", "greaterthan"],
    &[">=", "ge"],
];

pub fn add(environment: &mut Environment<'static>) {
    environment.add_function(COMPARE, compare_chain);
    environment.add_function(CONDITION, condition);
    environment.add_filter("bool", to_bool);
    environment.add_filter("int", to_int);
    for names in OPERATORS {
        for name in names {
            environment.add_test(*name, |left: &Value, right: &Value| compare(left, names[0], right));
        }
    }
}

/// The arguments are operands, with an operator between each two.
fn compare_chain(state: &State, Rest(chain): Rest<Value>) -> Result<bool, Error> {
    for link in chain.windows(3).step_by(2) {
        // This fails for an undefined value, as the operators do.
        filters::bool(state, &link[0])?;
        filters::bool(state, &link[2])?;
        if !compare(&link[0], link[1].as_str().unwrap_or_default(), &link[2])? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn compare(left: &Value, operator: &str, right: &Value) -> Result<bool, Error> {
    let (Some(left), Some(right)) = (read_like(left, right), read_like(right, left)) else {
        return match operator {
            "==" => Ok(false),
            "!=" => Ok(true),
            _ => Err(invalid(format!(
                "a text beside {operator} is not a number; correct the value, or compare it with a text in quotes"
            ))),
        };
    };
    Ok(match operator {
        "==" => left == right,
        "!=" => left != right,
        "<" => left < right,
        "<=" => left <= right,
        ">" => left > right,
        _ => left >= right,
    })
}

/// `None` for a text that is not of the other's kind.
fn read_like(value: &Value, other: &Value) -> Option<Value> {
    match (value.as_str(), other.kind()) {
        (Some(text), ValueKind::Number) => number(text),
        (Some(text), ValueKind::Bool) => boolean(text).map(Value::from),
        _ => Some(value.clone()),
    }
}

/// Other words than `false` stay true, because a template may ask whether a text like `no` or `0` is empty.
fn condition(state: &State, value: &Value) -> Result<bool, Error> {
    let is_false = value.as_str().is_some_and(|text| text.trim().eq_ignore_ascii_case("false"));
    Ok(filters::bool(state, value)? && !is_false)
}

fn to_bool(state: &State, value: &Value) -> Result<bool, Error> {
    let Some(text) = value.as_str().filter(|text| !text.is_empty()) else {
        return filters::bool(state, value);
    };
    boolean(text)
        .ok_or_else(|| invalid("bool needs true or false, yes or no, on or off, 1 or 0; correct the value"))
}

fn to_int(
    state: &State,
    value: &Value,
    default: Option<Value>,
    base: Option<u32>,
    named: Kwargs,
) -> Result<Value, Error> {
    // The engine would make 0 of nan.
    if value.as_str().and_then(|text| text.parse::<f64>().ok()).is_some_and(|float| !float.is_finite())
        && base.is_none()
    {
        let default = default.or(named.get("default")?);
        return default.ok_or_else(|| invalid("the text for int is not a number; correct the value"));
    }
    filters::int(state, value, default, base, named)
}

fn number(text: &str) -> Option<Value> {
    let text = text.trim();
    let float = || text.parse::<f64>().ok().filter(|float| float.is_finite()).map(Value::from);
    text.parse::<i128>().ok().map(Value::from).or_else(float)
}

fn boolean(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// No message quotes a value, which may be a secret.
pub fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidOperation, message.into())
}
