//! Plans Raft membership changes, one step at a time. Pure.
//!
//! [`next_step`] is stateless: call it again after every step, with fresh broker statuses. Its
//! invariants:
//!
//! - The cluster is bootstrapped once. After that is recorded, a broker with an empty disk only
//!   joins, whatever else is lost.
//! - Every desired broker replicates the state. `voters` of them are voters, the rest learners.
//! - A broker that lost its disk returns with a new node ID. The old ID is removed, then the new
//!   one joins as a learner, catches up, and is promoted if a voter is needed.
//! - A caught-up learner is promoted before a departing voter is demoted.
//! - Changes happen one at a time, and only if the live voters form a quorum before and after.
//! - A broker from another cluster is rejected, and blocks all other steps until it is gone.

mod planner;
mod planner_types;
mod scale;
mod voters;

pub use planner::next_step;
pub(crate) use planner::{RECOVERY_ADVICE, majority, newest_member};
pub use planner_types::{Desired, ObservedBroker, RefuseReason, Step, WaitReason};
pub use scale::replicas_to_apply;
pub use voters::VOTER_AWAY_MAX;

#[cfg(test)]
mod planner_test;
#[cfg(test)]
mod property_test;
#[cfg(test)]
pub(crate) mod simulated;
