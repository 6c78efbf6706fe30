//! Who a client has authenticated as, and with which password. Pure.

use std::sync::Arc;

use broker_policy::{Client, Digest, Policy};

use super::AuthMethod;

/// The start of the digest of a password hash or SCRAM credential. It fits into the padding.
type Fingerprint = Option<[u8; 5]>;

/// A client's authenticated identity.
#[derive(Debug, Clone)]
pub(crate) struct Identity {
    pub(crate) username: Option<Arc<str>>,
    pub(crate) auth_method: AuthMethod,
    /// A rotation makes the current password the previous one, so the method can't tell which it is.
    password: Fingerprint,
    /// Whether it logged in with the new password during a rotation.
    pub(crate) has_rotated: bool,
}

impl Identity {
    /// An identity that was proved under `policy`.
    pub(crate) fn new(
        username: Option<Arc<str>>,
        auth_method: AuthMethod,
        policy: &Policy,
    ) -> Self {
        let is_previous =
            matches!(auth_method, AuthMethod::PreviousPassword | AuthMethod::PreviousExchange);
        let mut identity = Self { auth_method, ..Self::unproved(username) };
        let user = identity.username.as_deref().and_then(|name| policy.client(name));
        identity.password = user.and_then(|user| identity.fingerprint(user, is_previous));
        identity.has_rotated = !is_previous
            && identity.password.is_some()
            && user.is_some_and(|it| it.previous_password.is_some());
        identity
    }

    /// The identity of a session whose client has not logged in here.
    pub(crate) const fn unproved(username: Option<Arc<str>>) -> Self {
        Self { username, auth_method: AuthMethod::None, password: None, has_rotated: false }
    }

    /// Whether the user still has the password that the client logged in with.
    pub(crate) fn has_valid_password(&self, user: &Client) -> bool {
        self.password == self.fingerprint(user, false)
            || self.password.is_some() && self.password == self.fingerprint(user, true)
    }

    fn fingerprint(&self, user: &Client, is_previous: bool) -> Fingerprint {
        let (password, scram) = match is_previous {
            true => user.previous_password.as_ref().map(|it| (Some(&it.password), &it.scram))?,
            false => (user.password.as_ref(), &user.scram),
        };
        let text = match self.auth_method {
            AuthMethod::Password | AuthMethod::PreviousPassword => password?.as_str(),
            AuthMethod::Exchange | AuthMethod::PreviousExchange => scram.as_ref()?.as_str(),
            AuthMethod::Certificate | AuthMethod::Source | AuthMethod::None => return None,
        };
        Digest::of(text.as_bytes()).as_bytes().first_chunk().copied()
    }
}
