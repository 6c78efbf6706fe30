//! Measures failover: the time from killing the leader until a publisher next receives an
//! acknowledgement for a durable message.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mqtt_client::{Options, PacketId, QoS, ReasonCode, Session};

use super::LEADS_WITHIN;
use super::row::Failover;
use crate::brokers::Brokers;
use crate::load::receive_puback;
use crate::payload_header::Stamp;
use crate::process::runtime;
use crate::target::{Connection, Target, Version, subscribe};
use crate::template::PublishTemplate;

/// The topic that the durable session subscribes to.
const TOPIC: &str = "bench/failover";
/// Longest wait for an acknowledgement; far longer than an election.
const ENDS_WITHIN: Duration = Duration::from_secs(60);
/// Timeout per attempt, after which the publisher tries another broker.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(5);
/// The delay between connection attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// How long a broker may take to be ready again after its start.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// Kills the leader `kills` times.
///
/// # Errors
/// Acknowledgements did not resume in time.
pub(super) fn measure(brokers: &mut Brokers, kills: u32, is_tls: bool) -> Result<Failover> {
    let runtime = runtime()?;
    let count = brokers.nodes.len();
    let targets = brokers.targets(is_tls, Version::V5)?;
    runtime.block_on(create_session(&targets[0]))?;
    let mut millis = Vec::new();
    for kill in 0..kills {
        let leader = brokers.leader(LEADS_WITHIN).context("no Raft leader")?;
        // The publisher's broker is not killed.
        let places = [(leader + 1) % count, (leader + 2) % count];
        let mut publisher =
            Publisher { targets: places.map(|place| &targets[place]), next_id: PacketId::MIN };
        let took = runtime.block_on(async {
            let mut connection = publisher.connect(kill as usize).await?;
            publisher.publish(&mut connection).await.context("before the kill")?;
            let killed = Instant::now();
            brokers.nodes[leader].kill();
            publisher.until_acknowledged(connection, killed).await
        })?;
        millis.push(took.as_secs_f64() * 1e3);
        brokers.nodes[leader].start()?;
        brokers.ready(READY_WITHIN)?;
    }
    Ok(Failover::of(millis))
}

/// Creates an offline durable session that subscribes to the topic.
async fn create_session(target: &Target) -> Result<()> {
    let options = Options::new("bench-failover").session(Session::Kept { seconds: 3600 });
    let (mut connection, _) = target.connect(0, options).await?;
    let code = subscribe(&mut connection, TOPIC, QoS::AtLeastOnce).await?;
    ensure!(code == ReasonCode::GrantedQoS1, "unexpected SUBACK code {code:?}");
    Ok(())
}

struct Publisher<'a> {
    /// The surviving brokers.
    targets: [&'a Target; 2],
    next_id: PacketId,
}

impl Publisher<'_> {
    async fn connect(&self, place: usize) -> Result<Connection> {
        let target = self.targets[place % self.targets.len()];
        Ok(target.connect(0, Options::new("bench-failover-publisher")).await?.0)
    }

    /// Publishes a message and waits for its acknowledgement.
    async fn publish(&mut self, connection: &mut Connection) -> Result<()> {
        let stamp = Stamp { sent_nanos: 0, sequence: self.next_id.get().into(), publisher: 0 };
        let template =
            PublishTemplate::new(connection.version(), TOPIC, QoS::AtLeastOnce, Stamp::BYTES)?;
        template.append(self.next_id, stamp, connection.output());
        self.next_id = self.next_id.next();
        receive_puback(connection).await
    }

    /// The time from `killed` to the acknowledgement of a message that was sent after it.
    async fn until_acknowledged(
        &mut self,
        connection: Connection,
        killed: Instant,
    ) -> Result<Duration> {
        let mut open = Some(connection);
        for place in 0usize.. {
            let attempt = async {
                let mut connection = match open.take() {
                    Some(connection) => connection,
                    None => self.connect(place).await?,
                };
                self.publish(&mut connection).await
            };
            let done = tokio::time::timeout(ATTEMPT_WITHIN, attempt).await;
            if matches!(done, Ok(Ok(()))) {
                return Ok(killed.elapsed());
            }
            if killed.elapsed() > ENDS_WITHIN {
                bail!("nothing was acknowledged {ENDS_WITHIN:?} after the leader was killed");
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        bail!("all attempts failed")
    }
}
