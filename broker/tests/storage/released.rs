//! Data directories of earlier feature levels open, with the state of those levels' features.
//! `e2e/stored/README.md` says how the stored ones were written.

use std::collections::BTreeSet;
use std::fs;

use broker_admin_api::path;
use broker_core::cluster_state::FEATURE_LEVEL_MAX;
use broker_policy::Record;
use broker_records::{Opaque, RecordKey};
use mqtt_client::{Message, Options, QoS, Session};
use serde_json::{Value, json};
use test_kit::guest::hook;

use crate::console::ask;
use crate::support::broker::Broker;
use crate::support::client::{CONNACK, Client, connect_with, delayed_will};
use crate::support::eventually;
use crate::support::node::policy;

/// The state is written twice: before the snapshot of a stored directory, and after it.
const ROUNDS: [&str; 2] = ["snapshot", "log"];
const FOR_EVER: Session = Session::Resumed { seconds: u32::MAX };
const BANNED: u8 = 0x8A;
/// The first feature level with schemas, extensions, bans and the authors of retained messages.
const SCHEMAS_FROM: u16 = 6;
/// The first with replicated wills.
const WILLS_FROM: u16 = 7;
/// The first with streams.
const STREAMS_FROM: u16 = 8;

fn record(kind: &str, name: &str, mut body: Value) -> Record {
    body["name"] = name.into();
    Record::Other(Opaque { kind: kind.into(), name: name.into(), body: body.to_string() })
}

/// A rule that waits for its sink, a rule that fails, a schema, an extension and a stream.
fn records(level: u16) -> Vec<Record> {
    let rule = |name, fields, action| {
        let sql = format!("SELECT {fields} FROM \"data\"");
        record("rule", name, json!({"sql": sql, "actions": [action]}))
    };
    let mut records = vec![
        rule("waiting", "payload", json!({"sink": {"name": "absent"}})),
        rule("failing", "payload.field", json!({"republish": {"topic": "out"}})),
    ];
    if level >= SCHEMAS_FROM {
        let schema = json!({"topics": ["checked"], "on_failure": {"action": "flag"},
            "versions": [{"version": 1, "json_schema": {"source": "{}"}}]});
        records.push(record("schema", "json", schema));
        let (module, keys) = (hook("publish", "REFUSE"), "topics = ['refused']");
        records.extend(crate::extensions::records("guard", &module, &["publish"], keys));
    }
    if level >= STREAMS_FROM {
        let stream = json!({"topics": ["data"], "groups": [{"name": "readers"}],
            "retention": {"bytes": 1 << 20}});
        records.push(record("stream", "history", stream));
    }
    records
}

/// Restarts a stopped broker with sessions that never expire, and with queues on the disk.
fn restart(broker: &mut Broker, level: u16) {
    broker.raw.sessions.expiry_max_seconds = u32::MAX;
    broker.raw.sessions.durable_cache_bytes = 1;
    broker.raw.retained.check_source = level >= SCHEMAS_FROM;
    broker.restart();
    eventually("the broker is ready", || broker.status().ready);
}

fn log_in(broker: &Broker, options: Options<'_>) -> Client {
    let connect = connect_with(options.login(Some("pump"), Some(b"secret")));
    eventually("the client is accepted", || {
        let mut client = Client::plain(broker.process.listener("plain"));
        client.send(&connect);
        (client.expect(CONNACK).body[1] == 0).then_some(client)
    })
}

fn retain(client: &mut Client, topic: &str, payload: &[u8]) {
    assert!(client.publish_retained(topic, payload) < 0x80);
}

