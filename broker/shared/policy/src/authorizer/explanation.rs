//! Explanations of authorisation decisions, as structured data and as text. Pure.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Action;
use super::decision::AclDecision;
use super::rule_set::RuleSet;
use crate::record::Acl;

/// A decision with its reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Explanation {
    /// The decision.
    pub is_allowed: bool,
    /// The reason.
    pub because: Because,
}

/// The reason for an authorisation decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Because {
    /// An ACL of a role.
    Acl {
        /// The role's name.
        role: String,
        /// The ACL.
        acl: Acl,
    },
    /// The filter has a wildcard, and a role forbids wildcard subscriptions.
    WildcardSubscription {
        /// The role's name.
        role: String,
    },
    /// No ACL matched, so default access applied.
    Default {
        /// The access type, as named in a dynamic-security document.
        kind: String,
    },
    /// No ACL matched, and default access never allows a `$CONTROL` topic.
    ControlTopic,
    /// Clients may not publish to the reserved `$SYS` and `$share` topics.
    ReservedTopic,
    /// The policy has no such user.
    UnknownUser,
    /// The client has no username, and the policy has no anonymous group.
    AnonymousRefused,
    /// No ACL allows the action, so the identity provider decides when the client attempts it.
    SourceDecides,
    /// No replay ACL matched, and default access never allows replay.
    NoReplayRule,
}

impl RuleSet {
    pub(super) fn explain(&self, action: Action, verdict: AclDecision) -> Explanation {
        let because = match verdict {
            AclDecision::Rule { rank, .. } => self.explain_rule(rank),
            AclDecision::Default { .. } => match action.access_kind() {
                Some(kind) => Because::Default { kind: kind.as_str().to_owned() },
                None => Because::NoReplayRule,
            },
            AclDecision::Asked { .. } => {
                return Explanation { is_allowed: false, because: Because::SourceDecides };
            }
            AclDecision::Login { .. } => Because::SourceDecides,
            AclDecision::ControlTopic => Because::ControlTopic,
            AclDecision::ReservedTopic => Because::ReservedTopic,
            AclDecision::UnknownUser => Because::UnknownUser,
            AclDecision::AnonymousRefused => Because::AnonymousRefused,
        };
        Explanation { is_allowed: verdict.is_allowed(), because }
    }

    fn explain_rule(&self, rank: u32) -> Because {
        let role = self.role_name(rank).to_owned();
        match self.acl(rank) {
            Some((_, acl)) => Because::Acl { role, acl: acl.clone() },
            None => Because::WildcardSubscription { role },
        }
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.is_allowed { "allowed" } else { "denied" };
        match &self.because {
            Because::Acl { role, acl } => write!(
                f,
                "{verb} by role {role}: {} {} {} (priority {})",
                if acl.allow { "allow" } else { "deny" },
                acl.acl_type.as_str(),
                acl.described_topic(),
                acl.priority,
            ),
            Because::WildcardSubscription { role } => {
                write!(f, "{verb} by role {role}: wildcard subscriptions are not allowed")
            }
            Because::Default { kind } => {
                write!(f, "{verb} by default: no {kind} ACL matches this topic")
            }
            Because::ControlTopic => {
                write!(f, "{verb}: $CONTROL topics require a matching ACL")
            }
            Because::NoReplayRule => {
                write!(f, "{verb}: no ACL allows replaying this topic from a stream")
            }
            Because::ReservedTopic => write!(f, "{verb}: clients may not publish to this topic"),
            Because::UnknownUser => write!(f, "{verb}: the policy has no such user"),
            Because::SourceDecides => {
                write!(
                    f,
                    "{verb} unless the user's identity provider allows it: no ACL grants access"
                )
            }
            Because::AnonymousRefused => write!(f, "{verb}: anonymous clients are refused"),
        }
    }
}
