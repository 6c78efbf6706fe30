//! Idempotent Kafka producer: a retried batch is stored only once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use broker_config::{KafkaCompression, KafkaSink};
use broker_process::poison_free_lock::lock;
use broker_redact::Sensitive;
use broker_remote::Failure;
use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError as Code;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record,
    RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::cluster::{Cluster, topic_name};
use super::connection::{failure, protocol_violation};
use super::idempotence::{ClusterId, Key, Ledger, ProducerState, SequencedBatch};
use super::{Entry, REQUESTS_MAX, TopicPartition, size, with_topic};
use crate::{Outcome, Result};

const ID_HEADER: &str = "mqtt-id";
/// `acks=all`.
const ALL_REPLICAS: i16 = -1;
/// Retry delays, long enough for a leader election. Longer outages are reported.
const PAUSES_MILLISECONDS: [u64; 4] = [50, 100, 200, 200];
/// A sequenced batch cannot be split for a slow link, so its timeout doubles on each expiry.
const DOUBLINGS_MAX: u32 = 4;
/// How long the sink writes without a producer id, before it asks for one again.
const REFUSAL_AGE_MAX: Duration = Duration::from_secs(60);

pub(super) struct Producer {
    pub(super) cluster: Cluster,
    compression: Compression,
    timeout: Duration,
    permits: Semaphore,
    /// Idle producer IDs, at most one per permit.
    idle_states: Mutex<Vec<(ClusterId, ProducerState)>>,
    /// When Kafka last refused to assign a producer ID.
    refused_at: Mutex<Option<Instant>>,
    ledger: Mutex<Ledger>,
}

/// Why an attempt has failed.
enum ProduceError {
    /// A transient error; a prompt retry may succeed.
    Brief(Failure),
    /// Kafka rejected the batch without storing it. The error may quote a record.
    Refused(Code, Sensitive),
    Lasting(Failure),
}

impl Producer {
    pub(super) fn new(config: &KafkaSink, timeout: Duration, connections_max: u16) -> Self {
        let compression = match config.compression {
            KafkaCompression::None => Compression::None,
            KafkaCompression::Gzip => Compression::Gzip,
            KafkaCompression::Snappy => Compression::Snappy,
        };
        let (cluster, permits) =
            (Cluster::new(config, timeout, connections_max), Semaphore::new(REQUESTS_MAX.into()));
        let (idle_states, refused_at, ledger) = Default::default();
        Self { cluster, compression, timeout, permits, idle_states, refused_at, ledger }
    }

    /// The partition that a record was sent to before.
    pub(super) fn partition_of(&self, key: Key) -> Option<i32> {
        lock(&self.ledger).batch_of(key).map(|batch| batch.partition)
    }

    /// Stops tracking a record that will not be retried.
    pub(super) fn untrack(&self, key: Key) {
        lock(&self.ledger).untrack(key);
    }

