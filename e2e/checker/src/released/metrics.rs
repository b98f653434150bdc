//! Lists the metrics in a Prometheus response.

use std::collections::{BTreeMap, BTreeSet};

/// Each metric with its type, like `dtkv_group_term gauge`, and with each of its labels, like `dtkv_group_term{group}`.
pub fn metrics(text: &str) -> BTreeSet<String> {
    let kinds: BTreeMap<&str, &str> =
        text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')).collect();
    let mut all: BTreeSet<String> = kinds.iter().map(|(name, kind)| format!("{name} {kind}")).collect();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let Some((sample, rest)) = line.split_once('{') else { continue };
        // A histogram consists of several series.
        let name = ["_bucket", "_sum", "_count"].iter().find_map(|part| sample.strip_suffix(part));
        let name = name.filter(|name| kinds.contains_key(name)).unwrap_or(sample);
        let labels = rest.split("\",").filter_map(|label| label.split_once("=\"")).map(|(label, _)| label);
        all.extend(labels.filter(|label| *label != "le").map(|label| format!("{name}{{{label}}}")));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_have_types_and_labels() {
        let text = "# HELP wait_seconds Time.\n# TYPE wait_seconds histogram\nwait_seconds_bucket{lane=\"a\",le=\"1\"} 2\n\
                    wait_seconds_sum{lane=\"a\"} 1.5\n# TYPE up gauge\nup 1\n";
        let all: Vec<String> = metrics(text).into_iter().collect();
        assert_eq!(all, ["up gauge", "wait_seconds histogram", "wait_seconds{lane}"]);
    }
}
