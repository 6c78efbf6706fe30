//! Relay tests under virtual time, with responses that are hard to provoke in real brokers.

use broker_config::{BridgeSpec, BridgeTopic, Direction};
use broker_core::codec::UserProperties;
use broker_core::codec::packet::Publish;
use broker_core::feed::{FeedError, Publication, PublishOutcome, Stamp};
use mqtt_client::ProtocolVersion::V5;

mod profiles;

use super::*;
use crate::{DIRECT, Status};

struct Rig<'a> {
    relay: Relay<'a>,
    now: Millis,
    out: Vec<u8>,
}

fn spec(filter: &str, local: &str, remote: &str) -> BridgeSpec {
    let topic = BridgeTopic {
        direction: Direction::Both,
        filter: filter.into(),
        qos: 2,
        local_prefix: local.into(),
        remote_prefix: remote.into(),
    };
    BridgeSpec { topics: vec![topic], notifications: Notifications::Off, ..BridgeSpec::default() }
}

fn dead_letter(original: &Queued, action: &str, _: &broker_redact::Sensitive) -> Vec<Publication> {
    let Queued { stamp, message, .. } = original.clone();
    vec![Publication { feed: Some(action.into()), stamp, message }]
}

/// Runs a test on a relay that has resumed an earlier run's session. Its next identifier is 2.
fn connected(test: impl FnOnce(&mut Rig<'_>)) {
    connected_by(&spec("#", "here/", "there/"), test);
}

fn connected_by(spec: &BridgeSpec, test: impl FnOnce(&mut Rig<'_>)) {
    let (status, now) = (&Status::default(), Millis(1000));
    let bridge = Bridge {
        spec,
        host: "h",
        feed: "f",
        site: 1,
        status,
        now: &|| now,
        dead_letter: &dead_letter,
    };
    let mut rig = Rig { relay: Relay::new(now, bridge), now, out: Vec::new() };
    rig.reconnect(true);
    rig.grant(2);
    test(&mut rig);
}

impl Rig<'_> {
    fn reconnect(&mut self, session_present: bool) {
        self.relay.on_disconnected(self.now, None);
        self.out.clear();
        self.relay
            .on_connected(self.now, RemoteBroker { site: 2, session_present, ..self.relay.remote });
        self.relay.mark_read_until(self.now);
    }

    fn grant(&mut self, code: u8) {
        self.relay.write_packets(self.now, &mut self.out).unwrap();
        let out = std::mem::take(&mut self.out);
        let &[0x82, _, high, low, ..] = out.strip_prefix(&request::PINGREQ).unwrap_or(&out) else {
            panic!("no SUBSCRIBE: {out:?}")
        };
        self.hear(&[0x90, 4, high, low, 0, code]);
    }

    fn hear(&mut self, mut bytes: &[u8]) {
        while let Some(frame) = Frame::take(&mut bytes, V5).unwrap() {
            self.relay.handle_packet(self.now, frame, &mut self.out).unwrap();
        }
    }

    fn hear_publish(&mut self, id: u16, qos: QoS, dup: bool) {
        let mut bytes = Vec::new();
        Publish { packet_id: PacketId::new(id), dup, ..plain_publish("there/a", b"", qos, false) }
            .encode(V5, &mut bytes)
            .unwrap();
        self.hear(&bytes);
    }

    /// Queues a message that expires after ten seconds.
    fn queue(&mut self, number: u64, topic: &str, qos: QoS, note: Option<&str>) {
        let stamp = Stamp { note: note.map(Into::into), ..Stamp::of(self.now, "", None) };
        self.take(number, plain_publish(topic, b"", qos, false), stamp);
    }

    fn take(&mut self, number: u64, publish: Publish<'_>, stamp: Stamp) {
        let message = Message::new(&publish, self.now.plus(10_000)).unwrap();
        self.relay.enqueue(self.now, vec![Queued { number, stamp, message }], None);
    }

    fn written(&mut self) -> Vec<String> {
        self.relay.write_packets(self.now, &mut self.out).unwrap();
        let mut unread = &std::mem::take(&mut self.out)[..];
        let frames = std::iter::from_fn(|| Frame::take(&mut unread, V5).unwrap());
        frames
            .map(|frame| match (frame.packet(), frame.ack()) {
                (Ok(Packet::Publish(publish)), _) => publish.topic.to_owned(),
                (_, Ok(ack)) => format!("{:?} {}", ack.kind, ack.packet_id.get()),
                _ => format!("{:x}", frame.bytes()[0]),
            })
            .collect()
    }

    /// Answers the next batch. Returns its topics, and the actions of its dead letters.
    fn commit(&mut self, outcome: Result<PublishOutcome, FeedError>) -> Vec<String> {
        let batch = self.relay.next_batch(self.now).unwrap();
        self.relay.on_published(self.now, outcome.map(|answer| vec![answer; batch.len()]));
        self.now = self.now.plus(RETRY_MILLISECONDS);
        batch.into_iter().map(|one| one.feed.unwrap_or(one.message.topic().into())).collect()
    }
}

#[test]
fn an_incoming_message_is_acknowledged_only_after_it_is_persisted() {
    connected(|rig| {
        rig.hear_publish(7, QoS::AtLeastOnce, false);
        assert_eq!(rig.commit(Err(FeedError::DiskFull)), ["here/a"]);
        assert!(rig.written().is_empty());
        assert!(rig.relay.report().error.unwrap().contains("disk"));
        assert_eq!(rig.commit(Ok(PublishOutcome::Yes)), ["here/a"]);
        assert_eq!(rig.written(), ["PubAck 7"]);
        assert_eq!(rig.relay.report().error, None);
    });
}

#[test]
fn a_repeated_message_of_qos_2_waits_for_its_first_copy() {
    connected(|rig| {
        rig.hear_publish(7, QoS::ExactlyOnce, false);
        rig.reconnect(true);
        rig.hear_publish(7, QoS::ExactlyOnce, true);
        assert!(rig.written().is_empty());
        assert_eq!(rig.commit(Ok(PublishOutcome::Yes)), ["here/a"]);
        assert_eq!(rig.written(), ["PubRec 7"]);
    });
}

#[test]
fn a_refused_message_leaves_the_feed_only_when_its_dead_letter_is_stored() {
    connected(|rig| {
        rig.queue(1, "here/a", QoS::AtLeastOnce, None);
        assert_eq!(rig.written(), ["there/a"]);
        rig.hear(&[0x40, 3, 0, 2, 0x99]);
        for (answer, settled) in [(PublishOutcome::NoFeed, &[][..]), (PublishOutcome::Yes, &[1])] {
            assert_eq!(rig.commit(Ok(answer)), [OUT]);
            rig.written();
            assert_eq!(rig.relay.settled, settled);
        }
    });
}

/// Simulates a remote broker that acknowledges topics matching `takes`, and otherwise disconnects
/// or rejects. Returns the accepted topics.
fn remote_broker(rig: &mut Rig<'_>, closes: bool, takes: impl Fn(&str) -> bool) -> Vec<String> {
    let mut taken = Vec::new();
    for _ in 0..100 {
        rig.now = rig.now.plus(RETRY_MILLISECONDS / 5);
        rig.relay.write_packets(rig.now, &mut rig.out).unwrap();
        let mut unread = &std::mem::take(&mut rig.out)[..];
        while let Some(frame) = Frame::take(&mut unread, V5).unwrap() {
            let Ok(Packet::Publish(publish)) = frame.packet() else { continue };
            let ([high, low], is_taken) =
                (publish.packet_id.unwrap().get().to_be_bytes(), takes(publish.topic));
            if closes && !is_taken {
                rig.relay.on_disconnected(rig.now, Some(&LinkError::Stuck));
                rig.reconnect(true);
                break;
            }
            taken.extend(is_taken.then(|| publish.topic.to_owned()));
            rig.hear(&[0x40, 3, high, low, if is_taken { 0 } else { 0x87 }]);
        }
    }
    taken
}

fn queue_all(rig: &mut Rig<'_>, levels: &[&str]) {
    let message = |level| {
        Message::new(
            &plain_publish(&format!("here/{level}"), b"", QoS::AtLeastOnce, false),
            Millis::NEVER,
        )
    };
    let queued = |(number, level)| Queued {
        number,
        stamp: Stamp::default(),
        message: message(level).unwrap(),
    };
    rig.relay.enqueue(rig.now, (1..).zip(levels).map(queued).collect(), None);
}

#[test]
fn messages_stay_queued_while_the_remote_broker_accepts_none() {
    for closes in [true, false] {
        connected(|rig| {
            queue_all(rig, &["a", "b", "c"]);
            assert!(remote_broker(rig, closes, |_| false).is_empty());
            assert!(rig.relay.next_batch(rig.now).is_none());
            assert_eq!(remote_broker(rig, closes, |_| true), ["there/a", "there/b", "there/c"]);
        });
    }
}

#[test]
fn messages_that_the_remote_broker_always_rejects_do_not_block_later_ones() {
    for closes in [true, false] {
        connected(|rig| {
            queue_all(rig, &["bad", "bad", "bad", "bad", "a", "b"]);
            assert_eq!(
                remote_broker(rig, closes, |topic| topic != "there/bad"),
                ["there/a", "there/b"]
            );
            assert_eq!(rig.commit(Ok(PublishOutcome::Yes)), [OUT; 4]);
        });
    }
}

#[test]
fn a_state_notification_is_no_evidence_that_the_remote_broker_accepts_messages() {
    let spec = BridgeSpec { notifications: Notifications::Both, ..spec("#", "here/", "there/") };
    connected_by(&spec, |rig| {
        queue_all(rig, &["bad"]);
        remote_broker(rig, true, |topic| topic != "there/bad");
        rig.queue(2, "here/good", QoS::AtLeastOnce, None);
        assert!(
            remote_broker(rig, true, |topic| topic != "there/bad").contains(&"there/good".into())
        );
    });
}

#[test]
fn forbidden_messages_that_fill_the_outbox_are_removed_to_free_space() {
    connected(|rig| {
        queue_all(rig, &["bad"; remote_limits::WINDOW_MAX as usize]);
        assert_eq!(rig.relay.outbox.read_capacity(), None);
        for _ in 0..12 {
            remote_broker(rig, false, |_| false);
        }
        assert!(rig.relay.outbox.read_capacity().is_some());
    });
}

#[test]
fn messages_beyond_a_quota_are_repeated_in_order_after_a_pause() {
    connected(|rig| {
        rig.queue(1, "here/a", QoS::AtLeastOnce, None);
        rig.queue(2, "here/b", QoS::AtLeastOnce, None);
        assert_eq!(rig.written(), ["there/a", "there/b"]);
        rig.hear(&[0x40, 3, 0, 2, 0x97, 0x40, 3, 0, 3, 0x97]);
        assert!(rig.written().is_empty());
        rig.now = rig.relay.next_deadline(rig.now).unwrap();
        assert_eq!(rig.written(), ["there/a"]);
        rig.hear(&[0x40, 2, 0, 4]);
        assert_eq!(rig.written(), ["there/b"]);
        assert_eq!(rig.relay.settled, [1]);
    });
}

#[test]
fn qos_2_frees_old_identifiers_first_and_starts_again_if_the_session_is_lost() {
    connected(|rig| {
        rig.queue(1, "here/a", QoS::ExactlyOnce, None);
        for release in rig.written() {
            let id: u16 = release.strip_prefix("PubRel ").unwrap().parse().unwrap();
            assert!(rig.written().is_empty());
            rig.hear(&[[0x70, 2], id.to_be_bytes()].concat());
        }
        assert_eq!(rig.written(), ["there/a"]);
        rig.hear(&[0x50, 2, 0, 2]);
        rig.reconnect(true);
        assert_eq!(rig.written(), ["PubRel 2"]);
        rig.reconnect(false);
        rig.grant(2);
        assert_eq!(rig.written(), ["there/a"]);
        assert!(rig.relay.settled.is_empty());
    });
}

#[test]
fn qos_2_also_frees_the_identifier_that_qos_1_was_using() {
    connected(|rig| {
        rig.queue(1, "here/a", QoS::AtLeastOnce, None);
        rig.queue(2, "here/b", QoS::ExactlyOnce, None);
        assert_eq!(rig.written(), ["there/a"]);
        rig.hear(&[0x40, 2, 0, 2]);
        assert!(rig.written().contains(&"PubRel 2".to_owned()));
    });
}

#[test]
fn a_dunlin_cluster_without_a_quorum_makes_no_dead_letters() {
    connected(|rig| {
        rig.relay.remote.is_dunlin = true;
        rig.queue(1, "here/a", QoS::AtLeastOnce, None);
        for id in 2..10 {
            assert_eq!(rig.written(), ["there/a"]);
            rig.hear(&[0x40, 3, 0, id, 0x83]);
            rig.now = rig.now.plus(RETRY_MILLISECONDS);
        }
        assert!(rig.relay.next_batch(rig.now).is_none());
    });
}

#[test]
fn feed_metadata_selects_the_direction_and_expired_messages_are_counted() {
    connected(|rig| {
        rig.queue(1, "here/old", QoS::AtMostOnce, None);
        rig.now = rig.now.plus(10_001);
        rig.queue(2, "as/given", QoS::AtMostOnce, Some(DIRECT));
        rig.queue(3, "here/b", QoS::AtMostOnce, Some(OUT));
        rig.queue(4, "there/c", QoS::AtMostOnce, Some(IN));
        assert_eq!(rig.commit(Ok(PublishOutcome::Yes)), ["here/c"]);
        assert_eq!(rig.written(), ["as/given", "there/b"]);
        assert_eq!((rig.relay.settled.len(), rig.relay.report().skipped), (4, 1));
    });
}

#[test]
fn a_refused_subscription_is_reported_and_retried() {
    connected(|rig| {
        rig.reconnect(false);
        rig.grant(0x87);
        assert!(rig.relay.report().error.unwrap().contains("there/#"));
        rig.now = rig.now.plus_seconds(60);
        rig.grant(2);
        assert_eq!(rig.relay.report().error, None);
    });
}

#[test]
fn an_unanswered_ping_ends_the_connection() {
    connected(|rig| {
        rig.now = rig.relay.next_deadline(rig.now).unwrap();
        assert_eq!(rig.written(), ["c0"]);
        assert!(matches!(
            rig.relay.write_packets(rig.now.plus_seconds(60), &mut rig.out),
            Err(LinkError::Silent)
        ));
    });
}

#[test]
fn topic_prefixes_are_remapped() {
    for (filter, local, remote, topic, expected) in [
        ("+/t", "l/", "r/", "r/a/t", Some("l/a/t")),
        ("+/t", "l/", "r/", "r/a/u", None),
        ("#", "l/", "r/", "r", Some("l")),
        ("", "one", "other", "other", Some("one")),
        ("#", "l/", "$share/g/r/", "r/a", Some("l/a")),
    ] {
        let mapped = Mappings::incoming(&spec(filter, local, remote)).map(topic);
        assert_eq!(mapped.map(|(topic, _)| topic).as_deref(), expected);
    }
}

#[test]
fn loop_detection_stops_at_a_visited_broker_or_the_hop_limit_unless_the_payload_changed() {
    let cross = |path: &str, payload: &[u8], from, to| {
        let pairs = [("dunlin-path", path)];
        let mut publish = plain_publish("a", payload, QoS::AtMostOnce, false);
        publish.properties.user_properties = UserProperties::from_pairs(&pairs);
        loop_detection::extend_path(&publish, from, to)
    };
    let path =
        (0..8).fold(String::new(), |path, at| cross(&path, b"ask", at, at + 1).ok().unwrap());
    assert!(matches!(cross(&path, b"ask", 8, 0), Err(NotForwarded::Skip)));
    assert!(matches!(cross(&path, b"ask", 8, 9), Err(NotForwarded::Refuse(_))));
    assert!(cross(&path, b"answer", 8, 0).is_ok());
}

#[test]
fn equal_messages_in_a_pair_or_a_chain_are_not_treated_as_a_loop() {
    use loop_detection::Crossing::{In, Original, Through};
    for (first, repeated) in [(Original, Original), (Original, In), (Through, Through)] {
        let (mut rings, publish) =
            (LoopDetector::default(), plain_publish("a", b"on", QoS::AtMostOnce, false));
        for passage in [first].into_iter().chain([repeated; 100]) {
            assert!(rings.check_crossing(Millis(0), &publish, passage).is_ok());
        }
    }
}

#[test]
fn the_profiles_limit_the_window_and_the_rate() {
    use broker_config::BridgeProfile::{AwsIotCore, AzureIotHub};
    for (profile, window, gaps) in [(AwsIotCore, 100, [10, 250]), (AzureIotHub, 16, [10, 10])] {
        let limits =
            Limits::before_connack(&broker_config::BridgeRemote { profile, ..Default::default() });
        assert_eq!(limits.in_flight_max(limits.cap_qos(2)), window);
        assert_eq!([1, 128_000].map(|bytes| remote_limits::publish_gap_ms(profile, bytes)), gaps);
    }
}

#[test]
fn a_message_on_the_hubs_own_topic_keeps_its_properties() {
    let events = "devices/plant/messages/events/";
    for (rest, expected) in [
        ("$.ct=application%2Fjson", "$.ct=application%2Fjson&%24.mid=7"),
        ("a=1&%24.mid=own", "a=1&%24.mid=own"),
        ("line", "topic=line&%24.mid=7"),
    ] {
        let topic = format!("{events}{rest}");
        let sent = remote_limits::azure_topic(
            "plant",
            &plain_publish(&topic, b"", QoS::AtLeastOnce, false),
            Some(7),
        );
        assert_eq!(sent, format!("{events}{expected}"));
    }
}

#[test]
fn a_ping_and_an_unknown_pubrec_get_the_same_responses_as_from_mosquitto() {
    connected(|rig| {
        rig.hear(&[0xC0, 0, 0x50, 2, 0, 99]);
        assert_eq!(rig.written(), ["d0", "PubRel 99"]);
    });
}

#[test]
fn messages_queued_during_an_outage_may_be_dropped_except_those_from_rules() {
    let spec = BridgeSpec { drop_while_disconnected: true, ..spec("#", "here/", "there/") };
    connected_by(&spec, |rig| {
        rig.queue(1, "here/unanswered", QoS::AtLeastOnce, None);
        assert_eq!(rig.written(), ["there/unanswered"]);
        rig.relay.on_disconnected(rig.now, None);
        assert!(rig.relay.read_capacity().is_some(), "the queue does not fill");
        rig.queue(2, "here/outage", QoS::AtLeastOnce, None);
        rig.queue(3, "rule", QoS::AtLeastOnce, Some(DIRECT));
        let before = rig.now;
        rig.now = before.plus(1);
        rig.reconnect(true);
        rig.take(
            4,
            plain_publish("here/unread", b"", QoS::AtLeastOnce, false),
            Stamp::of(before, "c", None),
        );
        rig.queue(5, "here/new", QoS::AtLeastOnce, None);
        assert_eq!(rig.written(), ["rule", "there/new"]);
        assert_eq!(rig.relay.settled, [1, 2, 4]);
    });
}

#[test]
fn a_refused_retained_message_is_not_sent_again_until_it_has_a_new_value() {
    let spec = BridgeSpec { resend_retained: true, ..spec("#", "here/", "there/") };
    connected_by(&spec, |rig| {
        assert!(!rig.relay.resync.is_resend_pending);
        let mut offer = |number, publisher, answer: &[u8]| {
            let message = plain_publish("here/a", b"1", QoS::AtLeastOnce, true);
            rig.take(number, message, Stamp::of(rig.now, publisher, None));
            let count = rig.written().len();
            rig.hear(answer);
            count
        };
        assert_eq!(offer(1, "", &[0x40, 3, 0, 2, 0x99]), 1);
        assert_eq!(offer(2, "", &[]), 0);
        assert_eq!(offer(3, "device", &[0x40, 2, 0, 3]), 1);
        assert_eq!(offer(4, "", &[]), 1);
        for is_owed in [true, false] {
            rig.reconnect(false);
            assert_eq!(std::mem::take(&mut rig.relay.resync.is_resend_pending), is_owed);
        }
    });
}
