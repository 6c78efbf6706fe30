//! Bridges of real broker processes.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

mod cloud;
mod cloud_server;
mod faults;
mod mosquitto;
mod rig;
mod rings;
mod settings;
#[path = "../support/mod.rs"]
mod support;
