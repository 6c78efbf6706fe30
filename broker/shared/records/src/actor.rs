//! The author of a change. Pure data.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The way by which an actor reached the broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Via {
    /// An object that the operator reads, such as an `MqttAcl`.
    Object,
    /// A `$CONTROL` topic.
    Control,
    /// A file of a stand-alone broker.
    File,
    /// The admin API.
    AdminApi,
    /// Any other MQTT packet.
    Mqtt,
    /// The broker acted by itself.
    Broker,
}

/// A user, program or file that acts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Actor {
    /// Its way to the broker.
    pub via: Via,
    /// Its name; empty if it gave none.
    pub name: String,
    /// Its network address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// Its MQTT client identifier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
}

impl Actor {
    /// An actor without an address or a client identifier.
    pub fn new(via: Via, name: impl Into<String>) -> Self {
        Self { via, name: name.into(), address: None, client_id: None }
    }
}
