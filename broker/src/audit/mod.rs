//! The broker's part of the audit: it words changes, counts refusals, and logs every entry.
//!
//! The trail itself is replicated state ([`broker_records::audit`]). `describe` and `tally` are pure.

mod describe;
mod line;
mod tally;
mod task;

pub(crate) use describe::{facts_of, note_of};
pub(crate) use line::{line_of, log};
pub(crate) use tally::{Attempt, Refused};
pub(crate) use task::{acted, erase, refused, run};
