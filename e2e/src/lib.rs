//! Shared code for end-to-end tests: a third-party MQTT client over TLS, command execution, and
//! scenarios with their report.
#![expect(clippy::print_stdout, reason = "the report of a test run goes to standard output")]

pub mod archives;
pub mod bench;
pub mod browser;
pub mod chaos;
pub mod crowd;
pub mod device;
pub mod exactly_once;
pub mod exchange;
pub mod kind;
pub mod local;
pub mod outside_users;
pub mod program;
pub mod scenario;
pub mod tunnel;
