//! `$CONTROL/broker/v1`: the listeners and plugins of one broker.

use serde_json::{Value, json};

use crate::DYNAMIC_SECURITY_TOPIC;
use crate::batch::Batch;
use crate::failure::Failure;
use crate::response::{Data, Responses};

/// A listener, as reported by `listListeners`.
#[derive(Debug, Clone, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct ListenerInfo {
    /// Its port; 0 for a Unix socket.
    pub port: u16,
    /// `mqtt` or `mqtt+websockets`.
    pub protocol: &'static str,
    /// The bind address, unless it listens on all interfaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bind_address: Option<String>,
    /// The path of a Unix socket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub socket_path: Option<String>,
    /// Whether it uses TLS.
    pub tls: bool,
}

/// The listeners and plugins that a broker reports.
#[derive(Debug, Clone)]
pub struct BrokerEndpoint {
    listeners: Value,
    plugins: Value,
}

impl BrokerEndpoint {
    /// Dynamic security is listed as a plugin, because tools look for it there.
    pub fn new(listeners: &[ListenerInfo], has_dynamic_security: bool) -> Self {
        let plugin =
            json!({"name": "dynamic-security", "control-endpoints": [DYNAMIC_SECURITY_TOPIC]});
        let plugins = Vec::from_iter(has_dynamic_security.then_some(plugin));
        Self { listeners: json!({"listeners": listeners}), plugins: json!({"plugins": plugins}) }
    }

    /// Handles `listListeners` and `listPlugins`.
    pub fn respond(&self, batch: &Batch) -> Responses {
        let table = [("listListeners", &self.listeners), ("listPlugins", &self.plugins)];
        batch.respond_with(|command| {
            let (name, data) = command.look_up_in(&table).ok_or(Failure::UnknownCommand)?;
            Ok(Some((name, Data::Ready(data.clone()))))
        })
    }
}
