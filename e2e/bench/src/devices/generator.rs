//! Devices and backends that each send one message at a time, at a fixed total rate.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use anyhow::{Result, bail};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use mqtt_client::{Ack, Frame, Message, Options, Packet, PacketId, QoS, Session, request};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::row::{Row, Shape};
use crate::target::{Connection, Target, next_connection, subscribe};

const PAYLOAD_BYTES: usize = 256;
/// Connections that are opened at once.
const CONNECTING_MAX: usize = 500;
/// How long after the last publish a message counts as missing.
const GRACE: Duration = Duration::from_secs(5);
/// A prime, so that consecutive messages visit all devices in a scattered order.
const STRIDE: usize = 1_000_003;

type Shared<T> = Rc<RefCell<T>>;

/// The result of a run.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    /// In ascending order, from the time at which each message was due.
    pub(super) latencies: Vec<Duration>,
    pub(super) missing: usize,
}

/// Connected clients. Needs a local task set.
pub(super) struct Generator<'a> {
    row: &'a Row,
    targets: &'a [Target],
    epoch: Instant,
    devices: Vec<Shared<Connection>>,
    backends: Vec<Shared<Connection>>,
    readers: JoinSet<Result<()>>,
    /// The due time since `epoch` and the latency of each delivery.
    received: Shared<Vec<[Duration; 2]>>,
    sent: usize,
}

impl<'a> Generator<'a> {
    pub(super) async fn connect(row: &'a Row, targets: &'a [Target], count: usize) -> Result<Self> {
        let (devices, backends, readers, received, sent) = Default::default();
        let epoch = Instant::now();
        let mut this = Self { row, targets, epoch, devices, backends, readers, received, sent };
        this.backends = this.open("backend", row.backends, |_| row.backend_filter()).await?.0;
        this.devices = this.open("device", count, |device| row.device_filter(device)).await?.0;
        Ok(this)
    }

    /// Closes all connections, and opens the devices' again. Latency is the time until SUBACK.
    pub(super) async fn reconnect(&mut self) -> Result<Deliveries> {
        let (row, count) = (self.row, self.devices.len());
        self.readers.shutdown().await;
        self.devices.clear();
        let (devices, mut latencies) =
            self.open("device", count, |it| row.device_filter(it)).await?;
        self.devices = devices;
        latencies.sort_unstable();
        Ok(Deliveries { latencies, missing: 0 })
    }

    async fn open(
        &mut self,
        role: &str,
        count: usize,
        filter_of: impl Fn(usize) -> Option<String>,
    ) -> Result<(Vec<Shared<Connection>>, Vec<Duration>)> {
        let (row, targets, began) = (self.row, self.targets, Instant::now());
        let open = async |n: usize| {
            let (id, filter) = (format!("{role}-{n}"), filter_of(n));
            let is_durable = row.is_durable && filter.is_some();
            let session =
                if is_durable { Session::Resumed { seconds: 600 } } else { Session::Clean };
            let username = (row.has_acls && role == "backend").then_some(role);
            let options = Options::new(&id).session(session).keep_alive(600).login(username, None);
            let (mut link, _) =
                targets[n % targets.len()].connect(next_connection(), options).await?;
            if let Some(filter) = filter {
                subscribe(&mut link, &filter, QoS::AtLeastOnce).await?;
            }
            anyhow::Ok((Rc::new(RefCell::new(link)), began.elapsed()))
        };
        let opened = stream::iter(0..count).map(open).buffered(CONNECTING_MAX);
        let (links, times): (Vec<_>, _) = opened.try_collect().await?;
        for link in &links {
            self.readers.spawn_local(read(Rc::clone(link), self.epoch, Rc::clone(&self.received)));
        }
        Ok((links, times))
    }

    /// Causes `rate` deliveries per second for this long, and waits for them.
    pub(super) async fn run(&mut self, rate: u32, length: Duration) -> Result<Deliveries> {
        let fan_out = if self.row.shape == Shape::Broadcast { self.devices.len() } else { 1 };
        let messages = (f64::from(rate) * length.as_secs_f64() / fan_out as f64).ceil() as usize;
        let began = Instant::now();
        for number in 0..messages {
            let due = began + length.mul_f64(number as f64 / messages as f64);
            if due > Instant::now() {
                sleep_until(due).await;
            } else {
                tokio::task::consume_budget().await;
            }
            self.publish(due)?;
        }
        let (expected, deadline) = (messages * fan_out, Instant::now() + GRACE);
        let mut latencies = Vec::with_capacity(expected);
        while latencies.len() < expected && Instant::now() < deadline {
            sleep(Duration::from_millis(5)).await;
            if let Some(ended) = self.readers.try_join_next() {
                ended??;
            }
            let own = self.received.take().into_iter().filter(|it| self.epoch + it[0] >= began);
            latencies.extend(own.map(|[_, latency]| latency));
        }
        if latencies.is_empty() {
            bail!("no message arrived");
        }
        latencies.sort_unstable();
        Ok(Deliveries { missing: expected.saturating_sub(latencies.len()), latencies })
    }

    fn publish(&mut self, due: Instant) -> Result<()> {
        let (number, count) = (self.sent, self.devices.len());
        self.sent += 1;
        let device = number * STRIDE % count;
        let mut link = match self.row.shape {
            Shape::Telemetry => self.devices[device].borrow_mut(),
            Shape::Commands | Shape::Broadcast => {
                self.backends[device % self.row.backends].borrow_mut()
            }
        };
        let (topic, mut payload) = (self.row.topic(device, number / count), [0; PAYLOAD_BYTES]);
        payload[..8].copy_from_slice(&((due - self.epoch).as_nanos() as u64).to_be_bytes());
        let packet_id = PacketId::new(number as u16).unwrap_or(PacketId::MIN);
        let message = Message::new(&topic, &payload, QoS::AtLeastOnce);
        request::publish(link.version(), packet_id, message, link.output())?;
        // The reader writes what does not fit, after the next PUBACK.
        match link.poll_flush(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Err(error)) => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Acknowledges and records messages until the connection fails.
async fn read(
    link: Shared<Connection>,
    epoch: Instant,
    received: Shared<Vec<[Duration; 2]>>,
) -> Result<()> {
    let handle = |frame: Frame<'_>, output: &mut Vec<u8>| {
        if let Packet::Publish(publish) = frame.packet()?
            && let Some(due) = publish.payload.first_chunk()
        {
            let due = Duration::from_nanos(u64::from_be_bytes(*due));
            received.borrow_mut().push([due, epoch.elapsed().saturating_sub(due)]);
            Ack::for_publish(publish.qos, publish.packet_id)
                .into_iter()
                .for_each(|it| it.encode(output));
        }
        anyhow::Ok(())
    };
    poll_fn(|context| {
        let mut link = link.borrow_mut();
        loop {
            let _ = link.poll_flush(context)?;
            ready!(link.poll_frames(context, handle))?;
        }
    })
    .await
}
