//! Shared by the tests of security: rules, callers, and the refusals that they get.

use crate::cluster::plain_client::Http;
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::kv_client::KvClient;
use dtkv_client::{Client, Error};
use dtkv_credentials::Files;
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::Cluster;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// An access file. Each rule is an identity, a prefix, and verbs with blanks between them.
pub fn rules(mode: &str, allow: &[(&str, &str, &str)], tokens: &[&str]) -> String {
    let rule = |(who, prefix, verbs): &(&str, &str, &str)| {
        format!(
            "[[allow]]\nwho = [{who:?}]\nprefix = {prefix:?}\nverbs = {:?}\n",
            Vec::from_iter(verbs.split(' '))
        )
    };
    format!("mode = {mode:?}\n[tokens]\n{}\n{}", tokens.join("\n"), String::from_iter(allow.iter().map(rule)))
}

pub async fn client(cluster: &Cluster, name: &str) -> Result<Client, Error> {
    cluster.builder_as(name).connect(cluster.endpoints()).await
}

/// The value of the metadata `authorization` for a directory of credentials.
pub fn bearer(cluster: &Cluster, name: &str) -> Result<String> {
    Ok(format!("Bearer {}", Files::read(&cluster.keys().path(name))?.token.context("no token")?))
}

/// An interceptor that sends a token, and asks for the behaviour that clients in other languages get.
#[derive(Clone)]
pub struct Bearer(MetadataValue<Ascii>);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert("authorization", self.0.clone());
        request.metadata_mut().insert("dtkv-forward", MetadataValue::from_static("on"));
        request.metadata_mut().insert("dtkv-errors", MetadataValue::from_static("status"));
        Ok(request)
    }
}

pub type Kv = KvClient<InterceptedService<Channel, Bearer>>;

/// A new connection with the token of this name.
pub async fn kv(cluster: &Cluster, node: u64, name: &str) -> Result<Kv> {
    let channel = cluster.channel_with(node, Some(&cluster.keys().path(name))).await?;
    Ok(KvClient::with_interceptor(channel, Bearer(bearer(cluster, name)?.parse()?)))
}

/// A plaintext client that nodes take for one on another machine.
pub fn stranger() -> Http {
    let mut connector = HttpConnector::new();
    connector.set_local_address(Some([127, 0, 0, 6].into()));
    hyper_util::client::legacy::Client::builder(TokioExecutor::new()).http2_only(true).build(connector)
}

/// Checks that a call has definitely failed, and how.
pub fn refused<T>(result: Result<T, impl IntoError>, reason: Reason, words: &str) -> Result<()> {
    promise!(result.is_err(), "the call went through instead of failing with {words:?}");
    let error = result.err().context("an error")?.into_error();
    ensure!(
        error.is_definite() && error.reason() == reason && error.message().contains(words),
        "{words}: {error:?}"
    );
    Ok(())
}

pub trait IntoError {
    fn into_error(self) -> Error;
}

impl IntoError for Error {
    fn into_error(self) -> Error {
        self
    }
}

impl IntoError for Status {
    fn into_error(self) -> Error {
        Error::from(&self)
    }
}
