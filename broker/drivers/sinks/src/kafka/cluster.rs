//! Kafka cluster metadata: servers and partition leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_config::KafkaSink;
use broker_process::poison_free_lock::lock;
use broker_remote::{Failure, Pool, address_of};
use futures::future::select_ok;
use kafka_protocol::ResponseError::{self, LeaderNotAvailable, UnknownTopicOrPartition};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use kafka_protocol::messages::{MetadataRequest, TopicName};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, sleep_until};

use super::connection::{AnyCall, Call, Server, failure, protocol_violation, unsupported_version};
use super::idempotence::ClusterId;
use crate::Result;

/// Metadata is refreshed at this age, to discover new partitions.
const AGE_MAX: Duration = Duration::from_secs(60);
/// Maximum cached topics, present and missing each. Overflow clears the cache.
const TOPICS_MAX: usize = 1024;
/// How long Kafka may take to create a topic at its first use.
const CREATION_WAIT_MAX: Duration = Duration::from_secs(5);
/// Metadata polling interval while Kafka may be creating a topic.
const CREATION_POLL: Duration = Duration::from_millis(100);
/// Maximum delay for quota throttling.
const THROTTLE_MAX: Duration = Duration::from_mins(10);
/// Metadata connections. They are separate because a quota mutes the produce connections.
const QUESTIONS_MAX: u16 = 4;

/// The leader of each partition of a topic; `None` during an election.
type Leaders = Arc<[Option<Arc<Node>>]>;

pub(super) struct Cluster {
    config: Arc<KafkaSink>,
    timeout: Duration,
    /// Produce connections per server.
    connections_max: u16,
    /// The bootstrap server used for metadata requests, until it fails.
    contact: Mutex<Option<Arc<Node>>>,
    /// The servers that Kafka advertised, by address.
    nodes: Mutex<BTreeMap<String, Arc<Node>>>,
    topics: Mutex<BTreeMap<String, (Leaders, Instant)>>,
    /// Topics that Kafka did not auto-create. Later writes do not wait for them.
    missing: Mutex<BTreeSet<String>>,
    /// The most recently reported cluster ID.
    id: Mutex<ClusterId>,
}

/// The connections to one server.
pub(super) struct Node {
    pool: Pool<Server>,
    /// One per connection.
    permits: Semaphore,
    throttled_until: Mutex<Instant>,
}

impl Node {
    /// Waits for a free connection, and then for the end of quota throttling.
    /// Call [`Self::throttle`] before dropping the permit, so that the next writer sees it.
    pub(super) async fn reserve(&self) -> Result<SemaphorePermit<'_>> {
        let permit = self.permits.acquire().await?;
        while let Some(end) = self.throttle_end() {
            sleep_until(end).await;
        }
        Ok(permit)
    }

    /// Returns `None` if the server does not support this API.
    async fn try_call<C: Call>(&self, timeout: Duration, call: C) -> Result<Option<C::Answer>> {
        let question: Box<dyn AnyCall> = Box::new(call);
        let reply = self.pool.send_within(timeout, &question).await?;
        reply.map(|reply| reply.read::<C>()).transpose()
    }

    pub(super) async fn call<C: Call>(&self, timeout: Duration, call: C) -> Result<C::Answer> {
        self.try_call(timeout, call).await?.ok_or_else(unsupported_version)
    }

    fn throttle_end(&self) -> Option<Instant> {
        Some(*lock(&self.throttled_until)).filter(|end| *end > Instant::now())
    }

    /// Delays subsequent requests. Spec: KIP-219.
    pub(super) fn throttle(&self, milliseconds: i32) {
        if let Ok(milliseconds @ 1..) = u64::try_from(milliseconds) {
            let end = Instant::now() + Duration::from_millis(milliseconds).min(THROTTLE_MAX);
            let mut quiet_until = lock(&self.throttled_until);
            *quiet_until = end.max(*quiet_until);
        }
    }
}

impl Cluster {
    pub(super) fn new(config: &KafkaSink, timeout: Duration, connections_max: u16) -> Self {
        let (contact, nodes, topics, missing, id) = Default::default();
        Self {
            config: Arc::new(config.clone()),
            timeout,
            connections_max,
            contact,
            nodes,
            topics,
            missing,
            id,
        }
    }

    /// The cluster ID, which changes if another cluster takes over the address.
    pub(super) fn id(&self) -> ClusterId {
        lock(&self.id).clone()
    }

    fn node(&self, address: String, connections_max: u16) -> Arc<Node> {
        let server = Server { address, config: self.config.clone() };
        let pool = Pool::new(server, Some(connections_max));
        let permits = Semaphore::new(connections_max.into());
        Arc::new(Node { pool, permits, throttled_until: Mutex::new(Instant::now()) })
    }

