//! The options of all writes: an owner and an idempotency key.

use super::exchange::Exchange;
use super::parameters::{AS_OWNER, IDEMPOTENCY_KEY, OWNER};
use super::problem::ProblemDetails;
use crate::caller::Caller;
use crate::keyspace::Routed;
use bytes::Bytes;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_credentials::owner;
use dtkv_node_base::disk_format::FORMAT_SEPARATE_OWNER;
use dtkv_node_base::failure::Failure;
use prost::Message;
use std::time::Duration;
use uuid::Uuid;

const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;
const FORMAT_INTERVAL: Duration = Duration::from_millis(50);

/// A client id.
#[derive(Clone, Copy)]
pub struct Owner(pub [u8; 16]);

impl Owner {
    pub fn session(self) -> Option<v1::Session> {
        Some(v1::Session { client_id: Bytes::copy_from_slice(&self.0), ..Default::default() })
    }

    pub fn text(self) -> String {
        super::tree_node::hex(&self.0)
    }
}

impl Exchange {
    fn id_of(&self, parts: &[&[u8]]) -> [u8; 16] {
        self.auth.bind(owner::derive(parts))
    }

    /// The owner with this name or id, bound to the caller's identity as `dtkv --owner` does.
    pub fn owner_named(&self, name: &[u8]) -> Result<Owner, ProblemDetails> {
        match Uuid::try_parse_ascii(name) {
            Ok(id) => Ok(Owner(self.auth.bind(id.into_bytes()))),
            Err(_) if name.is_empty() => {
                Err(ProblemDetails::invalid("the owner is empty; give a name or an id"))
            }
            Err(_) => Ok(Owner(self.auth.bind(owner::named(name)))),
        }
    }

    /// The owner that the request names. By default all requests of an identity share one, so that each can renew the
    /// nodes that another has created.
    pub fn owner(&self) -> Result<Owner, ProblemDetails> {
        if let Some(id) = self.query.text(AS_OWNER) {
            self.query.refuse(&[OWNER], "with as_owner")?;
            let malformed =
                |_| ProblemDetails::invalid("as_owner must have 32 hex digits, like `owner` of a read");
            return Uuid::try_parse_ascii(&id).map(|id| Owner(id.into_bytes())).map_err(malformed);
        }
        self.owner_named(self.query.text(OWNER).as_deref().unwrap_or(b"default"))
    }

    /// The owner for a lock. It is never shared by default: contenders with the same owner would not exclude each
    /// other.
    pub fn contender(&self) -> Result<Owner, ProblemDetails> {
        if self.query.text(OWNER).is_some() {
            return self.owner();
        }
        let unique = self.idempotency_key()?.unwrap_or_else(|| Uuid::new_v4().to_string());
        Ok(Owner(self.id_of(&[b"contender", unique.as_bytes()])))
    }

    fn idempotency_key(&self) -> Result<Option<String>, Failure> {
        let Some(key) = self.header(IDEMPOTENCY_KEY) else { return Ok(None) };
        let key = key.trim_matches('"');
        if !key.is_ascii() || !(1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len()) {
            return Err(Failure::invalid(format!(
                "Idempotency-Key must have 1 to {IDEMPOTENCY_KEY_BYTES_MAX} ASCII characters; use a UUID"
            )));
        }
        Ok(Some(key.to_owned()))
    }

    /// Makes a write that an idempotency key deduplicates. The request is part of the id in the deduplication cache, so
    /// a key that is reused for another request never returns the wrong answer.
    pub async fn write<C: Routed>(&self, request: &C::Request) -> Result<C::Response, ProblemDetails> {
        Ok(self.write_or_fail::<C>(request).await?)
    }

    /// Like [`Exchange::write`], for a handler that examines the failure.
    pub async fn write_or_fail<C: Routed>(&self, request: &C::Request) -> Result<C::Response, Failure> {
        let caller = self.once::<C>(|| request.encode_to_vec()).await?;
        self.call_as::<C>(caller, request).await
    }

    /// The caller for a write. Writes with the same idempotency key and the same result of `what` happen only once.
    pub async fn once<C: Routed>(&self, what: impl FnOnce() -> Vec<u8>) -> Result<Caller, Failure> {
        let partition =
            self.keyspace.as_ref().and_then(|address| address.partition.as_deref()).unwrap_or_default();
        let call = || [C::METHOD.as_bytes(), partition].concat();
        let id = |key: String| self.id_of(&[key.as_bytes(), &call(), &what()]);
        let caller = Caller { once: self.idempotency_key()?.map(id), ..self.caller() };
        // A new node changes to this format within a second.
        while caller.once.is_some() && self.service.0.engine.format() < FORMAT_SEPARATE_OWNER {
            if dtkv_node_base::clock::now() + 2 * FORMAT_INTERVAL >= self.service.deadline_of(caller) {
                let message = "Idempotency-Key works once this node has seen all others run 0.9.0 or later; finish the \
                               upgrade, or leave the header out";
                return Err(Failure::new(Reason::Precondition, message));
            }
            tokio::time::sleep(FORMAT_INTERVAL).await;
        }
        Ok(caller)
    }
}
