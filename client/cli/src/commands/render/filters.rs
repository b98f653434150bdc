//! The filters of templates that read and write other formats.

use super::binary::Binary;
use super::typed::invalid;
use base64::prelude::{BASE64_STANDARD, Engine};
use minijinja::value::ValueKind;
use minijinja::{Environment, Error, ErrorKind, State, Value};
use serde_json::Value as Json;

/// Bounds the recursion of `toyaml`.
const LEVELS_MAX: usize = 128;
/// YAML needs a `?` before a name of more than 1,024 characters.
const SIMPLE_NAME_BYTES_MAX: usize = 1_000;

pub fn add(environment: &mut Environment<'static>) {
    environment.add_filter("fromjson", from_json);
    environment.add_filter("toyaml", |value: &Value| yaml(value, 0));
    environment.add_filter("b64encode", to_base64);
    environment.add_filter("b64decode_bytes", |text: &str| bytes_from_base64(text).map(Binary::value));
    environment.add_filter("b64decode", from_base64);
    environment.add_filter("nginx", to_nginx);
    environment.set_unknown_method_callback(map_method);
}

/// The methods of Python's maps, which templates for Jinja use in place of filters.
fn map_method(_: &mut State, map: &Value, name: &str, arguments: &[Value]) -> Result<Value, Error> {
    match (map.kind(), name, arguments) {
        (ValueKind::Map, "items", []) => minijinja::filters::items(map),
        (ValueKind::Map, "keys", []) => Ok(map.try_iter()?.collect()),
        (ValueKind::Map, "values", []) => map.try_iter()?.map(|name| map.get_item(&name)).collect(),
        (ValueKind::Map, "get", [name, default @ ..]) if default.len() <= 1 => {
            let found = Some(map.get_item(name)?).filter(|item| !item.is_undefined());
            if found.is_none() && name.as_str().is_some_and(|path| has_levels(map, path)) {
                return Err(invalid(format!(
                    "the map has no {name}, but has it as levels; a slash is part of a name"
                )));
            }
            Ok(found.or(default.first().cloned()).unwrap_or(().into()))
        }
        _ => Err(ErrorKind::UnknownMethod.into()),
    }
}

/// Whether a path with slashes leads to an item of nested maps.
fn has_levels(map: &Value, path: &str) -> bool {
    let below = |parent: Value, name| parent.get_attr(name).ok().filter(|item| !item.is_undefined());
    path.trim_matches('/').split('/').try_fold(map.clone(), below).is_some()
}

fn to_base64(value: &Value) -> Result<String, Error> {
    let binary = value.downcast_object_ref::<Binary>().map(|binary| &binary.0[..]);
    let bytes = binary.or(value.as_bytes()).ok_or_else(|| invalid("b64encode needs a text or bytes"))?;
    Ok(BASE64_STANDARD.encode(bytes))
}

fn from_json(text: &str) -> Result<Value, Error> {
    // The parser's message has a position, and nothing of the text.
    let json = serde_json::from_str(text.trim_start_matches('\u{feff}'));
    json.map(value_of).map_err(|e| invalid(format!("the text is not JSON: {e}")))
}

fn value_of(json: Json) -> Value {
    match json {
        Json::Null => ().into(),
        Json::Bool(is) => is.into(),
        Json::Number(number) => number.as_i128().map_or_else(|| number.as_f64().into(), Value::from),
        Json::String(text) => text.into(),
        Json::Array(items) => items.into_iter().map(value_of).collect(),
        Json::Object(fields) => {
            Value::from_pairs(fields.into_iter().map(|(name, json)| (name, value_of(json))))
        }
    }
}

fn bytes_from_base64(text: &str) -> Result<Vec<u8>, Error> {
    let bytes = BASE64_STANDARD.decode(text.split_whitespace().collect::<String>());
    bytes.map_err(|_| invalid("the text for b64decode is not Base64; correct the value"))
}

pub fn from_base64(text: &str) -> Result<String, Error> {
    String::from_utf8(bytes_from_base64(text)?)
        .map_err(|_| invalid("the result of b64decode is not UTF-8; for a binary file, use b64decode_bytes"))
}

fn to_nginx(state: &State, value: &Value, dollar: Option<&str>) -> Result<String, Error> {
    let text = minijinja::filters::string(state, value)?.to_string();
    if !matches!(value.kind(), ValueKind::String | ValueKind::Number) {
        return Err(invalid(format!("nginx needs a text or a number, and got the type {}", value.kind())));
    }
    nginx(&text, dollar)
}

