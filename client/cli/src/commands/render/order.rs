//! The filters that order items. The engine's own put every text after every number, and the name 10 before 2.

use super::ambiguity::{self, untyped_key};
use super::list;
use super::typed::{invalid, number};
use minijinja::value::Kwargs;
use minijinja::{Environment, Error, State, Value, filters};

const SORTED_AS_TEXT: &str = "numbers would be ordered as texts, with 10 before 9; sort with numeric=true or apply int first, or apply text if you mean that";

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
    environment.add_filter("groupby", groupby);
}

type Filter = fn(&State, Value, Kwargs) -> Result<Value, Error>;

fn sort(state: &State, items: Value, named: Kwargs) -> Result<Value, Error> {
    let is_numeric = named.get::<Option<bool>>("numeric")? == Some(true);
    let sorted = filters::sort(state, items, named.clone())?;
    match named.peek::<Option<&str>>("attribute")? {
        Some(paths) if paths.contains(',') => {
            paths.split(',').try_for_each(|path| check(&keys(&sorted, Some(path))?))?;
            Ok(sorted)
        }
        path if is_numeric => by_number(sorted, path, &named),
        path => correct(sorted, path, &named),
    }
}

fn dictsort(state: &State, map: &Value, named: Kwargs) -> Result<Value, Error> {
    // The engine's public `dictsort` consumes no fuel, so charge for it here.
    state.consume_fuel(map.len().unwrap_or_default() as u64)?;
    let is_numeric = named.get::<Option<bool>>("numeric")? == Some(true);
    let pairs = filters::dictsort(map, named.clone())?;
    let is_by_value = named.peek::<Option<&str>>("by")? == Some("value");
    let path = Some(if is_by_value { "1" } else { "0" });
    if is_numeric { by_number(pairs, path, &named) } else { correct(pairs, path, &named) }
}

fn groupby(state: &State, items: Value, path: Option<&str>, named: Kwargs) -> Result<Value, Error> {
    let items = filters::list(state, items)?;
    // The engine's public `groupby` consumes no fuel, so charge for it here.
    state.consume_fuel(items.len().unwrap_or_default() as u64)?;
    let named_path: Option<&str> = named.peek("attribute")?;
    check(&keys(&items, path.or(named_path))?)?;
    filters::groupby(items, path, named)
}

/// The option `numeric`, for names and attributes, which a template cannot apply `int` to.
fn by_number(items: Value, path: Option<&str>, named: &Kwargs) -> Result<Value, Error> {
    let read = |key: Value| if key.is_number() { Some(key) } else { key.as_str().and_then(number) };
    let numbers: Option<Vec<Value>> = keys(&items, path)?.into_iter().map(read).collect();
    let numbers =
        numbers.ok_or_else(|| invalid("numeric=true needs numbers to sort by; correct the value"))?;
    let is_reverse = named.peek::<Option<bool>>("reverse")? == Some(true);
    let mut pairs = Vec::from_iter(numbers.into_iter().zip(items.try_iter()?));
    pairs.sort_by(|(a, _), (b, _)| if is_reverse { b.cmp(a) } else { a.cmp(b) });
    Ok(pairs.into_iter().map(|(_, item)| item).collect())
}

/// Sorts numerically if the sort keys are the names 0 to n of a list. Any other order is only checked.
fn correct(sorted: Value, path: Option<&str>, named: &Kwargs) -> Result<Value, Error> {
    let keys = keys(&sorted, path)?;
    let names: Option<Vec<String>> = keys.iter().map(|key| untyped_key(key).map(str::to_owned)).collect();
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
    let is_untyped = !keys.is_empty() && keys.iter().all(|key| untyped_key(key).is_some());
    let numbers: Option<Vec<Value>> = texts.into_iter().map(number).collect();
    match numbers {
        Some(numbers) if is_untyped => ambiguity::check(None, !numbers.is_sorted(), SORTED_AS_TEXT),
        _ => Ok(()),
    }
}