    /// Writes the records that the partition doesn't have yet, all or none.
    pub(super) async fn write(
        &self,
        place: TopicPartition<'_>,
        entries: &[Entry<'_>],
    ) -> Result<Outcome> {
        let _permit = self.permits.acquire().await?;
        let mut pauses = PAUSES_MILLISECONDS.into_iter();
        loop {
            let failure = match self.try_write(place, entries).await {
                Ok(()) => return Ok(Outcome::Delivered),
                Err(ProduceError::Refused(Code::MessageTooLarge, reason)) => {
                    return Ok(Outcome::refused(with_topic(&reason, entries[0].record)));
                }
                Err(ProduceError::Refused(
                    Code::RecordListTooLarge | Code::InvalidRecord,
                    reason,
                )) => {
                    return Ok(Outcome::ambiguous(with_topic(&reason, entries[0].record), true));
                }
                Err(ProduceError::Refused(code, _)) if is_producer_state_lost(code) => {
                    failure(code, None)
                }
                Err(ProduceError::Brief(failure)) => failure,
                Err(ProduceError::Refused(code, _)) => return Err(failure(code, None)),
                Err(ProduceError::Lasting(failure)) => return Err(failure),
            };
            sleep(Duration::from_millis(pauses.next().ok_or(failure)?)).await;
        }
    }

    async fn try_write(
        &self,
        place: TopicPartition<'_>,
        entries: &[Entry<'_>],
    ) -> Result<(), ProduceError> {
        let mut fresh = Vec::new();
        for entry in entries {
            let earlier = lock(&self.ledger).batch_of(entry.key);
            let Some(batch) = earlier.filter(|batch| batch.partition == place.1) else {
                fresh.push(entry);
                continue;
            };
            match self.send_unconfirmed(place, &batch).await {
                // The offending record may not be among these entries.
                Err(ProduceError::Refused(..)) => fresh.push(entry),
                outcome => outcome?,
            }
        }
        if fresh.is_empty() {
            return Ok(());
        }
        let cluster = self.cluster.id();
        let pen = self.acquire_producer_id(&cluster).await?;
        let bytes = self.encode(&pen, place, &fresh).map_err(ProduceError::Lasting)?;
        let keys = fresh.iter().map(|entry| entry.key).collect();
        let batch = Arc::new(SequencedBatch::new(cluster.clone(), place.1, keys, bytes));
        // Track the batch before sending, because the caller may cancel at any time.
        lock(&self.ledger).track_batch(&batch, fresh.iter().map(|entry| size(entry.record)));
        let outcome = self.send_unconfirmed(place, &batch).await;
        let pen = match outcome {
            Ok(()) => pen.advance_sequence(place, fresh.len()),
            Err(ProduceError::Refused(..)) => pen.bump_epoch(),
            Err(_) => None,
        };
        lock(&self.idle_states)
            .extend(pen.filter(|pen| pen.id != NO_PRODUCER_ID).map(|pen| (cluster, pen)));
        outcome
    }

    /// Sends a batch unless Kafka has confirmed it, and notes the answer in the ledger.
    async fn send_unconfirmed(
        &self,
        place: TopicPartition<'_>,
        batch: &SequencedBatch,
    ) -> Result<(), ProduceError> {
        let Some(bytes) = lock(&batch.bytes).clone() else { return Ok(()) };
        let outcome = self.produce(place, batch, bytes).await;
        match outcome {
            Ok(()) => *lock(&batch.bytes) = None,
            Err(ProduceError::Refused(..)) => batch.keys.iter().for_each(|key| self.untrack(*key)),
            Err(_) => self.cluster.invalidate_leaders(place.0),
        }
        outcome
    }

    async fn produce(
        &self,
        (topic, number): TopicPartition<'_>,
        batch: &SequencedBatch,
        bytes: Bytes,
    ) -> Result<(), ProduceError> {
        let leaders = self.cluster.leaders(topic).await.map_err(ProduceError::Lasting)?;
        if batch.cluster != self.cluster.id() {
            let code = Code::UnknownProducerId;
            return Err(ProduceError::Refused(code, failure(code, None).text().into()));
        }
        let leader = leaders.get(number as usize).cloned().flatten();
        let leader =
            leader.ok_or_else(|| ProduceError::Brief(failure(Code::LeaderNotAvailable, None)))?;
        let _permit = leader.reserve().await.map_err(ProduceError::Lasting)?;
        let timeout = self.timeout * (1 << DOUBLINGS_MAX.min(*lock(&batch.timeouts)));
        let partition =
            PartitionProduceData::default().with_index(number).with_records(Some(bytes));
        let data = TopicProduceData::default().with_name(topic_name(topic));
        let request = ProduceRequest::default()
            .with_acks(ALL_REPLICAS)
            .with_timeout_ms(timeout.as_millis() as i32)
            .with_topic_data(vec![data.with_partition_data(vec![partition])]);
        let started = Instant::now();
        let answer = leader.call(timeout, request).await;
        *lock(&batch.timeouts) += u32::from(started.elapsed() >= timeout);
        let answer = answer.map_err(ProduceError::Lasting)?;
        leader.throttle(answer.throttle_time_ms);
        let result = answer.responses.first().and_then(|topic| topic.partition_responses.first());
        let result = result
            .ok_or_else(|| ProduceError::Lasting(protocol_violation("the partition is missing")))?;
        let code = match Code::try_from_code(result.error_code) {
            None | Some(Code::DuplicateSequenceNumber) => return Ok(()),
            Some(code) => code,
        };
        let (failure, full) = (failure(code, None), failure(code, result.error_message.as_deref()));
        Err(match code {
            // These may come after the leader has stored the batch.
            Code::RequestTimedOut | Code::UnknownServerError | Code::Unknown(_) => {
                ProduceError::Lasting(failure)
            }
            _ if code.is_retriable() => ProduceError::Brief(failure),
            _ => ProduceError::Refused(code, Sensitive::new(failure.text(), full.text())),
        })
    }

    async fn acquire_producer_id(
        &self,
        cluster: &ClusterId,
    ) -> Result<ProducerState, ProduceError> {
        let nameless = ProducerState::new(NO_PRODUCER_ID, NO_PRODUCER_EPOCH);
        lock(&self.idle_states).retain(|(own, _)| own == cluster);
        if let Some((_, pen)) = lock(&self.idle_states).pop() {
            return Ok(pen);
        }
        if lock(&self.refused_at).is_some_and(|at| at.elapsed() < REFUSAL_AGE_MAX) {
            return Ok(nameless);
        }
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(i32::MAX);
        if let Some(answer) = self.cluster.try_call(request).await.map_err(ProduceError::Lasting)? {
            match Code::try_from_code(answer.error_code) {
                None => return Ok(ProducerState::new(answer.producer_id.0, answer.producer_epoch)),
                Some(code) if code.is_retriable() => {
                    return Err(ProduceError::Brief(failure(code, None)));
                }
                // Before Kafka 2.8, a producer ID requires a separate permission.
                Some(_) => {}
            }
        }
        *lock(&self.refused_at) = Some(Instant::now());
        Ok(nameless)
    }

    fn encode(
        &self,
        pen: &ProducerState,
        place: TopicPartition<'_>,
        entries: &[&Entry<'_>],
    ) -> Result<Bytes> {
        let first = if pen.id == NO_PRODUCER_ID { NO_SEQUENCE } else { pen.sequence(place) };
        let timestamp = broker_process::wall_clock::millis().cast_signed();
        let record = |(Entry { item, record, .. }, offset): (&Entry<'_>, i32)| {
            let mut headers = BTreeMap::from([(ID_HEADER, Bytes::from(item.key()))]);
            headers
                .extend(record.headers.iter().map(|(name, value)| (&**name, value.clone().into())));
            let headers = headers.into_iter();
            Record {
                transactional: false,
                control: false,
                delete_horizon: false,
                partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
                producer_id: pen.id,
                producer_epoch: pen.epoch,
                timestamp_type: TimestampType::Creation,
                offset: offset.into(),
                sequence: first + offset,
                timestamp,
                key: record.key.clone().map(Bytes::from),
                value: Some(record.value.clone().into()),
                headers: headers
                    .map(|(name, value)| (name.to_owned().into(), Some(value)))
                    .collect(),
            }
        };
        let records: Vec<_> = entries.iter().copied().zip(0..).map(record).collect();
        let options = RecordEncodeOptions { version: 2, compression: self.compression };
        let mut bytes = BytesMut::new();
        RecordBatchEncoder::encode(&mut bytes, &records, &options).map_err(protocol_violation)?;
        Ok(bytes.freeze())
    }
}

/// Whether Kafka has lost the producer's state. A retry in the next epoch succeeds.
const fn is_producer_state_lost(code: Code) -> bool {
    matches!(
        code,
        Code::OutOfOrderSequenceNumber | Code::UnknownProducerId | Code::InvalidProducerEpoch
    )
}
