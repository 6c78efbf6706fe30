//! Shared helpers for finding one user's personal data. Pure.

use std::sync::Arc;

use broker_admin_api::{MessagePlace, PersonRequest};
use broker_policy::realm::login_name;

use crate::router::Message;
use crate::topic::matches;

/// Sessions and messages scanned per batch. An in-memory queue is never split.
pub const STEP_WORK: usize = 1_024;

/// The messages found by one batch.
pub type Found = Vec<(MessagePlace, Arc<Message>)>;

/// Whether a session's username matches this user, from any identity provider.
pub(crate) fn is_user(person: &PersonRequest, stored: Option<&str>) -> bool {
    login_name(stored) == Some(&person.username)
}

/// Whether this is one of the user's topics.
pub(crate) fn has_topic(person: &PersonRequest, topic: &str) -> bool {
    person.topics.iter().any(|filter| matches(filter, topic))
}
