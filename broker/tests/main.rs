//! Broker integration tests with real sockets and disks, mostly against a process. They form one
//! binary, so the broker is linked once.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

mod binary;
mod bridges;
mod cluster;
mod console;
#[cfg(feature = "extensions")]
mod extensions;
mod http;
mod mosquitto;
mod mqtt;
mod nodes;
mod rules;
mod schemas;
mod security;
mod storage;
mod streams;
mod support;