/// Quotes a text as an nginx parameter. nginx has no escape for `$`, so `dollar` must name a variable that contains
/// one.
pub fn nginx(text: &str, dollar: Option<&str>) -> Result<String, Error> {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match (c, dollar) {
            ('$', Some(variable)) => quoted += &format!("${{{variable}}}"),
            ('$', None) => {
                return Err(invalid(
                    r#"nginx would take $ for a variable; add geo $dollar { default "$"; } and use nginx("dollar")"#,
                ));
            }
            ('"' | '\\', _) => quoted.extend(['\\', c]),
            ('\n', _) => quoted += "\\n",
            ('\r', _) => quoted += "\\r",
            _ => quoted.push(c),
        }
    }
    Ok(quoted + "\"")
}

/// Writes a value as block-style YAML, without a final newline. Every string is quoted, so that it stays a string.
fn yaml(value: &Value, level: usize) -> Result<String, Error> {
    if level == LEVELS_MAX {
        return Err(invalid(format!("the value for toyaml has more than {LEVELS_MAX} levels")));
    }
    let mut lines = Vec::new();
    match value.kind() {
        ValueKind::Undefined => return Err(ErrorKind::UndefinedError.into()),
        ValueKind::None => return Ok("null".to_owned()),
        ValueKind::Bool => return Ok(value.is_true().to_string()),
        ValueKind::Number => return Ok(value.to_string()),
        ValueKind::Map if value.len() == Some(0) => return Ok("{}".to_owned()),
        ValueKind::Map => {
            for name in value.try_iter()? {
                let item = value.get_item(&name)?;
                let is_block =
                    item.as_str().is_none() && item.try_iter().is_ok_and(|mut it| it.next().is_some());
                let gap = if is_block { "\n  " } else { " " };
                let mut name = yaml_text(&name.to_string());
                if name.len() > SIMPLE_NAME_BYTES_MAX {
                    name = format!("? {name}\n");
                }
                lines.push(format!("{name}:{gap}{}", yaml_item(&item, level)?));
            }
        }
        ValueKind::Seq | ValueKind::Iterable => {
            for item in value.try_iter()? {
                lines.push(format!("- {}", yaml_item(&item, level)?));
            }
        }
        ValueKind::String => return Ok(yaml_text(value.as_str().unwrap_or_default())),
        // The text of an invalid value has its cause.
        _ => return Err(invalid(format!("toyaml cannot write {value}"))),
    }
    Ok(if lines.is_empty() { "[]".to_owned() } else { lines.join("\n") })
}

fn yaml_item(item: &Value, level: usize) -> Result<String, Error> {
    Ok(yaml(item, level + 1)?.replace('\n', "\n  "))
}

/// Quotes a string as JSON does, and also escapes the characters that YAML forbids or treats as line breaks.
pub fn yaml_text(text: &str) -> String {
    let escape = |c: char| match c {
        '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => {
            format!("\\u{:04x}", u32::from(c))
        }
        _ => c.to_string(),
    };
    Json::from(text).to_string().chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(expression: &str) -> Result<String, Error> {
        let mut environment = Environment::new();
        add(&mut environment);
        environment.render_str(&format!("{{{{ {expression} }}}}"), ())
    }

    #[test]
    fn filters_write_their_formats() {
        for (expression, expected) in [
            ("'é?' | b64encode", "w6k/"),
            (r"'w6\nk/' | b64decode", "é?"),
            (r#"'a "b" \\n & c;\n' | nginx"#, r#""a \"b\" \\n & c;\n""#),
            ("80 | nginx", r#""80""#),
            ("'$5' | nginx('dollar')", r#""${dollar}5""#),
            (r"'no\n\u0085' | toyaml", r#""no\n\u0085""#),
            (
                "{'a': [1, {'b': true, 'c': none}, []], 'd': {}, 'e': '80'} | toyaml",
                "\"a\":\n  - 1\n  - \"b\": true\n    \"c\": null\n  - []\n\"d\": {}\n\"e\": \"80\"",
            ),
        ] {
            assert_eq!(render(expression).unwrap(), expected, "{expression}");
        }
    }

    #[test]
    fn filters_refuse_what_their_formats_cannot_hold() {
        for (expression, cause) in [
            ("'?' | b64decode", "not Base64"),
            ("'/w==' | b64decode", "not UTF-8"),
            ("'$5' | nginx", "geo $dollar"),
            ("none | nginx", "needs a text"),
            ("{'a': 1} | nginx", "needs a text"),
            ("[missing] | toyaml", "undefined"),
        ] {
            let error = render(expression).unwrap_err().to_string();
            assert!(error.contains(cause), "{expression}: {error}");
        }
    }
}
