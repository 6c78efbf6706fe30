//! The broker's part of the audit: it counts refusals, and adds entries to the trail.
//!
//! The trail itself is replicated state ([`broker_records::audit`]). `tally` is pure.

mod tally;
mod task;

pub use tally::{Attempt, Refused};
pub use task::{acted, erase, log_unnumbered, looked, refused, run};
