//! The server's side of TLS: chains by server name, bad files at a reload, session tickets, and storms.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

#[path = "../support/mod.rs"]
mod support;

mod bad_files;
mod fairness;
mod names;
mod rig;
mod storm;
mod tickets;
