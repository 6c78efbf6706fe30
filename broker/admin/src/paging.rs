//! Pagination: page size limits and cursors.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::api_error::ApiError;
use super::record_edits::invalid;

const LIMIT_DEFAULT: usize = 100;
pub(super) const LIMIT_MAX: usize = 1_000;

/// Validates the requested page size.
pub(super) fn page_size(asked: Option<usize>) -> Result<usize, ApiError> {
    page_size_up_to(asked.unwrap_or(LIMIT_DEFAULT), LIMIT_MAX)
}

/// Validates a page size against a custom maximum.
pub(super) fn page_size_up_to(limit: usize, max: usize) -> Result<usize, ApiError> {
    let fitting = Some(limit).filter(|limit| (1..=max).contains(limit));
    fitting.ok_or_else(|| invalid(format!("limit {limit}: must be 1 to {max}")))
}

/// Decodes the cursor in the named field into the previous page's last key.
pub(super) fn decode_cursor<K: DeserializeOwned>(
    field: &str,
    cursor: Option<&str>,
) -> Result<Option<K>, ApiError> {
    let read = |text| serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok();
    let unread = || invalid(format!("{field}: must be the previous page's `next`, or omitted"));
    cursor.map(|text| read(text).ok_or_else(unread)).transpose()
}

/// Truncates sorted rows to a page. Returns the next cursor, if any.
pub(super) fn truncate_to_page<T, K: Serialize>(
    rows: &mut Vec<T>,
    limit: usize,
    key: impl FnOnce(&T) -> K,
) -> Option<String> {
    let has_more = rows.len() > limit;
    rows.truncate(limit);
    let key = serde_json::to_vec(&key(rows.last().filter(|_| has_more)?)).ok()?;
    Some(BASE64_URL_SAFE_NO_PAD.encode(key))
}
