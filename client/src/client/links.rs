//! HTTP requests with the settings of a client, for the relay of `dtkv console`. No interface for other programs.

use super::Client;
use crate::channel::{Address, call_error, parse_address};
use crate::error::Error;
use crate::v1::failure::Reason;
use dtkv_credentials::Credentials;
use http::header::AUTHORIZATION;
use http::{Request, Response};
use std::sync::Arc;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt;

#[doc(hidden)]
impl Client {
    /// Asks the known nodes for the others. Fails only if the endpoints belong to different clusters.
    pub async fn discover(&self) -> Result<(), Error> {
        let shared = self.handle.shared();
        shared.check_endpoints(&shared.router.discover(&shared.channels, &[]).await)
    }

    /// The endpoints, and then the addresses of the other known nodes.
    pub fn addresses(&self) -> Vec<Arc<str>> {
        let router = &self.handle.shared().router;
        let endpoints = router.endpoints();
        let mut all = router.addresses();
        all.sort_by_key(|address| endpoints.iter().position(|it| it == address).unwrap_or(usize::MAX));
        all
    }

    /// Whether the client has a certificate or a token.
    pub fn has_identity(&self) -> bool {
        let credentials = self.handle.shared().channels.credentials();
        credentials.authorization().is_some() || !credentials.chain().is_empty()
    }

    /// A new link to a node. An anonymous one uses neither the client's certificate nor its token.
    pub fn http_link(&self, address: &str, is_anonymous: bool) -> Result<HttpLink, Error> {
        let channels = &self.handle.shared().channels;
        let address = parse_address(address)?;
        let credentials = channels.credentials();
        let channel = if is_anonymous { channels.anonymous(&address) } else { channels.channel(&address) }?;
        Ok(HttpLink { client: self.clone(), address, channel, credentials, is_anonymous })
    }
}

/// A connection to one node. It connects with the first request, and fails when the node stops answering pings.
#[derive(Clone)]
pub struct HttpLink {
    client: Client,
    address: Address,
    channel: Channel,
    /// The client's credentials when the link was made.
    credentials: Arc<Credentials>,
    is_anonymous: bool,
}

impl HttpLink {
    /// The address of the node, before the address map is applied.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Whether the client's credentials were renewed after the link was made.
    pub fn is_outdated(&self) -> bool {
        !Arc::ptr_eq(&self.credentials, &self.client.handle.shared().channels.credentials())
    }

    /// Sends a request once. An error is definite only if the node has not accepted the request.
    pub async fn send(&self, mut request: Request<Body>) -> Result<Response<Body>, Error> {
        let channels = &self.client.handle.shared().channels;
        let headers = request.headers_mut();
        if !self.is_anonymous
            && let Some(token) = self.credentials.authorization()
        {
            headers.insert(AUTHORIZATION, token.clone());
        }
        if headers.contains_key(AUTHORIZATION) {
            channels.check_private(&self.address)?;
        }
        if let Some(id) = channels.cluster_id() {
            headers.insert(crate::cluster_id::METADATA, id);
        }
        for (name, value) in channels.label() {
            headers.entry(name).or_insert_with(|| value.clone());
        }
        self.channel.clone().oneshot(request).await.map_err(|error| {
            let error = call_error(&self.address, &tonic::Status::from_error(error.into()));
            let lost = format!("{} closed the connection or stopped responding", self.address);
            if error.is_definite() { error } else { Error::outcome_unknown(Reason::Unspecified, lost) }
        })
    }
}
