//! Kafka sink tests. They share one server because it starts slowly.

use std::time::{Duration, Instant};

use broker_config::{KafkaCompression, KafkaSink, SaslMechanism, SinkSpec, TlsMode};
use broker_integration_spec::{KafkaRecord, Request};
use broker_sinks::{Item, Sink};
use test_servers::{Kafka, KafkaAdmin, PASSWORD, USER};

use crate::support::*;

fn open(config: KafkaSink) -> Sink {
    Sink::new(&SinkSpec { kafka: Some(config), ..patient() }).unwrap()
}

fn config(kafka: &Kafka) -> KafkaSink {
    KafkaSink {
        addresses: vec![kafka.secure_address()],
        username: Some(USER.into()),
        password: password(&kafka.server, PASSWORD),
        tls: kafka.server.tls(),
        ..KafkaSink::default()
    }
}

/// A sink without TLS and login.
fn open_plain(address: String) -> Sink {
    let mut config = KafkaSink { addresses: vec![address], ..KafkaSink::default() };
    config.tls.mode = TlsMode::Disable;
    open(config)
}

fn record(topic: &str, key: &str, value: &str) -> Request {
    Request::Kafka(KafkaRecord {
        topic: topic.into(),
        is_topic_fixed: key != "chooser",
        key: Some(key.into()),
        headers: vec![("site".into(), "north".into())],
        value: value.into(),
    })
}

#[tokio::test]
async fn records_arrive_in_order_and_wait_through_a_crash() {
    let Some(mut kafka) = Kafka::start() else { return };
    let sink = open(config(&kafka));
    deliver(&sink, record("crash", "k", "before")).await;
    keys_choose_the_partitions_of_the_java_client(&kafka).await;
    only_the_record_that_is_too_large_is_refused(&kafka).await;
    each_mechanism_logs_in_with_the_present_password(&kafka).await;
    a_missing_topic_holds_up_the_queue_unless_the_message_chose_it(&sink).await;
    a_wrong_port_or_login_says_what_to_check(&kafka).await;
    a_batch_without_an_answer_is_stored_once(&kafka).await;
    a_quota_doubles_no_record(&kafka).await;
    kafka.server.kill();
    expect(&sink, &[record("crash", "k", "during")], &["Unavailable"]).await;
    assert_like(sink.probe(&[]).await, "Unavailable…refused");
    kafka.server.restart();
    deliver(&sink, record("crash", "k", "after")).await;
    assert_eq!(
        kafka.read("crash", "%s %h"),
        ["before mqtt-id=1,site=north", "after mqtt-id=1,site=north"]
    );
}

async fn keys_choose_the_partitions_of_the_java_client(kafka: &Kafka) {
    let pairs = (0..200).map(|n| (format!("{}{}é", "k".repeat(n % 7), n % 5), n.to_string()));
    let batch: Vec<_> = pairs.clone().map(|(key, value)| record("ours", &key, &value)).collect();
    let sink = open(KafkaSink { request_bytes_max: Some(1024), ..config(kafka) });
    deliver(&sink, record("ours", "k", "first")).await;
    expect(&sink, &batch, &[OK]).await;
    let mut ours = kafka.read("ours", "%p %k %s");
    ours.retain(|line| !line.ends_with("first"));
    kafka
        .write("theirs", &pairs.map(|(key, value)| format!("{key}:{value}\n")).collect::<String>());
    let mut theirs = kafka.read("theirs", "%p %k %s");
    theirs.sort_by_key(|line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap());
    for lines in [&mut ours, &mut theirs] {
        lines.sort_by_key(|line| line.chars().next());
    }
    assert_eq!((ours.len(), ours), (200, theirs));
}

async fn only_the_record_that_is_too_large_is_refused(kafka: &Kafka) {
    let batch = [1, 1_100_000, 2].map(|bytes| record("sizes", "k", &"x".repeat(bytes)));
    deliver(&open(config(kafka)), record("sizes", "k", "")).await;
    for (request_bytes_max, reason) in
        [(None, "Refused…request size"), (Some(8 << 20), "Refused…MessageTooLarge")]
    {
        expect(&open(KafkaSink { request_bytes_max, ..config(kafka) }), &batch, &[OK, reason, OK])
            .await;
    }
    assert_eq!(kafka.read("sizes", "%S"), ["0", "1", "2", "1", "2"]);
}

async fn each_mechanism_logs_in_with_the_present_password(kafka: &Kafka) {
    for (mechanism, compression) in [
        (SaslMechanism::ScramSha256, KafkaCompression::Gzip),
        (SaslMechanism::ScramSha512, KafkaCompression::Snappy),
    ] {
        let sink = open(KafkaSink { mechanism, compression, ..config(kafka) });
        password(&kafka.server, "wrong");
        assert_like(sink.probe(&[]).await, "Unavailable…Sasl");
        password(&kafka.server, PASSWORD);
        deliver(&sink, record("logins", "k", &format!("{compression:?}"))).await;
    }
    assert_eq!(kafka.read("logins", "%s"), ["Gzip", "Snappy"]);
    let mut config =
        KafkaSink { addresses: vec![wrong_host(&kafka.secure_address())], ..config(kafka) };
    assert_like(open(config.clone()).probe(&[]).await, "Unavailable…not valid for name");
    config.addresses.push(kafka.secure_address());
    open(config).probe(&[]).await.unwrap();
}

