//! Addresses that others connect to: a name or an IP address, and a port.

use std::net::Ipv6Addr;

/// The expected form, for error messages.
pub(super) const HOST_AND_PORT: &str = "HOST:PORT, with an IPv6 address in brackets, like \"[::1]:9331\"";

/// Whether others can connect to an address of this form.
pub fn is_host_and_port(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        // A link-local address is followed by a percent sign and its interface.
        Some(ip) => ip.split('%').next().is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok()),
        None => !host.is_empty() && host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b)),
    };
    is_host && port.parse::<u16>().is_ok_and(|port| port != 0)
}

/// Reads an entry of `cluster.nodes`: id, peer address, client address.
///
/// # Errors
/// Says what was expected instead.
pub(super) fn parse_node(entry: &str) -> Result<(u64, &str, &str), String> {
    let parts = entry.split_once('=').and_then(|(id, rest)| Some((id.trim(), rest.split_once(',')?)));
    let found = parts.and_then(|(id, (peer, client))| Some((id.parse().ok()?, peer.trim(), client.trim())));
    match found {
        Some((id, peer, client)) if id > 0 && is_host_and_port(peer) && is_host_and_port(client) => {
            Ok((id, peer, client))
        }
        _ => Err(format!("expected \"ID=PEER,CLIENT\", each as {HOST_AND_PORT}, found {entry:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_name_or_an_ip_address_and_a_port() {
        for good in [
            "localhost:1",
            "10.0.0.1:9331",
            "[fe80::1%eth0]:9331",
            "n1.orders_peers.svc:9331",
            "n1.example.org.:80",
        ] {
            assert!(is_host_and_port(good), "{good}");
        }
        for bad in [
            "",
            "n1",
            ":9331",
            "n1:",
            "n1:0",
            "n1:65536",
            "::1:9331",
            "fe80::1",
            "[::1]",
            "[n1]:9331",
            "http://n1:9331",
            "n1:9331/",
            "a b:1",
            "me@n1:9331",
            "n1:1,n2:1",
            "n1,n2:1",
        ] {
            assert!(!is_host_and_port(bad), "{bad}");
            assert!(
                parse_node(&format!("1={bad},n1:2")).is_err()
                    && parse_node(&format!("1=n1:1,{bad}")).is_err()
            );
        }
        assert_eq!(parse_node("7 = [::1]:1, n1:2"), Ok((7, "[::1]:1", "n1:2")));
    }
}
