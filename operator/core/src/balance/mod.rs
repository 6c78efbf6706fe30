//! Rebalances clients across brokers. Pure.
//!
//! A broker can only disconnect a client; a load balancer or the client picks the next broker.
//! [`step_for`] therefore moves surplus clients in rounds, and measures the effect of each:
//!
//! - It starts with a few clients, and moves more only if they reach a less loaded broker.
//! - It stops when the moved clients do not reconnect.
//! - The total number of moves is at most about twice the number of clients.
//!
//! [`BalanceInput::decide`] runs the planner once each time a broker joins or returns. The first
//! broker stores its checkpoint, which survives operator restarts without API server writes.

mod planner;
mod supervisor;

pub use planner::{Move, Outcome, Pace, RoundState, Step, is_balanced};
pub use supervisor::{BalanceInput, Decision, describe_distribution, step_for};

#[cfg(test)]
mod planner_test;
#[cfg(test)]
mod supervisor_test;
