//! The gRPC services. They only decode, delegate and convert.

pub mod admin;
mod backup;
pub mod health;
pub mod kv;
pub(crate) mod message;
pub mod pipe;
pub(crate) mod reflection;
pub(crate) mod unbuffered;

type CallResult<A> = Result<tonic::Response<A>, tonic::Status>;
