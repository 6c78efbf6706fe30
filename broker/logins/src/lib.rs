//! Authentication logic for identity providers: chain, cache, circuit breaker and limits. Pure.
//!
//! A [`Scheduler`] decides when each [`ProviderRequest`] is sent to a provider. The provider's [`ProviderResponse`]
//! is validated into a [`LoginResult`]. A [`Chain`] combines the results of all providers. A [`Lease`]
//! determines how long an accepted user stays connected.
//!
//! `now` is monotonic time in milliseconds.

mod cache;
mod cache_key;
mod chain;
mod circuit_breaker;
mod lease;
mod login_result;
mod request;
mod scheduler;

#[cfg(test)]
mod tests;

pub use cache_key::{Key, Keys, Query};
pub use chain::Chain;
pub use lease::Lease;
pub use login_result::{LoginResult, Permissions, Reply, UnusableIdentity, User};
pub use request::{
    CredentialCheck, Identity, Placeholders, ProviderRequest, ProviderResponse, ProviderTraits,
    Refusal,
};
pub use scheduler::{Scheduler, SchedulerStats, Waiter};

fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
