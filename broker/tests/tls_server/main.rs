//! The server's side of TLS: chains by server name, bad files at a reload, revocation checks as time
//! passes, session tickets, and storms.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

#[path = "../support/mod.rs"]
mod support;

#[path = "../process_revocation_lists/server.rs"]
#[allow(dead_code, reason = "these tests use a part")]
mod server;

mod bad_files;
mod fairness;
mod names;
mod revocation;
mod rig;
mod storm;
mod tickets;
