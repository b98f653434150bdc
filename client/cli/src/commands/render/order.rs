//! The filters that order items. The engine's own put every text after every number, and the name 10 before 2.

use super::ambiguity::{self, untyped};
use super::list;
use super::typed::{TEXT_ORDER, invalid, number};
use minijinja::value::Kwargs;
use minijinja::{Environment, Error, State, Value, filters};

pub fn add(environment: &mut Environment<'static>) {
    for (name, filter) in [("min", filters::min as Filter), ("max", filters::max)] {
        environment.add_filter(name, move |state: &State, items: Value, named: Kwargs| {
            let items = filters::list(state, items)?;
            check(&keys(&items, named.peek("attribute")?)?)?;
            filter(state, items, named)
        });
    }
    environment.add_filter("sort", sort);
    environment.add_filter("dictsort", dictsort);
}

type Filter = fn(&State, Value, Kwargs) -> Result<Value, Error>;

fn sort(state: &State, items: Value, named: Kwargs) -> Result<Value, Error> {
    let sorted = filters::sort(state, items, named.clone())?;
    match named.peek::<Option<&str>>("attribute")? {
        Some(paths) if paths.contains(',') => {
            paths.split(',').try_for_each(|path| check(&keys(&sorted, Some(path))?))?;
            Ok(sorted)
        }
        path => correct(sorted, path, &named),
    }
}

fn dictsort(state: &State, map: &Value, named: Kwargs) -> Result<Value, Error> {
    // The engine's public `dictsort` consumes no fuel, so charge for it here.
    state.consume_fuel(map.len().unwrap_or_default() as u64)?;
    let pairs = filters::dictsort(map, named.clone())?;
    let is_by_value = named.peek::<Option<&str>>("by")? == Some("value");
    correct(pairs, Some(if is_by_value { "1" } else { "0" }), &named)
}

/// Sorts numerically if the sort keys are the names 0 to n of a list. Any other order is only checked.
fn correct(sorted: Value, path: Option<&str>, named: &Kwargs) -> Result<Value, Error> {
    let keys = keys(&sorted, path)?;
    let names: Option<Vec<String>> = keys.iter().map(|key| untyped(key).map(str::to_owned)).collect();
    if let Some(names) = names.filter(|names| names.windows(2).all(|pair| pair[0] != pair[1])) {
        let mut children = Vec::from_iter(names.into_iter().zip(sorted.try_iter()?));
        if list::sort(&mut children) {
            if named.peek::<Option<bool>>("reverse")? == Some(true) {
                children.reverse();
            }
            return Ok(children.into_iter().map(|(_, item)| item).collect());
        }
    }
    check(&keys).map(|()| sorted)
}

/// The sort key of each item. The path is dotted, and its numeric parts are positions.
fn keys(items: &Value, path: Option<&str>) -> Result<Vec<Value>, Error> {
    let step = |value: Value, part: &str| match part.parse() {
        Ok(position) => value.get_item_by_index(position),
        Err(_) => value.get_attr(part),
    };
    let parts = || path.into_iter().flat_map(|path| path.trim().split('.'));
    Ok(items.try_iter()?.map(|item| parts().try_fold(item, step).unwrap_or_default()).collect())
}

fn check(keys: &[Value]) -> Result<(), Error> {
    let mut texts = Vec::from_iter(keys.iter().filter_map(Value::as_str));
    if !texts.is_empty() && keys.iter().any(Value::is_number) {
        return Err(invalid(r#"texts and numbers cannot be ordered together; apply int, or map("int")"#));
    }
    texts.sort_unstable();
    let is_untyped = !keys.is_empty() && keys.iter().all(|key| untyped(key).is_some());
    let numbers: Option<Vec<Value>> = texts.into_iter().map(number).collect();
    match numbers {
        Some(numbers) if is_untyped => ambiguity::check(None, !numbers.is_sorted(), TEXT_ORDER),
        _ => Ok(()),
    }
}
