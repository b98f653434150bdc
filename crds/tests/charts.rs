//! The Helm charts, rendered by a real Helm, and their alerts, read by Prometheus; and how GitOps tools read statuses.

mod files;
mod gitops;
mod golden;
mod helm;
mod monitoring;
mod oldest;
mod parent;
mod tools;
mod values;
