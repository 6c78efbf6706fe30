//! PostgreSQL and Kafka clients, built on the drivers that the broker's sinks use.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use broker_config::{KafkaSink, SinkSpec, TlsMode};
use broker_integration_spec::{KafkaRecord, Request};
use broker_sinks::{Item, Outcome, Sink};
use serde::{Deserialize, Serialize};
use test_servers::{DATABASE, KafkaAdmin, PASSWORD, USER};

use super::WITHIN;

/// The fields that both the rule and the consumer extract from a message.
#[derive(Deserialize, Serialize)]
pub(super) struct Reading {
    pub(super) n: i64,
    temperature: f64,
    #[serde(default)]
    pub(super) topic: String,
}

/// An empty table, or an empty topic with one partition.
#[derive(Clone)]
pub(super) enum Destination {
    Table { address: String },
    Topic { address: String, name: String },
}

pub(super) enum Store {
    Table(tokio_postgres::Client, tokio_postgres::Statement),
    Topic { sink: Sink, admin: KafkaAdmin, name: String },
}

impl Destination {
    /// The tables of `broker.toml` for the sink `store`, and the key of an action that writes there.
    pub(super) fn sink(&self, password_file: &std::path::Path) -> (String, String) {
        match self {
            Self::Table { address } => (
                format!("[sink.postgresql]\naddress = '{address}'\ndatabase = '{DATABASE}'\nusername = '{USER}'\npassword.file = {password_file:?}"),
                "statement = 'INSERT INTO readings VALUES (${n}, ${temperature}, ${topic}) ON CONFLICT DO NOTHING'".into(),
            ),
            Self::Topic { address, name } => (format!("[sink.kafka]\naddresses = ['{address}']"), format!("topic = '{name}'")),
        }
    }

    pub(super) async fn connect(&self) -> Result<Store> {
        match self {
            Self::Table { address } => {
                let address: SocketAddr = address.parse()?;
                let mut config = tokio_postgres::Config::new();
                config
                    .host(address.ip().to_string())
                    .port(address.port())
                    .dbname(DATABASE)
                    .user(USER)
                    .password(PASSWORD);
                let (client, connection) = config.connect(tokio_postgres::NoTls).await?;
                tokio::spawn(connection);
                let insert = "INSERT INTO readings SELECT * FROM unnest($1::int8[], $2::float8[], $3::text[]) ON CONFLICT DO NOTHING";
                let insert = client.prepare(insert).await?;
                Ok(Store::Table(client, insert))
            }
            Self::Topic { address, name } => {
                let mut kafka =
                    KafkaSink { addresses: vec![address.clone()], ..KafkaSink::default() };
                kafka.tls.mode = TlsMode::Disable;
                let sink = Sink::new(&SinkSpec { kafka: Some(kafka), ..SinkSpec::default() })?;
                let admin = KafkaAdmin(address.clone());
                let store = Store::Topic { sink, admin, name: name.clone() };
                // The partition has a leader once this is answered.
                store.wait_for(0).await.map(|()| store)
            }
        }
    }
}

impl Store {
    pub(super) async fn write(&self, readings: &[Reading]) -> Result<()> {
        match self {
            Self::Table(client, insert) => {
                let (numbers, temperatures, topics): (Vec<_>, Vec<_>, Vec<_>) =
                    readings.iter().map(|one| (one.n, one.temperature, &one.topic)).collect();
                client.execute(insert, &[&numbers, &temperatures, &topics]).await?;
            }
            Self::Topic { sink, name, .. } => {
                let mut requests = Vec::new();
                for reading in readings {
                    requests.push(Request::Kafka(KafkaRecord {
                        topic: name.clone(),
                        is_topic_fixed: true,
                        key: Some(reading.topic.clone().into()),
                        headers: Vec::new(),
                        value: serde_json::to_vec(reading)?,
                    }));
                }
                let mut items = Vec::new();
                for (reading, request) in readings.iter().zip(&requests) {
                    items.push(Item { id: reading.n.try_into()?, row: 0, action: "a", request });
                }
                for outcome in sink.write(&items, false).await {
                    ensure!(outcome == Outcome::Delivered, "cannot write to Kafka: {outcome:?}");
                }
            }
        }
        Ok(())
    }

    /// Waits until the store contains exactly `messages` readings.
    pub(super) async fn wait_for(&self, messages: u32) -> Result<()> {
        // Counting is expensive, so wait for the last reading first.
        const COUNT: &str =
            "SELECT count(*) FROM readings WHERE EXISTS (SELECT FROM readings WHERE n = $1)";
        let (wanted, start) = (i64::from(messages), std::time::Instant::now());
        loop {
            let count: i64 = match self {
                Self::Table(client, _) => client.query_one(COUNT, &[&wanted]).await?.try_get(0)?,
                Self::Topic { admin, name, .. } => admin.count(name).map_or(-1, u64::cast_signed),
            };
            if count == wanted {
                return Ok(());
            }
            ensure!(count < wanted, "the target has {count} of {wanted} messages");
            ensure!(start.elapsed() < WITHIN, "not all messages reached the target in {WITHIN:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}
