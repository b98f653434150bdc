//! The tables of metrics.

use super::{code, prose, table};
use crate::released;
use std::collections::BTreeMap;

/// Renders the metrics of a Prometheus response as tables. A section has a title and the prefixes of its metrics; each
/// metric goes into the first section that matches.
pub fn metrics(text: &str, sections: &[(&str, &[&str])]) -> String {
    let facts = released::metrics(text);
    let mut help: BTreeMap<&str, &str> =
        text.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' ')).collect();
    let row = |(name, help): (&str, &str)| {
        let rests = || facts.iter().filter_map(|fact| fact.strip_prefix(name));
        let kind = rests().find_map(|rest| rest.strip_prefix(' ')).unwrap_or_default();
        let labels: Vec<String> =
            rests().filter_map(|rest| rest.strip_prefix('{')?.strip_suffix('}')).map(code).collect();
        [code(name), kind.to_owned(), labels.join(", "), prose(help)]
    };
    let section = |(title, prefixes): &(&str, &[&str])| {
        let own = help.extract_if(.., |name, _| prefixes.iter().any(|prefix| name.starts_with(prefix)));
        format!("## {title}\n\n{}", table(["metric", "type", "labels", "meaning"], own.map(row)))
    };
    sections.iter().map(section).collect()
}

/// The metrics that Rust code declares and that a page lacks. A declaration is a name followed by its help text.
pub fn undocumented_metrics(source: &str, page: &str) -> Vec<String> {
    let declared = source.split("\"dtkv_").skip(1).filter_map(|rest| {
        let (name, rest) = rest.split_once('"')?;
        let help = rest.strip_prefix(',')?.trim_start().strip_prefix('"')?.split('"').next()?;
        help.contains(' ').then(|| format!("dtkv_{name}"))
    });
    declared.filter(|name| !page.contains(&format!("| `{name}` |"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_that_was_never_served_is_missed() {
        let served = "# HELP dtkv_up Whether it runs.\n# TYPE dtkv_up gauge\ndtkv_up{node=\"1\"} 1\n";
        let page = metrics(served, &[("All", &[""])]);
        assert!(page.contains("| `dtkv_up` | gauge | `node` | Whether it runs. |"), "{page}");
        let source = r#"gauge("dtkv_up", "Whether it runs."); counters("dtkv_late_total",
            "Late calls."); filter("dtkv_node", "warn")"#;
        assert_eq!(undocumented_metrics(source, &page), ["dtkv_late_total"]);
    }
}
