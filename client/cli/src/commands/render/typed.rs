//! Type coercion in templates. All values are text, so this module reads them as numbers or booleans where a template
//! uses them as such, and fails where that is [ambiguous](super::ambiguity).

use super::ambiguity::{self, Line, untyped};
use minijinja::value::{Kwargs, Rest, ValueKind, ValueOrKwargs};
use minijinja::{Environment, Error, ErrorKind, State, Value, filters, tests};

/// The functions that [`adapt`](super::adapt) puts into a template. Their first argument is the line, for the notes of a dry run.
pub const COMPARE: &str = "_compare";
pub const CONDITION: &str = "_condition";
pub const BEFORE_OR: &str = "_before_or";
/// The filters that `adapt` applies to the operands of `+` and `*`.
pub const LEFT: &str = "_left";
pub const RIGHT: &str = "_right";
/// The test for `select` and its relatives, if they name none.
const SELECTED: &str = "_selected";

const TEXT_ORDER: &str =
    "numbers would be ordered as texts, with 10 before 9; apply int or float first, or text if you mean that";
const WORD_IS_TRUE: &str =
    "a text like no, off or 0 would count as true; apply bool, or text if only an empty one is false";
const WORD_IS_UNEQUAL: &str =
    "a text like yes, off or 1 would equal neither true nor false; apply bool, or text if you mean that";
const FALSE_BEFORE_OR: &str = "false would count as true before or; apply bool, or text to keep it";
const FALSE_IS_SELECTED: &str = r#"select and reject would count a text like false as true; name the test "bool", or "ne" with "" if only an empty one is false"#;
const TEXT_IS_NO_BOOLEAN: &str =
    "no text passes the tests true and false; apply bool, or text if you mean that";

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
    environment.add_function(BEFORE_OR, before_or);
    environment.add_filter(LEFT, left_operand);
    environment.add_filter(RIGHT, right_operand);
    environment.add_filter("bool", to_bool);
    environment.add_filter("int", to_int);
    environment.add_filter("text", ambiguity::text);
    add_tests(environment);
    add_selections(environment);
}

fn add_tests(environment: &mut Environment<'static>) {
    environment.add_test("in", |state: &State, value: &Value, all: &Value| is_in(state, None, value, all));
    environment.add_test("odd", |value: &Value| as_number(value).map(tests::is_odd));
    environment.add_test("even", |value: &Value| as_number(value).map(tests::is_even));
    environment.add_test("divisibleby", is_divisible);
    environment.add_test("bool", to_bool);
    for (name, wanted) in [("true", true), ("false", false)] {
        environment.add_test(name, move |value: &Value| -> Result<bool, Error> {
            if let Some(text) = untyped(value) {
                ambiguity::check(None, boolean(text) == Some(wanted), TEXT_IS_NO_BOOLEAN)?;
            }
            Ok(value.kind() == ValueKind::Bool && value.is_true() == wanted)
        });
    }
    for names in OPERATORS {
        for name in names {
            environment.add_test(*name, |left: &Value, right: &Value| compare(None, left, names[0], right));
        }
    }
}

fn add_selections(environment: &mut Environment<'static>) {
    type Arguments = Rest<ValueOrKwargs>;
    let or_default = |test: Option<String>| Some(test.unwrap_or_else(|| SELECTED.to_owned()).into());
    environment.add_test(SELECTED, |value: &Value| -> Result<bool, Error> {
        if let Some(text) = untyped(value) {
            ambiguity::check(None, boolean(text) == Some(false), FALSE_IS_SELECTED)?;
        }
        Ok(value.is_true())
    });
    for (name, keeps) in [("select", true), ("reject", false)] {
        let of_items = if keeps { filters::select } else { filters::reject };
        let of_attributes = if keeps { filters::selectattr } else { filters::rejectattr };
        environment.add_filter(
            name,
            move |state: &mut State, items: Value, test: Option<String>, rest: Arguments| {
                of_items(state, items, or_default(test), rest)
            },
        );
        environment.add_filter(
            format!("{name}attr"),
            move |state: &mut State, items: Value, path: String, test: Option<String>, rest: Arguments| {
                of_attributes(state, items, path.into(), or_default(test), rest)
            },
        );
    }
}

