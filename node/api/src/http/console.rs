//! The files that need no credentials: the console, and the description of the API.

use super::openapi;
use super::reply::{self, Headers};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use flate2::{Compression, read::GzEncoder};
use std::io::Read;
use std::sync::LazyLock;

/// The embedded files of the console. `e2e/generate` bundles the script and the styles.
static FILES: LazyLock<[File; 4]> = LazyLock::new(|| {
    [
        File::new("index.html", "text/html; charset=utf-8", include_bytes!("../../console/src/index.html")),
        File::new("logo.svg", "image/svg+xml", include_bytes!("../../console/src/logo.svg")),
        File::new("main.css", "text/css; charset=utf-8", include_bytes!("../../console/dist/main.css")),
        File::new("main.js", "text/javascript; charset=utf-8", include_bytes!("../../console/dist/main.js")),
    ]
});

/// The Content Security Policy. It requires Trusted Types and allows no policy for them, so the browser never turns
/// text into markup.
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
    Some(FILES.iter().find(|file| file.name == path)?.answer(head))
}

struct File {
    name: &'static str,
    content_type: &'static str,
    plain: &'static [u8],
    compressed: Vec<u8>,
    /// A hash in quotes, so that all nodes of a release agree on it.
    tag: String,
}

impl File {
    fn new(name: &'static str, content_type: &'static str, plain: &'static [u8]) -> File {
        let mut compressed = Vec::new();
        GzEncoder::new(plain, Compression::best()).read_to_end(&mut compressed).expect("memory is readable");
        let tag = format!("\"{}\"", super::tree_node::hex(&dtkv_credentials::sha256(plain)[..16]));
        File { name, content_type, plain, compressed, tag }
    }

    /// Browsers ask each time whether their copy is current, so an upgrade shows at once. The ETag is weak because both
    /// encodings share it.
    fn answer(&'static self, head: &Parts) -> Response {
        let is_current = |tag: &str| tag == "*" || tag.trim_start_matches("W/") == self.tag;
        let response = if items(head, "if-none-match").any(is_current) {
            StatusCode::NOT_MODIFIED.into_response()
        } else if items(head, "accept-encoding").any(allows_gzip) {
            reply::typed(self.content_type, self.compressed.as_slice()).with("content-encoding", "gzip")
        } else {
            reply::typed(self.content_type, self.plain)
        };
        response
            .with("etag", format!("W/{}", self.tag))
            .with("cache-control", "no-cache")
            .with("vary", "accept-encoding")
            .with("content-security-policy", POLICY)
    }
}

/// The items of a header that is a list.
fn items<'a>(head: &'a Parts, name: &'static str) -> impl Iterator<Item = &'a str> {
    let lines = head.headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

fn allows_gzip(item: &str) -> bool {
    let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
    let weight = weight.split_once('=').and_then(|(_, number)| number.parse::<f32>().ok());
    coding.trim().eq_ignore_ascii_case("gzip") && weight.is_some_and(|weight| weight > 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(name: &str, header: &str, value: &str) -> Response {
        let request = axum::http::Request::get(format!("/console/{name}")).header(header, value);
        file(&request.body(()).unwrap().into_parts().0).unwrap()
    }

    #[test]
    fn the_compressed_console_is_smaller_than_73_kb() {
        let bytes: usize = FILES.iter().map(|file| file.compressed.len()).sum();
        assert!((10_000..73_000).contains(&bytes), "{bytes}");
    }

    #[test]
    fn the_script_contains_the_license_of_its_library() {
        let script = FILES.iter().find(|file| file.name == "main.js").unwrap();
        let text = String::from_utf8_lossy(script.plain);
        assert!(text.contains("/*! diff ") && text.contains("Redistribution and use in source"));
    }

    #[test]
    fn files_are_compressed_only_for_clients_that_accept_it() {
        for (accepted, is_compressed) in
            [("br, gzip", true), ("GZIP; q=0.5", true), ("gzip;q=0", false), ("br", false)]
        {
            let response = get("main.js", "accept-encoding", accepted);
            assert_eq!(response.headers().contains_key("content-encoding"), is_compressed, "{accepted}");
        }
    }

    #[test]
    fn only_a_current_copy_is_not_sent_again() {
        let first = get("main.js", "accept", "*/*");
        let tags = format!("\"other\", {}", first.headers()["etag"].to_str().unwrap());
        assert_eq!(get("main.js", "if-none-match", &tags).status(), StatusCode::NOT_MODIFIED);
        assert_eq!(get("main.css", "if-none-match", &tags).status(), StatusCode::OK);
    }
}
