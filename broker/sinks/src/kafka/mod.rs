//! The sink `kafka`. A record is delivered when all in-sync replicas have it.

mod partition;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_config::{KafkaCompression, KafkaSink};
use broker_integration::KafkaRecord;
use broker_sources::remote::{Failure, within};
use futures::future::{BoxFuture, join_all, select_ok};
use rskafka::chrono::{DateTime, Utc};
use rskafka::client::error::Error;
use rskafka::client::error::ProtocolError::{InvalidRecord, MessageTooLarge, RecordListTooLarge};
use rskafka::client::partition::Compression;
use rskafka::record::Record;
use tokio::sync::{Mutex, Semaphore};

use self::session::{Session, failure};
use crate::{Driver, Item, Outcome, Result, batch};

const ID_HEADER: &str = "mqtt-id";
/// This fits Kafka's default of `message.max.bytes`.
const REQUEST_BYTES_DEFAULT: u32 = 1 << 20;
/// Bytes for a record's lengths, offsets and identifier.
const RECORD_OVERHEAD: usize = 64;
/// Most partitions and topics that are asked at once. The others of the batch wait.
const REQUESTS_MAX: usize = 64;
/// How long Kafka may take to create a topic at its first use.
const CREATION_WAIT_MAX: Duration = Duration::from_secs(5);

pub(crate) struct Kafka {
    config: KafkaSink,
    timeout: Duration,
    session: Mutex<Option<Arc<Session>>>,
    permits: Semaphore,
}

/// A record, and its place in the batch.
struct Entry<'a> {
    position: usize,
    item: Item<'a>,
    record: &'a KafkaRecord,
}

impl Kafka {
    pub(crate) fn new(config: &KafkaSink, timeout: Duration) -> Self {
        Self {
            config: config.clone(),
            timeout,
            session: Mutex::default(),
            permits: Semaphore::new(REQUESTS_MAX),
        }
    }

    fn request_bytes_max(&self) -> usize {
        self.config.request_bytes_max.unwrap_or(REQUEST_BYTES_DEFAULT) as usize
    }

    async fn session(&self) -> Result<Arc<Session>> {
        let mut current = self.session.lock().await;
        if let Some(session) = current.as_ref().filter(|session| session.is_fresh()) {
            return Ok(session.clone());
        }
        // All servers are asked at once, so a silent one holds nothing up.
        let mut attempts = Vec::new();
        for address in &self.config.addresses {
            attempts.push(Box::pin(async move {
                let opened = within(self.timeout, Session::open(&self.config, address)).await;
                opened.flatten().map_err(|failure| failure.at(address))
            }));
        }
        if attempts.is_empty() {
            return Err(Failure::User("give the sink the address of a Kafka server".into()));
        }
        Ok(current.insert(Arc::new(select_ok(attempts).await?.0)).clone())
    }

