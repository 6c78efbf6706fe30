//! The connections to a Kafka cluster, and what they have learnt about its topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_config::{KafkaSink, SaslMechanism, TlsMode};
use broker_sources::remote::{Failure, client_config, host_and_port, optional_secret};
use rskafka::BackoffConfig;
use rskafka::client::error::{Error, ProtocolError};
use rskafka::client::partition::{PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};
use tokio::sync::Mutex;

use crate::Result;

const PORT: u16 = 9092;
/// A new session finds new partitions and new credentials.
const AGE_MAX: Duration = Duration::from_secs(60);
/// The library opens a connection for each partition. One more than this closes another.
const PARTITIONS_OPEN_MAX: usize = 256;
/// Most topics that are remembered as missing. One more empties the list.
const MISSING_MAX: usize = 1024;
/// The pause between two questions for a topic that Kafka may be creating.
const CREATION_POLL: Duration = Duration::from_millis(100);
/// The library retries through an election of a leader. Longer faults are reported.
const BACKOFF: BackoffConfig = BackoffConfig {
    init_backoff: Duration::from_millis(50),
    max_backoff: Duration::from_millis(200),
    base: 2.0,
    deadline: Some(Duration::from_millis(500)),
};

pub(super) struct Session {
    client: Client,
    opened: Instant,
    counts: Mutex<BTreeMap<String, usize>>,
    /// Kafka did not create these topics, so nobody waits for them again.
    missing: Mutex<BTreeSet<String>>,
    partitions: Mutex<BTreeMap<(String, i32), Arc<PartitionClient>>>,
}

impl Session {
    pub(super) async fn open(config: &KafkaSink, address: &str) -> Result<Self> {
        let (host, port) = host_and_port(address, PORT)?;
        let mut builder = ClientBuilder::new(vec![format!("{host}:{port}")])
            .client_id("dunlin")
            .backoff_config(BACKOFF);
        if config.tls.mode != TlsMode::Disable {
            builder = builder.tls_config(Arc::new(client_config(&config.tls).await?));
        }
        if let Some(username) = optional_secret(config.username.as_ref()).await? {
            let password = optional_secret(config.password.as_ref()).await?.unwrap_or_default();
            let credentials = Credentials::new(username.to_string(), password.to_string());
            builder = builder.sasl_config(match config.mechanism {
                SaslMechanism::Plain => SaslConfig::Plain(credentials),
                SaslMechanism::ScramSha256 => SaslConfig::ScramSha256(credentials),
                SaslMechanism::ScramSha512 => SaslConfig::ScramSha512(credentials),
            });
        }
        Ok(Self {
            client: builder.build().await.map_err(failure)?,
            opened: Instant::now(),
            counts: Mutex::default(),
            missing: Mutex::default(),
            partitions: Mutex::default(),
        })
    }

    pub(super) fn is_fresh(&self) -> bool {
        self.opened.elapsed() < AGE_MAX
    }

    /// Asks for the topics and their partitions.
    pub(super) async fn refresh(&self) -> Result<()> {
        let topics = self.client.list_topics().await.map_err(failure)?;
        let counts = topics.into_iter().map(|topic| (topic.name, topic.partitions.len()));
        let counts = counts.filter(|(_, count)| *count > 0).collect();
        *self.counts.lock().await = counts;
        Ok(())
    }

    /// The number of a topic's partitions. Kafka gets `patience` to create a missing topic.
    pub(super) async fn count(&self, topic: &str, patience: Duration) -> Result<usize> {
        let deadline = Instant::now() + patience;
        loop {
            if let Some(count) = self.counts.lock().await.get(topic) {
                return Ok(*count);
            }
            match self.partition(topic, 0).await {
                // Only the count matters here, and another partition may have a leader.
                Ok(_) | Err(Error::RetryFailed(_)) => {
                    self.refresh().await?;
                    if self.counts.lock().await.contains_key(topic) {
                        continue;
                    }
                    if topic.starts_with("__") {
                        return Err(Failure::User("the topic is Kafka's own".into()));
                    }
                }
                Err(Error::ServerError {
                    protocol_error: ProtocolError::UnknownTopicOrPartition,
                    ..
                }) => {
                    let mut missing = self.missing.lock().await;
                    if missing.contains(topic) || Instant::now() > deadline {
                        if missing.len() >= MISSING_MAX {
                            missing.clear();
                        }
                        missing.insert(topic.to_owned());
                        return Err(Failure::User("the topic does not exist; create it".into()));
                    }
                }
                Err(error) => return Err(failure(error)),
            }
            tokio::time::sleep(CREATION_POLL).await;
        }
    }

    pub(super) async fn partition(
        &self,
        topic: &str,
        number: i32,
    ) -> Result<Arc<PartitionClient>, Error> {
        let key = (topic.to_owned(), number);
        if let Some(client) = self.partitions.lock().await.get(&key) {
            return Ok(client.clone());
        }
        let client =
            self.client.partition_client(topic, number, UnknownTopicHandling::Error).await?;
        let mut open = self.partitions.lock().await;
        if open.len() >= PARTITIONS_OPEN_MAX {
            open.pop_last();
        }
        Ok(open.entry(key).or_insert(Arc::new(client)).clone())
    }
}

pub(super) fn failure(error: Error) -> Failure {
    match error {
        Error::ServerError { protocol_error, .. } => {
            let text = format!("Kafka answered {protocol_error}");
            match protocol_error {
                ProtocolError::TopicAuthorizationFailed | ProtocolError::InvalidTopicException => {
                    Failure::User(text)
                }
                _ => Failure::Source(text),
            }
        }
        // The library puts the history of its retries before the cause.
        _ => {
            Failure::Source(error.to_string().rsplit("Source: ").next().unwrap_or_default().into())
        }
    }
}
