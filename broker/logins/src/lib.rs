//! Authentication logic for identity providers: chain, cache, circuit breaker and limits. Pure.
//!
//! A [`Scheduler`] decides when each [`Question`] is sent to a provider. The provider's [`Answer`]
//! is validated into a [`Finding`]. A [`Chain`] combines the results of all providers. A [`Lease`]
//! determines how long an accepted user stays connected.
//!
//! `now` is monotonic time in milliseconds.

mod breaker;
mod cache;
mod chain;
mod finding;
mod key;
mod lease;
mod question;
mod scheduler;

#[cfg(test)]
mod tests;

pub use chain::Chain;
pub use finding::{Finding, Reply, Rights, UnusableIdentity, User};
pub use key::{Key, Keys, Query};
pub use lease::Lease;
pub use question::{Answer, Identity, Proof, Question, Refusal, Traits};
pub use scheduler::{Load, Scheduler, Waiter};

fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
