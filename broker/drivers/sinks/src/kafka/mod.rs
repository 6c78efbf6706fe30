//! The Kafka sink. A record counts as delivered once all in-sync replicas have it.

mod cluster;
mod connection;
mod idempotence;
mod length_check;
mod partition;
mod producer;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use broker_config::KafkaSink;
use broker_integration_spec::KafkaRecord;
use broker_redact::Sensitive;
use broker_remote::Failure;
use futures::future::{BoxFuture, join_all};

use self::idempotence::Key;
use self::producer::Producer;
use crate::{Driver, Item, Outcome, Result, bisect};

/// This fits Kafka's default of `message.max.bytes`.
const REQUEST_BYTES_DEFAULT: u32 = 1 << 20;
/// Bytes for a record's lengths, offsets and identifier.
const RECORD_OVERHEAD: usize = 64;
/// Maximum partitions written concurrently.
const REQUESTS_MAX: u16 = 64;

pub(crate) struct Kafka {
    request_bytes_max: usize,
    producer: Producer,
}

/// A topic and partition number.
type TopicPartition<'a> = (&'a str, i32);

/// A record, and its position in the batch.
struct Entry<'a> {
    position: usize,
    key: Key,
    item: Item<'a>,
    record: &'a KafkaRecord,
}

impl Kafka {
    pub(crate) fn new(config: &KafkaSink, timeout: Duration, connections_max: u16) -> Self {
        Self {
            request_bytes_max: config.request_bytes_max.unwrap_or(REQUEST_BYTES_DEFAULT) as usize,
            producer: Producer::new(config, timeout, connections_max),
        }
    }

    /// The number of partitions of each topic.
    async fn partition_counts<'a>(
        &self,
        records: &[&'a KafkaRecord],
    ) -> BTreeMap<&'a str, Result<usize>> {
        let topics: BTreeSet<_> = records.iter().map(|record| record.topic.as_str()).collect();
        let mut questions = Vec::new();
        for topic in topics {
            questions.push(async move {
                let leaders = self.producer.cluster.leaders(topic).await;
                (topic, leaders.map(|leaders| leaders.len()))
            });
        }
        join_all(questions).await.into_iter().collect()
    }

    /// Writes to one partition with sequential requests.
    async fn append(&self, place: TopicPartition<'_>, entries: &[Entry<'_>]) -> Vec<Outcome> {
        let mut bytes = 0;
        let runs = bisect::adjacent_ranges(entries, |last, next| {
            bytes += size(last.record);
            let fits = bytes + size(next.record) <= self.request_bytes_max;
            if !fits {
                bytes = 0;
            }
            fits
        });
        let written = bisect::write(runs, |run| async move {
            let entries = &entries[run];
            let outcome = self.producer.write(place, entries).await;
            outcome.or_else(|failure| classify_failure(failure, entries[0].record))
        });
        written.await
    }

    async fn send(&self, items: &[Item<'_>], ordered: bool) -> Result<Vec<Outcome>> {
        let records = requests!(items, Kafka);
        self.producer.cluster.bootstrap_node().await?;
        let counts = self.partition_counts(&records).await;
        // Records without a key share a partition. It changes with the batch, unless order matters.
        let spare_key = items.first().filter(|_| !ordered).map_or(0, |item| item.id).to_le_bytes();
        let bytes_max = self.request_bytes_max;
        let (mut outcomes, mut partitions) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (position, (&item, record)) in items.iter().zip(records).enumerate() {
            let topic = record.topic.as_str();
            let outcome = match &counts[topic] {
                _ if size(record) > bytes_max => Outcome::refused(format!(
                    "the record exceeds the sink's request size, {bytes_max} bytes"
                )),
                Err(failure) => {
                    classify_failure(failure.clone(), record).unwrap_or_else(Outcome::from)
                }
                Ok(count) => {
                    let entry = Entry { position, key: key(item, record), item, record };
                    // Kafka deduplicates per partition, so a retry must use the same one.
                    let earlier =
                        self.producer.partition_of(entry.key).filter(|n| *n < *count as i32);
                    let number = earlier.unwrap_or_else(|| {
                        partition::for_key(record.key.as_deref().unwrap_or(&spare_key), *count)
                    });
                    partitions.entry((topic, number)).or_default().push(entry);
                    continue;
                }
            };
            outcomes.push((position, outcome));
        }
        let mut appends = Vec::new();
        for (place, entries) in &partitions {
            appends.push(self.append(*place, entries));
        }
        let written = join_all(appends).await.into_iter().flatten();
        for (entry, outcome) in partitions.values().flatten().zip(written) {
            if outcome == Outcome::Delivered {
                self.producer.untrack(entry.key);
            }
            outcomes.push((entry.position, outcome));
        }
        outcomes.sort_by_key(|(position, _)| *position);
        Ok(outcomes.into_iter().map(|(_, outcome)| outcome).collect())
    }
}

impl Driver for Kafka {
    fn probe<'a>(&'a self, _: &'a [&str]) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.producer.cluster.probe())
    }

    fn write<'a>(
        &'a self,
        items: &'a [Item<'_>],
        ordered: bool,
    ) -> BoxFuture<'a, Result<Vec<Outcome>>> {
        Box::pin(self.send(items, ordered))
    }
}

/// Includes the content, because an edited rule may render the same row differently.
fn key(item: Item<'_>, record: &KafkaRecord) -> Key {
    let mut hasher = DefaultHasher::new();
    (item.action, &record.topic, &record.key, &record.headers, &record.value).hash(&mut hasher);
    (item.id, item.row, hasher.finish())
}

/// A missing or forbidden topic may be the message's fault if it derives from the message.
fn classify_failure(failure: Failure, record: &KafkaRecord) -> Result<Outcome> {
    match failure {
        failure if record.is_topic_fixed => Err(failure.context(&record.topic)),
        Failure::User(reason) => Ok(Outcome::ambiguous(with_topic(&reason.into(), record), true)),
        failure => Err(failure),
    }
}

/// Adds the topic to an error. A templated topic may contain payload data.
fn with_topic(reason: &Sensitive, record: &KafkaRecord) -> Sensitive {
    let named = reason.prefixed_with(&record.topic);
    if record.is_topic_fixed { named } else { Sensitive::new(reason.redacted(), named.reveal()) }
}

fn size(record: &KafkaRecord) -> usize {
    let headers: usize = record.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    RECORD_OVERHEAD + record.key.as_ref().map_or(0, Vec::len) + record.value.len() + headers
}
