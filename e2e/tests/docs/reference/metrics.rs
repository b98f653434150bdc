//! The pages of metrics are generated from what a node and the operator serve, and a metric with labels is served only
//! after its first use. This test finds one that the generating tests never use.

use crate::docs::pages;
use anyhow::Result;
use dtkv_e2e::checker::reference::undocumented_metrics;
use std::fs::read_to_string;

#[test]
fn no_metric_is_missing() -> Result<()> {
    for folder in ["node", "operator"] {
        let page = format!("{folder}/docs/reference/metrics.md");
        let mut source = String::new();
        for file in pages::files(folder, "rs")? {
            source += &read_to_string(file)?;
        }
        assert!(undocumented_metrics(&source, "").len() > 10, "found hardly any metrics in {folder}");
        let missing = undocumented_metrics(&source, &read_to_string(pages::root().join(&page))?);
        assert!(
            missing.is_empty(),
            "{page} lacks {missing:?}. Run e2e/generate. If that does not add them, make them appear in the test \
             that names this page."
        );
    }
    Ok(())
}
