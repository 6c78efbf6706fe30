//! Tests for the QoS 1 and 2 flows.

use mqtt_client::AckKind::{PubAck, PubComp, PubRec, PubRel};
use mqtt_client::QoS::{AtLeastOnce, ExactlyOnce};
use mqtt_client::{Ack, Error, InFlight, InFlightMessages, Inbox, Outcome, ReasonCode};

use crate::id;

#[test]
fn a_message_of_qos_2_is_accepted_once_and_stays_until_pubcomp() {
    let mut outbox = InFlightMessages::default();
    let packet_id = outbox.push(ExactlyOnce, "a").unwrap();
    let ack = |kind| Ack::new(kind, packet_id);
    assert_eq!(outbox.acknowledge(ack(PubAck)), Outcome::Mismatched);
    assert_eq!(outbox.acknowledge(ack(PubComp)), Outcome::Mismatched);
    assert_eq!(outbox.acknowledge(ack(PubRec)), Outcome::Accepted("a"));
    assert_eq!(outbox.acknowledge(ack(PubRec)), Outcome::Stale);
    assert_eq!(ack(PubRec).reply(), Some(ack(PubRel)));
    let unknown = Ack { reason: ReasonCode::PacketIdentifierNotFound, ..ack(PubComp) };
    assert_eq!(outbox.acknowledge(unknown), Outcome::Completed("a"));
    assert_eq!(outbox.acknowledge(unknown), Outcome::Stale);
}

#[test]
fn a_refusal_ends_the_exchange() {
    for (qos, kind) in [(AtLeastOnce, PubAck), (ExactlyOnce, PubRec)] {
        let mut outbox = InFlightMessages::default();
        let packet_id = outbox.push(qos, "a").unwrap();
        let refusal = Ack { kind, packet_id, reason: ReasonCode::NotAuthorized };
        assert_eq!(outbox.acknowledge(refusal), Outcome::Refused("a"));
        assert_eq!((refusal.reply(), outbox.len()), (None, 0));
    }
}

#[test]
fn a_new_connection_repeats_pubrel_only_for_received_messages() {
    let mut outbox = InFlightMessages::default();
    for qos in [ExactlyOnce, AtLeastOnce, ExactlyOnce] {
        outbox.push(qos, ()).unwrap();
    }
    outbox.acknowledge(Ack::new(PubRec, id(1)));
    let releases: Vec<_> = outbox.iter().map(InFlight::release).collect();
    assert_eq!(releases, [Some(Ack::new(PubRel, id(1))), None, None]);
}

#[test]
fn identifiers_wrap_around_and_skip_those_in_use() {
    let mut outbox = InFlightMessages::with_packet_ids(3);
    for number in 1..=3 {
        assert_eq!(outbox.push(AtLeastOnce, number).unwrap(), id(number));
    }
    assert!(matches!(outbox.push(AtLeastOnce, 4), Err(Error::OutboxFull)));
    assert_eq!(outbox.acknowledge(Ack::new(PubAck, id(2))), Outcome::Accepted(2));
    assert_eq!(outbox.push(AtLeastOnce, 4).unwrap(), id(2));
}

#[test]
fn a_qos_2_packet_id_marks_duplicates_until_pubrel() {
    let (mut inbox, packet_id) = (Inbox::default(), Some(id(7)));
    assert!(inbox.receive(AtLeastOnce, packet_id));
    assert!(inbox.receive(ExactlyOnce, packet_id));
    assert!(!inbox.receive(ExactlyOnce, packet_id));
    assert_eq!(inbox.release(id(7)), Ack::new(PubComp, id(7)));
    assert!(inbox.receive(ExactlyOnce, packet_id));
    inbox.clear();
    assert!(inbox.receive(ExactlyOnce, packet_id));
}