    /// Runs one request within the limits.
    async fn ask<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let _permit = self.permits.acquire().await?;
        within(self.timeout, request).await?
    }

    /// The number of partitions of each topic.
    async fn counts<'a>(
        &self,
        session: &Session,
        records: &[&'a KafkaRecord],
    ) -> BTreeMap<&'a str, Result<usize>> {
        let topics: BTreeSet<_> = records.iter().map(|record| record.topic.as_str()).collect();
        let mut questions = Vec::new();
        for topic in topics {
            questions.push(async move {
                let count =
                    self.ask(session.count(topic, CREATION_WAIT_MAX.min(self.timeout / 2))).await;
                (topic, count.map_err(|failure| failure.at(topic)))
            });
        }
        join_all(questions).await.into_iter().collect()
    }

    /// Writes to one partition, one request after the other.
    async fn append(
        &self,
        session: &Session,
        (topic, number): (&str, i32),
        entries: &[Entry<'_>],
    ) -> Vec<Outcome> {
        let mut bytes = 0;
        let runs = batch::runs(entries, |last, next| {
            bytes += size(last.record);
            let fits = bytes + size(next.record) <= self.request_bytes_max();
            if !fits {
                bytes = 0;
            }
            fits
        });
        let written = batch::write(runs, |run| async move {
            let entries = &entries[run];
            match self.ask(self.produce(session, (topic, number), entries)).await {
                Ok(outcome) => Ok(outcome),
                Err(failure) => blame(failure.at(topic), entries[0].record),
            }
        });
        written.await
    }

    async fn produce(
        &self,
        session: &Session,
        (topic, number): (&str, i32),
        entries: &[Entry<'_>],
    ) -> Result<Outcome> {
        let compression = match self.config.compression {
            KafkaCompression::None => Compression::NoCompression,
            KafkaCompression::Gzip => Compression::Gzip,
            KafkaCompression::Snappy => Compression::Snappy,
        };
        let client = session.partition(topic, number).await.map_err(failure)?;
        let now = DateTime::from_timestamp_millis(jiff::Timestamp::now().as_millisecond())
            .unwrap_or_default();
        let records = entries.iter().map(|entry| entry.to_record(now)).collect();
        match client.produce(records, compression).await {
            Ok(_) => Ok(Outcome::Delivered),
            Err(error @ Error::ServerError { protocol_error: MessageTooLarge, .. }) => {
                Ok(Outcome::refused(failure(error).at(topic).text()))
            }
            Err(
                error @ Error::ServerError {
                    protocol_error: RecordListTooLarge | InvalidRecord,
                    ..
                },
            ) => Ok(Outcome::doubted(failure(error).at(topic).text(), true)),
            Err(error) => Err(failure(error)),
        }
    }

    async fn send(&self, items: &[Item<'_>], ordered: bool) -> Result<Vec<Outcome>> {
        let records = requests!(items, Kafka);
        let session = self.session().await?;
        let counts = self.counts(&session, &records).await;
        // Records without a key share a partition. It changes with the batch, unless order matters.
        let spare_key = items.first().filter(|_| !ordered).map_or(0, |item| item.id).to_le_bytes();
        let bytes_max = self.request_bytes_max();
        let (mut outcomes, mut partitions) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (position, (&item, record)) in items.iter().zip(records).enumerate() {
            let topic = record.topic.as_str();
            let outcome = match &counts[topic] {
                _ if size(record) > bytes_max => Outcome::refused(format!(
                    "the record exceeds the sink's request size, {bytes_max} bytes"
                )),
                Err(failure) => blame(failure.clone(), record).unwrap_or_else(Outcome::from),
                Ok(count) => {
                    let number =
                        partition::of_key(record.key.as_deref().unwrap_or(&spare_key), *count);
                    partitions.entry((topic, number)).or_default().push(Entry {
                        position,
                        item,
                        record,
                    });
                    continue;
                }
            };
            outcomes.push((position, outcome));
        }
        let mut appends = Vec::new();
        for (place, entries) in &partitions {
            appends.push(self.append(&session, *place, entries));
        }
        let written = join_all(appends).await.into_iter().flatten();
        outcomes.extend(partitions.values().flatten().map(|entry| entry.position).zip(written));
        outcomes.sort_by_key(|(position, _)| *position);
        Ok(outcomes.into_iter().map(|(_, outcome)| outcome).collect())
    }
}

impl Driver for Kafka {
    fn probe<'a>(&'a self, _: &'a [&str]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let session = self.session().await?;
            let outcome = self.ask(session.refresh()).await;
            if outcome.is_err() {
                self.session.lock().await.take();
            }
            outcome
        })
    }

    fn write<'a>(
        &'a self,
        items: &'a [Item<'_>],
        ordered: bool,
    ) -> BoxFuture<'a, Result<Vec<Outcome>>> {
        Box::pin(async move {
            let outcomes = self.send(items, ordered).await?;
            if outcomes.iter().any(|outcome| matches!(outcome, Outcome::Retry(_))) {
                self.session.lock().await.take();
            }
            Ok(outcomes)
        })
    }
}

impl Entry<'_> {
    fn to_record(&self, timestamp: DateTime<Utc>) -> Record {
        let KafkaRecord { key, value, headers, .. } = self.record;
        let mut all = BTreeMap::from([(ID_HEADER.to_owned(), self.item.key().into_bytes())]);
        all.extend(headers.iter().map(|(name, value)| (name.to_string(), value.clone())));
        Record { key: key.clone(), value: Some(value.clone()), headers: all, timestamp }
    }
}

/// A missing or forbidden topic may be the message's fault if the message chose it.
fn blame(failure: Failure, record: &KafkaRecord) -> Result<Outcome> {
    match failure {
        Failure::User(reason) if !record.is_topic_fixed => Ok(Outcome::doubted(reason, true)),
        failure => Err(failure),
    }
}

fn size(record: &KafkaRecord) -> usize {
    let headers: usize = record.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    RECORD_OVERHEAD + record.key.as_ref().map_or(0, Vec::len) + record.value.len() + headers
}
