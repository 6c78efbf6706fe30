//! Evens the clients out among the brokers. Pure.
//!
//! A broker can only disconnect a client. A load balancer, or the client, chooses where it goes then.
//! So [`step_for`] moves the surplus in rounds, and looks at what each round has gained:
//!
//! - It begins with a few clients, and only those that arrive at an emptier broker pay for more.
//! - It stops when the moved clients don't connect again.
//! - All rounds together move about twice the cluster's clients at most.
//!
//! [`Situation::decide`] stands above the planner. It evens a cluster out once for each time that a
//! broker has come or come back. Its memory is a note that the first broker keeps, so it outlives the
//! operator and costs the API server nothing.

mod planner;
mod supervisor;

pub use planner::{Ledger, Move, Outcome, Pace, Step, is_even};
pub use supervisor::{Decision, Situation, spread, step_for};

#[cfg(test)]
mod planner_test;
#[cfg(test)]
mod supervisor_test;
