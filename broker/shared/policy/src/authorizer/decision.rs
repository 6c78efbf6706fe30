//! The result of evaluating a rule set. Pure.

/// A decision without its explanation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AclDecision {
    /// The rule with this rank.
    Rule { rank: u32, allow: bool },
    /// The rule of the [login's ACL](crate::login_acl) with this rank.
    Login { rank: u32, allow: bool },
    /// Default access.
    Default { allow: bool },
    /// The decision is deferred to the user's identity provider.
    Asked {
        /// The decision of the rules and default access alone.
        by_rules: bool,
        /// Whether to allow provisionally. The provider is queried before anything is delivered.
        for_now: bool,
        /// Whether an Allow in the login's ACL makes the query unnecessary.
        yields_to_login: bool,
    },
    /// No rule matches a `$CONTROL` topic.
    ControlTopic,
    /// The topic is reserved, regardless of the rules.
    ReservedTopic,
    /// No such client.
    UnknownUser,
    /// Anonymous clients are refused.
    AnonymousRefused,
}

impl AclDecision {
    pub(super) const fn is_allowed(self) -> bool {
        matches!(
            self,
            Self::Rule { allow: true, .. }
                | Self::Login { allow: true, .. }
                | Self::Default { allow: true }
                | Self::Asked { for_now: true, .. }
        )
    }
}
