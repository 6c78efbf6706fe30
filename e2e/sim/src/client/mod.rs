//! Models of MQTT clients and their state, over simulated connections to any node.

mod connect_race;
mod connection;
mod expired_session;
mod live_subscriber;
pub(crate) mod neighbour;
mod offline_time;
mod packet;
pub(crate) mod presence;
mod probe;
mod publisher;
pub(crate) mod registered_devices;
mod retained_reader;
mod retained_watcher;
mod revoked_subscriber;
mod schema_device;
mod script;
mod stream_reader;
mod subscriber;
mod takeover;

#[cfg(test)]
pub(crate) use connect_race::RacingClient;
pub(crate) use connect_race::hurry;
pub(crate) use connection::{FOREVER_SECONDS, Numbers};
pub(crate) use expired_session::leave;
pub(crate) use live_subscriber::{listen, listen_once};
pub(crate) use probe::probe;
pub(crate) use publisher::{PublisherPlan, Topic, publish};
pub(crate) use retained_reader::read_retained;
pub(crate) use retained_watcher::watch;
pub(crate) use revoked_subscriber::oversleep;
pub(crate) use schema_device::{inspect, report};
pub(crate) use script::Script;
pub(crate) use stream_reader::Replayer;
pub(crate) use subscriber::{SubscriberPlan, subscribe};
pub(crate) use takeover::wander;

use std::sync::Arc;

use crate::event::MessageId;

/// Name and number of the message that a PUBLISH carries.
fn message_of(topic: &str, payload: &[u8]) -> MessageId {
    let text = std::str::from_utf8(payload).unwrap_or_default();
    let seq = match topic.starts_with(registered_devices::PREFIX) {
        true => registered_devices::state_in(payload),
        false => text.parse().ok(),
    };
    MessageId { topic: Arc::from(topic), seq: seq.unwrap_or(0) }
}
