//! Evaluates node affinity as the scheduler does, and finds the single machines that it names.

use super::absence::MachineRef;
use k8s_openapi::api::core::v1::{NodeSelector, NodeSelectorRequirement, NodeSelectorTerm};
use std::collections::{BTreeMap, BTreeSet};

/// The only field of a machine that an affinity can select.
const NAME: &str = "metadata.name";

/// Whether a machine with this name and these labels matches one of the terms.
pub fn matches(required: &NodeSelector, name: &str, labels: &BTreeMap<String, String>) -> bool {
    let is_match = |term: &NodeSelectorTerm| {
        let mut expressions = expressions(term);
        let mut fields = fields(term);
        // An empty term matches no machine.
        (expressions.len() > 0 || fields.len() > 0)
            && expressions.all(|wanted| holds(wanted, labels.get(&wanted.key).map(String::as_str)))
            && fields.all(|wanted| wanted.key == NAME && holds(wanted, Some(name)))
    };
    required.node_selector_terms.iter().any(is_match)
}

fn expressions(term: &NodeSelectorTerm) -> std::slice::Iter<'_, NodeSelectorRequirement> {
    term.match_expressions.as_deref().unwrap_or_default().iter()
}

fn fields(term: &NodeSelectorTerm) -> std::slice::Iter<'_, NodeSelectorRequirement> {
    term.match_fields.as_deref().unwrap_or_default().iter()
}

fn holds(wanted: &NodeSelectorRequirement, value: Option<&str>) -> bool {
    let values = wanted.values.as_deref().unwrap_or_default();
    let is_listed = |value: &str| values.iter().any(|listed| listed == value);
    let numbers = || Some((value?.parse::<i64>().ok()?, number(values)?));
    match wanted.operator.as_str() {
        "In" => value.is_some_and(is_listed),
        "NotIn" => !value.is_some_and(is_listed),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers().is_some_and(|(value, limit)| value > limit),
        "Lt" => numbers().is_some_and(|(value, limit)| value < limit),
        _ => false,
    }
}

fn number(values: &[String]) -> Option<i64> {
    match values {
        [one] => one.parse().ok(),
        _ => None,
    }
}

/// The single machines that an affinity allows; empty if a term also allows others. `names_one` decides whether a label
/// identifies single machines.
pub fn single_machines(required: &NodeSelector, names_one: impl Fn(&str) -> bool) -> BTreeSet<MachineRef> {
    let in_term = |term: &NodeSelectorTerm| -> BTreeSet<MachineRef> {
        let by_label = expressions(term).filter(|wanted| names_one(&wanted.key)).flat_map(|wanted| {
            listed(wanted).map(|value| MachineRef::Labelled { key: wanted.key.clone(), value: value.clone() })
        });
        let by_name = fields(term).filter(|wanted| wanted.key == NAME).flat_map(listed);
        by_label.chain(by_name.cloned().map(MachineRef::Named)).collect()
    };
    union(required, in_term)
}

/// Whether an affinity selects machines by these labels only.
pub fn asks_only_for(required: &NodeSelector, label: impl Fn(&str) -> bool) -> bool {
    let is_only = |term: &NodeSelectorTerm| {
        let mut expressions = expressions(term);
        fields(term).len() == 0 && expressions.len() > 0 && expressions.all(|wanted| label(&wanted.key))
    };
    required.node_selector_terms.iter().all(is_only)
}

/// The values of a label that an affinity allows; empty if a term allows any value.
pub fn allowed(required: &NodeSelector, key: &str) -> BTreeSet<String> {
    let in_term = |term: &NodeSelectorTerm| {
        let lists = expressions(term).filter(|wanted| wanted.key == key && wanted.operator == "In");
        let sets = lists.map(|wanted| listed(wanted).cloned().collect());
        sets.reduce(|all: BTreeSet<String>, more| &all & &more).unwrap_or_default()
    };
    union(required, in_term)
}

fn listed(wanted: &NodeSelectorRequirement) -> impl Iterator<Item = &String> {
    let values = if wanted.operator == "In" { wanted.values.as_ref() } else { None };
    values.into_iter().flatten()
}

