//! Publishing by HTTP, on listeners with `http_publish`.
//!
//! A connection passes the acceptor and the handshakes like any other. Its task then turns requests
//! into the packets of an MQTT client in memory, which the worker serves like any other.
//!
//! | module | job |
//! |---|---|
//! | `serve` | runs one connection, within its time limits |
//! | `request`, `message` | read what a request asks for |
//! | `routes` | carries it out |
//! | `link`, `pipe` | the MQTT client of one login, and what stands in for its socket |
//! | `shared` | quotas, memory and counters of all workers |
//! | `answer` | statuses, headers and bodies |

mod answer;
mod link;
mod message;
mod pipe;
mod request;
mod routes;
mod serve;
mod shared;

pub(crate) use request::basic_credentials;
pub(super) use serve::{Peer, start};
pub use shared::HttpShared;
