//! An authenticated request, and the calls that are made on its behalf.

pub mod tokens;

use super::body::Incoming;
use super::parameters::{
    FOR_KEYSPACES, FORMAT, IF_MATCH, IF_NONE_MATCH, OWNER, PARTITION, Parameter, REASON, REASON_HEADER,
    TIMEOUT,
};
use super::problem::ProblemDetails;
use super::query::{self, Query};
use super::routes::{PathParams, Route};
use crate::access::{AuthContext, Need};
use crate::admission::account::Account;
use crate::admission::{BudgetPermit, NO_GROUP};
use crate::caller::Caller;
use crate::errors;
use crate::keyspace::{Address, Routed};
use crate::rate_limits::cost::Cost;
use crate::service::Service;
use crate::watch::plain::{PlainWatch, Responses};
use axum::http::StatusCode;
use axum::http::header::{ACCEPT, AUTHORIZATION};
use axum::http::request::Parts;
use bytes::Bytes;
use dtkv_contract::cluster_id;
use dtkv_contract::history::check_reason;
use dtkv_contract::limits::check_key_or_root;
use dtkv_contract::v1;
use dtkv_credentials::access_file::ANYONE;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_net::accept::Origin;
use std::sync::Arc;
use std::time::Duration;

pub struct Exchange {
    pub service: Service,
    pub auth: AuthContext,
    pub head: Parts,
    /// The numbered group in the path; 0 if the path names a keyspace.
    pub group_id: u32,
    pub keyspace: Option<Address>,
    /// The end of the path: a key or an owner.
    pub key: Bytes,
    pub query: Query,
    pub body: Bytes,
    account: Arc<Account>,
    _permit: BudgetPermit,
}

impl Exchange {
    /// Authenticates and parses a request. The body is read only if some rule names the caller.
    pub async fn begin(
        service: Service,
        route: &Route,
        mut head: Parts,
        body: &mut Incoming,
    ) -> Result<Exchange, ProblemDetails> {
        if let Some(refresh) = service.0.access.key_refresh(&head.headers) {
            refresh.await;
        }
        let auth = authorize(&service, route, &mut head)?;
        let PathParams { group, keyspace, key } = route.matches(head.uri.path()).unwrap_or_default();
        let group = group.unwrap_or("0");
        let group_id =
            group.parse().map_err(|_| ProblemDetails::invalid("a group is a number, like 1").at(group))?;
        let key = query::decode(key);
        let query = Query::parse(head.uri.query().unwrap_or_default(), route.parameters())?;
        let keyspace =
            keyspace.map(|name| Address::new(&query::decode(name), query.text(PARTITION))).transpose()?;
        if keyspace.is_none() {
            query.refuse(&FOR_KEYSPACES, "in a group")?;
        }
        for Parameter { name, .. } in [IF_MATCH, IF_NONE_MATCH] {
            if head.headers.contains_key(name)
                && !head.method.is_safe()
                && route.parameters().all(|known| known.name != name)
            {
                return Err(ProblemDetails::invalid(format!(
                    "this call cannot check {name}; use the conditions of a transaction"
                )));
            }
        }
        if query.number(TIMEOUT) == Some(0) {
            return Err(ProblemDetails::invalid("timeout must be at least 1ms"));
        }
        let auth = match query.text(OWNER).filter(|owner| uuid::Uuid::try_parse_ascii(owner).is_err()) {
            Some(name) => auth.with_headers(&head.headers).named(&name),
            None => auth.with_headers(&head.headers),
        };
        let auth = with_reason(auth, &query)?;
        let account = body.account.clone();
        let first_shard =
            |address: &Address| Some(service.0.store.catalog().named(&address.name)?.group_id(0));
        let named = keyspace.as_ref().and_then(first_shard).unwrap_or(group_id);
        let payer = if auth.may_use(named) { GroupId(named) } else { NO_GROUP };
        let (body, _permit) = body.read(&service, payer, route.takes, &head.headers).await?;
        Ok(Exchange { service, auth, head, group_id, keyspace, key, query, body, account, _permit })
    }

    /// All lines of a header, as one list.
    pub fn header(&self, header: Parameter) -> Option<String> {
        let lines = self.head.headers.get_all(header.name).iter();
        lines
            .map(|line| String::from_utf8_lossy(line.as_bytes()).into_owned())
            .reduce(|all, line| all + "," + &line)
    }