async fn a_missing_topic_holds_up_the_queue_unless_the_message_chose_it(sink: &Sink) {
    // Kafka can't create `a_b` beside `a.b`.
    deliver(sink, record("a.b", "k", "")).await;
    let batch = [record("a_b", "k", ""), record("a_b", "chooser", ""), record("a.b", "k", "")];
    expect(sink, &batch, &["Setup…a_b…create it", "Doubted…a_b", OK]).await;
}

async fn a_wrong_port_or_login_says_what_to_check(kafka: &Kafka) {
    assert_like(open_plain(kafka.secure_address()).probe(&[]).await, "Unavailable…tls.mode");
    let nobody = open(KafkaSink { username: None, password: None, ..config(kafka) });
    assert_like(nobody.probe(&[]).await, "Unavailable…check the user");
}

/// The records have no key, so each group of them would choose its own partition.
async fn a_batch_without_an_answer_is_stored_once(kafka: &Kafka) {
    let sink = open_plain(kafka.link.address());
    for (topic, is_abandoned) in [("lost", false), ("abandoned", true)] {
        let keyless = |value: u64| {
            let Request::Kafka(record) = record(topic, "", &value.to_string()) else { panic!() };
            Request::Kafka(KafkaRecord { key: None, ..record })
        };
        let requests: Vec<_> = (0..9).map(keyless).collect();
        let items =
            requests.iter().zip(0..).map(|(request, id)| Item { id, row: 0, action: "a", request });
        let items: Vec<_> = items.collect();
        // A new topic may need a retry, which uses up the producer id. The second record leaves an
        // idle one, so that the batch needs no answer before it is sent.
        deliver(&sink, keyless(9)).await;
        deliver(&sink, keyless(16)).await;
        kafka.link.stall_answers();
        let stored = async {
            let deadline = Instant::now() + Duration::from_secs(120);
            while kafka.read(topic, "%s").len() < 8 {
                assert!(Instant::now() < deadline, "the batch does not arrive");
                tokio::task::yield_now().await;
            }
            kafka.link.cut();
        };
        let first = sink.write(&items[..6], false);
        if is_abandoned {
            tokio::select! {
                outcomes = first => panic!("{outcomes:?}"),
                () = stored => {}
            }
        } else {
            assert_outcomes(&tokio::join!(first, stored).0, &["Unavailable"]);
        }
        kafka.link.heal();
        // Kafka remembers five batches of a producer id.
        for value in 10..16 {
            assert_outcomes(
                &sink.write(&[Item { request: &keyless(value), ..items[0] }], false).await,
                &[OK],
            );
        }
        for group in [1..2, 0..1, 2..4, 4..9] {
            assert_outcomes(&sink.write(&items[group], false).await, &[OK]);
        }
        let mut values: Vec<u64> =
            kafka.read(topic, "%s").iter().map(|v| v.parse().unwrap()).collect();
        values.sort_unstable();
        assert_eq!(values, Vec::from_iter(0..17), "{topic}");
    }
}

/// Kafka compares ten seconds' bytes with the quota, so it throttles the last of these records.
async fn a_quota_doubles_no_record(kafka: &Kafka) {
    let (admin, sink) = (KafkaAdmin(kafka.server.address()), open_plain(kafka.server.address()));
    admin.set_quota("dunlin", 100_000);
    deliver(&sink, record("quota", "k", "")).await;
    for _ in 0..12 {
        expect(&sink, &[record("quota", "k", &"x".repeat(100_000))], &[OK]).await;
    }
    assert_eq!(kafka.read("quota", "%S").len(), 13);
    admin.set_quota("dunlin", u32::MAX);
}

/// Each cluster gives its first producer the id 0. The new one has seen this id's second sequence, so it
/// would confirm that of the old sink and drop its record.
#[tokio::test]
async fn a_new_cluster_at_the_same_address_drops_no_record_as_a_duplicate() {
    let Some(mut kafka) = Kafka::start() else { return };
    let [old, other] = [(); 2].map(|()| open_plain(kafka.server.address()));
    let admin = KafkaAdmin(kafka.server.address());
    let write_to_new_topic = async |sink: &Sink, values: &[&str]| {
        admin.create_topic("t");
        let deadline = Instant::now() + Duration::from_secs(120);
        while admin.count("t").is_none() {
            assert!(Instant::now() < deadline, "the topic has no leader");
        }
        for value in values {
            deliver(sink, record("t", "k", value)).await;
        }
    };
    write_to_new_topic(&old, &["gone"]).await;
    kafka.replace();
    write_to_new_topic(&other, &["1", "2"]).await;
    old.probe(&[]).await.unwrap();
    deliver(&old, record("t", "k", "3")).await;
    assert_eq!(kafka.read("t", "%s"), ["1", "2", "3"]);
}
