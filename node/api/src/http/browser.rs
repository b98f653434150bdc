//! Protection against CSRF and DNS rebinding: keeps foreign pages from using a node through the browser of a visitor
//! who can reach it.
//!
//! A browser sends the `Origin` of the page with every write, and it must be this port. That is not enough: a page can make
//! its own name resolve to a node (DNS rebinding). So a browser must also use a name that is known to be this node's.

use super::problem::ProblemDetails;
use crate::caller::host;
use axum::http::StatusCode;
use axum::http::request::Parts;

pub fn refusal(detail: String) -> ProblemDetails {
    ProblemDetails::new(StatusCode::FORBIDDEN, "FOREIGN_ORIGIN", detail)
}

pub fn check(head: &Parts, is_own: impl Fn(&str) -> bool) -> Result<(), ProblemDetails> {
    let header = |name: &str| head.headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let origin = header("origin");
    let site = header("sec-fetch-site");
    if origin.is_none()
        && site.is_none()
        && !header("user-agent").is_some_and(|agent| agent.starts_with("Mozilla/"))
    {
        return Ok(());
    }
    let refuse = |detail: String| Err(refusal(detail));
    let authority = host::authority(&head.headers, &head.uri).unwrap_or_default();
    // Accept any scheme, because a proxy may have terminated TLS.
    let page = origin.map(|origin| origin.split_once("://").unwrap_or(("", origin)));
    let is_same_page = match (site, page) {
        // Only the browser sets this, and unlike `Host`, proxies leave it alone.
        (Some("same-origin"), _) | (None | Some("none"), None) => true,
        (None | Some("none"), Some((scheme, from))) => {
            let usual_port = if scheme == "https" { ":443" } else { ":80" };
            from.eq_ignore_ascii_case(authority.strip_suffix(usual_port).unwrap_or(authority))
        }
        _ => false,
    };
    if !is_same_page {
        return refuse(
            "pages of other sites may not use this node; a proxy must pass on the header Host with its port"
                .to_owned(),
        );
    }
    let mut names = page.map(|(_, from)| from).into_iter().chain([authority]).map(host::without_port);
    match names.find(|name| !host::is_known(name, &is_own)) {
        Some(name) => refuse(format!(
            "browsers may not use this node under the name {name:.255}; use its IP address or `dtkv console`, or add \
             the name to the setting access.browser_hosts"
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn behind_a_proxy_that_replaces_the_host_the_name_of_the_page_must_be_known() {
        for (origin, site, is_allowed) in [
            ("https://kv.example:8443", "same-origin", true),
            ("https://kv.example:8443", "same-site", false),
            ("https://any.example", "same-origin", false),
            ("null", "same-origin", false),
        ] {
            let request =
                axum::http::Request::put("/").header("host", "10.0.0.1:9332").header("origin", origin);
            let head = request.header("sec-fetch-site", site).body(()).unwrap().into_parts().0;
            assert_eq!(check(&head, |name| name == "kv.example").is_ok(), is_allowed, "{origin}, {site}");
        }
    }

    #[test]
    fn browsers_need_a_known_name_and_a_page_of_this_port() {
        for (host, name, value, is_allowed) in [
            ("any.example", "user-agent", "curl/8.5.0", true),
            ("any.example", "user-agent", "Mozilla/5.0", false),
            ("any.example", "origin", "http://any.example", false),
            ("127.0.0.1.any.example", "sec-fetch-site", "same-origin", false),
            ("kv.example", "origin", "https://KV.example", true),
            ("kv.example:443", "origin", "https://kv.example", true),
            ("kv.example:443", "origin", "http://kv.example", false),
            ("[::1]:9332", "origin", "http://[::1]:9332", true),
            ("localhost:9332", "origin", "http://localhost:9332", true),
            ("localhost:9332", "origin", "http://localhost:8080", false),
            ("10.0.0.1:9332", "origin", "null", false),
            ("10.0.0.1:9332", "sec-fetch-site", "none", true),
            ("10.0.0.1:9332", "sec-fetch-site", "same-site", false),
        ] {
            let request = axum::http::Request::get("/").header("host", host).header(name, value);
            let result = check(&request.body(()).unwrap().into_parts().0, |name| {
                name.eq_ignore_ascii_case("kv.example")
            });
            assert_eq!(result.is_ok(), is_allowed, "{host}, {name}: {value}");
        }
    }
}
