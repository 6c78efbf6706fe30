//! Packets and their bytes.
#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod golden;
mod lenient;
mod malformed;
mod property;
mod strings;
