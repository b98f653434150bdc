//! Tests the Helm charts with a real Helm, their alerts with `promtool`, and how GitOps tools interpret statuses.

mod files;
mod gitops;
mod golden;
mod helm;
mod monitoring;
mod oldest;
mod parent;
mod tools;
mod values;