/// Returns a connection with a will, which must stay open until the broker is killed.
fn write_round(broker: &Broker, level: u16, index: usize) -> Client {
    let round = ROUNDS[index];
    let mut author = eventually("the author logs in", || broker.try_log_in("author", "author"));
    for topic in ["data", "checked"] {
        assert!(author.publish_acknowledged(topic, round.as_bytes()) < 0x80);
    }
    retain(&mut author, &format!("retained/{round}"), round.as_bytes());
    let revoked = json!({"certificates": [{"serial": format!("4f0a4f0a4f0a4f0{index}")}]});
    ask::<Value>(broker, path::REVOCATIONS, &revoked);
    if level >= SCHEMAS_FROM {
        let ban = json!({"kind": "client_id", "value": round, "until": u32::MAX});
        ask::<Value>(broker, path::BANS, &ban);
    }
    until_kept(broker, level, index + 1);
    let topic = format!("will/{round}");
    let will = Message { retain: true, ..Message::new(&topic, b"gone", QoS::AtLeastOnce) };
    let device = log_in(broker, Options::new(&topic).will(delayed_will(will, 0)));
    if level >= WILLS_FROM {
        eventually("the will is kept", || {
            broker.metric(r#"kept_wills{unit="messages"}"#) > index as u64
        });
    }
    device
}

/// Waits until each queue and list has one entry for each of these rounds.
fn until_kept(broker: &Broker, level: u16, rounds: usize) {
    let metrics = [
        (0, "revoked_certificates"),
        (0, r#"integration_queue_messages{kind="rule",name="waiting"}"#),
        (0, r#"integration_dead_letters{kind="rule",name="failing"}"#),
        (SCHEMAS_FROM, r#"schema_flagged_messages{schema="json"}"#),
        (STREAMS_FROM, r#"stream_messages{stream="history"}"#),
    ];
    for (_, metric) in metrics.iter().filter(|(from, _)| level >= *from) {
        eventually(metric, || {
            let (_, page) = broker.call("GET", path::METRICS, "");
            anyhow::ensure!(
                page.contains(&format!("{metric} {rounds}\n")),
                "{:?}",
                broker.status()
            );
            Ok(())
        });
    }
}

/// A broker takes a snapshot after 64 MiB of log entries. Zeros take little space in an archive.
fn force_snapshot(broker: &Broker) {
    let mut client = broker.plain("filler");
    (0..130).for_each(|_| retain(&mut client, "filler", &vec![0; 512 << 10]));
    retain(&mut client, "filler", b"");
    eventually("a snapshot is written", || {
        let mut files = fs::read_dir(broker.raw.data_dir.join("snapshots")).unwrap().flatten();
        files.any(|file| file.path().extension().is_some_and(|it| it == "snapshot"))
    });
}

/// Checks that the current broker loads the state of both rounds from the data directory.
fn assert_opens(broker: &mut Broker, level: u16) {
    broker.process.binary = crate::support::process::PROGRAM.into();
    restart(broker, level);
    assert_eq!(broker.status().cluster_feature_level, u32::from(FEATURE_LEVEL_MAX));
    until_kept(broker, level, ROUNDS.len());
    let letters: Value = ask(broker, path::DEAD_LETTERS_LIST, &json!({"name": "failing"}));
    let mut offline = log_in(broker, Options::new("offline").session(FOR_EVER));
    for round in ROUNDS {
        assert!(letters.to_string().contains(&format!("{round:?}")), "{letters}");
        assert_eq!(offline.acknowledged_message(), round.as_bytes());
        let mut reader = broker.plain("reader");
        reader.subscribe(&format!("retained/{round}"), 0);
        if level < SCHEMAS_FROM {
            assert_eq!(reader.message().1, round.as_bytes());
            continue;
        }
        assert_eq!(reader.publish_acknowledged("refused", b""), 0x87, "the extension runs");
        let mut banned = Client::plain(broker.process.listener("plain"));
        assert_eq!(banned.connect(round, Some("pump"), b"secret"), BANNED);
        if level >= WILLS_FROM {
            reader.subscribe(&format!("will/{round}"), 0);
            assert_eq!(reader.message().1, b"gone");
        }
    }
    if level >= SCHEMAS_FROM {
        let withheld = r#"messages_dropped_total{reason="retained_withheld"}"#;
        eventually("the deleted author's messages are withheld", || broker.metric(withheld) >= 2);
    }
}

/// The types and the series of a scrape, without those whose labels name a version or a revision.
fn series(broker: &Broker) -> BTreeSet<String> {
    let (_, page) = broker.call("GET", path::METRICS, "");
    let samples = page.lines().filter(|line| !line.starts_with('#') && !line.contains("_info{"));
    let series = samples.filter_map(|line| Some(line.rsplit_once(' ')?.0));
    series.chain(page.lines().filter(|line| line.starts_with("# TYPE"))).map(Into::into).collect()
}

#[test]
fn the_state_and_the_metrics_of_the_previous_version_survive_an_upgrade() {
    let Some(previous) = test_kit::previous("mqtt-broker") else { return };
    let broker = &mut Broker::cluster_of(&previous, 1, |_| {})[0];
    let level = u16::try_from(broker.status().feature_level).unwrap();
    eventually("the level rises", || broker.metric("feature_level") == u64::from(level));
    broker.process.stop();
    restart(broker, level);
    let users = policy(&["pump", "author"]);
    let all = users.apply(&users.change(records(level), Vec::new()).unwrap()).unwrap();
    broker.change_policy(&policy(&["pump"]), &all);
    broker.until_enforced(&all.revision().to_string());
    until_kept(broker, level, 0);
    log_in(broker, Options::new("offline").session(FOR_EVER)).subscribe("data", 1);

    let _first = write_round(broker, level, 0);
    if std::env::var_os("DUNLIN_STORE_AS").is_some() {
        force_snapshot(broker);
    }
    let _second = write_round(broker, level, 1);
    let removal = all.change(Vec::new(), vec![RecordKey::client("author")]).unwrap();
    ask::<Value>(broker, path::POLICY_CHANGES, &json!(removal));
    let released = series(broker);
    broker.process.kill();
    test_kit::store("data", &broker.raw.data_dir);

    assert_opens(broker, level);
    eventually("every released series is exported", || {
        let missing = &released - &series(broker);
        anyhow::ensure!(missing.is_empty(), "{missing:?}");
        Ok(())
    });
}

#[test]
fn the_stored_data_directories_of_earlier_feature_levels_open() {
    let commits = ["ad1a832", "c220a5f", "9552b96", "0f1eac1", "49588a8", "408e42a"];
    for (level, commit) in (5..).zip(commits) {
        let (mut broker, directory) = (Broker::start(), tempfile::tempdir().unwrap());
        broker.process.kill();
        test_kit::unpack(&format!("{commit}-data"), directory.path());
        broker.raw.data_dir = directory.path().into();
        assert_opens(&mut broker, level);
        broker.process.kill();
    }
}
