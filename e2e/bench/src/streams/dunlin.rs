//! The stream benchmark's Dunlin driver. It writes at QoS 1, and reads at QoS 0 over MQTT 5.0.

use std::future::poll_fn;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use broker_integration_spec::StreamRecord;
use broker_policy::Record;
use jiff::Timestamp;
use mqtt_client::{Error, Options, Packet, QoS};
use serde_json::{from_value, json};
use test_kit::DEADLINE;
use test_kit::stream_checker::StreamPosition;
use tokio::time::timeout;

use super::{NAME, PAYLOAD_BYTES, Store};
use crate::brokers::{Brokers, until};
use crate::process::runtime;
use crate::queued::client::Client;
use crate::target::{Connection, Target, Version, subscribe};

/// The topic in the stream.
pub(super) const TOPIC: &str = "plant/line-1/temperature";
/// The first byte of a PUBLISH with QoS 0.
const PUBLISH: u8 = 0x30;

/// A cluster of one, with the stream.
pub(super) struct Dunlin {
    target: Target,
    pid: Option<u32>,
}

impl Dunlin {
    pub(super) fn new(brokers: &Brokers) -> Result<Self> {
        let spec =
            json!({"name": NAME, "topics": ["plant/#"], "retention": {"bytes": 1_u64 << 36}});
        let policy = brokers.integrate(vec![Record::of(&StreamRecord(from_value(spec)?))?])?;
        brokers.allow_replay(&policy)?;
        Ok(Self { target: brokers.target(0, false, Version::V5)?, pid: brokers.nodes[0].pid() })
    }

    pub(super) fn client(&self, id: &str) -> Result<Client> {
        let Target { address, login, .. } = &self.target;
        until("a client connects", || Client::log_in(*address, id, false, login.as_ref()))
    }

    /// Connects and subscribes.
    pub(super) async fn reader(&self, number: u16, start: &str) -> Result<Connection> {
        let (id, filter) = (format!("reader-{number}"), format!("$stream/{NAME}/@{start}/#"));
        let (mut reader, _) = self.target.connect(0, Options::new(&id)).await?;
        timeout(DEADLINE, subscribe(&mut reader, &filter, QoS::AtMostOnce)).await??;
        Ok(reader)
    }
}

/// Counts the messages of one read, without decoding them.
pub(super) async fn count(reader: &mut Connection) -> Result<u32> {
    let mut messages = 0;
    let read = poll_fn(|cx| {
        reader.poll_frames(cx, |frame, _| {
            messages += 1;
            match frame.bytes() {
                [PUBLISH, ..] => Ok(()),
                _ => Err(Error::unexpected(&frame.packet()?)),
            }
        })
    });
    timeout(DEADLINE, read).await.context("the replay timed out")??;
    Ok(messages)
}

impl Store for Dunlin {
    fn pid(&self) -> Result<u32> {
        self.pid.context("the broker is not running")
    }

    fn write(&self, messages: u32) -> Result<()> {
        let mut client = self.client("writer")?;
        (0..messages).try_for_each(|n| client.publish(TOPIC, PAYLOAD_BYTES, n.into()))?;
        client.wait_for_acknowledgements()
    }

    fn replay(&self, messages: u32) -> Result<()> {
        runtime()?.block_on(async {
            let (mut reader, mut read) = (self.reader(0, "first").await?, 0);
            while read < messages {
                read += count(&mut reader).await?;
            }
            ensure!(read == messages, "expected {messages} messages, received {read}");
            Ok(())
        })
    }

    fn first_from(&self, time: Timestamp) -> Result<Duration> {
        runtime()?.block_on(async {
            let started = Instant::now();
            let mut reader = self.reader(0, &format!("{time:.6}")).await?;
            let packet = timeout(DEADLINE, reader.receive()).await??.packet()?;
            let Packet::Publish(first) = packet else { bail!(Error::unexpected(&packet)) };
            let id = StreamPosition::of(first.properties.user_properties.iter())
                .context("no stream-id")?
                .id;
            ensure!(id >= time.as_microsecond() as u64, "message {id} is older than {time}");
            Ok(started.elapsed())
        })
    }
}
