//! Prefix ACLs, which apply to `$delayed/…`, `$stream/…` and whole consumer groups. Pure.
//!
//! Only an ACL for the underlying topic grants access, but a Deny on the prefix overrides it.

use super::Action;
use crate::record::{Acl, AclType, Role};

/// Returns a prefix ACL's action, and its filter for `$delayed/SECONDS/TOPIC` or
/// `[$share/GROUP/]$stream/NAME`.
///
/// A Deny for part of a stream blocks all of it, because another start position or a wider filter
/// would bypass it. An Allow overrides a Deny only if it covers the whole stream.
pub(super) fn action_and_filter(role: &Role, acl: &Acl) -> Option<(Action, String)> {
    let topic = &acl.topic;
    let action = match acl.acl_type {
        AclType::PublishClientSend if topic.starts_with("$delayed/") => {
            return Some((Action::Publish, topic.clone()));
        }
        _ if !topic.starts_with("$s") => return None,
        AclType::SubscribeLiteral | AclType::SubscribePattern => Action::Subscribe,
        AclType::PublishClientReceive => Action::Receive,
        AclType::Replay => Action::Replay,
        _ => return None,
    };
    // Dynamic security duplicates an ACL for `#` as `$share/#`. That copy is not a group ACL.
    let is_original =
        |it: &Acl| it.topic == "#" && it.acl_type == acl.acl_type && it.allow == acl.allow;
    let levels: Vec<_> = topic.split('/').collect();
    let (scope, rest) = levels.split_at(match levels[..] {
        ["$stream", _, ..] => 2,
        ["$share", _, "$stream", _, ..] => 4,
        _ if acl.acl_type != AclType::SubscribePattern => return None,
        ["$share", "#"] if !role.acls.iter().any(is_original) => 2,
        ["$share", _, "#"] => 3,
        _ => return None,
    });
    (!acl.allow || matches!(rest, [] | ["#"])).then(|| (action, scope.join("/")))
}
