//! Tests for all `mosquitto.db` versions and the SQLite plugin's file, including truncation,
//! corruption and snapshot round trips.

use broker_core::cluster_state::{PlainState, StateSnapshot};
use broker_core::session::InFlightState;
use broker_core::types::{Millis, PacketId, QoS};
use broker_mosquitto::{BridgeSession, Database, DatabaseError, SessionName, write_database};
use broker_policy::Policy;

/// Mosquitto 2.0.11 wrote it. User `u` has the sessions `c3` (MQTT 3.1.1, `a/#`) and `c5` (MQTT 5.0,
/// `a/+`, 1,000 seconds). A retained message to `a/b` waits for both, and expires after 500 seconds.
const FILE: &[u8] = include_bytes!("databases/2.0.11.db");
const WRITTEN_AT: Millis = Millis(1_798_162_668_000);
/// The last byte of the version.
const VERSION_AT: usize = 22;

/// SQLite wrote it, with the tables of Mosquitto 2.1's plugin and pages of 512 bytes. The session `c3` has
/// 40 messages, and the bridge `up` the first two. The log replaces the retained message of the topic `17`.
const SQLITE: &[u8] = include_bytes!("databases/plugin.sqlite3");
const SQLITE_LOG: &[u8] = include_bytes!("databases/plugin.sqlite3-wal");

fn read_database(file: &[u8], now: Millis) -> Result<Database, DatabaseError> {
    broker_mosquitto::read_database(file, &[], &[], now)
}

/// Reads a file whose broker has bridges with these names.
fn read_with(file: &[u8], log: &[u8], bridges: &[&str]) -> Result<Database, DatabaseError> {
    let session = |name: &&str| BridgeSession {
        bridge: (*name).to_owned(),
        client_id: SessionName::AfterHost((*name).to_owned()),
    };
    let bridges: Vec<_> = bridges.iter().map(session).collect();
    broker_mosquitto::read_database(file, log, &bridges, WRITTEN_AT.plus_seconds(1))
}

fn state(file: &[u8]) -> PlainState {
    read_database(file, WRITTEN_AT).unwrap().state
}

fn through_snapshot(state: &PlainState) -> PlainState {
    let mut back = StateSnapshot::from_plain(Policy::default(), state).to_plain().unwrap();
    back.sessions.sort_by_key(|session| session.state.client_id.clone());
    back
}

fn chunks(version: u8, chunks: &[(u8, &[u8])]) -> Vec<u8> {
    let mut file = Vec::new();
    for (kind, body) in chunks {
        file.extend(vec![0; if version < 5 { 1 } else { 3 }]);
        file.extend([*kind, 0, 0, 0, body.len() as u8]);
        file.extend(*body);
    }
    file
}

#[test]
fn a_file_of_mosquitto_gives_its_sessions_messages_and_properties() {
    let read = read_database(FILE, WRITTEN_AT).unwrap();
    assert!(read.is_final && read.has_usernames && read.skipped.is_empty(), "{read:?}");
    let retained = &read.state.retained["a/b"];
    let publish = retained.as_publish().unwrap();
    assert_eq!((publish.payload, publish.properties.content_type), (&b"hello"[..], Some("tx")));
    assert_eq!(retained.expires_at(), WRITTEN_AT.plus_seconds(500));
    let [old, new] = &read.state.sessions[..] else { panic!("{read:?}") };
    assert_eq!((old.expires_at, new.expires_at), (Millis::NEVER, WRITTEN_AT.plus_seconds(1_000)));
    assert_eq!((old.state.queue[0].qos, old.state.queue[0].retain), (QoS::AtLeastOnce, false));
    let (queued, subscription) = (&new.state.queue[0], &new.state.subscriptions[0]);
    assert_eq!((queued.qos, queued.retain), (QoS::ExactlyOnce, true));
    assert_eq!((queued.subscription_ids[0].get(), subscription.id.unwrap().get()), (7, 7));
    assert!(subscription.options.retain_as_published);
    assert_eq!(new.state.username.as_deref(), Some("u"));
}

#[test]
fn expired_entries_are_left_out_and_counted() {
    let read = read_database(FILE, WRITTEN_AT.plus_seconds(1_000)).unwrap();
    assert_eq!(read.skipped, ["skipped expired messages: 3", "skipped expired sessions: 1"]);
    assert_eq!((read.state.sessions.len(), read.state.retained.len()), (1, 0));
}

