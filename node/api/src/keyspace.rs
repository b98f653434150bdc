//! Routes calls that name a keyspace to its shards, where they take the same path as the calls for any group.
//!
//! `lookup` finds the name in this node's copy of the catalog. Then `routes` says for each call where it goes: to the
//! shard of its partition, or to many shards, whose answers `batch`, `list`, `history`, `changes` and `watch` merge.

mod batch;
mod changes;
mod history;
mod list;
mod lookup;
mod merge;
mod router;
mod routes;
mod shard_watch;
mod watch;

pub(crate) use routes::Routed;
pub(crate) use watch::METHOD as WATCH_METHOD;

use crate::access::AuthContext;
use crate::admission::Access;
use crate::admission::account::Account;
use crate::caller::Caller;
use crate::calls::Needs;
use crate::calls::rights::Guarded;
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::keyspace::check_name;
use dtkv_contract::metadata::{KEYSPACE, PARTITION};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use percent_encoding::percent_decode;
use prost::Message;
use tonic::metadata::MetadataMap;

/// The keyspace that a call names.
#[derive(Clone)]
pub(crate) struct Address {
    pub name: String,
    /// Calls for an owner go only to the shard of this key, and drop only what is in its partition.
    pub partition: Option<Bytes>,
}

impl Address {
    pub fn new(name: &[u8], partition: Option<Bytes>) -> Result<Address, Failure> {
        let name = String::from_utf8_lossy(name).into_owned();
        check_name(&name).map_err(Failure::invalid)?;
        Ok(Address { name, partition })
    }

    /// Reads the keyspace from the metadata of a call. `None` if the call is for a numbered group.
    pub fn of(metadata: &MetadataMap, group: GroupId) -> Result<Option<Address>, Failure> {
        let Some(name) = metadata.get(KEYSPACE) else { return Ok(None) };
        if group.0 != 0 {
            let message =
                format!("the call names both a keyspace ({KEYSPACE}) and {group}; leave out one of them");
            return Err(Failure::invalid(message).in_field("group_id"));
        }
        let partition = metadata.get(PARTITION).map(|key| percent_decode(key.as_bytes()).collect());
        Address::new(name.as_bytes(), partition).map(Some).map_err(|failure| failure.in_field(KEYSPACE))
    }
}

impl Service {
    /// Answers a client's call for a keyspace or, without one, for the group in its request.
    pub(crate) async fn answer_at<C: Routed>(
        &self,
        address: Option<&Address>,
        caller: Caller,
        auth: &AuthContext,
        account: &Account,
        request: &C::Request,
    ) -> Result<C::Response, Failure> {
        let Some(address) = address else {
            return self.answer_measured::<C>(caller, auth, account, request).await;
        };
        let mut call = self.0.metrics.call(C::METHOD);
        let access = Access::of(C::destination(request).1 != Needs::Write);
        // Boxed, so that calls for groups do not carry its state.
        let result = Box::pin(async {
            auth.check_keyspace(&address.name, |need| request.needs(need))?;
            account.check_call()?;
            let deadline = self.deadline_of(caller);
            let caller = Caller { deadline: Some(deadline), ..caller };
            let keyspace = self.resolve(&address.name, false, deadline).await?;
            // Apply the rate limit before any shard gets its part, so that a refusal is a definite failure.
            let ticket = self.limit_call::<C>(caller, auth, account, Some(&*keyspace), request).await?;
            let response =
                self.route_from(keyspace, address, caller, auth, |router| C::route(router, request)).await?;
            if let Some(ticket) = ticket {
                ticket.end(response.encoded_len());
            }
            account.check_answer(response.encoded_len(), access).map(|()| response)
        })
        .await;
        call.ended(&result);
        call.access = result.is_ok().then_some(access);
        result
    }
}
