//! Serves the console's embedded static files.

use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY,
};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};

/// One embedded file.
pub(super) struct File {
    /// Relative to the console's root directory.
    pub(super) path: &'static str,
    /// Its `ETag`.
    tag: &'static str,
    plain: &'static [u8],
    gzip: &'static [u8],
}

pub(super) static FILES: &[File] = include!(concat!(env!("OUT_DIR"), "/page.rs"));

impl File {
    /// Builds the response for these request headers.
    pub(super) fn response(&self, request: &HeaderMap) -> Response {
        // The name of an asset holds a digest of its content.
        let cache = match self.path.starts_with("assets/") {
            true => "public, max-age=31536000, immutable",
            false => "no-cache",
        };
        let headers = [(CACHE_CONTROL, cache), (ETAG, self.tag), (VARY, "accept-encoding")];
        if header_items(request, IF_NONE_MATCH).any(|tag| tag == self.tag) {
            return (StatusCode::NOT_MODIFIED, headers).into_response();
        }
        let kind = [(CONTENT_TYPE, content_type(self.path))];
        match header_items(request, ACCEPT_ENCODING).any(allows_gzip) {
            true => (headers, kind, [(CONTENT_ENCODING, "gzip")], self.gzip).into_response(),
            false => (headers, kind, self.plain).into_response(),
        }
    }
}

/// The items of a header that holds a list.
pub(super) fn header_items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

/// Source: RFC 9110 section 12.5.3.
fn allows_gzip(item: &str) -> bool {
    let (coding, weight) = item.split_once(';').unwrap_or((item, ""));
    let is_refused = weight.trim().strip_prefix("q=").is_some_and(|q| q.parse() == Ok(0.0));
    coding.trim().eq_ignore_ascii_case("gzip") && !is_refused
}

/// The media type of a file with this name.
pub(crate) fn content_type(path: &str) -> &'static str {
    match path.rsplit('.').next().unwrap_or_default() {
        "html" | "htm" => "text/html; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "txt" => "text/plain; charset=utf-8",
        "json" => "application/json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "jpg" | "jpeg" => "image/jpeg",
        "ico" => "image/x-icon",
        _ => "application/octet-stream",
    }
}
