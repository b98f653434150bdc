//! Lists in templates. An import stores one as a directory whose children are named 0 to n.

use minijinja::Value;
use minijinja::value::{Enumerator, Object};
use std::sync::Arc;

/// Sorts the children of a directory by number if they are those of a list. Returns whether they are.
pub fn sort(children: &mut [(String, Value)]) -> bool {
    let count = children.len();
    let is_list = children.iter().all(|(name, _)| position(name).is_some_and(|at| at < count));
    if is_list {
        children.sort_by_key(|(name, _)| position(name));
    }
    is_list
}

/// The children of a directory as a map, in numeric order if they form a list. The engine's own map would put 10 before
/// 2.
pub fn map(mut children: Vec<(String, Value)>) -> Value {
    if sort(&mut children) { Value::from_object(Items(children)) } else { Value::from_pairs(children) }
}

/// A map with these pairs, which keeps the numeric order if `original` has it.
pub fn map_like(original: &Value, pairs: Vec<(Value, Value)>) -> Value {
    if original.downcast_object_ref::<Items>().is_none() {
        return Value::from_pairs(pairs);
    }
    Value::from_object(Items(pairs.into_iter().map(|(name, item)| (name.to_string(), item)).collect()))
}

fn position(name: &str) -> Option<usize> {
    name.parse().ok().filter(|at: &usize| at.to_string() == name)
}

#[derive(Debug)]
struct Items(Vec<(String, Value)>);

impl Object for Items {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let at = name.as_str().map_or_else(|| name.as_usize(), position)?;
        self.0.get(at).map(|(_, value)| value.clone())
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.0.iter().map(|(name, _)| name.as_str().into()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use minijinja::{Environment, context};

    fn render(source: &str, names: &str) -> String {
        let children = names.split(' ').map(|name| (name.to_owned(), name.into())).collect();
        Environment::new().render_str(source, context! { m => map(children) }).unwrap()
    }

    #[test]
    fn only_the_names_0_to_n_come_in_numeric_order() {
        let names = "{{ m | join(' ') }}";
        assert_eq!(render(names, "0 1 10 2 3 4 5 6 7 8 9"), "0 1 2 3 4 5 6 7 8 9 10");
        for other in ["0 1 10 2", "0 01 1", "1 10 2 3 4 5 6 7 8 9"] {
            assert_eq!(render(names, other), other);
        }
        assert_eq!(
            render("{{ m['1'] }} {{ m[1] }} {{ m | tojson }} {{ m == {'0': '0', '1': '1'} and 1 }}", "0 1"),
            r#"1 1 {"0": "0", "1": "1"} 1"#
        );
    }
}
