//! The actor to which a change or audit entry is attributed. Pure data.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The interface that an actor used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Via {
    /// A resource that the operator reads, such as an `MqttAcl`.
    Object,
    /// A `$CONTROL` topic.
    Control,
    /// A file of a stand-alone broker.
    File,
    /// The admin API.
    AdminApi,
    /// Any other MQTT packet.
    Mqtt,
    /// The broker itself.
    Broker,
}

/// The user, tool or file responsible for an action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Actor {
    /// The interface used.
    pub via: Via,
    /// The actor's name; empty if none was provided.
    pub name: String,
    /// Its network address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// The MQTT client ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
}

impl Actor {
    /// An actor without an address or client ID.
    pub fn new(via: Via, name: impl Into<String>) -> Self {
        Self { via, name: name.into(), address: None, client_id: None }
    }
}
