//! Detects devices that are locked out by a regenerated password or key. Pure.
//!
//! Deleting a user's Secret requests new credentials, so the old ones must stop working. A clean-up
//! can do this by accident, so the operator warns about it.

use operator_api::{MqttUser, MqttUserStatus};

use crate::condition::is_true;
use crate::policy::UserCredential;

/// The maximum number of users listed in a warning.
const NAMED_MAX: usize = 5;

/// The result of reconciling a user's Secret.
#[derive(Clone, Copy)]
pub struct SecretChange<'a> {
    /// Whether there was no Secret.
    pub was_missing: bool,
    /// The previous credential.
    pub before: Option<&'a UserCredential>,
    /// The current credential.
    pub after: &'a UserCredential,
}

impl SecretChange<'_> {
    /// Whether the user's devices are locked out without a spec change. Earlier certificates from
    /// the cluster's CA stay valid, but an issuer's certificate is pinned to its key.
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
            _ => self.was_missing && x509.is_some_and(|x509| x509.issuer_ref.is_some()),
        };
        was_issued && is_another && user.given_secret().is_none()
    }
}

/// The first few users, and the number of the others.
pub(super) fn summarize_users(users: &[String]) -> String {
    let mut names = users[..users.len().min(NAMED_MAX)].join(", ");
    if let more @ 1.. = users.len().saturating_sub(NAMED_MAX) {
        names += &format!(" and {more} more");
    }
    names
}

/// The warning for users whose devices are locked out.
#[must_use]
pub fn lockout_warning(users: &[String]) -> String {
    let names = summarize_users(users);
    format!(
        "the password or key of {names} has changed, because the user's Secret was deleted or edited. \
         Devices with the earlier one are refused: give them the new one, or write the earlier one \
         back into the Secret"
    )
}
