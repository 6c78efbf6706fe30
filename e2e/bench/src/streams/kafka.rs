//! The stream benchmark's Kafka driver: `kcat`, which has as many messages in flight as Dunlin's client.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use test_kit::{DEADLINE, Process, eventually};
use test_servers::{Kafka, KafkaAdmin};

use super::{NAME, PAYLOAD_BYTES, Store};
use crate::queued::client::WINDOW;

/// A server's heap and collector, with the optimising compiler that the tests switch off.
const JAVA: &str = "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20";
/// librdkafka pauses for a second whenever its queue is full.
const LONG_QUEUE: &str = "-X queued.min.messages=10000000 -X queued.max.messages.kbytes=2097151";

pub(super) fn start(is_synced: bool) -> Option<Kafka> {
    let settings = if is_synced { "log.flush.interval.messages=1\n" } else { "" };
    let kafka = Kafka::start_with(JAVA, settings)?;
    let admin = KafkaAdmin(kafka.server.address());
    admin.create_topic(NAME);
    eventually("the topic has a leader", || admin.count(NAME));
    Some(kafka)
}

fn kcat(kafka: &Kafka, arguments: &str) -> Command {
    let mut kcat = Command::new("kcat");
    kcat.args(["-b", &kafka.server.address(), "-t", NAME, "-p", "0"]).args(arguments.split(' '));
    kcat
}

impl Store for Kafka {
    fn pid(&self) -> Result<u32> {
        self.server.pid().context("Kafka is not running")
    }

    fn write(&self, messages: u32) -> Result<()> {
        const LINES: u32 = 1_000;
        let mut producer = Process::spawn(
            kcat(self, &format!("-P -X acks=all -X queue.buffering.max.messages={WINDOW}"))
                .stdin(Stdio::piped()),
        )?;
        let mut input = producer.stdin.take().context("kcat's input")?;
        let line = "x".repeat(PAYLOAD_BYTES) + "\n";
        let block = line.repeat(LINES as usize);
        (0..messages / LINES).try_for_each(|_| input.write_all(block.as_bytes()))?;
        input.write_all(line.repeat((messages % LINES) as usize).as_bytes())?;
        drop(input);
        ensure!(producer.ended_within(DEADLINE)?.success(), "kcat could not write");
        Ok(())
    }

    fn replay(&self, messages: u32) -> Result<()> {
        let arguments = format!("-Ceq -o beginning -c {messages} -f . {LONG_QUEUE}");
        let read =
            kcat(self, &arguments).args(["-X", "fetch.wait.max.ms=10"]).output()?.stdout.len();
        ensure!(read == messages as usize, "kcat has read {read} of {messages} messages");
        Ok(())
    }

    fn first_from(&self, time: Timestamp) -> Result<Duration> {
        // Two bare requests: the start of kcat would take longer than Kafka does.
        let (admin, started) = (KafkaAdmin(self.server.address()), Instant::now());
        let bytes = admin.fetch_from(NAME, time.as_millisecond());
        ensure!(bytes > Some(PAYLOAD_BYTES), "no record since {time}: raise --messages");
        Ok(started.elapsed())
    }
}