/// The union over all terms; empty if one of them contributes nothing.
fn union<T: Ord>(required: &NodeSelector, in_term: impl Fn(&NodeSelectorTerm) -> BTreeSet<T>) -> BTreeSet<T> {
    let mut terms: Vec<BTreeSet<T>> = required.node_selector_terms.iter().map(in_term).collect();
    if terms.iter().any(BTreeSet::is_empty) {
        terms.clear();
    }
    terms.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn selector(terms: Value) -> NodeSelector {
        serde_json::from_value(json!({ "nodeSelectorTerms": terms })).expect("a selector")
    }

    fn labels(of: &[(&str, &str)]) -> BTreeMap<String, String> {
        of.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn every_operator_is_evaluated_as_the_scheduler_does() {
        let machine = labels(&[("disk", "ssd"), ("slots", "8"), ("word", "many")]);
        for (key, operator, values, expected) in [
            ("disk", "In", vec!["hdd", "ssd"], true),
            ("disk", "In", vec!["hdd"], false),
            ("none", "In", vec![""], false),
            ("disk", "NotIn", vec!["hdd"], true),
            ("disk", "NotIn", vec!["ssd"], false),
            ("none", "NotIn", vec!["ssd"], true),
            ("disk", "Exists", vec![], true),
            ("none", "Exists", vec![], false),
            ("disk", "DoesNotExist", vec![], false),
            ("none", "DoesNotExist", vec![], true),
            ("slots", "Gt", vec!["7"], true),
            ("slots", "Gt", vec!["8"], false),
            ("slots", "Lt", vec!["10"], true),
            ("slots", "Lt", vec!["8"], false),
            ("slots", "Gt", vec!["1", "2"], false),
            ("word", "Gt", vec!["1"], false),
            ("none", "Lt", vec!["1"], false),
            ("disk", "Like", vec!["ssd"], false),
        ] {
            let term = json!([{"matchExpressions": [{"key": key, "operator": operator, "values": values}]}]);
            assert_eq!(matches(&selector(term), "m", &machine), expected, "{key} {operator} {values:?}");
        }
    }

    #[test]
    fn one_whole_term_has_to_match_and_an_empty_one_never_does() {
        let disk = |value: &str| json!({"key": "disk", "operator": "In", "values": [value]});
        let name = |value: &str| json!({"key": "metadata.name", "operator": "In", "values": [value]});
        let machine = labels(&[("disk", "ssd")]);
        let is_match = |terms| matches(&selector(terms), "m", &machine);
        assert!(is_match(json!([{"matchFields": [name("m")]}])));
        assert!(!is_match(json!([{"matchFields": [name("n")]}])));
        assert!(is_match(json!([{"matchExpressions": [disk("ssd")], "matchFields": [name("m")]}])));
        assert!(!is_match(json!([{"matchExpressions": [disk("hdd")], "matchFields": [name("m")]}])));
        assert!(is_match(json!([{"matchExpressions": [disk("hdd")]}, {"matchFields": [name("m")]}])));
        assert!(!is_match(json!([{}])) && !is_match(json!([])));
    }

    #[test]
    fn an_affinity_names_single_machines_only_when_each_term_does() {
        let host = json!({"matchExpressions": [{"key": "host", "operator": "In", "values": ["a", "b"]},
            {"key": "zone", "operator": "In", "values": ["z"]}]});
        let name = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["c"]}]});
        let not = json!({"matchExpressions": [{"key": "host", "operator": "NotIn", "values": ["a"]}]});
        let singles = |terms| single_machines(&selector(terms), |key| key == "host");
        let labelled = |value: &str| MachineRef::Labelled { key: "host".to_owned(), value: value.to_owned() };
        let all = BTreeSet::from([labelled("a"), labelled("b"), MachineRef::Named("c".to_owned())]);
        assert_eq!(singles(json!([host, name])), all);
        assert!(singles(json!([host, not])).is_empty() && singles(json!([host, {}])).is_empty());
        assert_eq!(allowed(&selector(json!([host])), "zone"), BTreeSet::from(["z".to_owned()]));
        assert!(allowed(&selector(json!([host, name])), "zone").is_empty());
        let both = json!({"matchExpressions": [{"key": "zone", "operator": "In", "values": ["y", "z"]},
            {"key": "zone", "operator": "In", "values": ["z"]}]});
        assert_eq!(allowed(&selector(json!([both])), "zone"), BTreeSet::from(["z".to_owned()]));
    }
}
