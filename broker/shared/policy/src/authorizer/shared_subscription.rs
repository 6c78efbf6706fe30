//! Authorisation of shared subscriptions. Pure.
//!
//! The ACLs for `FILTER` apply to `$share/GROUP/FILTER`. Mosquitto's formats also have *group
//! ACLs*, whose topics start with `$share`. These can deny a group, or allow a filter for one group
//! only.

use mqtt_protocol::topic::covers;

use super::Action;
use crate::record::Acl;

/// The topic or filter to authorise, without a subscription's `$share/GROUP/` prefix.
#[inline(always)]
pub(super) fn without_share_prefix(action: Action, topic: &str) -> &str {
    match action {
        Action::Publish | Action::Receive => topic,
        Action::Subscribe | Action::Unsubscribe | Action::Replay => {
            strip_share_prefix(topic).unwrap_or(topic)
        }
    }
}

/// The topic filter after `$share/GROUP/`; `None` without that prefix.
pub fn strip_share_prefix(topic: &str) -> Option<&str> {
    Some(topic.strip_prefix("$share/")?.split_once('/')?.1)
}

/// The filter that a group ACL applies to; `None` for other ACLs.
fn filter_of(acl: &Acl) -> Option<&str> {
    strip_share_prefix(&acl.topic).or((acl.topic == "$share/#").then_some("#"))
}

/// Whether a group ACL applies to filters that begin with `$`. A wildcard allows none of them.
/// [MQTT-4.7.2-1]
pub(super) fn reaches_dollar_filters(acl: &Acl) -> bool {
    filter_of(acl).is_some_and(|filter| !acl.allow || filter.starts_with('$'))
}

/// Whether an exception applies regardless of priority, as in Mosquitto: it is for a single group,
/// and the Deny is not a catch-all.
pub(super) fn applies_at_any_priority(group: &Acl, denial: &Acl) -> bool {
    denial.topic != "#" && !matches!(group.topic.split('/').nth(1), Some("+" | "#"))
}

/// Whether a group ACL allows only a subset of `denial`, which marks it as an intended exception.
pub(super) fn is_exception(group: &Acl, denial: &Acl) -> bool {
    match denial.acl_type.is_literal() {
        true => group.acl_type.is_literal(),
        false => filter_of(group).is_some_and(|filter| covers(&denial.topic, filter)),
    }
}
