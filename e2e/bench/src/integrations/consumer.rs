//! The baseline for sinks: a rumqttc consumer with a persistent session. Like a rule, it writes
//! batches and acknowledges a message once the target has stored it.

use std::net::SocketAddr;
use std::pin::pin;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use futures::{StreamExt, stream};
use rumqttc::{AsyncClient, Event, EventLoop, MqttOptions, Packet, Publish, QoS};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::FILTER;
use super::stores::{Destination, Reading, Store};
use crate::process::runtime;

/// Messages in a full batch.
pub(super) const BATCH: usize = 500;
/// The longest wait for a batch to fill.
pub(super) const LINGER: Duration = Duration::from_millis(20);
/// Batches in flight, as for an unordered rule.
const BATCHES: usize = 4;
/// Messages that the broker must allow in flight for that.
pub(super) const WINDOW: usize = BATCH * BATCHES;

pub(super) struct Consumer {
    thread: JoinHandle<Result<Duration>>,
    stop: oneshot::Sender<()>,
}

impl Consumer {
    /// Returns when it has subscribed.
    pub(super) fn start(broker: SocketAddr, place: Destination) -> Result<Self> {
        let ((ready, is_ready), (stop, stopped)) = (oneshot::channel(), oneshot::channel());
        let run = async move {
            let store = place.connect().await?;
            let (client, events) = subscribe(broker).await?;
            let before = thread_cpu()?;
            let _ = ready.send(());
            let (sender, receiver) = mpsc::channel(WINDOW);
            tokio::select! {
                failed = tokio::spawn(receive(events, sender)) => failed??,
                failed = write(&store, &client, receiver) => failed?,
                _ = stopped => {}
            }
            Ok(thread_cpu()?.saturating_sub(before))
        };
        let consumer = Self { thread: std::thread::spawn(|| runtime()?.block_on(run)), stop };
        if is_ready.blocking_recv().is_err() {
            consumer.finish()?;
            bail!("the consumer exited before it subscribed");
        }
        Ok(consumer)
    }

    /// Stops the consumer, and returns the CPU time that it spent on messages.
    pub(super) fn finish(self) -> Result<Duration> {
        drop(self.stop);
        self.thread.join().map_err(|_| anyhow!("the consumer panicked"))?
    }
}

fn thread_cpu() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ThreadCPUTime).try_into()?)
}

async fn subscribe(broker: SocketAddr) -> Result<(AsyncClient, EventLoop)> {
    let mut options = MqttOptions::new("consumer", broker.ip().to_string(), broker.port());
    options.set_clean_session(false).set_manual_acks(true);
    let (client, mut events) = AsyncClient::new(options, WINDOW);
    client.subscribe(FILTER, QoS::AtLeastOnce).await?;
    while !matches!(events.poll().await?, Event::Incoming(Packet::SubAck(_))) {}
    Ok((client, events))
}

async fn receive(mut events: EventLoop, messages: mpsc::Sender<Publish>) -> Result<()> {
    loop {
        if let Event::Incoming(Packet::Publish(message)) = events.poll().await? {
            messages.send(message).await?;
        }
    }
}

async fn write(
    store: &Store,
    client: &AsyncClient,
    messages: mpsc::Receiver<Publish>,
) -> Result<()> {
    let batches = stream::unfold(messages, |mut messages| async move {
        let mut batch = vec![messages.recv().await?];
        let deadline = Instant::now() + LINGER;
        loop {
            let room = BATCH - batch.len();
            if timeout_at(deadline, messages.recv_many(&mut batch, room)).await.unwrap_or(0) == 0 {
                return Some((batch, messages));
            }
        }
    });
    let mut written = pin!(batches.map(|batch| write_batch(store, batch)).buffered(BATCHES));
    while let Some(batch) = written.next().await {
        for message in batch? {
            client.ack(&message).await?;
        }
    }
    Ok(())
}

async fn write_batch(store: &Store, batch: Vec<Publish>) -> Result<Vec<Publish>> {
    let mut readings = Vec::with_capacity(batch.len());
    for message in &batch {
        let mut reading: Reading = serde_json::from_slice(&message.payload)?;
        reading.topic.clone_from(&message.topic);
        readings.push(reading);
    }
    store.write(&readings).await.map(|()| batch)
}
