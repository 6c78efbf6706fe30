//! HTTP publishing, on listeners with `http_publish`.
//!
//! Connections use the normal acceptor and handshakes. A task then translates requests into packets
//! of an in-memory MQTT client, which the worker serves like any other.
//!
//! | module | job |
//! |---|---|
//! | `serve` | runs one connection, with timeouts |
//! | `request`, `message` | parse requests |
//! | `routes` | executes requests |
//! | `client`, `pipe` | the MQTT client of one login, and its in-memory socket |
//! | `shared` | quotas, memory and counters of all workers |
//! | `response` | statuses, headers and bodies |

mod client;
mod emqx_api;
mod message;
mod pipe;
mod request;
mod response;
mod routes;
mod serve;
mod shared;

pub(crate) use request::basic_credentials;
pub(super) use request::is_health_check;
pub(super) use serve::{Peer, start};
pub use shared::HttpShared;
