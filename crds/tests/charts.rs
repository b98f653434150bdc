//! The Helm charts, rendered by a real Helm, and their alerts, read by Prometheus.

mod files;
mod golden;
mod helm;
mod monitoring;
mod oldest;
mod parent;
mod tools;
mod values;
