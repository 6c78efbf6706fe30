//! Stream replay by individual readers: start points, positions and notifications.

use jiff::Timestamp;
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{Options, Packet, PacketId, QoS, Session, request};

use super::rig::{DURABLE, ROOMY, Reader, cluster, connect, publish, single, table};

const FIRST: &str = "$stream/plant/@first/#";

#[test]
fn every_start_leads_into_live_messages_without_a_gap_or_a_repeat() {
    let broker = single(&table("plant", ROOMY));
    publish(&broker, "plant/a", 0..700);
    let mut scout = Reader::of(&broker, "scout", FIRST);
    scout.expect(0..400);
    let id = scout.read().property("stream-id").unwrap();
    let time = Timestamp::from_microsecond(id as i64).unwrap().to_string();
    let starts = [("first", 0), ("-15m", 0), (&time, 400), (&id.to_string(), 401), ("new", 700)];
    let mut readers = Vec::new();
    for (start, first) in starts {
        for (session, qos) in [(Session::Clean, 0), (Session::Clean, 2), (DURABLE, 1)] {
            let client_id = format!("{start}-{qos}");
            let reader = Reader::connect(&broker, Options::new(&client_id).session(session));
            readers.push((reader.subscribed(&format!("$stream/plant/@{start}/#"), qos), first));
        }
    }
    std::thread::scope(|threads| {
        for (mut reader, first) in readers {
            threads.spawn(move || reader.expect(first..1_000));
        }
        publish(&broker, "plant/a", 700..1_000);
    });
}

#[test]
fn a_filter_selects_among_messages_of_any_qos_and_wrap_makes_their_topics_match_it() {
    let broker = single(&table("plant", ROOMY));
    let mut device = broker.client("device");
    for (topic, payload) in [("plant/a/t", b"0"), ("plant/a/p", b"1"), ("office/a/t", b"2")] {
        device.publish(topic, payload);
    }
    assert_eq!(device.publish_acknowledged("plant/b/t", b"3"), 0);
    for (start, prefix) in [("first", ""), ("first,wrap", "$stream/plant/@first,wrap/")] {
        let mut reader = Reader::of(&broker, start, &format!("$stream/plant/@{start}/+/+/t"));
        for topic in ["plant/a/t", "plant/b/t"] {
            assert_eq!(reader.read().topic, format!("{prefix}{topic}"));
        }
    }
}

#[test]
fn a_durable_session_resumes_on_another_broker_when_its_own_is_killed() {
    let mut brokers = cluster(3, &table("plant", ROOMY));
    publish(&brokers[0], "plant/a", 0..600);
    let options = Options::new("archive").session(DURABLE);
    let mut reader = Reader::connect(&brokers[2], options).subscribed(FIRST, 2);
    reader.expect(0..100);
    brokers[2].process.kill();
    reader.link = connect(&brokers[1], options);
    reader.expect(100..300);
    // Many clients subscribe at every connect.
    reader.link = connect(&brokers[0], options);
    request::subscribe(V5, PacketId::MIN, &[FIRST], QoS::ExactlyOnce, reader.link.output())
        .unwrap();
    reader.expect(300..600);
    publish(&brokers[1], "plant/a", 600..610);
    reader.expect(600..610);
}

#[test]
fn a_refused_subscription_says_why_and_an_expired_orphan_disconnects_its_reader() {
    let limits = "[limits]\norphan_retention_seconds = 1\n";
    let broker = single(&(table("plant", ROOMY) + limits));
    let mut reader = Reader::connect(&broker, Options::new("reader"));
    for (filter, code, word) in [
        ("$stream/plnat/@first/#", 0x83, "plnat"),
        ("$share/g/$stream/plnat/#", 0x83, "plnat"),
        ("$stream/plant/@yesterday/#", 0x8F, "first"),
        ("$stream/plant/@2200-01-01T00:00:00Z/#", 0x8F, "future"),
        ("$stream/plant/@2026-02-30T00:00:00Z/#", 0x8F, "time"),
    ] {
        let answer = reader.subscribe(filter, 1);
        assert!(answer.0 == code && answer.1.contains(word), "{filter}: {answer:?}");
    }
    let mut reader = reader.subscribed(FIRST, 1);
    broker.edit(limits);
    let packet = reader.link.receive().unwrap().packet().unwrap();
    assert!(
        matches!(&packet, Packet::Disconnect(it) if it.reason_code.as_u8() == 0x83),
        "{packet:?}"
    );
}

#[test]
fn a_reader_overtaken_by_retention_gets_the_count_of_missed_messages() {
    const END: u64 = 3_000;
    let broker = single(&table("plant", "retention.bytes = 1048576"));
    publish(&broker, "plant/a", 0..1);
    let readers = [("clean", Session::Clean), ("durable", DURABLE)].map(|(id, session)| {
        let options = Options::new(id).session(session).receive_maximum(20);
        let mut reader = Reader::connect(&broker, options).subscribed(FIRST, 1);
        reader.expect(0..1);
        reader
    });
    publish(&broker, "plant/a", 1..END);
    for mut reader in readers {
        let (mut due, mut is_told) = (1, false);
        while due < END {
            let delivery = reader.read();
            let missed = delivery.property("stream-missed");
            assert_eq!(delivery.number, due + missed.unwrap_or(0));
            (due, is_told) = (delivery.number + 1, is_told || missed.is_some());
        }
        assert!(is_told);
    }
}

/// `mqtt-bench streams` measures the latency.
#[test]
fn stalled_readers_block_no_other_client_and_lose_nothing() {
    const END: u64 = 8_000;
    let broker = single(&table("plant", ROOMY));
    publish(&broker, "plant/a", 0..END);
    let mut listener = Reader::of(&broker, "listener", "plant/a");
    // The stream is larger than a socket's buffers, and than a client's output may grow.
    let mut readers = Vec::from_iter((0..100).map(|n| {
        let reader = Reader::connect(&broker, Options::new(&format!("reader-{n}")));
        let reader = reader.subscribed(FIRST, u8::from(n % 10 > 0));
        publish(&broker, "plant/a", END + n..END + n + 1);
        listener.expect(END + n..END + n + 1);
        reader
    }));
    readers.iter_mut().for_each(|reader| reader.expect(0..100));
    readers[..2].iter_mut().for_each(|reader| reader.expect(100..END + 100));
}
