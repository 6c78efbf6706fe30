//! Serves static files from `http_dir`. IO.

use std::path::Path;

use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use tokio::fs::{self, File};
use tokio::io::AsyncReadExt as _;

use crate::console::content_type;

/// File bytes buffered per connection.
const PIECE_BYTES: usize = 64 * 1024;

/// Serves the file at `path`; `None` if it is missing or a symlink escapes the directory.
pub(super) async fn serve_file(dir: &Path, path: &str) -> Option<Response> {
    let name = format!(".{path}{}", if path.ends_with('/') { "index.html" } else { "" });
    let dir = fs::canonicalize(dir).await.ok()?;
    let place = fs::canonicalize(dir.join(&name)).await.ok()?;
    let facts = fs::metadata(&place).await.ok()?;
    if !place.starts_with(&dir) || !facts.is_file() {
        return None;
    }
    let file = File::open(place).await.ok()?.take(facts.len());
    let pieces = futures::stream::try_unfold(file, |mut file| async move {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        let count = file.read_buf(&mut piece).await?;
        Ok::<_, std::io::Error>((count > 0).then_some((piece, file)))
    });
    let (kind, length) = ([(CONTENT_TYPE, content_type(&name))], [(CONTENT_LENGTH, facts.len())]);
    Some((kind, length, Body::from_stream(pieces)).into_response())
}
