//! Integration tests for the load generator.
#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod against_a_broker;
mod support;
mod template;
