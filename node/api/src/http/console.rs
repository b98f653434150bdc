//! The files that need no credentials: the console, and the description of the API.

use super::openapi;
use super::reply::{self, Headers};
use axum::http::Method;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Redirect, Response};

/// Everything in `console/src`, by path.
static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/console.rs"));

/// With trusted types and no policy for them, the browser never turns text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

/// The response, if the request is for such a file.
pub fn file(head: &Parts) -> Option<Response> {
    let path = match head.uri.path() {
        _ if head.method != Method::GET && head.method != Method::HEAD => return None,
        // Relative, so that it works behind a proxy that adds a prefix.
        "/" | "/console" => return Some(Redirect::temporary("console/").into_response()),
        "/v1/openapi.json" => return Some(reply::typed(reply::JSON, openapi::DOCUMENT.as_str())),
        "/console/" => "index.html",
        path => path.strip_prefix("/console/")?,
    };
    let (_, content) = FILES.iter().find(|(name, _)| *name == path)?;
    Some(reply::typed(content_type(path)?, *content).with("content-security-policy", POLICY))
}

fn content_type(path: &str) -> Option<&'static str> {
    match path.rsplit_once('.')?.1 {
        "html" => Some("text/html; charset=utf-8"),
        "js" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_console_is_smaller_than_200_kb() {
        let bytes: usize = FILES.iter().map(|(_, content)| content.len()).sum();
        assert!((1..200_000).contains(&bytes), "{bytes}");
    }
}
