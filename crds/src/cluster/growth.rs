//! Automatic growth: node autoscaling and shard splits.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::core::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The limit for nodes that the operator adds.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Autoscale {
    /// The operator adds no node beyond this number. Lower it to remove nodes. A higher spec.nodes overrules it.
    #[schemars(with = "i32", range(min = 1, max = 256))]
    pub max_nodes: u32,
    /// How long the pod of an added node waits for a machine; 900 by default. It is then withdrawn for as long, and
    /// tried again if the node is still needed.
    #[schemars(with = "Option<i32>", range(min = 10, max = 86400))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine_wait_seconds: Option<u32>,
}

impl Autoscale {
    /// `machineWaitSeconds`, or its default of 900.
    pub fn machine_wait_seconds(&self) -> u32 {
        self.machine_wait_seconds.unwrap_or(900)
    }
}

/// When a shard splits by itself.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct Splits {
    /// A shard splits above this size, which is at least 1Mi.
    #[schemars(extend("maxLength" = 32))]
    pub size: Quantity,
    /// It also splits above this part of the data that its smallest node can hold.
    #[schemars(with = "i32", range(min = 1, max = 100))]
    pub memory_percent: u32,
    /// It also splits when its leader has been short of processor time for this long, while another node is idle.
    #[schemars(with = "i32", range(min = 10, max = 3600))]
    pub busy_seconds: u32,
}

impl Default for Splits {
    fn default() -> Splits {
        Splits { size: Quantity("1Gi".into()), memory_percent: 25, busy_seconds: 600 }
    }
}

pub(super) fn autoscale_balances() -> Rule {
    Rule::new("!has(self.autoscale) || self.rebalance.mode == 'Automatic'")
.message("spec.autoscale requires spec.rebalance.mode Automatic, because replicas must move to the new nodes")
.field_path(".autoscale")
}
