//! The pure core of the broker: sessions, routing and the replicated state machine.
//!
//! Nothing here opens a socket, reads a clock, draws a random number or starts a thread: bytes and
//! times come in as arguments, frames and effects go out as values.

pub mod admin_scan;
pub mod bans;
pub mod budget;
pub mod capture;
pub mod client_id_claims;
pub mod cluster_state;
mod connection;
pub mod connection_history;
pub mod engine;
pub mod feed;
pub mod forward_batch_format;
pub mod hook_retry;
pub mod hooks;
pub mod incremental_scan;
pub mod interest;
pub mod loss_reason;
pub mod memory_budget;
pub mod message_store;
mod paged_slab;
pub mod personal_data;
pub mod poison_message;
pub mod policy_preview;
mod recent_map;
pub mod retained;
pub mod router;
pub mod routing_dry_run;
pub mod session;
mod sorted_list;
pub mod state;
pub mod time;
pub mod token_bucket;
pub mod validation;

pub use mqtt_protocol::{codec, topic, types};
