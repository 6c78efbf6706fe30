//! Topic grants of an external user that are too large for the stored username. Pure.

use std::sync::Arc;

use super::decision::AclDecision;
use super::rule_set::RuleSet;
use super::{Action, Authorizer, RuleSource};
use crate::external_user::ExternalUser;
use crate::permissions::synthetic_role_entry;
use crate::record::{DefaultAccess, Flags};

/// Compiled grants, kept with the login on the client's broker. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Grants(Arc<RuleSet>);

impl Grants {
    /// Compiles the user's grants.
    pub fn of(user: &ExternalUser) -> Self {
        let source =
            RuleSource::Roles(user.granted_roles().filter_map(synthetic_role_entry).collect());
        let closed = DefaultAccess { publish_client_receive: false, ..DefaultAccess::default() };
        Self(Arc::new(RuleSet::compile(source.key(closed), source, closed)))
    }

    /// Decides an action that `client` [defers to its provider](Authorizer::is_deferred), as if the
    /// grants were in its stored username.
    pub fn allow(&self, client: &Authorizer, action: Action, topic: &str, flags: Flags) -> bool {
        let decide = |rules: &RuleSet| rules.decide(action, topic, flags, &client.identity);
        decide(&self.0).is_allowed()
            || match decide(&client.rules) {
                AclDecision::Asked { by_rules, .. } => by_rules,
                verdict => verdict.is_allowed(),
            }
    }
}

impl PartialEq for Grants {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}

impl Eq for Grants {}
