//! The packets that a reconnecting device sends and expects. Pure.

use anyhow::{Context, Result, ensure};
use mqtt_client::{Ack, Error, Frame, Packet, PacketId, ProtocolVersion, QoS, request};

/// The packets that a reconnecting device still expects after CONNECT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reconnect {
    version: ProtocolVersion,
    filter: String,
    awaits_connack: bool,
    awaits_suback: bool,
    awaits_message: bool,
}

impl Reconnect {
    /// A device that subscribes to `filter` after CONNACK.
    pub(super) const fn new(
        version: ProtocolVersion,
        filter: String,
        awaits_message: bool,
    ) -> Self {
        Self { version, filter, awaits_connack: true, awaits_suback: true, awaits_message }
    }

    /// Whether all expected packets have arrived.
    pub(super) const fn is_done(&self) -> bool {
        !self.awaits_connack && !self.awaits_suback && !self.awaits_message
    }

    /// Handles a packet. The queued message may arrive before or after SUBACK.
    ///
    /// # Errors
    /// A rejection or an unexpected packet.
    pub(super) fn handle(&mut self, frame: Frame<'_>, out: &mut Vec<u8>) -> Result<()> {
        if self.awaits_connack {
            frame.connack()?;
            self.awaits_connack = false;
            let filters = [&self.filter];
            request::subscribe(self.version, PacketId::MIN, &filters, QoS::AtLeastOnce, out)?;
            return Ok(());
        }
        match frame.packet()? {
            Packet::SubAck(ack) if self.awaits_suback => {
                let reason = ack.reason_codes.iter().next().context("SUBACK has no code")?;
                let (filter, code) = (&self.filter, reason.as_u8());
                ensure!(!reason.is_error(), "the broker refused {filter} with code {code:#04x}");
                self.awaits_suback = false;
            }
            Packet::Publish(publish) if self.awaits_message => {
                if let Some(ack) = Ack::for_publish(publish.qos, publish.packet_id) {
                    ack.encode(out);
                }
                self.awaits_message = false;
            }
            other => return Err(Error::unexpected(&other).into()),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONNACK: u8 = 0x20;
    const PUBACK: u8 = 0x40;
    const SUBACK: u8 = 0x90;
    /// A PUBLISH of QoS 1 with Packet Identifier 7.
    const MESSAGE: &[u8] = &[0x32, 5, 0, 1, b't', 0, 7];

    fn hear(device: &mut Reconnect, mut bytes: &[u8]) -> Result<Vec<u8>> {
        let (mut out, frame) = (Vec::new(), Frame::take(&mut bytes, device.version)?.unwrap());
        device.handle(frame, &mut out)?;
        Ok(out)
    }

    #[test]
    fn a_device_subscribes_after_connack_and_is_done_after_suback_and_its_message() {
        let mut device = Reconnect::new(ProtocolVersion::V311, "t".to_owned(), true);
        let subscribe = hear(&mut device, &[CONNACK, 2, 1, 0]).unwrap();
        assert_eq!(subscribe, [0x82, 6, 0, 1, 0, 1, b't', 1]);
        assert_eq!(hear(&mut device, MESSAGE).unwrap(), [PUBACK, 2, 0, 7]);
        assert!(!device.is_done());
        assert!(hear(&mut device, &[SUBACK, 3, 0, 1, 1]).unwrap().is_empty());
        assert!(device.is_done());
        assert!(hear(&mut device, MESSAGE).is_err(), "a second message is not due");
    }

    #[test]
    fn refusals_are_errors_that_name_the_code() {
        let mut device = Reconnect::new(ProtocolVersion::V311, "t".to_owned(), false);
        let error = hear(&mut device, &[CONNACK, 2, 0, 5]).unwrap_err();
        assert!(error.to_string().contains("0x05"), "{error}");
        hear(&mut device, &[CONNACK, 2, 0, 0]).unwrap();
        let error = hear(&mut device, &[SUBACK, 3, 0, 1, 0x80]).unwrap_err();
        assert!(error.to_string().contains("refused t with code 0x80"), "{error}");
    }
}
