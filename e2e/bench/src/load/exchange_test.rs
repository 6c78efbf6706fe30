//! Tests of a publisher and a subscriber, connected by a mock broker that copies packets.

use std::cell::RefCell;

use mqtt_client::{Ack, Frame, Packet, PacketId, ProtocolVersion};

use crate::load::{Receiver, Sender, Windows};
use crate::payload_header::Stamp;
use crate::tally::Tally;
use crate::template::{PublishTemplate, qos_of};
use crate::window::Window;

const TOPIC: &str = "bench/load/0";

fn frames(bytes: &[u8]) -> Vec<Frame<'_>> {
    let (mut found, mut unread) = (Vec::new(), bytes);
    while let Some(frame) = Frame::take(&mut unread, ProtocolVersion::V5).unwrap() {
        found.push(frame);
    }
    assert!(unread.is_empty());
    found
}

fn template(qos: u8) -> PublishTemplate {
    PublishTemplate::new(ProtocolVersion::V5, TOPIC, qos_of(qos).unwrap(), 64).unwrap()
}

fn sender(qos: u8, receive_maximum: u16) -> Sender {
    Sender::new(template(qos), 0, receive_maximum)
}

fn windows(size: u32, receivers: u32) -> Windows {
    Windows::from([RefCell::new(Window::new(size, receivers, false))])
}

/// The broker's response to each packet of a publisher or subscriber.
fn answer(to: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    for frame in frames(to) {
        let ack = match frame.packet().unwrap() {
            Packet::Publish(publish) => Ack::for_publish(publish.qos, publish.packet_id),
            _ => frame.ack().unwrap().reply(),
        };
        if let Some(ack) = ack {
            ack.encode(&mut out);
        }
    }
    out
}

#[test]
fn every_qos_goes_through_its_whole_handshake_and_frees_the_window() {
    for qos in 0..=2 {
        let (mut sender, windows) = (sender(qos, 100), windows(4, 1));
        let mut receiver = Receiver::new(template(qos), windows.clone());
        let mut tally = Tally::new().unwrap();
        for round in 0..3 {
            let mut published = Vec::new();
            assert_eq!(sender.fill(&mut windows[0].borrow_mut(), 1_000, &mut published), 4);
            assert_eq!(windows[0].borrow().room(), 0, "QoS {qos}, round {round}");
            let (mut to_publisher, mut to_subscriber) = (answer(&published), published);
            let mut delivered = 0;
            while !to_publisher.is_empty() || !to_subscriber.is_empty() {
                let mut out = Vec::new();
                for frame in frames(&to_publisher) {
                    sender.handle(frame, &mut out).unwrap();
                }
                to_publisher = answer(&out);
                out.clear();
                for frame in frames(&to_subscriber) {
                    delivered += receiver.handle(frame, Some(5_000), &mut tally, &mut out).unwrap();
                }
                to_subscriber = answer(&out);
            }
            assert_eq!((delivered, sender.unacknowledged()), (4, 0), "QoS {qos}");
            assert_eq!(windows[0].borrow().room(), 4, "QoS {qos}");
        }
        assert!((tally.latency().p50 - 4.0).abs() < 0.1, "{:?}", tally.latency());
        assert_eq!(tally.duplicates + tally.foreign + windows[0].borrow().lost(), 0);
    }
}

#[test]
fn a_publisher_respects_the_brokers_receive_maximum() {
    let mut out = Vec::new();
    let mut window = Window::new(100, 1, false);
    assert_eq!(sender(1, 20).fill(&mut window, 0, &mut out), 20);
    let mut window = Window::new(100, 1, false);
    assert_eq!(sender(0, 20).fill(&mut window, 0, &mut out), 100);
}

#[test]
fn a_refused_message_and_a_disconnect_are_errors_that_name_the_reason() {
    let mut sender = sender(1, 20);
    let (mut out, mut window) = (Vec::new(), Window::new(1, 1, false));
    sender.fill(&mut window, 0, &mut out);
    let refused = frames(&[0x40, 3, 0, 1, 0x87])[0];
    let error = sender.handle(refused, &mut out).unwrap_err();
    assert!(error.to_string().contains("0x87"), "{error}");
    let mut receiver = Receiver::new(template(0), windows(1, 1));
    let closed = frames(&[0xE0, 1, 0x8E])[0];
    let mut tally = Tally::new().unwrap();
    let error = receiver.handle(closed, None, &mut tally, &mut out).unwrap_err();
    assert!(error.to_string().contains("0x8e"), "{error}");
}

#[test]
fn losses_duplicates_and_foreign_messages_are_distinguished() {
    let windows = windows(10, 1);
    // The messages have another QoS than the template, so they go through the decoder.
    let mut receiver = Receiver::new(template(1), windows.clone());
    let (mut tally, mut out) = (Tally::new().unwrap(), Vec::new());
    for _ in 0..5 {
        windows[0].borrow_mut().send(0);
    }
    let mut deliver = |sequence, publisher| {
        let mut bytes = Vec::new();
        template(0).append(PacketId::MIN, Stamp { sent_nanos: 0, sequence, publisher }, &mut bytes);
        receiver.handle(frames(&bytes)[0], None, &mut tally, &mut out).unwrap()
    };
    assert_eq!(deliver(0, 0), 1);
    assert_eq!(deliver(0, 0), 0);
    assert_eq!(deliver(3, 0), 1);
    assert_eq!(deliver(4, 1), 0);
    let short = frames(&[0x30, 6, 0, 1, b'a', 0, 1, 2])[0];
    assert_eq!(receiver.handle(short, None, &mut tally, &mut out).unwrap(), 0);
    assert_eq!((tally.duplicates, tally.foreign, windows[0].borrow().lost()), (1, 2, 2));
    assert_eq!(windows[0].borrow().in_flight(), 1);
}
