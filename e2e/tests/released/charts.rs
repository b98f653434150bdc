//! Values of the charts.

use super::schema::fields;
use anyhow::{Context, Result};
use dtkv_e2e::released::check;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

#[test]
fn charts_take_the_values_that_they_took() -> Result<()> {
    let charts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts");
    for chart in ["dtkv-cluster", "dtkv-operator"] {
        let path = charts.join(chart).join("values.schema.json");
        let text = std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        let schema: Value = serde_json::from_str(&text)?;
        let mut all = BTreeSet::new();
        for (name, field) in schema["properties"].as_object().context("a schema without values")? {
            match name.as_str() {
                // The schema of `spec` is that of the custom resource.
                "spec" => drop(all.insert("spec object".to_owned())),
                name => fields(&schema, field, name, &mut all),
            }
        }
        check(&format!("chart-{chart}"), &all, |_| false)?;
    }
    Ok(())
}
