//! The size of a page, and the cursor that leads to the next one.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::console::invalid;
use super::refusal::Refusal;

const LIMIT_DEFAULT: usize = 100;
pub(super) const LIMIT_MAX: usize = 1_000;

/// The rows that a caller asks for.
pub(super) fn limit(asked: Option<usize>) -> Result<usize, Refusal> {
    at_most(asked.unwrap_or(LIMIT_DEFAULT), LIMIT_MAX)
}

/// The same for a list that has a maximum of its own.
pub(super) fn at_most(limit: usize, max: usize) -> Result<usize, Refusal> {
    let fitting = Some(limit).filter(|limit| (1..=max).contains(limit));
    fitting.ok_or_else(|| invalid(format!("limit {limit}: give 1 to {max}")))
}

/// The key of the last row of the page before, from the request's field of this name.
pub(super) fn key_in<K: DeserializeOwned>(
    field: &str,
    cursor: Option<&str>,
) -> Result<Option<K>, Refusal> {
    let read = |text| serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok();
    let unread =
        || invalid(format!("{field}: give the `next` of the page before, or leave it out"));
    cursor.map(|text| read(text).ok_or_else(unread)).transpose()
}

/// Cuts rows that are in order to a page. Returns the cursor of the next page, if there is one.
pub(super) fn cut<T, K: Serialize>(
    rows: &mut Vec<T>,
    limit: usize,
    key: impl FnOnce(&T) -> K,
) -> Option<String> {
    let has_more = rows.len() > limit;
    rows.truncate(limit);
    let key = serde_json::to_vec(&key(rows.last().filter(|_| has_more)?)).ok()?;
    Some(BASE64_URL_SAFE_NO_PAD.encode(key))
}
