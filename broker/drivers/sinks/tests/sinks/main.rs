//! Tests of each sink against a real server.
#![allow(clippy::unwrap_used)]

mod kafka;
mod mysql;
mod postgresql;
mod redis;
mod support;
mod webhook;
