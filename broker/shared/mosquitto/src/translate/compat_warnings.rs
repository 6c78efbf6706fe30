//! Warnings for lines that Mosquitto 2.1 rejects but earlier Dunlin releases accepted. Pure.

use super::{Translator, bridges};
use crate::model::MosquittoConfig;

/// Mosquitto's limit for the prefix of assigned identifiers.
const ID_PREFIX_BYTES_MAX: usize = 50;

impl Translator<'_> {
    pub(super) fn add_compat_warnings(&mut self, config: &MosquittoConfig) {
        for listener in &config.listeners {
            let own = &listener.settings;
            let prefix = own.get("listener_auto_id_prefix");
            if let Some(line) = prefix.filter(|line| line.text.len() > ID_PREFIX_BYTES_MAX) {
                let advice =
                    format!("shorten it to Mosquitto's limit of {ID_PREFIX_BYTES_MAX} bytes");
                self.warn(Some(&line.at), format!("listener_auto_id_prefix: {advice}"));
            }
            if let Some(line) = own.get("certfile")
                && own.integer("enable_proxy_protocol") == Some(2)
            {
                let message = "certfile: Mosquitto rejects it with enable_proxy_protocol 2; Dunlin \
                    expects TLS after the PROXY header, so the proxy must pass TLS through";
                self.warn(Some(&line.at), message);
            }
        }
        let mut sessions = Vec::new();
        for bridge in &config.bridges {
            let session = bridges::session(bridge).client_id;
            if sessions.contains(&session) {
                let message = "another bridge has the same local client ID, which Mosquitto \
                    rejects; give each its own local_clientid";
                self.warn(Some(&bridge.at), format!("connection {}: {message}", bridge.name));
            }
            sessions.push(session);
        }
    }
}
