//! Integration tests for Mosquitto's configuration, ACL and database files.
#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod acl_observed;
mod bridges;
mod database;
mod golden;
