//! Validated identity provider results.

use std::sync::Arc;

use broker_config::ProviderConfig;
use broker_policy::external_user::{
    AuthorizationService, ExternalUser, STORED_BYTES_MAX, is_assignable_group,
};
use broker_policy::{Grants, PasswordHash, RefusalReason, realm};
use mqtt_protocol::topic::validate_filter;

use crate::request::{Identity, Placeholders};

/// Maximum username length, large enough for a certificate subject.
const NAME_BYTES_MAX: usize = 4 * 1024;

/// An external user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// The name encoded with provider, groups and quotas, as stored in sessions.
    pub stored_name: Arc<str>,
    /// The password hash to verify; `None` if the provider checks credentials itself.
    pub hash: Option<PasswordHash>,
    /// The login's expiry, in Unix seconds.
    pub expires_at: Option<u64>,
    /// The permissions granted by the provider.
    pub permissions: Permissions,
    /// The `client_attrs` placeholders of authorisation requests.
    pub attributes: Placeholders,
}

/// Where a user's provider-granted permissions are stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Permissions {
    /// In the stored name.
    Stored,
    /// In this list, because they do not fit into the stored name.
    Listed(Grants),
    /// At the provider, which is queried per topic.
    Remote,
}

/// Why an identity returned by a provider is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnusableIdentity {
    /// The name is empty, too long or not printable.
    #[error("the username must have 1 to {NAME_BYTES_MAX} bytes and no control characters")]
    Name,
    /// A rate is zero.
    #[error("publishes_per_second and bytes_per_second must be at least 1: omit them for no limit")]
    ZeroRate,
    /// There are too many groups or ACL rules.
    #[error("the groups and ACL rules exceed {STORED_BYTES_MAX} bytes: return fewer")]
    TooLarge,
}

impl User {
    /// Validates an identity and adds the provider's configured groups. Skips reserved groups and
    /// invalid topic filters. The order within the response is irrelevant.
    ///
    /// # Errors
    /// [`UnusableIdentity`].
    pub fn new(
        source: &ProviderConfig,
        identity: Identity,
        hash: Option<PasswordHash>,
    ) -> Result<Self, UnusableIdentity> {
        let service = source.authorization.as_ref().filter(|_| !identity.is_superuser);
        let service =
            service.map(|it| AuthorizationService { is_first: it.before_acls, will: None });
        Self::build(&source.name, &source.groups, service, identity, hash)
    }

    /// Like [`Self::new`], with an explicit provider name and groups.
    ///
    /// # Errors
    /// [`UnusableIdentity`].
    pub fn from_provider(
        source: &str,
        own_groups: &[String],
        identity: Identity,
        hash: Option<PasswordHash>,
    ) -> Result<Self, UnusableIdentity> {
        Self::build(source, own_groups, None, identity, hash)
    }

    fn build(
        source: &str,
        own_groups: &[String],
        service: Option<AuthorizationService>,
        identity: Identity,
        hash: Option<PasswordHash>,
    ) -> Result<Self, UnusableIdentity> {
        let Identity {
            name,
            mut groups,
            quotas,
            expires_at,
            mut grants,
            is_superuser,
            is_checked_per_topic,
            acl,
            attributes,
        } = identity;
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
            return Err(UnusableIdentity::Name);
        }
        if quotas.publishes_per_second == Some(0) || quotas.bytes_per_second == Some(0) {
            return Err(UnusableIdentity::ZeroRate);
        }
        groups.retain(|group| is_assignable_group(group));
        groups.extend_from_slice(own_groups);
        groups.sort_unstable();
        groups.dedup();
        grants.retain(|grant| validate_filter(&grant.topic).is_ok());
        grants.sort_unstable();
        grants.dedup();
        let source = source.to_owned();
        let mut user = ExternalUser {
            source,
            groups,
            quotas,
            grants,
            is_superuser,
            is_asked: is_checked_per_topic,
            acl,
            mount_point: None,
            service,
        };
        let mut permissions = if is_checked_per_topic || user.service.is_some() {
            Permissions::Remote
        } else {
            Permissions::Stored
        };
        let mut stored_name = user.stored_name(&name);
        if stored_name.len() > STORED_BYTES_MAX {
            permissions = Permissions::Listed(Grants::of(&user));
            (user.grants, user.is_asked) = (Vec::new(), true);
            stored_name = user.stored_name(&name);
        }
        if stored_name.len() > STORED_BYTES_MAX {
            return Err(UnusableIdentity::TooLarge);
        }
        Ok(Self { stored_name, hash, expires_at, permissions, attributes })
    }

    /// Whether the login has expired at this time.
    pub fn has_expired(&self, unix_seconds: u64) -> bool {
        self.expires_at.is_some_and(|end| end <= unix_seconds)
    }
}

/// One provider's result for one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoginResult {
    /// The provider found this user.
    User(User),
    /// The user is unknown to the provider.
    NotMine,
    /// The provider rejects the user.
    Refused(RefusalReason),
    /// The provider failed, or its request queue is full.
    Unavailable,
}

/// A timestamped provider result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// The provider's result.
    pub result: LoginResult,
    /// When the request was sent. The reply's age is measured from this time.
    pub requested_at: u64,
}

impl Reply {
    pub(crate) fn user_named(&self, name: &str) -> Option<&User> {
        let LoginResult::User(user) = &self.result else { return None };
        (realm::login_name(Some(&user.stored_name)) == Some(name)).then_some(user)
    }
}
