//! The alerts of the operator's chart.

use anyhow::Result;
use dtkv_e2e::checker::reference::{check, prose, table};
use serde::Deserialize;
use std::collections::BTreeMap;

#[derive(Deserialize)]
struct File {
    groups: Vec<Group>,
}

#[derive(Deserialize)]
struct Group {
    name: String,
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
struct Rule {
    alert: String,
    expr: String,
    #[serde(rename = "for", default)]
    delay: String,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

impl Rule {
    /// An annotation, with `{pod}` in place of `{{ $labels.pod }}`.
    fn annotation(&self, name: &str) -> String {
        prose(&self.annotations[name].replace("{{ $labels.", "{").replace("{{ $", "{").replace(" }}", "}"))
    }

    fn row(&self) -> [String; 4] {
        let link = format!("[{}](#{})", self.alert, self.alert.to_lowercase());
        [link, self.labels["severity"].clone(), self.delay.clone(), self.annotation("summary")]
    }

    fn section(&self) -> String {
        let [summary, description] = ["summary", "description"].map(|name| self.annotation(name));
        format!("### {}\n\n{summary}. {description}\n\n```promql\n{}\n```\n\n", self.alert, self.expr)
    }
}

#[test]
fn the_page_is_up_to_date() -> Result<()> {
    let file: File =
        serde_saphyr::from_str(include_str!("../../../../charts/dtkv-operator/files/alerts.yaml"))?;
    let rules = file.groups.iter().flat_map(|group| &group.rules);
    let mut page = table(["alert", "severity", "after", "summary"], rules.map(Rule::row));
    for group in &file.groups {
        page += &format!("## {}\n\n", group.name);
        page.extend(group.rules.iter().map(Rule::section));
    }
    check("operator/docs/reference/alerts.md", &page)
}
