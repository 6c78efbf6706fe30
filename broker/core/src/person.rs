//! The common parts of the searches for one user's messages. Pure.

use std::sync::Arc;

use broker_admin_api::{MessagePlace, PersonRequest};
use broker_policy::realm::name_of;

use crate::router::Message;
use crate::topic::matches;

/// Sessions and messages that one step looks at. A queue in memory is never split.
pub const STEP_WORK: usize = 1_024;

/// The messages that one step found.
pub type Found = Vec<(MessagePlace, Arc<Message>)>;

/// Whether a session's user name is this user's, from any identity source.
pub(crate) fn is_user(person: &PersonRequest, stored: Option<&str>) -> bool {
    name_of(stored) == Some(&person.username)
}

/// Whether this is one of the user's topics.
pub(crate) fn has_topic(person: &PersonRequest, topic: &str) -> bool {
    person.topics.iter().any(|filter| matches(filter, topic))
}
