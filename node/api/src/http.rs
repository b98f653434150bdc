//! The HTTP API and the console, on the client ports. Requests become the same calls as those of gRPC, so they share
//! rights, audit, limits and forwarding.
//!
//! Begin with `routes`: it lists every call with its parameters, and drives both the dispatch and the OpenAPI document.
//! Each of the `handlers` gets an `exchange`, and returns a `reply` or a `problem`.

mod body;
mod browser;
mod conditions;
mod console;
mod exchange;
mod handlers;
mod hang_up;
mod health;
mod input;
mod key_edit;
mod moment;
mod openapi;
mod parameters;
mod problem;
mod query;
mod reply;
mod routes;
mod tree_node;
mod write_options;

use crate::admission::Access;
use crate::admission::account::Account;
use crate::admission::unsent::Unsent;
use crate::service::Service;
use axum::body::HttpBody;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Request, Response};
use axum::response::IntoResponse;
use body::Incoming;
use dtkv_contract::cluster_id;
use exchange::Exchange;
use handlers::events;
use reply::HttpResult;
use std::sync::Arc;
use tonic::body::Body;

/// Default headers. They keep a browser from executing a value, caching it, or exposing it to other pages.
const SECURITY_HEADERS: [(&str, &str); 5] = [
    ("cache-control", "no-store"),
    ("content-security-policy", "default-src 'none'; frame-ancestors 'none'; sandbox"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

impl Service {
    /// Answers a request that is not gRPC.
    pub(crate) async fn answer_http(
        self,
        mut request: Request<Body>,
        account: Arc<Account>,
        is_late: bool,
    ) -> Response<Body> {
        let is_head = request.method() == Method::HEAD;
        let is_get = request.method() == Method::GET;
        request.extensions_mut().insert(account.origin.clone());
        let (head, body) = request.into_parts();
        let mut body = Incoming::new(&head.headers, body, account.clone());
        let is_health = head.uri.path() == health::PATH;
        let source = events::Source::of(&head);
        let wanted = head.headers.get(cluster_id::METADATA).cloned();
        let reply = if is_health {
            health::check(&self, &head.method, is_late)
        } else if is_late && let Err(failure) = self.check_late() {
            Err(failure.into())
        } else {
            let gone = hang_up::detect(&head, Some(&account.origin));
            tokio::select! {
                biased;
                reply = self.0.store.supervisor().contain(self.dispatch(head, &mut body)) => {
                    reply.unwrap_or_else(|failure| Err(failure.into()))
                }
                problem = gone => Err(problem),
            }
        };
        body.discard().await;
        // A response may be made of many calls, and text is larger than their answers.
        let reply = reply.and_then(|response| {
            let bytes = if is_get { response.body().size_hint().lower() as usize } else { 0 };
            account.check_answer(bytes, Access::Read)?;
            Ok(response)
        });
        if let Err(problem) = &reply {
            self.0.transport.count_refusal(problem.limit);
        }
        let mut response = reply.or_else(|problem| events::make_reconnect(source, problem)).into_response();
        for (name, value) in SECURITY_HEADERS {
            response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
        }
        self.0.metrics.http_responses.with_label_values(&[response.status().as_str()]).inc();
        let is_watch = response.headers().get("content-type").is_some_and(|kind| kind == reply::EVENTS);
        let response = response.map(|body| if is_head { Body::empty() } else { Body::new(body) });
        if is_health {
            response
        } else {
            self.name_cluster(response.map(|body| Body::new(Unsent::new(body, account, is_watch))), wanted)
        }
    }

    async fn dispatch(&self, head: Parts, body: &mut Incoming) -> HttpResult {
        // These files are public, and the console can then show why its calls are refused.
        if let Some(file) = console::file(&head) {
            return Ok(file);
        }
        browser::check(&head, |host| self.has_name(host))?;
        self.check_host(&head.headers, &head.uri).map_err(browser::refusal)?;
        let route = routes::find(&head.method, head.uri.path())?;
        let answer = async { (route.answer)(Exchange::begin(self.clone(), route, head, body).await?).await };
        // Programs treat a 404 as a missing key, so do not return one while a restore may still create the group.
        answer.await.map_err(|problem| {
            if problem.lacks_group_or_keyspace() {
                self.not_restored_yet().map_or(problem, Into::into)
            } else {
                problem
            }
        })
    }
}