    /// Returns a responsive bootstrap server.
    pub(super) async fn bootstrap_node(&self) -> Result<Arc<Node>> {
        if let Some(node) = lock(&self.contact).clone() {
            return Ok(node);
        }
        // Query all servers concurrently, so that an unresponsive one causes no delay.
        let mut attempts = Vec::new();
        for address in &self.config.addresses {
            let node = self.node(address.clone(), QUESTIONS_MAX);
            attempts.push(Box::pin(async move {
                node.call(self.timeout, MetadataRequest::default()).await.map(|_| node)
            }));
        }
        if attempts.is_empty() {
            return Err(Failure::User("specify a Kafka server address for the sink".into()));
        }
        let (node, _) = select_ok(attempts).await?;
        Ok(lock(&self.contact).get_or_insert(node).clone())
    }

    /// Sends a request to any server. Returns `None` if the API is unsupported.
    pub(super) async fn try_call<C: Call>(&self, call: C) -> Result<Option<C::Answer>> {
        let answer = self.bootstrap_node().await?.try_call(self.timeout, call).await;
        if answer.is_err() {
            lock(&self.contact).take();
        }
        answer
    }

    pub(super) async fn probe(&self) -> Result<()> {
        // Cached leaders would hide a replaced cluster for a minute.
        if let Some(answer) = self.try_call(MetadataRequest::default()).await? {
            *lock(&self.id) = answer.cluster_id.as_deref().map(Arc::from);
        }
        Ok(())
    }

    /// Invalidates the topic's cached leaders.
    pub(super) fn invalidate_leaders(&self, topic: &str) {
        lock(&self.topics).remove(topic);
    }

    /// Returns the partition leaders, waiting briefly for topic auto-creation.
    pub(super) async fn leaders(&self, topic: &str) -> Result<Leaders> {
        let known = lock(&self.topics).get(topic).cloned();
        if let Some((leaders, _)) = known.filter(|(_, asked)| asked.elapsed() < AGE_MAX) {
            return Ok(leaders);
        }
        let deadline = Instant::now() + CREATION_WAIT_MAX.min(self.timeout / 2);
        loop {
            let wanted = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
            let question = MetadataRequest::default().with_topics(Some(vec![wanted]));
            let answer = self.try_call(question).await?.ok_or_else(unsupported_version)?;
            *lock(&self.id) = answer.cluster_id.as_deref().map(Arc::from);
            let found =
                answer.topics.first().ok_or_else(|| protocol_violation("the topic is missing"))?;
            let is_late = Instant::now() > deadline;
            match ResponseError::try_from_code(found.error_code) {
                None if !found.partitions.is_empty() => {
                    return Ok(self.cache_leaders(topic, found, &answer.brokers));
                }
                None | Some(UnknownTopicOrPartition) => {
                    let mut missing = lock(&self.missing);
                    if is_late || missing.contains(topic) {
                        if missing.len() >= TOPICS_MAX {
                            missing.clear();
                        }
                        missing.insert(topic.to_owned());
                        return Err(Failure::User("the topic does not exist; create it".into()));
                    }
                }
                Some(LeaderNotAvailable) if !is_late => {}
                Some(error) => return Err(failure(error, None)),
            }
            sleep(CREATION_POLL).await;
        }
    }

    fn cache_leaders(
        &self,
        name: &str,
        topic: &MetadataResponseTopic,
        brokers: &[MetadataResponseBroker],
    ) -> Leaders {
        let mut nodes = lock(&self.nodes);
        let (mut earlier, mut by_id) = (std::mem::take(&mut *nodes), BTreeMap::new());
        for MetadataResponseBroker { node_id, host, port, .. } in brokers {
            let address = address_of(host, *port);
            let node = earlier.remove(&address);
            let node = node.unwrap_or_else(|| self.node(address.clone(), self.connections_max));
            by_id.insert(node_id.0, nodes.entry(address).or_insert(node).clone());
        }
        let mut leaders = vec![None; topic.partitions.len()];
        for partition in &topic.partitions {
            if let Some(leader) = leaders.get_mut(partition.partition_index as usize) {
                *leader = by_id.get(&partition.leader_id.0).cloned();
            }
        }
        let (leaders, mut topics) = (Leaders::from(leaders), lock(&self.topics));
        if topics.len() >= TOPICS_MAX {
            topics.clear();
        }
        topics.insert(name.to_owned(), (leaders.clone(), Instant::now()));
        lock(&self.missing).remove(name);
        leaders
    }
}

pub(super) fn topic_name(topic: &str) -> TopicName {
    TopicName(topic.to_owned().into())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_writer_that_waits_for_a_connection_honours_throttling_that_starts_meanwhile() {
        for (milliseconds, may_send) in [(0, true), (600_000, false)] {
            let node = Cluster::new(&KafkaSink::default(), AGE_MAX, 1).node(String::new(), 1);
            let (first, mut second) = (node.reserve().await, Box::pin(node.reserve()));
            assert!((&mut second).now_or_never().is_none());
            node.throttle(milliseconds);
            drop(first);
            assert_eq!(second.now_or_never().is_some(), may_send);
        }
    }
}
