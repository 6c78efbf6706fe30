//! SASLprep normalisation of usernames and passwords. Pure.
//!
//! Spec: RFC 4013.

use std::borrow::Cow;

/// Normalises the text; `None` if the result is empty or prohibited (control characters, mixed text
/// directions, code points unassigned in Unicode 3.2).
#[must_use]
pub fn prepare(text: &str) -> Option<Cow<'_, str>> {
    stringprep::saslprep(text).ok().filter(|prepared| !prepared.is_empty())
}
