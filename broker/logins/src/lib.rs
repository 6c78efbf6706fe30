//! Decisions about identity sources: chain, cache, circuit breaker and limits. Pure.
//!
//! A [`Scheduler`] decides which [`Question`] one source gets, and when. The source's [`Answer`] is
//! checked and becomes a [`Finding`]. A [`Chain`] joins the findings of all sources. A [`Lease`] says how
//! long an accepted user stays connected.
//!
//! `now` is in milliseconds of a clock that never goes back.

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
