//! Each sink against its real server.
#![allow(clippy::unwrap_used)]

mod kafka;
mod mysql;
mod postgresql;
mod redis;
mod support;
mod webhook;
