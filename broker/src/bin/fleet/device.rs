//! A simulated device. It has no task, and responds inline when the worker writes to it.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use broker_cluster::inter_thread::MemorySocket;
use mqtt_protocol::codec::packet_bytes;
use tokio::io::ReadBuf;
use tokio::sync::{Semaphore, mpsc};

use crate::plan::Plan;

const CONNACK: u8 = 0x20;
const PUBACK: u8 = 0x40;
const SUBACK: u8 = 0x90;
const DISCONNECT: u8 = 0xE0;
/// The first byte of a PUBLISH of QoS 1, without DUP and RETAIN.
const PUBLISH_QOS_1: u8 = 0x32;
const DUP_AND_RETAIN: u8 = 0x09;
/// Reason codes from this one on are failures.
const FAILURE: u8 = 0x80;

/// State shared by all devices.
#[derive(Debug)]
pub(crate) struct Fleet {
    pub(crate) plan: Plan,
    /// Each new device has taken a permit. It returns the permit when it is subscribed or closed.
    pub(crate) in_flight: Semaphore,
    /// Devices not yet subscribed, or disconnected unexpectedly.
    pub(crate) missing: AtomicU32,
    /// Receives the indices of disconnected devices. Sized to hold all of them.
    pub(crate) closed: mpsc::Sender<u32>,
}

/// One connection of a device.
#[derive(Debug)]
pub(crate) struct Device(RefCell<State>);

#[derive(Debug)]
struct State {
    fleet: Arc<Fleet>,
    number: u32,
    is_in_flight: bool,
    is_closed: bool,
    /// The start of a packet from the broker.
    partial: Box<[u8]>,
    /// Bytes that the broker has not read yet.
    unread: Vec<u8>,
    reader: Option<Waker>,
}

impl Device {
    pub(crate) fn new(fleet: Arc<Fleet>, number: u32) -> Self {
        Self(RefCell::new(State {
            unread: fleet.plan.connect_packet(number),
            fleet,
            number,
            is_in_flight: true,
            is_closed: false,
            partial: Box::default(),
            reader: None,
        }))
    }
}

impl MemorySocket for Device {
    fn poll_read(&self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<()> {
        let mut state = self.0.borrow_mut();
        if state.unread.is_empty() && !state.is_closed {
            state.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let count = state.unread.len().min(buffer.remaining());
        buffer.put_slice(&state.unread[..count]);
        state.unread = state.unread[count..].to_vec();
        Poll::Ready(())
    }

    fn write(&self, bytes: &[u8]) {
        let mut state = self.0.borrow_mut();
        let joined = [&state.partial, bytes].concat();
        let mut rest = joined.as_slice();
        while let Ok(Some(length)) = packet_bytes(rest)
            && let Some((packet, after)) = rest.split_at_checked(length)
        {
            state.is_closed |= state.handle_packet(packet).is_none();
            rest = after;
        }
        state.partial = rest.into();
        state.wake_reader();
    }

    fn shut_down(&self) {
        let mut state = self.0.borrow_mut();
        state.is_closed = true;
        state.wake_reader();
    }
}

impl State {
    /// Handles a packet. `None` disconnects: the device was refused or the packet is malformed.
    fn handle_packet(&mut self, packet: &[u8]) -> Option<()> {
        let (first, rest) = packet.split_first()?;
        let body = &rest[rest.iter().position(|byte| byte & 0x80 == 0)? + 1..];
        match *first {
            CONNACK if *body.get(1)? >= FAILURE => return None,
            // Even with a session present: the last connection may have closed before SUBSCRIBE.
            CONNACK => match self.fleet.plan.subscribe_packet(self.number) {
                Some(subscribe) => self.unread.extend(subscribe),
                None => self.mark_ready(),
            },
            SUBACK if *body.last()? >= FAILURE => return None,
            SUBACK => self.mark_ready(),
            first if first & !DUP_AND_RETAIN == PUBLISH_QOS_1 => {
                let (topic_bytes, rest) = body.split_first_chunk()?;
                let [high, low] =
                    *rest.get(usize::from(u16::from_be_bytes(*topic_bytes))..)?.first_chunk()?;
                self.unread.extend([PUBACK, 2, high, low]);
            }
            _ => {}
        }
        Some(())
    }

    fn mark_ready(&mut self) {
        if std::mem::take(&mut self.is_in_flight) {
            self.fleet.in_flight.add_permits(1);
            if !self.fleet.plan.stay {
                self.unread.extend([DISCONNECT, 0]);
            }
            if self.fleet.missing.fetch_sub(1, Relaxed) == 1 {
                // A single write, so log output cannot interleave.
                let line = format!("fleet {} has arrived", self.fleet.plan.prefix);
                eprintln!("{line}");
            }
        }
    }

    fn wake_reader(&mut self) {
        if (self.is_closed || !self.unread.is_empty())
            && let Some(reader) = self.reader.take()
        {
            reader.wake();
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        if self.is_in_flight {
            self.fleet.in_flight.add_permits(1);
        } else if self.fleet.plan.stay {
            self.fleet.missing.fetch_add(1, Relaxed);
        } else {
            return;
        }
        // The receiver is gone once the broker stops.
        let _ = self.fleet.closed.try_send(self.number);
    }
}
