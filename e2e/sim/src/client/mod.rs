//! Models of MQTT clients and their state, over simulated connections to any node.

mod absence;
mod connection;
mod device;
mod hasty;
mod leaver;
mod listener;
mod packet;
pub(crate) mod presence;
mod probe;
mod publisher;
mod reader;
mod replayer;
mod sleeper;
mod subscriber;
mod wanderer;
mod watcher;

pub(crate) use connection::{FOREVER_SECONDS, Numbers};
pub(crate) use device::{inspect, report};
#[cfg(test)]
pub(crate) use hasty::Hasty;
pub(crate) use hasty::hurry;
pub(crate) use leaver::leave;
pub(crate) use listener::listen;
pub(crate) use probe::probe;
pub(crate) use publisher::{PublisherPlan, Topic, publish};
pub(crate) use reader::read_retained;
pub(crate) use replayer::Replayer;
pub(crate) use sleeper::oversleep;
pub(crate) use subscriber::{SubscriberPlan, subscribe};
pub(crate) use wanderer::wander;
pub(crate) use watcher::watch;

use std::sync::Arc;

use crate::event::MessageId;

/// Name and number of the message that a PUBLISH carries.
fn message_of(topic: &str, payload: &[u8]) -> MessageId {
    let text = std::str::from_utf8(payload).unwrap_or_default();
    MessageId { topic: Arc::from(topic), seq: text.parse().unwrap_or(0) }
}
