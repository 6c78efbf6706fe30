//! The heavy publishers that overload the Raft log, and the light clients that measure the wait.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use anyhow::{Context as _, Result};
use mqtt_client::{Frame, Message, Options, PacketId, QoS, Session, request};
use tokio::time::{Instant, timeout};

use crate::load::{Refused, check_puback, receive_puback};
use crate::target::{Connection, Target};

/// Maximum in-flight messages. An MQTT 3.1.1 client has no Receive Maximum to lower it.
const WINDOW: u16 = 2_000;
/// Bytes gathered for one write.
const WRITE_BYTES: usize = 64 << 10;
/// Short enough to expire within a run, if the broker neglects a paused client.
const KEEP_ALIVE_SECONDS: u16 = 6;
const PING_INTERVAL: Duration = Duration::from_secs(3);
/// How long a light client waits for a PUBACK.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// What happened to a client's messages.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) sent: u64,
    pub(super) accepted: u64,
    /// Negative PUBACKs by reason.
    pub(super) refused: BTreeMap<Refused, u64>,
    /// Why the connection failed. Clients don't reconnect.
    pub(super) failure: Option<anyhow::Error>,
    /// A light client's wait for each message, whatever the response.
    pub(super) waits: Vec<Duration>,
}

impl Outcome {
    pub(super) fn in_flight(&self) -> u64 {
        self.sent.saturating_sub(self.accepted + self.refused.values().sum::<u64>())
    }

    fn handle(&mut self, frame: Frame<'_>) -> Result<()> {
        self.count(check_puback(frame))
    }

    /// Counts a result of [`check_puback`]. Passes on any error other than a refusal.
    fn count(&mut self, response: Result<bool>) -> Result<()> {
        match response {
            Ok(is_puback) => self.accepted += u64::from(is_puback),
            Err(error) => *self.refused.entry(error.downcast()?).or_default() += 1,
        }
        Ok(())
    }
}

/// Publishers that send at QoS 1 as fast as TCP and their windows allow.
#[derive(Clone)]
pub(super) struct Load {
    /// The first level of the topics and the start of the client IDs.
    pub(super) prefix: &'static str,
    pub(super) publishers: usize,
    pub(super) payload: Vec<u8>,
    /// Messages per publisher.
    pub(super) messages: u64,
    pub(super) session: Session,
    /// When the publishers stop, even with messages in flight.
    pub(super) duration_max: Duration,
}

impl Load {
    /// Runs all publishers at once, spread over `targets`.
    pub(super) async fn run(&self, targets: &[Target]) -> Vec<Outcome> {
        let one = async |n: usize| {
            let mut outcome = Outcome::default();
            let work = self.publish(&targets[n % targets.len()], n, &mut outcome);
            outcome.failure = timeout(self.duration_max, work).await.ok().and_then(Result::err);
            outcome
        };
        // The publishers share one task, and would exhaust its budget for each other.
        tokio::task::unconstrained(futures::future::join_all((0..self.publishers).map(one))).await
    }

    async fn publish(&self, target: &Target, n: usize, outcome: &mut Outcome) -> Result<()> {
        let (id, topic) = (format!("{}-{n}", self.prefix), format!("{}/heavy/{n}", self.prefix));
        let options = Options::new(&id).session(self.session).keep_alive(KEEP_ALIVE_SECONDS);
        let (mut connection, accepted) = target.connect(n, options).await?;
        let (window, mut next_id) = (WINDOW.min(accepted.receive_maximum), PacketId::MIN);
        let mut pings = tokio::time::interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
        // Reads continue while writes are blocked. Ready with `true` once all is acknowledged.
        let mut step = |cx: &mut Context<'_>| -> Poll<Result<bool>> {
            while pings.poll_tick(cx).is_ready() {
                connection.output().extend(request::PINGREQ);
            }
            while connection.poll_frames(cx, |frame, _| outcome.handle(frame))?.is_ready() {}
            if outcome.sent == self.messages && outcome.in_flight() == 0 {
                return Poll::Ready(Ok(true));
            }
            ready!(connection.poll_flush(cx))?;
            while outcome.sent < self.messages
                && outcome.in_flight() < u64::from(window)
                && connection.output().len() < WRITE_BYTES
            {
                let message = Message::new(&topic, &self.payload, QoS::AtLeastOnce);
                request::publish(connection.version(), next_id, message, connection.output())?;
                next_id = next_id.next();
                outcome.sent += 1;
            }
            if connection.output().is_empty() { Poll::Pending } else { Poll::Ready(Ok(false)) }
        };
        while !poll_fn(&mut step).await? {
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

/// Publishes one small message at a time, until `is_over` or the connection fails.
pub(super) async fn light(client: &mut Connection, is_over: impl Fn(&Outcome) -> bool) -> Outcome {
    let mut outcome = Outcome::default();
    while outcome.failure.is_none() && !is_over(&outcome) {
        let started = Instant::now();
        let response = publish_one(client).await;
        outcome.sent += 1;
        outcome.waits.push(started.elapsed());
        outcome.failure = outcome.count(response.map(|()| true)).err();
    }
    outcome
}

async fn publish_one(client: &mut Connection) -> Result<()> {
    let message = Message::new("overload/light", &[b'x'; 64], QoS::AtLeastOnce);
    request::publish(client.version(), PacketId::MIN, message, client.output())?;
    timeout(WAIT_MAX, receive_puback(client)).await.ok().context("no PUBACK received")?
}

#[cfg(test)]
mod tests {
    use mqtt_client::ProtocolVersion::V5;

    use super::*;

    #[test]
    fn a_refusal_counts_as_a_response_to_a_message_and_a_pingresp_does_not() {
        let mut outcome = Outcome { sent: 3, ..Outcome::default() };
        let mut handle =
            |mut bytes: &[u8]| outcome.handle(Frame::take(&mut bytes, V5).unwrap().unwrap());
        handle(&[0x40, 2, 0, 1]).unwrap();
        handle(&[0xD0, 0]).unwrap();
        handle(&[0x40, 3, 0, 2, 0x83]).unwrap();
        handle(&[0xE0, 1, 0x97]).expect_err("DISCONNECT ends the connection");
        assert_eq!((outcome.accepted, outcome.in_flight()), (1, 1));
        assert_eq!(outcome.refused, BTreeMap::from([(Refused::UNCONFIRMED, 1)]));
    }
}
