//! Three brokers under load and faults. A checker counts the rows in PostgreSQL.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use broker_admin_api::IntegrationState::{Failed, Running, Standby};
use broker_admin_api::{IntegrationStatus, path};
use broker_config::{ActionSpec, RuleSpec, SinkAction, SinkSpec, SqlSink};
use broker_integration_spec::{RuleRecord, SinkRecord};
use broker_policy::Record;
use test_servers::{DATABASE, PASSWORD, Postgres, Proxy, USER};

use crate::support::broker::Broker;
use crate::support::durable::{Publisher, Role};
use crate::support::eventually;
use crate::support::node::policy;

/// Each rule has a table of its name.
const RULES: [&str; 2] = ["spread", "ordered"];
/// One for each broker.
const PUBLISHERS: [&str; 3] = ["a", "b", "c"];
/// Messages of each publisher in each step.
const STEP_MESSAGES: u64 = 150;

fn rule(name: &str) -> Record {
    let statement = format!(
        "INSERT INTO {name} VALUES (${{id}}, ${{topic}}, ${{payload}}) ON CONFLICT DO NOTHING"
    );
    let action =
        SinkAction { name: "db".into(), statement: Some(statement), ..SinkAction::default() };
    let spec = RuleSpec {
        name: name.into(),
        sql: r#"SELECT topic, payload FROM "+""#.into(),
        ordered: name == "ordered",
        actions: vec![ActionSpec::Sink(action)],
        ..RuleSpec::default()
    };
    Record::of(&RuleRecord(spec)).unwrap()
}

fn sink(postgres: &Postgres, address: String) -> Record {
    let (username, password) = (Some(USER.into()), Some(PASSWORD.into()));
    let sql = SqlSink {
        address,
        database: DATABASE.into(),
        username,
        password,
        tls: postgres.server.tls(),
    };
    let mut spec = SinkSpec { name: "db".into(), postgresql: Some(sql), ..SinkSpec::default() };
    spec.batch.messages_max = 50;
    Record::of(&SinkRecord(spec)).unwrap()
}

pub(crate) fn until(
    broker: &Broker,
    name: &str,
    is_met: impl Fn(&IntegrationStatus) -> bool,
) -> IntegrationStatus {
    let find = || broker.status().integrations.into_iter().find(|it| it.name == name && is_met(it));
    eventually(&format!("the status of {name} meets the condition"), find)
}

/// Publishers with QoS 2, so that every duplicate would be the rule's.
struct Load {
    publishers: Vec<Publisher>,
    last: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
}

impl Load {
    fn start(brokers: &[Broker]) -> Self {
        let (last, stop) = (Arc::default(), Arc::default());
        let mut addresses: Vec<_> = brokers.iter().map(|it| it.process.listener("plain")).collect();
        let publishers = PUBLISHERS.map(|client_id| {
            addresses.rotate_left(1);
            let role = Role::new(client_id, Some("pump"), addresses.clone(), &stop);
            Publisher::start_with(role, client_id, 2, Arc::clone(&last))
        });
        Self { publishers: publishers.into(), last, stop }
    }

    /// Publishes one step, and causes the fault in its middle.
    fn during(&self, fault: impl FnOnce()) {
        let first = self.last.fetch_add(STEP_MESSAGES, Ordering::Relaxed);
        eprintln!("{}: the step after message {first} begins", jiff::Timestamp::now());
        let acknowledged =
            || self.publishers.iter().map(|it| it.acknowledged.load(Ordering::Relaxed));
        eventually("the step begins", || {
            acknowledged().max().filter(|n| *n > first + STEP_MESSAGES / 3)
        });
        fault();
        eventually("the step ends", || {
            acknowledged().min().filter(|n| *n == first + STEP_MESSAGES)
        });
    }

    /// Every message is in both tables once, and in the ordered one in its publisher's order.
    fn check(&self, broker: &Broker, postgres: &Postgres) {
        let last = self.last.load(Ordering::Relaxed);
        let expected = PUBLISHERS
            .iter()
            .flat_map(|topic| (1..=last).map(move |n| format!("{topic}|\\x{n:016x}")));
        let expected: Vec<_> = expected.collect();
        for (name, order) in RULES.into_iter().zip(["n", "arrival"]) {
            let rows = eventually(&format!("{name} has {} rows", expected.len()), || {
                until(broker, name, |status| status.queue.is_some_and(|queue| queue.messages == 0));
                let rows =
                    postgres.sql(&format!("SELECT topic, n FROM {name} ORDER BY topic, {order}"));
                (rows.lines().count() >= expected.len()).then_some(rows)
            });
            assert_eq!(rows, expected.join("\n"), "{name}");
        }
    }
}

#[test]
fn every_message_arrives_once_while_the_target_the_link_and_a_broker_fail() {
    let Some(mut postgres) = Postgres::start() else { return };
    for name in RULES {
        postgres.sql(&format!(
            "CREATE TABLE {name} (id bigint PRIMARY KEY, topic text, n bytea, arrival serial)"
        ));
    }
    let (proxy, mut brokers) = (Proxy::start(&postgres.server.address()), Broker::cluster(3));
    // The rules come before their sink, and collect messages without it.
    let with_rules = brokers[0].upsert(&policy(&["pump"]), RULES.map(rule).into());
    for broker in &brokers {
        until(broker, "spread", |status| status.state == Failed && status.queue.is_some());
    }
    let (_, read) =
        brokers[1].call("POST", path::POLICY_RECORDS, r#"["rule/spread", "client/pump"]"#);
    assert_eq!(serde_json::from_str::<Vec<Record>>(&read).unwrap(), [rule("spread")]);
    let load = Load::start(&brokers);
    load.during(|| drop(brokers[0].upsert(&with_rules, vec![sink(&postgres, proxy.address())])));
    load.check(&brokers[0], &postgres);
    // The key hides repeats, but the sequence counts them. An election may cause a few.
    for name in RULES {
        let is_shared = format!(
            "SELECT (SELECT last_value FROM {name}_arrival_seq) < 2 * count(*) FROM {name}"
        );
        assert_eq!(postgres.sql(&is_shared), "t", "several brokers deliver each message");
    }

    load.during(|| postgres.server.kill());
    postgres.server.restart();
    load.check(&brokers[0], &postgres);

    load.during(|| proxy.cut());
    // Every member now holds a batch that it can't deliver.
    load.during(|| ());
    let first = eventually("one broker has the turn, and two stand by", || {
        let states = [0, 1, 2].map(|at| until(&brokers[at], "ordered", |_| true).state);
        let standing_by = states.iter().filter(|state| **state == Standby).count();
        states.iter().position(|state| *state == Running).filter(|_| standing_by == 2)
    });
    load.during(|| brokers[first].process.signal("KILL"));
    proxy.heal();
    load.check(&brokers[(first + 1) % 3], &postgres);

    load.during(|| brokers[first].restart());
    until(&brokers[first], "spread", |status| status.state == Running);
    load.check(&brokers[first], &postgres);
    load.stop.store(true, Ordering::Relaxed);
}