/// Evaluates a chain like `a < b <= c`. The arguments alternate between operands and operators.
fn compare_chain(state: &State, line: Line, Rest(chain): Rest<Value>) -> Result<bool, Error> {
    for link in chain.windows(3).step_by(2) {
        // This fails for an undefined value, as the operators do.
        filters::bool(state, &link[0])?;
        filters::bool(state, &link[2])?;
        let holds = match link[1].as_str().unwrap_or_default() {
            "in" => is_in(state, line, &link[0], &link[2])?,
            operator if operator.starts_with("not") => !is_in(state, line, &link[0], &link[2])?,
            operator => compare(line, &link[0], operator, &link[2])?,
        };
        if !holds {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_in(state: &State, line: Line, value: &Value, container: &Value) -> Result<bool, Error> {
    // The engine's `in` operator, unlike its test, refuses a value that is not iterable.
    let items = container.try_iter()?;
    // The engine's test also consumes fuel.
    let is_found = tests::is_in(state, value, container)?;
    if is_found || !matches!(container.kind(), ValueKind::Seq | ValueKind::Iterable) {
        return Ok(is_found);
    }
    for item in items {
        if compare(line, value, "==", &item)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn compare(line: Line, left: &Value, operator: &str, right: &Value) -> Result<bool, Error> {
    check_comparison(line, left, operator, right)?;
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

/// Fails if the result of a comparison depends on whether its texts are meant as texts.
fn check_comparison(line: Line, left: &Value, operator: &str, right: &Value) -> Result<(), Error> {
    if (left.kind(), right.kind()) != (ValueKind::Seq, ValueKind::Seq) {
        return check_pair(line, left, operator, right);
    }
    for (left, right) in left.try_iter()?.zip(right.try_iter()?) {
        check_pair(line, &left, operator, &right)?;
        // Later items have no influence.
        if read_one_like(&left, &right) != read_one_like(&right, &left) {
            break;
        }
    }
    Ok(())
}

fn check_pair(line: Line, left: &Value, operator: &str, right: &Value) -> Result<(), Error> {
    let has_boolean = left.kind() == ValueKind::Bool || right.kind() == ValueKind::Bool;
    match (untyped(left), untyped(right)) {
        (Some(left), Some(right)) if !matches!(operator, "==" | "!=") => {
            match number(left).zip(number(right)) {
                Some((a, b)) => ambiguity::check(line, a.cmp(&b) != left.cmp(right), TEXT_ORDER),
                None => Ok(()),
            }
        }
        (Some(text), None) | (None, Some(text)) if has_boolean => {
            ambiguity::check(line, strict_boolean(text) != boolean(text), WORD_IS_UNEQUAL)
        }
        _ => Ok(()),
    }
}

/// Coerces `value` to the kind of `other`. Returns `None` for a text that cannot be read as that kind.
fn read_like(value: &Value, other: &Value) -> Option<Value> {
    if (value.kind(), other.kind()) != (ValueKind::Seq, ValueKind::Seq) {
        return read_one_like(value, other);
    }
    // As in `[major, minor] >= [1, 2]`.
    let others = other.try_iter().ok()?.chain(std::iter::repeat(Value::UNDEFINED));
    value.try_iter().ok()?.zip(others).map(|(item, other)| read_one_like(&item, &other)).collect()
}

fn read_one_like(value: &Value, other: &Value) -> Option<Value> {
    match (value.kind(), other.kind()) {
        (ValueKind::String, ValueKind::Number) => untyped(value).and_then(number),
        (ValueKind::String, ValueKind::Bool) => untyped(value).and_then(strict_boolean).map(Value::from),
        _ => Some(value.clone()),
    }
}

/// Turns the text `false` into the boolean, and leaves other values unchanged.
fn condition(line: Line, value: Value) -> Result<Value, Error> {
    let Some(text) = untyped(&value) else { return Ok(value) };
    let is_false = strict_boolean(text) == Some(false);
    ambiguity::check(line, !is_false && boolean(text) == Some(false), WORD_IS_TRUE)?;
    Ok(if is_false { false.into() } else { value })
}

/// Refuses the text `false`. Outside a condition, `or` also supplies a default for an empty text, so it may be meant as
/// a text.
fn before_or(line: Line, value: Value) -> Result<Value, Error> {
    if let Some(text) = untyped(&value) {
        ambiguity::check(line, strict_boolean(text) == Some(false), FALSE_BEFORE_OR)?;
    }
    Ok(value)
}

/// A stack with an entry for each operator that awaits its right operand: whether its left operand is a numeric text.
struct Operands(Vec<bool>);

fn left_operand(state: &mut State, value: Value) -> Value {
    state.get_or_insert_extension(Operands(Vec::new())).0.push(untyped(&value).and_then(number).is_some());
    value
}

fn right_operand(state: &mut State, value: Value, operator: &str) -> Result<Value, Error> {
    let left = state.get_extension_mut::<Operands>().and_then(|operands| operands.0.pop()) == Some(true);
    let right = untyped(&value).and_then(number).is_some();
    if operator == "*" && (left || right) {
        return Err(invalid("* would repeat a number as a text; apply int to it, or text if you mean that"));
    }
    if left && right {
        return Err(invalid("+ would join two numbers as texts; apply int to add them, or join them with ~"));
    }
    Ok(value)
}

fn is_divisible(value: &Value, divisor: &Value) -> Result<bool, Error> {
    let divisor = as_number(divisor)?;
    if divisor == Value::from(0) {
        return Err(invalid("divisibleby cannot divide by 0"));
    }
    Ok(tests::is_divisibleby(&as_number(value)?, &divisor))
}

fn as_number(value: &Value) -> Result<Value, Error> {
    let read = value.as_str().map_or_else(|| Some(value.clone()), number);
    read.ok_or_else(|| invalid("the text for odd, even or divisibleby is not a number; correct the value"))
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
    let text = match value.as_str() {
        Some(text) if base.is_none() => text,
        _ => return filters::int(state, value, default, base, named),
    };
    let default = default.or(named.get("default")?);
    // The engine would turn nan into 0, and 1e40 into its largest integer.
    let fits = text.trim().parse::<f64>().is_ok_and(|float| float.abs() < INT_MAX);
    if fits {
        return filters::int(state, &text.trim().into(), default, base, named);
    }
    default.ok_or_else(|| invalid("the text for int is not a number, or is too large; correct the value"))
}

pub fn number(text: &str) -> Option<Value> {
    let text = text.trim();
    let float = || text.parse::<f64>().ok().filter(|float| float.is_finite()).map(Value::from);
    text.parse::<i128>().ok().map(Value::from).or_else(float)
}

/// Accepts only `true` and `false`. Words like `off` stay text unless `bool` is applied, because they may be meant for
/// the file.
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

/// Builds a template error. The message must not quote a value, which may be a secret.
pub fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidOperation, message.into())
}
