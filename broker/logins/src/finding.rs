//! A source's answer after its checks.

use std::sync::Arc;

use broker_config::Source;
use broker_policy::outside::{OutsideUser, STORED_BYTES_MAX, is_open_group};
use broker_policy::{Grants, PasswordHash, RefusalReason, realm};
use mqtt_protocol::topic::validate_filter;

use crate::question::Identity;

/// The longest user name. A certificate's subject may be as long.
const NAME_BYTES_MAX: usize = 4 * 1024;

/// A user whom a source knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// The name with source, groups and quotas, as sessions store it.
    pub stored_name: Arc<str>,
    /// The hash that the password must fit; `None` if the source checks credentials itself.
    pub hash: Option<PasswordHash>,
    /// The end of the login, in Unix seconds.
    pub expires_at: Option<u64>,
    /// Where its source's rights are.
    pub rights: Rights,
}

/// Where the rights are that a source gives a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rights {
    /// In the stored name.
    Stored,
    /// Here, because they are too many for the name.
    Listed(Grants),
    /// At the source, which is asked about each topic.
    Remote,
}

/// Why the broker can't use a source's description of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnusableIdentity {
    /// The name is empty, too long or not printable.
    #[error("the user name must have 1 to {NAME_BYTES_MAX} bytes and no control characters")]
    Name,
    /// A rate is zero.
    #[error("publishes_per_second and bytes_per_second must be at least 1: omit them for no limit")]
    ZeroRate,
    /// There are too many groups or ACL rules.
    #[error("the groups and the ACL take more than {STORED_BYTES_MAX} bytes: return fewer")]
    TooLarge,
}

impl User {
    /// Checks an identity and adds the source's own groups. Reserved groups and invalid topic filters
    /// are left out. The order of the answer makes no difference.
    ///
    /// # Errors
    /// [`UnusableIdentity`].
    pub fn new(
        source: &Source,
        identity: Identity,
        hash: Option<PasswordHash>,
    ) -> Result<Self, UnusableIdentity> {
        Self::of_source(&source.name, &source.groups, identity, hash)
    }

    /// As [`Self::new`], for a source of this name and with these groups.
    ///
    /// # Errors
    /// [`UnusableIdentity`].
    pub fn of_source(
        source: &str,
        own_groups: &[String],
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
            is_asked,
            acl,
        } = identity;
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
            return Err(UnusableIdentity::Name);
        }
        if quotas.publishes_per_second == Some(0) || quotas.bytes_per_second == Some(0) {
            return Err(UnusableIdentity::ZeroRate);
        }
        groups.retain(|group| is_open_group(group));
        groups.extend_from_slice(own_groups);
        groups.sort_unstable();
        groups.dedup();
        grants.retain(|grant| validate_filter(&grant.topic).is_ok());
        grants.sort_unstable();
        grants.dedup();
        let source = source.to_owned();
        let mut user = OutsideUser {
            source,
            groups,
            quotas,
            grants,
            is_superuser,
            is_asked,
            acl,
            mount_point: None,
        };
        let mut rights = if is_asked { Rights::Remote } else { Rights::Stored };
        let mut stored_name = user.stored_name(&name);
        if stored_name.len() > STORED_BYTES_MAX {
            rights = Rights::Listed(Grants::of(&user));
            (user.grants, user.is_asked) = (Vec::new(), true);
            stored_name = user.stored_name(&name);
        }
        if stored_name.len() > STORED_BYTES_MAX {
            return Err(UnusableIdentity::TooLarge);
        }
        Ok(Self { stored_name, hash, expires_at, rights })
    }

    /// Whether the login has ended at this time.
    pub fn has_expired(&self, unix_seconds: u64) -> bool {
        self.expires_at.is_some_and(|end| end <= unix_seconds)
    }
}

/// What one source says about one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// The source knows this user.
    User(User),
    /// The source does not know the user.
    NotMine,
    /// The source refuses the user.
    Refused(RefusalReason),
    /// The source has failed, or has too many questions already.
    Unavailable,
}

/// A finding and its age.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// What the source says.
    pub finding: Finding,
    /// When the question left. A late answer is no fresher than its question.
    pub asked_at: u64,
}

impl Reply {
    pub(crate) fn user_named(&self, name: &str) -> Option<&User> {
        let Finding::User(user) = &self.finding else { return None };
        (realm::name_of(Some(&user.stored_name)) == Some(name)).then_some(user)
    }
}
