//! Server redirection. Spec: MQTT 5.0 section 4.11.

use std::sync::Arc;

use super::reason::Fault;
use super::{Engine, EngineConfig};
use crate::codec::ReasonCode;
use crate::codec::packet::Packet;
use crate::connection::ConnectionSlot;

/// Where clients are redirected to.
#[derive(Debug, Default)]
pub(super) struct Redirect {
    /// The Server Reference that clients get during a drain.
    drain_reference: Option<Arc<str>>,
}

impl Redirect {
    fn server_reference<'a>(&'a self, config: &'a EngineConfig) -> Option<&'a Arc<str>> {
        self.drain_reference.as_ref().or(config.redirect.server_reference.as_ref())
    }

    /// The redirect reason code if a Server Reference is set, or else `otherwise`.
    pub(super) fn code_or(&self, config: &EngineConfig, otherwise: ReasonCode) -> ReasonCode {
        self.server_reference(config).map_or(otherwise, |_| ReasonCode::UseAnotherServer)
    }
}

impl Engine {
    /// Overrides the configured Server Reference during a drain. `None` clears the override.
    pub fn set_drain_reference(&mut self, reference: Option<Arc<str>>) {
        self.redirect.drain_reference = reference;
    }

    /// Sends a final CONNACK or DISCONNECT, with the Server Reference for a redirect. The reference
    /// takes priority over the Reason String if both do not fit.
    pub(super) fn send_final(&mut self, slot: ConnectionSlot, packet: Packet<'_>, fault: &Fault) {
        let reference = self.redirect.server_reference(&self.config).cloned();
        let reference = reference.filter(|_| fault.reason_code() == ReasonCode::UseAnotherServer);
        if let Some(reference) = reference {
            let packet = with_server_reference(packet, &reference);
            if self.outputs().send(slot, &packet) {
                return;
            }
        }
        self.outputs().send_fault(slot, packet, fault);
    }
}

fn with_server_reference<'a>(packet: Packet<'a>, reference: &'a str) -> Packet<'a> {
    let mut packet = packet;
    match &mut packet {
        Packet::ConnAck(packet) => packet.properties.server_reference = Some(reference),
        Packet::Disconnect(packet) => packet.server_reference = Some(reference),
        _ => {}
    }
    packet
}
