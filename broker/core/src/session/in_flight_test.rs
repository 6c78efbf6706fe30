//! Tests for the in-flight window, including an exactly-once property test.

use std::sync::Arc;

use proptest::prelude::*;

use super::Since;
use super::delivery::Delivery;
use super::in_flight::{AckError, InFlight, Resend};
use crate::codec::packet::{Publish, PublishProperties};
use crate::router::Message;
use crate::types::{Millis, PacketId, QoS};

fn delivery(qos: QoS) -> Delivery {
    let publish = Publish {
        dup: false,
        qos,
        retain: false,
        topic: "t",
        packet_id: None,
        properties: PublishProperties::default(),
        payload: b"x",
    };
    let message = Arc::new(Message::new(&publish, Millis::NEVER).unwrap());
    Delivery::new(message, qos, false)
}

fn id(value: u16) -> PacketId {
    PacketId::new(value).unwrap()
}

fn push(window: &mut InFlight, qos: QoS) -> PacketId {
    window.push(qos, Some(delivery(qos)), Since::UNKNOWN)
}

fn resend_all(window: &mut InFlight) -> Vec<String> {
    let mut sent = Vec::new();
    while let Some(resend) = window.next_resend(u16::MAX, |_| Some(false)) {
        sent.push(match resend {
            Resend::Publish(id, _) => format!("publish {id}"),
            Resend::PubRel(id) => format!("pubrel {id}"),
        });
    }
    sent
}

#[test]
fn packet_ids_wrap_around_without_reusing_one_in_flight() {
    let mut window = InFlight::default();
    assert_eq!(push(&mut window, QoS::AtLeastOnce), id(1));
    for value in 2..=65_535 {
        assert!(window.can_send(u16::MAX));
        assert_eq!(push(&mut window, QoS::AtLeastOnce), id(value));
        window.on_puback(id(value)).unwrap();
    }
    assert!(!window.can_send(u16::MAX), "1 is still in use");
    window.on_puback(id(1)).unwrap();
    assert!(window.can_send(u16::MAX));
    assert_eq!(push(&mut window, QoS::AtLeastOnce), id(1));
}

#[test]
fn a_rewound_window_resends_pending_packets_in_order() {
    let mut window = InFlight::default();
    for qos in [QoS::AtLeastOnce, QoS::ExactlyOnce, QoS::ExactlyOnce, QoS::AtLeastOnce] {
        push(&mut window, qos);
    }
    window.on_pubrec(id(2)).unwrap();
    window.on_puback(id(4)).unwrap();
    window.rewind();
    assert!(!window.can_send(u16::MAX), "older ones first");
    assert_eq!(resend_all(&mut window), ["publish 1", "pubrel 2", "publish 3"]);
    assert!(window.can_send(4) && !window.can_send(3));
}

#[test]
fn a_window_restored_from_its_state_keeps_the_gaps_of_acknowledged_packet_ids() {
    let mut window = InFlight::default();
    for _ in 1..=5 {
        push(&mut window, QoS::AtLeastOnce);
    }
    window.on_puback(id(2)).unwrap();
    window.on_puback(id(4)).unwrap();
    let (state, next) = window.into_state();
    let mut window = InFlight::from_state(state, next);
    assert_eq!(resend_all(&mut window), ["publish 1", "publish 3", "publish 5"]);
    assert_eq!(window.on_puback(id(5)), Ok(()));
    assert_eq!(window.on_puback(id(4)), Err(AckError::UnknownPacketId));
    assert_eq!(window.on_puback(id(3)), Ok(()));
    assert_eq!(push(&mut window, QoS::ExactlyOnce), id(6));
    assert_eq!(window.on_puback(id(6)), Err(AckError::WrongKind));
    assert_eq!(window.on_pubcomp(id(6)), Err(AckError::WrongKind));
}

