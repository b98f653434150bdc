//! Replaces single values inside nested lists and maps.

use super::list;
use super::typed::invalid;
use minijinja::value::{Tuple, ValueKind};
use minijinja::{Error, State, Value};

/// Bounds the recursion.
const LEVELS_MAX: usize = 128;

/// Returns the replacement of a value that is neither a list nor a map, or `None` to keep it.
type Rule<'a> = &'a dyn Fn(&Value) -> Result<Option<Value>, Error>;

/// Applies the rule to all items and names. A list or map without a replacement stays the same object.
pub fn replace(state: &State, value: &Value, rule: Rule) -> Result<Value, Error> {
    Ok(replaced(state, value, rule, 0)?.unwrap_or_else(|| value.clone()))
}

fn replaced(state: &State, value: &Value, rule: Rule, level: usize) -> Result<Option<Value>, Error> {
    state.consume_fuel(1)?;
    if level == LEVELS_MAX {
        return Err(invalid(format!("the value has more than {LEVELS_MAX} levels")));
    }
    let mut has_changed = false;
    let mut child = |child: Value| -> Result<Value, Error> {
        let replacement = replaced(state, &child, rule, level + 1)?;
        has_changed |= replacement.is_some();
        Ok(replacement.unwrap_or(child))
    };
    let copy = match value.kind() {
        ValueKind::Map => {
            let pairs = value.as_object().and_then(|map| map.try_iter_pairs()).into_iter().flatten();
            let pairs = pairs.map(|(name, item)| Ok((child(name)?, child(item)?)));
            list::map_like(value, pairs.collect::<Result<_, Error>>()?)
        }
        ValueKind::Seq | ValueKind::Iterable => {
            let items: Vec<Value> = value.try_iter()?.map(child).collect::<Result<_, _>>()?;
            if value.is_tuple() { Tuple::from(items).into() } else { items.into() }
        }
        _ => return rule(value),
    };
    Ok(has_changed.then_some(copy))
}
