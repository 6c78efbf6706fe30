//! The ordered event history, written as JSON lines and passed directly to the checker.

use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter, Write as _};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::checker::Checker;

/// An event recorded by a client or the fault injector.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(super) enum Event {
    /// A client connected.
    Connected {
        client: String,
        /// The client's connection number.
        connection: u64,
        node: usize,
        /// CONNACK's Session Present flag. Sessions never expire in this test.
        is_session_present: bool,
    },
    /// SUBACK: the durable session, or its group, must receive all messages sent from now on.
    Subscribed { client: String, group: Option<String> },
    /// A PUBLISH is about to be written for the first time, to this broker. A flow is one publisher's messages of one topic and QoS.
    Sent {
        #[serde(alias = "stream")]
        flow: u32,
        number: u64,
        qos: u8,
        node: usize,
    },
    /// This broker accepted the message with PUBACK or PUBREC.
    Acknowledged {
        #[serde(alias = "stream")]
        flow: u32,
        number: u64,
        node: usize,
    },
    /// A PUBACK or PUBREC with an error. The message may still be delivered.
    Refused {
        #[serde(alias = "stream")]
        flow: u32,
        number: u64,
        code: u8,
    },
    /// A PUBLISH arrived, and the client's session did not detect it as a duplicate.
    Received {
        client: String,
        #[serde(alias = "stream")]
        flow: u32,
        number: u64,
        /// Its User Properties: the hooks that it has passed, each with its module's version.
        #[serde(default)]
        marks: Vec<(String, u64)>,
    },
    /// This extension version is about to be written. The first is active before any message.
    Swapping { version: u64 },
    /// A rule or a bridge is active. Its target must receive all messages sent from now on.
    Integrated { route: String, is_ordered: bool },
    /// A message reached a rule's target, with its `${id}`, or a bridge's remote broker.
    Arrived {
        route: String,
        #[serde(alias = "stream")]
        flow: u32,
        number: u64,
        id: Option<u64>,
    },
    /// The streams store this flow from its first message.
    Kept { flow: u32 },
    /// A stream reader started. Its name encodes its role.
    Reads { reader: String },
    /// A stream reader received a message, with a reported gap of `missed` messages before it.
    Read { reader: String, id: u64, missed: u64, flow: u32, number: u64 },
    /// A device connected with a will, and will never reconnect.
    WillOwed { device: u64 },
    /// That will has reached a durable session.
    WillArrived { device: u64 },
    /// PINGRESP arrived for a PINGREQ sent at `pinged_at` microseconds since the start.
    Alive { client: String, connection: u64, pinged_at: u64 },
    /// A fault is about to affect these brokers.
    FaultBegan { fault: usize, nodes: Vec<usize>, what: String },
    /// A fault is over.
    FaultEnded { fault: usize },
    /// A broker is isolated from all peers.
    Parted { node: usize },
    /// A broker's isolation is about to end.
    Rejoining { node: usize },
    /// There are no more faults and all brokers are ready; publishers go on for a while.
    Ready,
    /// Publishers stop sending new messages.
    Healed,
    /// All responses and deliveries have arrived, or the wait timed out.
    Ended,
}

/// A line of the file.
#[derive(Serialize, Deserialize)]
struct Line {
    /// Microseconds from the start.
    at: u64,
    #[serde(flatten)]
    event: Event,
}

/// The event log shared by all threads.
#[derive(Debug)]
pub(super) struct History {
    started: Instant,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    file: BufWriter<File>,
    checker: Checker,
    /// The first violation of each rule, in order.
    violations: Vec<String>,
}

impl History {
    /// Creates the history file.
    ///
    /// # Errors
    /// The file can't be created.
    pub(super) fn create(path: &Path) -> Result<Self> {
        let file = File::create(path).with_context(|| format!("create {}", path.display()))?;
        let file = BufWriter::new(file);
        let inner = Inner { file, checker: Checker::default(), violations: Vec::new() };
        Ok(Self { started: Instant::now(), inner: Mutex::new(inner) })
    }

    /// Microseconds from the start to `at`.
    pub(super) fn micros(&self, at: Instant) -> u64 {
        at.saturating_duration_since(self.started).as_micros() as u64
    }

    /// Records an event.
    pub(super) fn record(&self, event: Event) {
        let mut inner = self.lock();
        let at = self.micros(Instant::now());
        if let Err(violation) = inner.checker.observe(at, &event) {
            inner.violate(violation);
        }
        let written = serde_json::to_string(&Line { at, event })
            .map_err(anyhow::Error::from)
            .and_then(|line| Ok(writeln!(inner.file, "{line}")?));
        if let Err(error) = written {
            inner.violate(format!("the history can't be written: {error}"));
        }
    }

    /// Records a violation that the checker does not cover.
    pub(super) fn violate(&self, what: String) {
        self.lock().violate(what);
    }

    /// The first violation.
    pub(super) fn violation(&self) -> Option<String> {
        self.lock().violations.first().cloned()
    }

    /// The first violation of each rule. A violation names its rule before the first colon.
    pub(super) fn violations(&self) -> Vec<String> {
        self.lock().violations.clone()
    }

    /// Calls `look` with the locked checker.
    pub(super) fn look<T>(&self, look: impl FnOnce(&Checker) -> T) -> T {
        look(&self.lock().checker)
    }

    /// Flushes buffered events.
    ///
    /// # Errors
    /// The write fails.
    pub(super) fn flush(&self) -> Result<()> {
        self.lock().file.flush().context("write the history")
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // The panicking thread reports itself, and the events so far remain valid.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn violate(&mut self, what: String) {
        let rule = what.split(':').next();
        if self.violations.iter().all(|known| known.split(':').next() != rule) {
            self.violations.push(what);
        }
    }
}

/// Replays a history file. Returns the checker and the first violation.
///
/// # Errors
/// It can't be read, or is not a history.
pub(super) fn read(path: &Path) -> Result<(Checker, Option<String>)> {
    let file = File::open(path).with_context(|| format!("open {}", path.display()))?;
    let (mut checker, mut violation) = (Checker::default(), None);
    for (number, line) in BufReader::new(file).lines().enumerate() {
        let line: Line = serde_json::from_str(&line?)
            .with_context(|| format!("{}, line {}: not an event", path.display(), number + 1))?;
        if let Err(found) = checker.observe(line.at, &line.event) {
            violation.get_or_insert(found);
        }
    }
    Ok((checker, violation))
}