#[test]
fn a_withdrawn_message_leaves_no_trace() {
    let mut window = InFlight::default();
    let first = push(&mut window, QoS::AtLeastOnce);
    let second = push(&mut window, QoS::AtLeastOnce);
    window.remove_unsent(second);
    assert_eq!(push(&mut window, QoS::AtLeastOnce), second);
    window.remove_unsent(first);
    assert!(window.can_send(2) && !window.can_send(1));
    assert_eq!(window.on_puback(first), Err(AckError::UnknownPacketId));
}

#[derive(Debug, Clone)]
enum Step {
    Push(bool),
    PubAck(u16),
    PubRec(u16),
    PubComp(u16),
    Refuse(u16),
    Reconnect,
    Resend,
    Move,
    WithdrawLast,
}

fn step() -> impl Strategy<Value = Step> {
    let id = 1..12u16;
    prop_oneof![
        3 => any::<bool>().prop_map(Step::Push),
        2 => id.clone().prop_map(Step::PubAck),
        2 => id.clone().prop_map(Step::PubRec),
        2 => id.clone().prop_map(Step::PubComp),
        1 => id.prop_map(Step::Refuse),
        1 => Just(Step::Reconnect),
        2 => Just(Step::Resend),
        1 => Just(Step::Move),
        1 => Just(Step::WithdrawLast),
    ]
}

/// What the window should hold: identifier, QoS 2 or not, received or not.
type Model = Vec<(u16, bool, bool)>;

fn settle(
    model: &mut Model,
    id: u16,
    is_right: impl Fn(bool, bool) -> bool,
) -> Result<(), AckError> {
    match model.iter().position(|entry| entry.0 == id) {
        None => Err(AckError::UnknownPacketId),
        Some(at) if is_right(model[at].1, model[at].2) => {
            model.remove(at);
            Ok(())
        }
        Some(_) => Err(AckError::WrongKind),
    }
}

proptest! {
    #[test]
    fn the_window_agrees_with_a_plain_list(steps in prop::collection::vec(step(), 0..80)) {
        let (mut window, mut model, mut last) = (InFlight::default(), Model::new(), None);
        for step in steps {
            match step {
                Step::Push(is_qos2) if window.can_send(8) => {
                    let qos = if is_qos2 { QoS::ExactlyOnce } else { QoS::AtLeastOnce };
                    let id = push(&mut window, qos).get();
                    prop_assert!(model.iter().all(|entry| entry.0 != id));
                    model.push((id, is_qos2, false));
                    last = Some(id);
                    continue;
                }
                Step::Push(_) => {}
                Step::PubAck(n) => prop_assert_eq!(
                    window.on_puback(id(n)),
                    settle(&mut model, n, |is_qos2, _| !is_qos2)
                ),
                Step::PubComp(n) => prop_assert_eq!(
                    window.on_pubcomp(id(n)),
                    settle(&mut model, n, |is_qos2, received| is_qos2 && received)
                ),
                Step::Refuse(n) => prop_assert_eq!(
                    window.on_pubrec_error(id(n)),
                    settle(&mut model, n, |is_qos2, received| is_qos2 && !received)
                ),
                Step::PubRec(n) => {
                    let expected = match model.iter_mut().find(|entry| entry.0 == n) {
                        None => Err(AckError::UnknownPacketId),
                        Some(entry) if entry.1 => { entry.2 = true; Ok(()) }
                        Some(_) => Err(AckError::WrongKind),
                    };
                    prop_assert_eq!(window.on_pubrec(id(n)), expected);
                }
                Step::Reconnect => window.rewind(),
                Step::Resend => drop(window.next_resend(8, |_| Some(false))),
                Step::Move => {
                    let (state, next) = std::mem::take(&mut window).into_state();
                    window = InFlight::from_state(state, next);
                }
                Step::WithdrawLast => {
                    if let Some(n) = last {
                        window.remove_unsent(id(n));
                        model.retain(|entry| entry.0 != n);
                    }
                }
            }
            last = None;
        }
        window.rewind();
        let expected: Vec<_> = model
            .iter()
            .map(|(id, _, received)| format!("{} {id}", if *received { "pubrel" } else { "publish" }))
            .collect();
        prop_assert_eq!(resend_all(&mut window), expected);
    }
}
