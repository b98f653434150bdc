//! Validation of the `Host` header, against DNS rebinding. A page can make its own name resolve to a node, and then use
//! the node through the browser of a visitor. Such a request still names the page's host.

use crate::service::Service;
use axum::http::header::HOST;
use axum::http::{HeaderMap, Uri};
use std::net::IpAddr;

/// The host and port that a request names. HTTP/1.0 needs none, but browsers always send one.
pub(crate) fn authority<'a>(headers: &'a HeaderMap, uri: &'a Uri) -> Option<&'a str> {
    let header = headers.get(HOST).map(|value| value.to_str().unwrap_or_default());
    header.or(uri.authority().map(|authority| authority.as_str()))
}

/// The host of an authority, without its port and the brackets of an IPv6 address.
pub(crate) fn without_port(authority: &str) -> &str {
    match authority.strip_prefix('[') {
        Some(rest) => rest.split_once(']').map_or(authority, |(address, _)| address),
        None => authority.split_once(':').map_or(authority, |(name, _)| name),
    }
}

/// Whether a host is safe from rebinding: an IP address, `localhost`, or a name of this node.
pub(crate) fn is_known(name: &str, is_own: impl Fn(&str) -> bool) -> bool {
    name.parse::<IpAddr>().is_ok() || name.eq_ignore_ascii_case("localhost") || is_own(name)
}

impl Service {
    /// Whether a setting, the external address or the certificate gives this node the name.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        let is_same = |own: &String| without_port(own).eq_ignore_ascii_case(name);
        self.0.options.browser_hosts.iter().any(is_same)
            || self.0.store.external_address(self.0.store.node_id()).iter().any(is_same)
            || self
                .0
                .access
                .entrance
                .tls
                .loaded()
                .is_some_and(|tls| tls.credentials.names().iter().any(is_same))
    }

    /// Refuses an unknown host on a plaintext node on loopback, for every caller: a page can disguise a read as
    /// that of a program. Other nodes check only browsers, because load balancers and Services add names of their own.
    pub(crate) fn check_host(&self, headers: &HeaderMap, uri: &Uri) -> Result<(), String> {
        if !self.0.options.is_plaintext_on_loopback {
            return Ok(());
        }
        match authority(headers, uri).map(without_port) {
            Some(name) if !is_known(name, |name| self.has_name(name)) => Err(format!(
                "this node listens on loopback without TLS, and does not answer under the name {name:.255}; use its IP \
                 address or localhost, or add the name to the setting access.browser_hosts"
            )),
            _ => Ok(()),
        }
    }
}