    /// Whether `format` or else `Accept` names JSON, and prefers nothing else to it.
    pub fn wants_json(&self) -> bool {
        if let Some(format) = self.query.text(FORMAT) {
            return format == "json";
        }
        let lines = self.head.headers.get_all(ACCEPT).iter().filter_map(|line| line.to_str().ok());
        let ranges = lines.flat_map(|line| line.split(',')).map(|range| {
            let mut parts = range.split(';').map(str::trim);
            let is_json = parts.next().is_some_and(|kind| kind.eq_ignore_ascii_case(super::reply::JSON));
            let quality: f32 = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0);
            ((quality * 1_000.0) as u32, is_json)
        });
        matches!(ranges.max(), Some((1.., true)))
    }

    /// The caller, with the deadline for a call that begins now.
    pub fn caller(&self) -> Caller {
        let timeout = self.query.number(TIMEOUT).map(Duration::from_millis);
        Caller { deadline: Some(self.service.deadline(timeout)), ..Caller::default() }
    }

    /// The keyspace in the path. `None` if the path names a numbered group.
    pub async fn find_keyspace(&self) -> Result<Option<Arc<v1::Keyspace>>, Failure> {
        let Some(address) = &self.keyspace else { return Ok(None) };
        self.service.show_keyspace(self.caller(), &self.auth, &address.name, false).await.map(Some)
    }

    /// The keyspace, if the key is above its partitions.
    pub async fn above_partitions(&self) -> Result<Option<&Address>, Failure> {
        let is_above =
            self.find_keyspace().await?.is_some_and(|keyspace| keyspace.shard_of(&self.key).is_none());
        if is_above && check_key_or_root(&self.key).is_ok() { Ok(self.keyspace.as_ref()) } else { Ok(None) }
    }

    pub async fn call<C: Routed>(&self, request: &C::Request) -> Result<C::Response, Failure> {
        self.call_as::<C>(self.caller(), request).await
    }

    pub async fn call_as<C: Routed>(
        &self,
        caller: Caller,
        request: &C::Request,
    ) -> Result<C::Response, Failure> {
        let mut auth = self.auth.for_call(C::METHOD);
        // The rules may have changed while the request waited for a lock or for its body.
        auth.renew()?;
        self.service.answer_at::<C>(self.keyspace.as_ref(), caller, &auth, &self.account, request).await
    }

    /// The caller for a call that prepares this request. A rate limit must not delay a renewal through such a call.
    pub async fn caller_before<C: Routed>(&self, request: &C::Request) -> Caller {
        let store = &self.service.0.store;
        let known =
            |address: &Address| store.catalog().named(&address.name).map(|entry| store.current_map(entry));
        let keyspace = self.keyspace.as_ref().and_then(known);
        let is_admitted = self.service.is_exempt::<C>(&self.auth, keyspace.as_deref(), request).await;
        Caller { is_admitted, ..self.caller() }
    }

    pub async fn watch<W: PlainWatch>(&self, request: W) -> Result<Responses<W::Response>, Failure> {
        self.service
            .watch_at(self.keyspace.as_ref(), self.caller(), self.auth.for_call(W::METHOD), request)
            .await
    }

    /// Like [`Exchange::watch`], but the rate limit is charged without delaying the watch. The caller must have rights
    /// in the keyspace.
    pub async fn watch_in_debt<W: PlainWatch>(&self, request: W) -> Result<Responses<W::Response>, Failure> {
        let keyspace = self.find_keyspace().await?;
        let group = keyspace.as_ref().map_or(self.group_id, |keyspace| keyspace.group_id(0));
        self.service.add_debt(GroupId(group), Cost::of_watch(1, request.encoded_len()));
        let caller = Caller { is_admitted: true, ..self.caller() };
        self.service.watch_at(self.keyspace.as_ref(), caller, self.auth.for_call(W::METHOD), request).await
    }
}

/// Adds the reason from the query. It is validated here, so that a dry run fails where the write would.
fn with_reason(auth: AuthContext, query: &Query) -> Result<AuthContext, ProblemDetails> {
    if !auth.reason().is_empty() {
        query.refuse(&[REASON], &format!("with {}", REASON_HEADER.name))?;
    }
    let auth = auth.with_reason(&String::from_utf8_lossy(&query.text(REASON).unwrap_or_default()));
    check_reason(auth.reason()).map_err(ProblemDetails::invalid)?;
    Ok(auth)
}

fn authorize(service: &Service, route: &Route, head: &mut Parts) -> Result<AuthContext, ProblemDetails> {
    let origin = head.extensions.remove::<Arc<Origin>>();
    let origin = origin.ok_or_else(|| Failure::internal("the request has not come through a client port"))?;
    let auth = service
        .0
        .access
        .authenticate(route.name, origin, head.headers.remove(AUTHORIZATION))?
        .over_http(true);
    auth.require(0, Need::AnyRule).map_err(|failure| match auth.identity() {
        ANYONE => {
            let detail =
                "this cluster needs credentials; send `Authorization: Bearer TOKEN`, or a client certificate";
            let detail = auth.nameless_certificate().unwrap_or_else(|| detail.to_owned());
            ProblemDetails::new(StatusCode::UNAUTHORIZED, failure.reason.as_str_name(), detail)
        }
        _ => failure.into(),
    })?;
    let wanted = head.headers.get(cluster_id::METADATA).and_then(|id| id.to_str().ok()).unwrap_or_default();
    if let Some(failure) = service.cluster_refusal(wanted, false) {
        return Err(errors::from_v1(failure).into());
    }
    Ok(auth)
}
