//! Writes `mosquitto.db` version 6 for a 64-bit little-endian machine. Pure.

use std::collections::HashMap;
use std::sync::Arc;

use broker_core::cluster_state::PlainState;
use broker_core::codec::SubscriptionIds;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::router::Message;
use broker_core::session::{DeliveryState, SessionState};
use broker_core::state::PlainSession;
use broker_core::types::{Millis, PacketId, QoS, SubscriptionId};

use super::message::{encoded, plain_publish};
use super::{MAGIC, OUTBOUND, VERSION, kind, state};

/// Writes a `mosquitto.db` without publishers, so Mosquitto needs `check_retain_source false`.
#[must_use]
pub fn write_database(state: &PlainState) -> Vec<u8> {
    let mut writer = Writer::default();
    for session in &state.sessions {
        writer.write_session(session);
    }
    for message in state.retained.values() {
        if let Some(id) = writer.write_message_once(message) {
            write_chunk(&mut writer.references, kind::RETAINED, &[&id.to_le_bytes()]);
        }
    }
    let mut file = [&MAGIC[..], &[0; 4], &VERSION.to_be_bytes()].concat();
    let (is_final, id_bytes) = (1, 8);
    write_chunk(
        &mut file,
        kind::CONFIGURATION,
        &[&writer.last_id.to_le_bytes(), &[is_final, id_bytes], &[0; 6]],
    );
    file.append(&mut writer.messages);
    file.append(&mut writer.references);
    file
}

fn write_chunk(out: &mut Vec<u8>, kind: u32, fields: &[&[u8]]) {
    let length: usize = fields.iter().map(|field| field.len()).sum();
    out.extend(kind.to_be_bytes());
    out.extend((length as u32).to_be_bytes());
    fields.iter().for_each(|field| out.extend_from_slice(field));
}

/// Every string came from an MQTT packet, so its length fits in two bytes.
fn encode_length(text: &str) -> [u8; 2] {
    (text.len() as u16).to_be_bytes()
}

fn encode_time(at: Millis) -> [u8; 8] {
    if at == Millis::NEVER { [0; 8] } else { at.0.div_ceil(1_000).to_le_bytes() }
}

#[derive(Default)]
struct Writer {
    messages: Vec<u8>,
    /// The chunks that follow the messages.
    references: Vec<u8>,
    ids: HashMap<*const Message, u64>,
    last_id: u64,
}

impl Writer {
    /// Returns a message's ID, writing the message on first use.
    fn write_message_once(&mut self, message: &Arc<Message>) -> Option<u64> {
        if let Some(id) = self.ids.get(&Arc::as_ptr(message)) {
            return Some(*id);
        }
        let id = self.write_publish(&message.as_publish()?, message.expires_at());
        self.ids.insert(Arc::as_ptr(message), id);
        Some(id)
    }

    fn write_publish(&mut self, publish: &Publish<'_>, expires_at: Millis) -> u64 {
        self.last_id += 1;
        let (no_publisher, no_port) = ([0; 6], [0; 2]);
        let fields: &[&[u8]] = &[
            &self.last_id.to_le_bytes(),
            &encode_time(expires_at),
            &(publish.payload.len() as u32).to_be_bytes(),
            &no_publisher,
            &encode_length(publish.topic),
            &no_port,
            &[publish.qos.as_u8(), publish.retain.into()],
            publish.topic.as_bytes(),
            publish.payload,
            &encoded(publish.properties),
        ];
        write_chunk(&mut self.messages, kind::MESSAGE, fields);
        self.last_id
    }

    fn write_session(&mut self, PlainSession { state: session, expires_at }: &PlainSession) {
        let client_id = session.client_id.as_str();
        let username = session.username.as_deref().unwrap_or_default();
        let ids = || std::iter::successors(Some(session.next_packet_id), |id| Some(id.next()));
        let last_id = ids().nth(session.queue.len()).map_or(0, |unused| unused.get() - 1);
        let (no_port, padding) = ([0; 2], [0; 4]);
        let fields: &[&[u8]] = &[
            &encode_time(*expires_at),
            &session.expiry_seconds.to_be_bytes(),
            &last_id.to_be_bytes(),
            &encode_length(client_id),
            &no_port,
            &encode_length(username),
            &padding,
            client_id.as_bytes(),
            username.as_bytes(),
        ];
        write_chunk(&mut self.references, kind::CLIENT, fields);
        for sent in &session.in_flight {
            let state = match sent.delivery.as_ref().map(|delivery| delivery.qos) {
                None => state::AWAITS_PUBCOMP,
                Some(QoS::ExactlyOnce) => state::AWAITS_PUBREC,
                Some(_) => state::AWAITS_PUBACK,
            };
            self.write_delivery(session, sent.packet_id, state, sent.delivery.as_ref());
        }
        for (packet_id, delivery) in ids().zip(&session.queue) {
            self.write_delivery(session, packet_id, state::QUEUED, Some(delivery));
        }
        for subscription in &session.subscriptions {
            let options = subscription.options.as_u8();
            let fields: &[&[u8]] = &[
                &subscription.id.map_or(0, SubscriptionId::get).to_be_bytes(),
                &encode_length(client_id),
                &encode_length(&subscription.filter),
                &[options & 0b11, options & 0b1100, 0, 0],
                client_id.as_bytes(),
                subscription.filter.as_bytes(),
            ];
            write_chunk(&mut self.references, kind::SUBSCRIPTION, fields);
        }
    }

    fn write_delivery(
        &mut self,
        session: &SessionState,
        packet_id: PacketId,
        state: u8,
        delivery: Option<&DeliveryState>,
    ) {
        let (message, qos, retain, ids) = match delivery {
            Some(DeliveryState { message, qos, retain, subscription_ids, .. }) => {
                let Some(message) = self.write_message_once(message) else { return };
                (message, *qos, *retain, subscription_ids.as_slice())
            }
            // Only PUBREL remains, but Mosquitto needs a message that the client may read.
            None => {
                let filter = session.subscriptions.first().map_or("-", |first| &first.filter);
                let topic = filter.replace(['+', '#'], "-");
                (
                    self.write_publish(&plain_publish(&topic, &[]), Millis::NEVER),
                    QoS::ExactlyOnce,
                    false,
                    &[][..],
                )
            }
        };
        let subscription_ids = SubscriptionIds::from_slice(ids);
        let fields: &[&[u8]] = &[
            &message.to_le_bytes(),
            &packet_id.get().to_be_bytes(),
            &encode_length(session.client_id.as_str()),
            &[qos.as_u8(), state, u8::from(retain) << 4, OUTBOUND],
            session.client_id.as_str().as_bytes(),
            &encoded(PublishProperties { subscription_ids, ..PublishProperties::default() }),
        ];
        write_chunk(&mut self.references, kind::DELIVERY, fields);
    }
}
