//! Compares a rule with an external consumer, from PUBLISH to PostgreSQL and to Kafka.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use test_servers::{Kafka, KafkaAdmin, PASSWORD, Postgres, Proxy};

use super::consumer::{BATCH, Consumer, LINGER, WINDOW};
use super::stores::{Destination, Reading};
use super::{Broker, FILTER, IntegrationsArgs, WITHIN, micros_each, publish, timed};
use crate::output::print_head;
use crate::process::{runtime, usage};

#[derive(Clone, Copy)]
enum Writer {
    Rule,
    Consumer,
}

pub(super) fn postgresql(args: &IntegrationsArgs) -> Result<()> {
    let Some(postgres) = Postgres::start() else {
        println!("PostgreSQL is not installed.");
        return Ok(());
    };
    postgres.sql("CREATE TABLE readings (n int8 PRIMARY KEY, temperature float8, topic text)");
    let place = Destination::Table { address: postgres.server.address() };
    compare(args, "a row in PostgreSQL (primary key, no fsync)", |way| {
        let figures = measure(args, way, &place);
        postgres.sql("TRUNCATE readings");
        figures
    })?;
    waiting(args, &Proxy::start(&postgres.server.address()), &place)
}

pub(super) fn kafka(args: &IntegrationsArgs) -> Result<()> {
    let Some(kafka) = Kafka::start() else {
        println!("Kafka is not installed.");
        return Ok(());
    };
    let topics = Cell::new(0);
    compare(args, "a record in Kafka (one partition, acks=all)", |way| {
        let (address, name) =
            (kafka.server.address(), format!("readings-{}", topics.replace(topics.get() + 1)));
        KafkaAdmin(address.clone()).create_topic(&name);
        let figures = measure(args, way, &Destination::Topic { address, name: name.clone() })?;
        let number =
            |value: &String| serde_json::from_str(value).ok().map(|reading: Reading| reading.n);
        let distinct = BTreeSet::from_iter(kafka.read(&name, "%s").iter().filter_map(number)).len();
        ensure!(distinct == args.messages as usize, "Kafka has only {distinct} distinct readings");
        Ok(figures)
    })
}

fn compare(
    args: &IntegrationsArgs,
    target: &str,
    measure: impl Fn(Writer) -> Result<[f64; 3]>,
) -> Result<()> {
    let rows = [("a rule", Writer::Rule), ("a rumqttc consumer", Writer::Consumer)];
    let medians = args.in_turn(&rows, |(_, way)| measure(*way))?;
    print_head(
        &format!(
            "From PUBLISH to {target}: {} QoS 1 messages, queued on disk, in batches of {BATCH}.",
            args.messages
        ),
        &["through", "messages/s", "broker CPU-µs", "consumer CPU-µs", "both"],
    );
    for ((name, _), [rate, broker, consumer]) in rows.iter().zip(medians) {
        println!("| {name} | {rate:.0} | {broker:.1} | {consumer:.1} | {:.1} |", broker + consumer);
    }
    Ok(())
}

/// A broker with a rule that writes to `place`. The sink's password goes into `dir`.
fn with_rule(args: &IntegrationsArgs, place: &Destination, dir: &Path) -> Result<Broker> {
    let password_file = dir.join("password");
    std::fs::write(&password_file, PASSWORD)?;
    let ((sink, action), linger) = (place.sink(&password_file), LINGER.as_millis());
    let tables = format!(
        "[[sink]]
         name = 'store'
         batch = {{ messages_max = {BATCH}, linger_milliseconds = {linger} }}
         {sink}
         tls.mode = 'disable'
         [[rule]]
         name = 'readings'
         sql = 'SELECT payload.n AS n, payload.temperature AS temperature, topic FROM \"{FILTER}\"'
         actions = [{{ sink = {{ name = 'store', {action} }} }}]"
    );
    args.dunlin("", &tables)
}

/// Messages per second, and the CPU-µs per message in the broker and in the consumer.
fn measure(args: &IntegrationsArgs, way: Writer, place: &Destination) -> Result<[f64; 3]> {
    let (runtime, dir) = (runtime()?, tempfile::tempdir()?);
    let store = runtime.block_on(place.connect())?;
    let (dunlin, consumer) = match way {
        Writer::Rule => (with_rule(args, place, dir.path())?, None),
        Writer::Consumer => {
            let dunlin = args.dunlin("", &format!("inflight_max = {WINDOW}"))?;
            let consumer = Consumer::start(dunlin.address, place.clone())?;
            (dunlin, Some(consumer))
        }
    };
    let figures = timed(dunlin.id(), args.messages, || {
        publish(dunlin.address, args.messages)?;
        runtime.block_on(store.wait_for(args.messages))
    });
    let consumer = consumer.map(Consumer::finish).transpose()?.unwrap_or_default();
    figures.map(|[rate, broker]| [rate, broker, micros_each(consumer, args.messages)])
}

/// Measures the cost of queued messages during a database outage. All must arrive afterwards.
fn waiting(args: &IntegrationsArgs, link: &Proxy, table: &Destination) -> Result<()> {
    link.cut();
    let dir = tempfile::tempdir()?;
    let dunlin = with_rule(args, &Destination::Table { address: link.address() }, dir.path())?;
    let broker = &dunlin;
    let resident = || broker.settle(WITHIN).and_then(|()| Ok(usage(broker.id())?.resident_bytes));
    let before = resident()?;
    publish(broker.address, args.messages)?;
    let each = resident()?.saturating_sub(before) / u64::from(args.messages);
    link.heal();
    runtime()?.block_on(async { table.connect().await?.wait_for(args.messages).await })?;
    println!(
        "\nWhile PostgreSQL is down, each of {} queued messages adds {each} bytes of resident memory.",
        args.messages
    );
    Ok(())
}
