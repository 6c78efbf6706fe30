//! Grants: the credential behind a login link or session, and its revalidation. Pure.

use broker_admin_api::AdminRole;
use broker_policy::Policy;
use serde::{Deserialize, Serialize};

use super::account::{ACCOUNT_PREFIX, Account};
use crate::caller::{AuthResult, Caller, Denial, TOKEN_PREFIX, cap_by_binding};
use crate::token::Token;

/// Maximum session lifetime.
pub(super) const SESSION_SECONDS: i64 = 8 * 3_600;

/// The original authentication method. A stamp changes with its secret or settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Source {
    /// A certificate, or a user of `admin.sock`.
    #[default]
    Connection,
    Token(String),
    Account(String),
    Provider(String),
}

/// The properties that links and sessions inherit from their creator.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Basis {
    pub(crate) source: Source,
    /// Expiry (exclusive), in Unix seconds.
    pub(crate) ends_at: i64,
    /// The originating session. A logout revokes all grants with this ID.
    pub(crate) session: Option<String>,
}

impl Basis {
    pub(crate) const fn new(source: Source, ends_at: i64) -> Self {
        Self { source, ends_at, session: None }
    }
}

/// A caller's identity as stored in a link or cookie.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Grant {
    pub(super) name: String,
    pub(super) role: AdminRole,
    pub(super) basis: Basis,
}

impl Grant {
    pub(super) fn from_caller(caller: &Caller) -> Self {
        Self { name: caller.name.clone(), role: caller.role, basis: caller.basis.clone() }
    }

    /// Starts a session at `now`. A grant derived from a session stays in that session.
    pub(super) fn in_session(mut self, id: String, now: i64) -> Self {
        self.basis.ends_at = self.basis.ends_at.min(now.saturating_add(SESSION_SECONDS));
        self.basis.session.get_or_insert(id);
        self
    }

    /// Revalidates the grant at `now`. `provider` is the stamp of the current `[console.oidc]`.
    pub(super) fn revalidate(
        self,
        policy: &Policy,
        provider: Option<&str>,
        now: i64,
    ) -> AuthResult {
        let role = match self.current_role(policy, provider) {
            _ if now >= self.basis.ends_at => Err(Denial::SessionEnded),
            None => Err(Denial::SessionEnded),
            Some(role) => cap_by_binding(&self.name, role.min(self.role), policy),
        };
        AuthResult { name: self.name, role, basis: self.basis }
    }

    fn current_role(&self, policy: &Policy, provider: Option<&str>) -> Option<AdminRole> {
        match &self.basis.source {
            Source::Connection => Some(self.role),
            Source::Token(stamp) => {
                let token = policy.get::<Token>(self.name.strip_prefix(TOKEN_PREFIX)?)?;
                (token.fingerprint() == *stamp).then_some(token.summary.role)
            }
            Source::Account(stamp) => {
                let account = policy.get::<Account>(self.name.strip_prefix(ACCOUNT_PREFIX)?)?;
                (account.fingerprint() == *stamp).then_some(account.summary.role)
            }
            Source::Provider(stamp) => (provider == Some(stamp.as_str())).then_some(self.role),
        }
    }
}

#[cfg(test)]
mod tests {
    use broker_admin_api::AdminRole::{Administrator, Operator, Viewer};
    use broker_admin_api::TokenSummary;
    use broker_policy::Record;

    use super::*;
    use crate::role_binding::Binding;

    fn grant(name: &str, source: Source, ends_at: i64) -> Grant {
        Grant { name: name.into(), role: Operator, basis: Basis::new(source, ends_at) }
    }

    #[test]
    fn a_session_expires_with_its_credential_and_no_later_login_extends_it() {
        let brief = grant("ada", Source::Connection, 60).in_session("a".into(), 0);
        let role = |now| brief.clone().revalidate(&Policy::default(), None, now).role;
        assert_eq!([role(59), role(60)], [Ok(Operator), Err(Denial::SessionEnded)]);
        let first = grant("ada", Source::Connection, i64::MAX).in_session("a".into(), 0);
        assert_eq!(first.basis.ends_at, SESSION_SECONDS);
        assert_eq!(first.clone().in_session("b".into(), SESSION_SECONDS - 1), first);
    }

    #[test]
    fn a_new_token_of_the_same_name_revives_no_session() {
        let token = |secret| {
            let summary = TokenSummary {
                name: "ci".into(),
                role: Administrator,
                created_at: 0,
                expires_at: 9,
            };
            Token::new(summary, [secret; 32]).0
        };
        let session = grant("token:ci", Source::Token(token(1).fingerprint()), 9);
        let role = |token| {
            let policy = Policy::from_records([Record::of(&token).unwrap()]).unwrap();
            session.clone().revalidate(&policy, None, 0).role
        };
        assert_eq!([role(token(1)), role(token(2))], [Ok(Operator), Err(Denial::SessionEnded)]);
    }

    #[test]
    fn a_providers_session_follows_its_settings_and_a_binding() {
        let session = grant("oidc:ada", Source::Provider("now".into()), 9);
        let binding = Binding { name: "oidc:ada".into(), role: Some(Viewer) };
        let policy = Policy::from_records([Record::of(&binding).unwrap()]).unwrap();
        let role = |provider| session.clone().revalidate(&policy, provider, 0).role;
        assert_eq!(role(Some("now")), Ok(Viewer));
        assert_eq!([role(Some("then")), role(None)], [Err(Denial::SessionEnded); 2]);
    }
}
