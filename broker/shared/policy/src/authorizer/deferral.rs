//! Which decisions are deferred to an identity provider or an HTTP authoriser. Pure.

use super::decision::AclDecision;
use super::rule_set::{CONTROL, RuleSet};
use super::{Action, Identity, shared_subscription};
use crate::external_user::{AuthorizationService, EVERYTHING_ROLE, SOURCE_ROLE};
use crate::record::Flags;

impl RuleSet {
    /// Defers to the identity provider unless a policy ACL allows the action. A will grant or the
    /// absence of an ACL file does not count.
    #[cold]
    pub(super) fn decide_or_defer(
        &self,
        action: Action,
        topic: &str,
        flags: Flags,
        identity: &Identity,
    ) -> AclDecision {
        let verdict = self.decide_by_rules(action, topic, flags, identity);
        let (is_settled, is_will) = match verdict {
            AclDecision::Rule { rank, allow } => {
                let role = self.role_name(rank);
                let is_will = role.starts_with(SOURCE_ROLE);
                (allow && !is_will && !role.ends_with(EVERYTHING_ROLE), is_will)
            }
            AclDecision::Default { .. } => (false, false),
            _ => (true, false),
        };
        let is_never_asked = matches!(action, Action::Unsubscribe | Action::Replay);
        if is_settled
            || is_never_asked
            || shared_subscription::without_share_prefix(action, topic).starts_with(CONTROL)
        {
            return verdict;
        }
        let by_rules = verdict.is_allowed();
        AclDecision::Asked {
            by_rules,
            for_now: is_will || action != Action::Publish,
            yields_to_login: false,
        }
    }

    /// Defers a publish or subscription to the service: always if it comes first, and otherwise if
    /// no ACL matches. The absence of an ACL file is no match.
    #[cold]
    pub(super) fn decide_with_service(
        &self,
        service: &AuthorizationService,
        action: Action,
        topic: &str,
        flags: Flags,
        identity: &Identity,
    ) -> AclDecision {
        let verdict = self.decide_by_rules(action, topic, flags, identity);
        let (is_open, is_denied) = match verdict {
            AclDecision::Rule { rank, allow } => {
                (service.is_first || self.role_name(rank).ends_with(EVERYTHING_ROLE), !allow)
            }
            AclDecision::Default { .. } => (true, false),
            _ => (false, true),
        };
        if !is_open
            || !matches!(action, Action::Publish | Action::Subscribe)
            || shared_subscription::without_share_prefix(action, topic).starts_with(CONTROL)
        {
            return verdict;
        }
        // As for any external user, an Allow with `%u` grants nothing to a name with `/`.
        let unnamed = || Identity { username: None, ..identity.clone() };
        let by_rules = verdict.is_allowed()
            && (!identity.username_only_denies
                || self.decide_by_rules(action, topic, flags, &unnamed()).is_allowed());
        let is_will =
            |(will, is_allowed): &(String, bool)| will == topic && (*is_allowed || by_rules);
        let for_now = action == Action::Subscribe || service.will.as_ref().is_some_and(is_will);
        AclDecision::Asked { by_rules, for_now, yields_to_login: !is_denied }
    }
}