#[test]
fn messages_in_flight_keep_their_packet_identifiers_in_a_snapshot_and_in_a_file() {
    let mut before = state(FILE);
    let session = &mut before.sessions[1].state;
    for (id, has_message) in [(65_533, false), (65_535, true), (2, true)] {
        let delivery = has_message.then(|| session.queue[0].clone());
        session.in_flight.push(InFlightState { packet_id: PacketId::new(id).unwrap(), delivery });
    }
    session.next_packet_id = PacketId::new(3).unwrap();
    assert_eq!(through_snapshot(&before), before);
    let file = write_database(&before);
    assert_eq!(state(&file), before);
    assert_eq!(file.windows(5).filter(|bytes| bytes == b"hello").count(), 1);
}

#[test]
fn a_message_that_waits_for_pubrel_reaches_its_subscribers() {
    let inbound = chunks(6, &[(3, b"\x6a\0\0\0\0\0\0\0\0\x09\0\x02\x02\x07\0\0c3")]);
    let sessions = through_snapshot(&state(&[FILE, &inbound].concat())).sessions;
    assert_eq!(sessions[0].state.inbound_qos2, [PacketId::new(9).unwrap()]);
    let queue = &sessions[1].state.queue;
    assert_eq!(queue[..], [queue[0].clone(), queue[0].clone()]);
}

#[test]
fn the_queue_of_a_bridge_goes_to_the_bridge_of_that_name_or_is_counted() {
    let mut with_bridge = state(FILE);
    let session = &mut with_bridge.sessions[1];
    session.state.client_id = broker_core::types::ClientId::new("local.edge.cloud");
    session.expires_at = WRITTEN_AT;
    let delivery = Some(session.state.queue[0].clone());
    session.state.in_flight.push(InFlightState { packet_id: PacketId::MIN, delivery });
    let file = write_database(&with_bridge);
    let read = read_with(&file, &[], &["loud"]).unwrap();
    assert_eq!(read.skipped, ["skipped messages for a bridge that is not configured: 2"]);
    let read = read_with(&file, &[], &["cloud", "edge"]).unwrap();
    assert_eq!((read.skipped.len(), read.state.sessions.len()), (0, 1));
    assert_eq!((read.bridge_queues.len(), read.bridge_queues["cloud"].len()), (1, 2));
}

#[test]
fn the_file_of_the_sqlite_plugin_gives_its_sessions_messages_and_properties() {
    let read = read_with(SQLITE, &[], &["up"]).unwrap();
    assert!(read.is_final && read.has_usernames);
    assert_eq!(read.skipped, ["skipped wills: 1"]);
    let long = read.state.retained["long"].as_publish().unwrap();
    assert_eq!(long.payload, b"0123456789".repeat(200));
    let own = long.properties;
    assert_eq!((own.content_type, own.response_topic), (Some("tx"), Some("r")));
    assert_eq!((own.payload_is_utf8, own.correlation_data), (Some(true), Some(&[0, 255][..])));
    assert_eq!(own.user_properties.iter().collect::<Vec<_>>(), [("k", "v")]);
    let [session] = &read.state.sessions[..] else { panic!("{read:?}") };
    assert_eq!((session.expires_at, session.state.username.as_deref()), (Millis::NEVER, Some("u")));
    assert_eq!(&*session.state.subscriptions[0].filter, "a/#");
    assert_eq!(session.state.queue.len(), 40);
    for (number, queued) in (1..).zip(&session.state.queue) {
        assert_eq!(queued.message.as_publish().unwrap().payload, format!("{number}").as_bytes());
        assert_eq!(queued.subscription_ids[0].get(), 7);
    }
    assert_eq!(read.bridge_queues["up"].len(), 2);
}

#[test]
fn the_log_of_sqlite_counts_up_to_its_last_whole_commit() {
    let value = |log: &[u8]| {
        let read = read_with(SQLITE, log, &[]).unwrap();
        assert!(!read.is_final);
        read.state.retained["17"].as_publish().unwrap().payload.to_vec()
    };
    assert_eq!(value(SQLITE_LOG), b"new");
    assert_eq!(value(&SQLITE_LOG[..SQLITE_LOG.len() - 1]), b"old");
    let mut torn = SQLITE_LOG.to_vec();
    *torn.last_mut().unwrap() ^= 1;
    assert_eq!(value(&torn), b"old");
}

