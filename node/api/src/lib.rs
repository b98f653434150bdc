//! What a store node serves to clients: gRPC, HTTP, the console and metrics, and who may use them.

pub mod access;
pub mod service;
