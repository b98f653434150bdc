//! Leader placement by zone and node priorities.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Priorities of nodes for leading groups.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct Leaders {
    /// Priority of the nodes in a zone, by its name, like {"zone-a": 2}.
    #[schemars(schema_with = "super::schema::priorities")]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub zone_priorities: BTreeMap<String, u32>,
    /// Priority of single nodes, by their ids, like {"3": 0}. It replaces that of the zone.
    #[schemars(schema_with = "super::schema::priorities")]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub node_priorities: BTreeMap<String, u32>,
}
