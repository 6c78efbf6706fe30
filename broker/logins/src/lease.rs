//! Login leases: how long an external user stays connected, and when it is revalidated.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use broker_config::ProviderConfig;
use broker_policy::RefusalReason;
use broker_policy::external_user::LoginEnd;

use crate::login_result::{LoginResult, Reply, User};
use crate::millis;

/// Used in place of the cache TTL if the provider has no cache.
const UNCACHED_MILLIS: u64 = 60_000;

/// The revalidation state of one connection.
#[derive(Debug)]
pub struct Lease {
    user: User,
    confirmed_at: u64,
    due_at: u64,
    /// The time between two checks.
    interval: u64,
    /// How long a confirmation stays valid while the provider is down.
    grace: u64,
}

impl Lease {
    /// Starts a lease from the response to a request sent at `confirmed_at`.
    pub fn new(source: &ProviderConfig, user: User, confirmed_at: u64) -> Self {
        let period = if source.cache.is_zero() { UNCACHED_MILLIS } else { millis(source.cache) };
        // Spread revalidation over 50 to 90% of the period, leaving time for the response.
        let spread = BuildHasherDefault::<DefaultHasher>::default().hash_one(&user.stored_name);
        let interval = period / 2 + spread % (period * 2 / 5 + 1);
        let grace = period + millis(source.grace);
        Self { user, confirmed_at, due_at: confirmed_at + interval, interval, grace }
    }

    /// The user as last returned by the provider.
    pub const fn user(&self) -> &User {
        &self.user
    }

    /// When the provider last confirmed the user. Only a newer reply renews the lease.
    pub const fn confirmed_at(&self) -> u64 {
        self.confirmed_at
    }

    /// When the next revalidation is due.
    pub const fn due_at(&self) -> u64 {
        self.due_at
    }

    /// Applies a new reply from the provider.
    ///
    /// # Errors
    /// The reason for closing the connection.
    pub fn renew(&mut self, now: u64, reply: Reply) -> Result<(), LoginEnd> {
        let deadline = self.confirmed_at + self.grace;
        match reply.result {
            LoginResult::User(user)
                if user.stored_name != self.user.stored_name
                    || user.attributes != self.user.attributes
                    || user.permissions != self.user.permissions =>
            {
                Err(LoginEnd::Changed)
            }
            LoginResult::User(user) if user.hash != self.user.hash => {
                Err(LoginEnd::PasswordChanged)
            }
            LoginResult::User(user) => {
                self.user.expires_at = user.expires_at;
                self.confirmed_at = reply.requested_at;
                self.due_at = reply.requested_at + self.interval;
                Ok(())
            }
            LoginResult::Refused(RefusalReason::CredentialExpired) => Err(LoginEnd::Expired),
            LoginResult::Refused(_) | LoginResult::NotMine => Err(LoginEnd::Revoked),
            LoginResult::Unavailable if now >= deadline => Err(LoginEnd::Unconfirmed),
            LoginResult::Unavailable => {
                self.due_at = deadline.min(now + self.interval);
                Ok(())
            }
        }
    }
}
