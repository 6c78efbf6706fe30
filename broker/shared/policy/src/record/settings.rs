//! Policy-wide settings, including default access. Pure data.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::realm::RealmSettings;

/// The settings record. A policy without one uses the defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Settings {
    /// The actions allowed when no ACL matches.
    #[serde(default)]
    pub default_access: DefaultAccess,
    /// The group for clients without a username. If unset, they are rejected.
    #[serde(default)]
    pub anonymous_group: Option<String>,
    /// The group for usernames without a client record. If unset, they are rejected. Guests occur
    /// on listeners that trust usernames or take them from certificates. Not part of a
    /// dynamic-security document.
    #[serde(default)]
    pub guest_group: Option<String>,
    /// Per-realm replacements for these settings, by realm name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub realms: BTreeMap<String, RealmSettings>,
}

/// The actions allowed when no ACL matches. `$CONTROL` topics are denied regardless.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DefaultAccess {
    /// A client publishes.
    pub publish_client_send: bool,
    /// The broker delivers to a client.
    pub publish_client_receive: bool,
    /// A client subscribes.
    pub subscribe: bool,
    /// A client unsubscribes.
    pub unsubscribe: bool,
}

impl Default for DefaultAccess {
    /// Mosquitto's initial defaults: only receiving and unsubscribing are allowed.
    fn default() -> Self {
        Self {
            publish_client_send: false,
            publish_client_receive: true,
            subscribe: false,
            unsubscribe: true,
        }
    }
}

/// The four kinds of default access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessKind {
    /// `publishClientSend`
    PublishClientSend,
    /// `publishClientReceive`
    PublishClientReceive,
    /// `subscribe`
    Subscribe,
    /// `unsubscribe`
    Unsubscribe,
}

impl AccessKind {
    /// All kinds, in dynamic-security document order.
    pub const ALL: [Self; 4] =
        [Self::PublishClientSend, Self::PublishClientReceive, Self::Subscribe, Self::Unsubscribe];

    /// The name in a dynamic-security document.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::PublishClientSend => "publishClientSend",
            Self::PublishClientReceive => "publishClientReceive",
            Self::Subscribe => "subscribe",
            Self::Unsubscribe => "unsubscribe",
        }
    }
}

impl DefaultAccess {
    /// Whether this kind is allowed.
    pub const fn allows(&self, kind: AccessKind) -> bool {
        match kind {
            AccessKind::PublishClientSend => self.publish_client_send,
            AccessKind::PublishClientReceive => self.publish_client_receive,
            AccessKind::Subscribe => self.subscribe,
            AccessKind::Unsubscribe => self.unsubscribe,
        }
    }

    /// Allows or denies this kind.
    pub const fn set(&mut self, kind: AccessKind, allow: bool) {
        match kind {
            AccessKind::PublishClientSend => self.publish_client_send = allow,
            AccessKind::PublishClientReceive => self.publish_client_receive = allow,
            AccessKind::Subscribe => self.subscribe = allow,
            AccessKind::Unsubscribe => self.unsubscribe = allow,
        }
    }
}
