//! The generator's templates, checked against the codec.

use mqtt_bench::payload_header::Stamp;
use mqtt_bench::template::{Delivery, PublishTemplate};
use mqtt_client::ProtocolVersion::{self, V5, V311};
use mqtt_client::{Frame, Packet, PacketId, QoS};

fn decoded(mut bytes: &[u8], version: ProtocolVersion) -> Option<Delivery<'_>> {
    let frame = Frame::take(&mut bytes, version).ok()??;
    let Packet::Publish(publish) = frame.packet().ok()? else { return None };
    Some(Delivery { qos: publish.qos, packet_id: publish.packet_id, payload: publish.payload })
}

#[test]
fn a_template_writes_and_recognizes_messages_as_the_codec_reads_them() {
    let stamp = Stamp { sent_nanos: 1, sequence: 2, publisher: 3 };
    let id = PacketId::new(256).unwrap();
    for (version, size) in [(V311, 20), (V311, 200), (V5, 20), (V5, 200)] {
        for qos in [QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce] {
            let template = PublishTemplate::new(version, "a/b", qos, size).unwrap();
            let mut bytes = Vec::new();
            template.append(id, stamp, &mut bytes);
            let message = decoded(&bytes, version).unwrap();
            assert_eq!(message.packet_id, (qos != QoS::AtMostOnce).then_some(id));
            assert_eq!((Stamp::read(message.payload), message.payload.len()), (Some(stamp), size));
            assert_eq!(template.recognize(&bytes), Some(message));
            for bit in 0..8 * bytes.len() {
                let mut changed = bytes.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                let found = template.recognize(&changed);
                assert!(found.is_none() || found == decoded(&changed, version), "bit {bit}");
            }
        }
    }
}
