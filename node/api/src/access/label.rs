//! What a caller says about itself: the label for its temporary nodes, lock entries and changes, and the reason for a write.

use super::AuthContext;
use axum::http::HeaderMap;
use bytes::Bytes;
use dtkv_contract::history::plain_reason;
use dtkv_contract::metadata::{HOST, OWNER_NAME, REASON};
use dtkv_contract::v1::OwnerLabel;
use dtkv_node_base::peer_v1::Author;
use percent_encoding::percent_decode;
use prost::Message;
use std::sync::Arc;

impl AuthContext {
    /// Reads the owner name, the host and the reason for writes from the headers of a request.
    pub fn with_headers(mut self, headers: &HeaderMap) -> AuthContext {
        let text =
            |name: &str| headers.get(name).map(|value| percent_decode(value.as_bytes()).decode_utf8_lossy());
        self.reason = text(REASON).filter(|reason| !reason.is_empty()).map(Arc::from);
        let name = text(OWNER_NAME);
        let host = text(HOST).or_else(|| text("x-forwarded-for"));
        if name.is_none() && host.is_none() {
            return self;
        }
        let first_host = host.as_deref().and_then(|hosts| hosts.split(',').next()).unwrap_or_default();
        AuthContext {
            claims: Some(Arc::new(OwnerLabel::new(&name.unwrap_or_default(), "", first_host))),
            ..self
        }
    }

    /// Sets the owner name of the caller.
    pub fn named(self, name: &[u8]) -> AuthContext {
        let host = self.claims.as_ref().map_or("", |claims| &claims.host);
        AuthContext {
            claims: Some(Arc::new(OwnerLabel::new(&String::from_utf8_lossy(name), "", host))),
            ..self
        }
    }

    /// Sets the encoded label that a peer has forwarded.
    pub fn with_label(self, label: &[u8]) -> AuthContext {
        let claims = if label.is_empty() { None } else { OwnerLabel::decode(label).ok() };
        AuthContext { claims: claims.map(Arc::new), ..self }
    }

    /// Sets the reason for the caller's writes, unless `reason` is empty.
    pub fn with_reason(self, reason: &str) -> AuthContext {
        if reason.is_empty() { self } else { AuthContext { reason: Some(reason.into()), ..self } }
    }

    /// The reason as the caller has given it; empty if there is none.
    pub fn reason(&self) -> &str {
        self.reason.as_deref().unwrap_or_default()
    }

    /// The encoded label and reason, for the journal.
    pub fn author(&self) -> Bytes {
        Author { label: self.label(), reason: plain_reason(self.reason()) }.encode_to_vec().into()
    }

    /// The encoded label.
    pub fn label(&self) -> Bytes {
        let (name, host) = self.claims.as_ref().map_or(("", ""), |claims| (&claims.name, &claims.host));
        let address = match &self.origin {
            Some(origin) if host.is_empty() => Some(origin.address.to_string()),
            _ => None,
        };
        let identity = if self.grantee.owner_prefix.is_some() { self.identity() } else { "" };
        OwnerLabel::new(name, identity, address.as_deref().unwrap_or(host)).encode_to_vec().into()
    }
}
