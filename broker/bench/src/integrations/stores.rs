//! PostgreSQL and Kafka, through the drivers that the broker's sinks use.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rskafka::chrono::DateTime;
use rskafka::client::ClientBuilder;
use rskafka::client::partition::{Compression, OffsetAt, PartitionClient, UnknownTopicHandling};
use rskafka::record::Record;
use serde::{Deserialize, Serialize};
use test_servers::{DATABASE, PASSWORD, USER};

use super::WITHIN;

/// What both the rule and the consumer take from a message.
#[derive(Deserialize, Serialize)]
pub(super) struct Reading {
    pub(super) n: i64,
    temperature: f64,
    #[serde(default)]
    pub(super) topic: String,
}

/// An empty table, or an empty topic with one partition.
#[derive(Clone)]
pub(super) enum Place {
    Table { address: String },
    Topic { address: String, name: String },
}

pub(super) enum Store {
    Table(tokio_postgres::Client, tokio_postgres::Statement),
    Topic(Box<PartitionClient>),
}

impl Place {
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
                let client = ClientBuilder::new(vec![address.clone()]).build().await?;
                let partition =
                    client.partition_client(name, 0, UnknownTopicHandling::Retry).await?;
                // The partition has a leader once this is answered.
                partition.get_offset(OffsetAt::Latest).await?;
                Ok(Store::Topic(partition.into()))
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
            Self::Topic(partition) => {
                let now = jiff::Timestamp::now().as_millisecond();
                let timestamp = DateTime::from_timestamp_millis(now).context("read the clock")?;
                let record = |reading: &Reading| Record {
                    key: Some(reading.topic.clone().into()),
                    value: serde_json::to_vec(reading).ok(),
                    headers: BTreeMap::new(),
                    timestamp,
                };
                partition
                    .produce(readings.iter().map(record).collect(), Compression::NoCompression)
                    .await?;
            }
        }
        Ok(())
    }

    /// Waits until it holds exactly so many readings.
    pub(super) async fn wait_for(&self, messages: u32) -> Result<()> {
        // Counting is dear, so it waits for the last reading.
        const COUNT: &str =
            "SELECT count(*) FROM readings WHERE EXISTS (SELECT FROM readings WHERE n = $1)";
        let (wanted, start) = (i64::from(messages), std::time::Instant::now());
        loop {
            let count: i64 = match self {
                Self::Table(client, _) => client.query_one(COUNT, &[&wanted]).await?.try_get(0)?,
                Self::Topic(partition) => partition.get_offset(OffsetAt::Latest).await?,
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
