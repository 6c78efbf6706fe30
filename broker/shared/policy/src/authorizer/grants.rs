//! The topics of an outside user that are too many for its stored name. Pure.

use std::sync::Arc;

use super::rule_set::{RuleSet, Verdict};
use super::{Action, Authorizer, RuleSource};
use crate::outside::OutsideUser;
use crate::record::DefaultAccess;
use crate::rights::unlisted;

/// Compiled grants. A copy is cheap. They live with the login, on the broker that has the connection.
#[derive(Debug, Clone)]
pub struct Grants(Arc<RuleSet>);

impl Grants {
    /// Compiles the user's grants.
    pub fn of(user: &OutsideUser) -> Self {
        let source = RuleSource::Roles(user.granted_roles().filter_map(unlisted).collect());
        let closed = DefaultAccess { publish_client_receive: false, ..DefaultAccess::default() };
        Self(Arc::new(RuleSet::compile(source.key(closed), source, closed)))
    }

    /// Answers what the `client`'s authorizer [leaves to its source](Authorizer::is_asked), as if the
    /// grants were in its name.
    pub fn allow(&self, client: &Authorizer, action: Action, topic: &str) -> bool {
        let decide = |rules: &RuleSet| rules.decide(action, topic, &client.identity);
        decide(&self.0).is_allowed()
            || matches!(decide(&client.rules), Verdict::Asked { by_rules: true, .. })
    }
}

impl PartialEq for Grants {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}

impl Eq for Grants {}
