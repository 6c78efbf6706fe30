//! A generated password or key that changes with its Secret. Pure.
//!
//! Deleting a user's Secret is how a person asks for new credentials, so the old ones must stop
//! working. A clean-up does the same by accident, so it is told.

use operator_api::{MqttUser, MqttUserStatus};

use crate::condition::is_true;
use crate::policy::UserCredential;

/// How many users a warning names.
const NAMED_MAX: usize = 5;

/// What a look at a user's Secret came to.
#[derive(Clone, Copy)]
pub struct Look<'a> {
    /// Whether there was no Secret.
    pub was_gone: bool,
    /// What its devices proved themselves with.
    pub before: Option<&'a UserCredential>,
    /// What they need now.
    pub after: &'a UserCredential,
}

impl Look<'_> {
    /// Whether it locks the user's devices out, although the spec is as it was. The cluster's own
    /// CA still vouches for earlier certificates, but an issuer's one holds only with its key.
    #[must_use]
    pub fn locks_out(&self, user: &MqttUser, status: Option<&MqttUserStatus>) -> bool {
        let was_issued = status.is_some_and(|status| {
            is_true(&status.conditions, "CredentialsIssued", user.metadata.generation)
        });
        let x509 = user.spec.authentication.x509.as_ref();
        let is_another = match (self.before, self.after) {
            (Some(UserCredential::Password(old, _)), UserCredential::Password(new, _)) => {
                old != new
            }
            (Some(UserCredential::Missing), UserCredential::Password(..)) => true,
            _ => self.was_gone && x509.is_some_and(|x509| x509.issuer_ref.is_some()),
        };
        was_issued && is_another && user.given_secret().is_none()
    }
}

/// What is said of users whose devices are locked out.
#[must_use]
pub fn warning(users: &[String]) -> String {
    let mut names = users[..users.len().min(NAMED_MAX)].join(", ");
    if let more @ 1.. = users.len().saturating_sub(NAMED_MAX) {
        names += &format!(" and {more} more");
    }
    format!(
        "the password or key of {names} has changed, because the user's Secret was deleted or edited. \
         Devices with the earlier one are refused: give them the new one, or write the earlier one \
         back into the Secret"
    )
}
