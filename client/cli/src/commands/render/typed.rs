//! Values are text. This reads them as numbers and booleans where a template uses them so, or fails.

use minijinja::value::{Kwargs, Rest, ValueKind};
use minijinja::{Environment, Error, ErrorKind, State, Value, filters, tests};

/// The functions that [`adapt`](super::adapt) puts into a template.
pub const COMPARE: &str = "_compare";
pub const CONDITION: &str = "_condition";

const INT_MAX: f64 = i128::MAX as f64;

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
    environment.add_test("in", is_in);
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
        let holds = match link[1].as_str().unwrap_or_default() {
            "in" => is_in(state, &link[0], &link[2])?,
            operator if operator.starts_with("not") => !is_in(state, &link[0], &link[2])?,
            operator => compare(&link[0], operator, &link[2])?,
        };
        if !holds {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_in(state: &State, value: &Value, container: &Value) -> Result<bool, Error> {
    // Unlike the engine's test, its operator refuses what has no items.
    let items = container.try_iter()?;
    // The test also counts the steps against the limit.
    let is_found = tests::is_in(state, value, container)?;
    if is_found || !matches!(container.kind(), ValueKind::Seq | ValueKind::Iterable) {
        return Ok(is_found);
    }
    for item in items {
        if compare(value, "==", &item)? {
            return Ok(true);
        }
    }
    Ok(false)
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
        (Some(text), ValueKind::Bool) => strict_boolean(text).map(Value::from),
        _ => Some(value.clone()),
    }
}

/// Turns the text `false` into the boolean, and leaves all else.
fn condition(value: Value) -> Value {
    if value.as_str().and_then(strict_boolean) == Some(false) { false.into() } else { value }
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
    let base = base.or(named.get("base")?);
    let Some(text) = value.as_str().filter(|_| base.is_none()) else {
        return filters::int(state, value, default, base, named);
    };
    let default = default.or(named.get("default")?);
    // The engine would make 0 of nan, and its largest integer of 1e40.
    let fits = text.trim().parse::<f64>().is_ok_and(|float| float.abs() < INT_MAX);
    if fits {
        return filters::int(state, &text.trim().into(), default, base, named);
    }
    default.ok_or_else(|| invalid("the text for int is not a number, or is too large; correct the value"))
}

fn number(text: &str) -> Option<Value> {
    let text = text.trim();
    let float = || text.parse::<f64>().ok().filter(|float| float.is_finite()).map(Value::from);
    text.parse::<i128>().ok().map(Value::from).or_else(float)
}

/// Without `bool`, words like `off` stay text, because they may be meant for the file.
fn strict_boolean(text: &str) -> Option<bool> {
    text.trim().to_ascii_lowercase().parse().ok()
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
