//! Which broker is restarted next, and when: the plan by which a new version or configuration
//! reaches every broker without taking one that the quorum needs. Pure.
//!
//! [`next_step`] is asked again after every step and derives everything anew; it remembers nothing.
//! The rules:
//!
//! - A broker that is out of date and does not work may be replaced at once: a bad version is healed
//!   by a good one, whatever state it left behind.
//! - Otherwise one broker at a time, and only when all are settled: ready, caught up, enforcing the
//!   wanted policy, and that for a while.
//! - Never one without which the voters that are alive would lose their majority.
//! - The leader last, after it has handed over.
//! - Its clients are moved to the others before it is restarted, where there are others.
//! - A broker that was brought up to date and does not become ready stops the roll.
//!
//! [`Situation::decide`] stands above the planner and has a [`History`]. It takes a failed release
//! back, and lets a restart that is not urgent wait for its plan, its window and its turn.

mod compatibility;
mod drain;
mod fleet;
mod gate;
mod history;
mod input;
mod plan;
mod planner;
mod spec;
mod supervisor;
mod trial;
mod window;

pub use compatibility::is_at_least;
pub use drain::pace;
pub use fleet::Others;
pub use history::{History, Release};
pub use input::{Instance, Observed, Readiness, Settings, Wanted};
pub use planner::{HaltReason, NextStep, RestartReason, WaitReason, next_step};
pub use spec::ValidatedRollout;
pub use supervisor::{Decision, Situation};
pub use trial::PULL_FAILURES;
pub use window::Windows;

#[cfg(test)]
mod gate_test;
#[cfg(test)]
mod planner_test;
#[cfg(test)]
mod property_test;
#[cfg(test)]
mod simulated;
#[cfg(test)]
mod supervised;
#[cfg(test)]
mod supervisor_test;
