//! The options of all writes: an owner, and an idempotency key or a sequence.

use super::exchange::Exchange;
use super::parameters::{ACKNOWLEDGED_BELOW, AS_OWNER, CLIENT, IDEMPOTENCY_KEY, OWNER, SEQUENCE};
use super::problem::ProblemDetails;
use crate::caller::{Caller, Once, once};
use crate::keyspace::Routed;
use bytes::Bytes;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_credentials::owner;
use dtkv_node_base::disk_format::{FORMAT_HTTP_SEQUENCES, FORMAT_SEPARATE_OWNER};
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
        if let Some(scope) = self.numbered()? {
            return Ok(Owner(self.id_of(&[b"contender", &scope.client_id, &scope.sequence.to_le_bytes()])));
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

    /// The scope of a write that its client has numbered.
    fn numbered(&self) -> Result<Once, Failure> {
        let name = self.query.text(CLIENT);
        let sequence = self.query.number(SEQUENCE);
        let acknowledged_below = self.query.number(ACKNOWLEDGED_BELOW);
        if name.is_none() && sequence.is_none() && acknowledged_below.is_none() {
            return Ok(None);
        }
        let Some((name, sequence)) = name.filter(|name| !name.is_empty()).zip(sequence) else {
            return Err(Failure::invalid(
                "a numbered write needs both ?client and ?sequence; use a UUID, and count from 1",
            ));
        };
        if self.header(IDEMPOTENCY_KEY).is_some() {
            return Err(Failure::invalid(
                "a write has either ?sequence or an Idempotency-Key; leave out one of them",
            ));
        }
        let acknowledged_below = acknowledged_below.unwrap_or(0);
        if acknowledged_below > sequence {
            return Err(Failure::invalid(format!(
                "acknowledged_below is {acknowledged_below}, and must be at most the sequence, which is {sequence}"
            )));
        }
        Ok(Some(once(self.id_of(&[b"client", &name]), sequence, acknowledged_below)))
    }

    /// Makes a write that a sequence or an idempotency key deduplicates. With a key, the request is part of the id in the
    /// deduplication cache, so a key that is reused for another request never returns the wrong answer.
    pub async fn write<C: Routed>(&self, request: &C::Request) -> Result<C::Response, ProblemDetails> {
        Ok(self.write_or_fail::<C>(request).await?)
    }

    /// Like [`Exchange::write`], for a handler that examines the failure.
    pub async fn write_or_fail<C: Routed>(&self, request: &C::Request) -> Result<C::Response, Failure> {
        let caller = self.once::<C>(|| request.encode_to_vec()).await?;
        self.call_as::<C>(caller, request).await
    }

    /// The caller for a write. Writes happen only once if they have the same sequence, or the same idempotency key and
    /// the same result of `what`.
    pub async fn once<C: Routed>(&self, what: impl FnOnce() -> Vec<u8>) -> Result<Caller, Failure> {
        let mut caller = self.caller();
        if let Some(scope) = self.numbered()? {
            self.await_format(caller, FORMAT_HTTP_SEQUENCES, "?sequence", "0.27.0").await?;
            caller.once = Some(scope);
        } else if let Some(key) = self.idempotency_key()? {
            self.await_format(caller, FORMAT_SEPARATE_OWNER, "Idempotency-Key", "0.9.0").await?;
            let partition =
                self.keyspace.as_ref().and_then(|address| address.partition.as_deref()).unwrap_or_default();
            let call = [C::METHOD.as_bytes(), partition].concat();
            // Keys have no order, so each is a session with a single write.
            caller.once = Some(once(self.id_of(&[key.as_bytes(), &call, &what()]), 1, 0));
        }
        Ok(caller)
    }

    /// Waits for the data format that a feature needs. A new node changes to it within a second.
    async fn await_format(
        &self,
        caller: Caller,
        format: u32,
        feature: &str,
        release: &str,
    ) -> Result<(), Failure> {
        while self.service.0.engine.format() < format {
            if dtkv_node_base::clock::now() + 2 * FORMAT_INTERVAL >= self.service.deadline_of(caller) {
                let message = format!(
                    "{feature} works once this node has seen all others run {release} or later; finish the upgrade, or \
                     leave it out"
                );
                return Err(Failure::new(Reason::Precondition, message));
            }
            tokio::time::sleep(FORMAT_INTERVAL).await;
        }
        Ok(())
    }
}
