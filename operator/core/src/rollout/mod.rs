//! Plans rolling updates of the version or configuration without losing the quorum. Pure.
//!
//! [`next_step`] is stateless: call it again after every step. The rules:
//!
//! - An outdated broker that has failed may be replaced immediately, so that a good version can
//!   always replace a bad one.
//! - Otherwise brokers restart one at a time, and only when all are *settled*: ready, caught up and
//!   enforcing the desired policy for the minimum stable time.
//! - A broker that the quorum needs is never restarted.
//! - The leader restarts last, after transferring leadership.
//! - A broker is drained before its restart, if there are other brokers.
//! - An updated broker that does not become ready halts the rollout.
//!
//! [`RolloutInput::decide`] wraps the planner and keeps a [`History`]. It rolls back a failed release,
//! and delays a non-urgent restart until it has a published plan, an open window and a slot.

mod compatibility;
mod drain;
mod health_check;
mod input;
mod other_clusters;
mod persisted_state;
mod planner;
mod preconditions;
mod spec;
mod status_preview;
mod supervisor;
mod window;

pub use compatibility::is_at_least;
pub use drain::drain_rate;
pub use health_check::PULL_FAILURES;
pub use input::{Instance, Observed, Readiness, RolloutTarget, Settings};
pub use other_clusters::OtherClusters;
pub use persisted_state::{History, Release};
pub use planner::{HaltReason, NextStep, RestartReason, WaitReason, next_step};
pub use spec::ValidatedRollout;
pub use supervisor::{Decision, RolloutInput};
pub use window::Windows;

#[cfg(test)]
mod planner_test;
#[cfg(test)]
mod preconditions_test;
#[cfg(test)]
mod property_test;
#[cfg(test)]
mod simulated;
#[cfg(test)]
mod supervisor_test;
#[cfg(test)]
mod test_harness;