#[test]
fn a_cut_sqlite_file_is_refused_and_a_damaged_one_causes_no_panic() {
    for length in [16, 100, 512, SQLITE.len() / 2] {
        let error = read_with(&SQLITE[..length], &[], &[]).unwrap_err();
        assert!(matches!(error, DatabaseError::DamagedTable { .. }), "{length}: {error}");
    }
    for at in (0..SQLITE.len()).filter(|at| at % 512 < 24 || at % 13 == 0) {
        let mut file = SQLITE.to_vec();
        file[at] ^= 0x81;
        let _ = read_with(&file, &[], &[]);
    }
}

#[test]
fn a_queue_is_cut_at_the_number_of_packet_identifiers() {
    let mut long = state(FILE);
    let queue = &mut long.sessions[0].state.queue;
    queue.resize(65_537, queue[0].clone());
    let read = read_database(&write_database(&long), WRITTEN_AT).unwrap();
    assert_eq!(read.state.sessions[0].state.queue.len(), 65_535);
    assert!(read.skipped[0].ends_with("of a queue: 2"), "{:?}", read.skipped);
}

#[test]
fn versions_3_to_5_give_sessions_without_users() {
    let early = |message: &'static [u8]| -> [(u8, &[u8]); 4] {
        [
            (2, message),
            (6, b"\0\x01c\0\x01timetime"),
            (3, b"\0\x01cMESSAGE1\0\x01\x01\0\x01\x0b\0"),
            (5, b"\0\x01c\0\x01t\x01"),
        ]
    };
    let fifth: [(u8, &[u8]); 4] = [
        (2, b"MESSAGE1\0\0\0\0\0\0\0\0\0\0\0\x02\0\0\0\x01\0\0\0\x01\0\0\x01\x01pthi"),
        (6, b"\0\0\0\0\0\0\0\0\xff\xff\xff\xff\0\x01\0\x01c"),
        (3, b"MESSAGE1\0\x01\0\x01\x01\x0b\0\x01c"),
        (5, b"\0\0\0\0\0\x01\0\x01\x01\0\0\0ct"),
    ];
    for (version, parts) in [
        (3, early(b"MESSAGE1\0\x01p\0\0\0\0\0\x01t\x01\x01\0\0\0\x02hi")),
        (4, early(b"MESSAGE1\0\x01p\0\x01u\x07\x5b\0\0\0\0\0\x01t\x01\x01\0\0\0\x02hi")),
        (5, fifth),
    ] {
        let retained = chunks(version, &[(4, b"MESSAGE1")]);
        let file = [&FILE[..VERSION_AT], &[version], &chunks(version, &parts), &retained].concat();
        let read = read_database(&file, WRITTEN_AT).unwrap();
        assert!(!read.has_usernames && read.skipped.is_empty(), "{read:?}");
        let session = &read.state.sessions[0].state;
        assert_eq!(session.queue[0].message.as_publish().unwrap().payload, b"hi");
        assert_eq!(session.queue[0].message, read.state.retained["t"]);
        assert_eq!(&*session.subscriptions[0].filter, "t");
    }
}

#[test]
fn unknown_versions_other_files_and_cut_files_are_told_apart() {
    let error = |file: &[u8]| read_database(file, WRITTEN_AT).err();
    for found in [0, 2, 7] {
        let mut file = FILE.to_vec();
        file[VERSION_AT] = found;
        assert_eq!(error(&file), Some(DatabaseError::UnknownVersion { found: found.into() }));
    }
    assert_eq!(error(b"listener 1883"), Some(DatabaseError::Foreign));
    let is_damaged = |file: &[u8]| matches!(error(file), Some(DatabaseError::Damaged { .. }));
    let unnoticed = (1..FILE.len()).filter(|length| !is_damaged(&FILE[..*length]));
    assert_eq!(unnoticed.count(), 8, "only cuts between two of its nine chunks");
    assert!(is_damaged(&[FILE, &[0; 64]].concat()));
}

#[test]
fn a_file_with_a_flipped_bit_is_refused_or_gives_a_state_that_can_be_written() {
    for bit in 0..FILE.len() * 8 {
        let mut file = FILE.to_vec();
        file[bit / 8] ^= 1 << (bit % 8);
        if let Ok(read) = read_database(&file, WRITTEN_AT) {
            let again = state(&write_database(&through_snapshot(&read.state)));
            assert_eq!(again.sessions.len(), read.state.sessions.len(), "bit {bit}");
        }
    }
}
