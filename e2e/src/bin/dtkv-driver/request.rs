//! A line of the driver's input.

use serde::Deserialize;
use std::path::PathBuf;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Request {
    pub id: u64,
    pub on: u64,
    pub op: String,
    pub key: String,
    pub keys: Vec<String>,
    pub items: Vec<(String, String)>,
    pub value: String,
    pub expect: Option<String>,
    pub new: Option<String>,
    pub path: String,

    pub addresses: Vec<String>,
    pub address_map: Vec<(String, String)>,
    pub credentials: Option<PathBuf>,
    pub keyspace: Option<String>,
    pub group: u32,
    pub timeout_ms: u64,
    pub in_memory: bool,

    pub allow_empty: bool,
    pub recursive: bool,
    pub expect_index: Option<u64>,
    pub update_index: Option<u64>,
    pub page_size: u32,
    pub reason: String,
    pub at_index: Option<u64>,
    pub at_ms: Option<u64>,

    pub ttl_ms: u64,
    pub wait_ms: Option<u64>,
    pub guard: Option<u64>,
    pub cursor: Option<String>,
    pub from_index: Option<u64>,
    pub report: bool,

    #[serde(rename = "if")]
    pub when: Vec<Request>,
    pub then: Vec<Request>,
    #[serde(rename = "else")]
    pub otherwise: Vec<Request>,
}
