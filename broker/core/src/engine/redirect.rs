//! Server redirection. Spec: MQTT 5.0 section 4.11.

use std::sync::Arc;

use super::Engine;
use super::reason::Fault;
use crate::codec::ReasonCode;
use crate::codec::packet::Packet;
use crate::connection::ConnectionSlot;

impl Engine {
    /// Overrides the configured Server Reference during a drain. `None` clears the override.
    pub fn set_drain_reference(&mut self, reference: Option<Arc<str>>) {
        self.drain_reference = reference;
    }

    fn server_reference(&self) -> Option<&Arc<str>> {
        self.drain_reference.as_ref().or(self.config.redirect.server_reference.as_ref())
    }

    /// The redirect reason code if a Server Reference is set, or else `otherwise`.
    pub(super) fn redirect_code_or(&self, otherwise: ReasonCode) -> ReasonCode {
        match self.server_reference() {
            Some(_) => ReasonCode::UseAnotherServer,
            None => otherwise,
        }
    }

    /// Sends a final CONNACK or DISCONNECT, with the Server Reference for a redirect. The reference
    /// takes priority over the Reason String if both do not fit.
    pub(super) fn send_final(&mut self, slot: ConnectionSlot, packet: Packet<'_>, fault: &Fault) {
        let reference = self.server_reference().cloned();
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
