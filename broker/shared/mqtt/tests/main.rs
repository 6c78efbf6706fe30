//! Integration tests for the packet codec and topic matching.
#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod codec;
mod topic_property;
