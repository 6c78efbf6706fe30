//! The sink `kafka`. The cases share one server, because its start is slow.

use broker_config::{KafkaCompression, KafkaSink, SaslMechanism, SinkSpec};
use broker_integration::{KafkaRecord, Request};
use broker_sinks::Sink;
use test_servers::{Kafka, PASSWORD, USER};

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
