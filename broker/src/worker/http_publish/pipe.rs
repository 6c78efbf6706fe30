//! The in-memory socket of an HTTP caller. It decodes the engine's packets immediately and keeps
//! only those that the request awaits, so a message flood uses no memory.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use axum::response::Response;
use broker_core::codec::packet::{Packet, Publish};
use broker_core::codec::{DecodeLimits, Decoded, Sender, decode};
use broker_core::types::{PacketId, ProtocolVersion, SubscriptionId};
use bytes::Bytes;
use rustls::pki_types::CertificateDer;
use tokio::io::ReadBuf;
use tokio::sync::Notify;

use super::response::{self, HttpOutcome};
use broker_cluster::inter_thread::MemorySocket;
use broker_process::poison_free_lock::lock;

/// The message that a request waits for.
#[derive(Debug)]
pub(super) enum Wanted {
    Retained,
    /// One with this Correlation Data, or with none, as from a device with MQTT 3.1.1.
    Reply(Vec<u8>),
}

/// State shared by a request's task and the worker.
#[derive(Debug, Default)]
pub(super) struct Pipe {
    /// Packets of one request that the worker has yet to read.
    unread: VecDeque<Bytes>,
    reader: Option<Waker>,
    pub(super) task: Option<Waker>,
    /// At most one for each packet that was sent. CONNACK has the identifier 1.
    pub(super) acks: VecDeque<(PacketId, HttpOutcome)>,
    /// The identifier filters out messages for earlier requests.
    pub(super) wanted: Option<(SubscriptionId, Wanted)>,
    pub(super) message: Option<Response>,
    /// Why the engine has ended the login.
    pub(super) end_reason: Option<HttpOutcome>,
}

impl Pipe {
    pub(super) fn send(&mut self, packet: Vec<u8>) {
        self.unread.push_back(packet.into());
        self.reader.take().into_iter().for_each(Waker::wake);
    }

    fn handle_packet(&mut self, packet: &Packet<'_>) {
        match packet {
            Packet::ConnAck(ack) => {
                let answer =
                    HttpOutcome::from_reason_code(ack.reason_code, ack.properties.reason_string);
                self.acks.push_back((PacketId::MIN, answer));
            }
            Packet::PubAck(ack) => {
                self.acks.push_back((
                    ack.packet_id,
                    HttpOutcome::from_reason_code(ack.reason_code, ack.reason_string),
                ));
            }
            Packet::SubAck(ack) => {
                let answer =
                    |code| (ack.packet_id, HttpOutcome::from_reason_code(code, ack.reason_string));
                self.acks.extend(ack.reason_codes.iter().map(answer));
            }
            Packet::Disconnect(end) if end.reason_code.is_error() => {
                self.end_reason =
                    Some(HttpOutcome::from_reason_code(end.reason_code, end.reason_string));
            }
            Packet::Publish(publish) if self.message.is_none() && self.is_expected(publish) => {
                self.message = Some(response::message_response(publish));
            }
            _ => {}
        }
    }

    fn is_expected(&self, publish: &Publish<'_>) -> bool {
        let (properties, Some((id, wanted))) = (&publish.properties, &self.wanted) else {
            return false;
        };
        properties.subscription_ids.iter().any(|named| named == *id)
            && match wanted {
                Wanted::Retained => publish.retain && !publish.payload.is_empty(),
                Wanted::Reply(data) => properties.correlation_data.is_none_or(|it| it == &data[..]),
            }
    }
}

/// The worker's end.
#[derive(Debug)]
pub(super) struct WorkerEnd {
    pub(super) pipe: Arc<Mutex<Pipe>>,
    pub(super) chain: Arc<[CertificateDer<'static>]>,
    /// Closes the HTTP connection.
    pub(super) closing: Arc<Notify>,
}

impl MemorySocket for WorkerEnd {
    fn poll_read(&self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<()> {
        let mut pipe = lock(&self.pipe);
        if pipe.unread.is_empty() && pipe.end_reason.is_none() {
            pipe.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        while let Some(packet) = pipe.unread.front_mut().filter(|_| buffer.remaining() > 0) {
            buffer.put_slice(&packet.split_to(packet.len().min(buffer.remaining())));
            pipe.unread.pop_front_if(|packet| packet.is_empty());
        }
        Poll::Ready(())
    }

    /// The engine writes whole packets, because this socket never accepts a partial write.
    fn write(&self, mut bytes: &[u8]) {
        let limits = DecodeLimits {
            packet_bytes_max: DecodeLimits::PACKET_BYTES_MAX,
            topic_levels_max: usize::MAX,
            sender: Sender::Server,
            ..DecodeLimits::default()
        };
        let mut pipe = lock(&self.pipe);
        while let Ok(Decoded::Packet { packet, consumed }) =
            decode(bytes, Some(ProtocolVersion::V5), &limits)
        {
            pipe.handle_packet(&packet);
            bytes = &bytes[consumed..];
        }
        pipe.task.take().into_iter().for_each(Waker::wake);
    }

    fn shut_down(&self) {
        let mut pipe = lock(&self.pipe);
        pipe.end_reason
            .get_or_insert(HttpOutcome::unavailable("this broker is unavailable: try again"));
        [pipe.task.take(), pipe.reader.take()].into_iter().flatten().for_each(Waker::wake);
        self.closing.notify_one();
    }

    fn client_chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }
}
