//! Integration tests for the operator, on Kubernetes and in local mode.
#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod connections;
mod controllers;
mod health;
mod lease;
mod local_platform;
mod stored_objects;
