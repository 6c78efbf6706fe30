//! The event: a hook's input and modifications. It passes through all extensions in order.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use mqtt_protocol::codec::UserProperties;
use mqtt_protocol::codec::packet::{Publish, PublishProperties};
use mqtt_protocol::types::QoS;

use crate::abi::{Field, Hook, NONE, Number};

/// A reused event frees any buffer larger than this.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// Per-connection attributes, shared by all extensions that are allowed to use them.
pub type Attributes = Arc<Mutex<BTreeMap<Box<[u8]>, Box<[u8]>>>>;

/// Who repeats a failed call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetriedBy {
    /// The client, if anyone. Nothing has been acknowledged.
    Client,
    /// A rule or a bridge, which dead-letters a rejected message itself.
    Integration,
    /// The broker. A poison message becomes a dead letter of the extension.
    Broker,
}

/// The buffer offsets of the byte fields, and the numeric fields.
#[derive(Debug, Clone, Copy)]
struct Values {
    /// Start and end offsets. Byte 0 is unused, so a start of 0 means absent.
    spans: [(u32, u32); Field::ALL.len()],
    numbers: [i64; Number::ALL.len()],
}

const EMPTY: Values =
    Values { spans: [(0, 0); Field::ALL.len()], numbers: [NONE; Number::ALL.len()] };

/// The fields of one call. The buffer is reused, so a call does not allocate.
#[derive(Debug)]
pub struct Event {
    hook: Hook,
    bytes: Vec<u8>,
    values: Values,
    /// The values and buffer length before the current call's first write.
    before: Option<(Values, usize)>,
    /// The client's address. It is formatted only if a module reads it.
    pub address: Option<SocketAddr>,
    /// `None` without a connection.
    pub attributes: Option<Attributes>,
    /// How many rules, bridges and extensions the message has passed.
    pub hops: u8,
    /// The extension that has published the message.
    pub author: Option<String>,
    /// The last extension that has changed the message or the filter.
    pub editor: Option<String>,
    /// Who repeats the call if it fails.
    pub retried_by: RetriedBy,
    /// Whether a delivery is for a group.
    pub is_shared: bool,
    /// The original message, if earlier steps may have changed it.
    input: Option<Values>,
}

impl Event {
    /// Creates an empty event.
    #[must_use]
    pub fn new(hook: Hook) -> Box<Self> {
        Box::new(Self {
            hook,
            bytes: vec![0],
            values: EMPTY,
            before: None,
            address: None,
            attributes: None,
            hops: 0,
            author: None,
            editor: None,
            retried_by: RetriedBy::Client,
            is_shared: false,
            input: None,
        })
    }

    /// Clears the event for reuse.
    #[inline]
    pub fn reset(&mut self, hook: Hook) {
        self.bytes.truncate(1);
        self.bytes.shrink_to(KEPT_BYTES_MAX);
        (self.hook, self.values, self.before, self.hops) = (hook, EMPTY, None, 0);
        (self.address, self.attributes, self.author, self.editor) = (None, None, None, None);
        (self.retried_by, self.is_shared, self.input) = (RetriedBy::Client, false, None);
    }

    /// The hook that receives the event.
    #[must_use]
    pub const fn hook(&self) -> Hook {
        self.hook
    }

    /// The size of all fields.
    #[must_use]
    pub const fn byte_size(&self) -> usize {
        self.bytes.len()
    }

    /// A field; `None` if it is absent.
    #[must_use]
    #[inline]
    pub fn get(&self, field: Field) -> Option<&[u8]> {
        let (start, end) = self.values.spans[field as usize];
        (start > 0).then(|| &self.bytes[start as usize..end as usize])
    }

    /// A field; `None` if it is absent or not UTF-8.
    #[must_use]
    #[inline]
    pub fn text(&self, field: Field) -> Option<&str> {
        str::from_utf8(self.get(field)?).ok()
    }

    /// A number; `None` if it is absent.
    #[must_use]
    pub fn number(&self, number: Number) -> Option<u64> {
        u64::try_from(self.values.numbers[number as usize]).ok()
    }

    /// Replaces a field, or removes it.
    #[inline]
    pub fn set(&mut self, field: Field, value: Option<&(impl AsRef<[u8]> + ?Sized)>) {
        self.values.spans[field as usize] = value.map_or((0, 0), |value| {
            let start = self.bytes.len() as u32;
            self.bytes.extend_from_slice(value.as_ref());
            (start, self.bytes.len() as u32)
        });
    }

    /// Adds an item to a list.
    pub fn append(&mut self, field: Field, item: &[u8]) {
        let (mut start, end) = self.values.spans[field as usize];
        if end as usize != self.bytes.len() {
            let earlier = start as usize..end as usize;
            start = self.bytes.len() as u32;
            self.bytes.extend_from_within(earlier);
        }
        push_item(&mut self.bytes, item);
        self.values.spans[field as usize] = (start, self.bytes.len() as u32);
    }

    /// Replaces a number, or removes it.
    #[inline]
    pub fn set_number(&mut self, number: Number, value: Option<impl Into<i64>>) {
        self.values.numbers[number as usize] = value.map_or(NONE, |value| value.into().max(NONE));
    }

    /// Sets the fields of a message.
    #[inline]
    pub fn set_message(&mut self, publish: &Publish<'_>) {
        let properties = &publish.properties;
        self.set(Field::Topic, Some(publish.topic));
        self.set(Field::Payload, Some(publish.payload));
        self.set(Field::ContentType, properties.content_type);
        self.set(Field::ResponseTopic, properties.response_topic);
        self.set(Field::CorrelationData, properties.correlation_data);
        if !properties.user_properties.is_empty() {
            for (name, value) in properties.user_properties {
                self.append(Field::Properties, name.as_bytes());
                self.append(Field::Properties, value.as_bytes());
            }
        }
        self.set_number(Number::Qos, Some(publish.qos.as_u8()));
        self.set_number(Number::Retain, Some(publish.retain));
        self.set_number(Number::Expiry, properties.message_expiry_seconds);
        self.set_number(Number::PayloadFormat, properties.payload_is_utf8);
    }

    /// Records the original message, before a schema transformed it.
    pub fn set_input(&mut self, publish: &Publish<'_>) {
        let current = std::mem::replace(&mut self.values, EMPTY);
        self.set_message(publish);
        self.input = Some(std::mem::replace(&mut self.values, current));
    }

    /// Records the current message as the original, unless there is one.
    #[inline]
    pub fn save_input(&mut self) {
        self.input.get_or_insert(self.values);
    }

    /// A field of the original message.
    #[must_use]
    pub fn input_field(&self, field: Field) -> Option<&[u8]> {
        let (start, end) = self.input.as_ref().unwrap_or(&self.values).spans[field as usize];
        (start > 0).then(|| &self.bytes[start as usize..end as usize])
    }

    /// An event with the original message.
    #[must_use]
    pub fn to_input(&self) -> Box<Self> {
        let mut input = Self::new(self.hook);
        (input.bytes, input.values) = (self.bytes.clone(), self.input.unwrap_or(self.values));
        input
    }

    /// The QoS; `None` if it is absent or above 2.
    #[must_use]
    pub fn qos(&self) -> Option<QoS> {
        QoS::from_u8(u8::try_from(self.number(Number::Qos)?).ok()?)
    }

    /// Calls `look` with the current message, without a Packet Identifier.
    ///
    /// # Errors
    /// A string is not UTF-8, or the properties are not a list of pairs.
    pub fn with_message<T>(&self, look: impl FnOnce(&Publish<'_>) -> T) -> Result<T, String> {
        let text = |field| self.get(field).map(|bytes| utf8(bytes, field)).transpose();
        let user =
            decode_pairs(self.get(Field::Properties).unwrap_or_default(), Field::Properties)?;
        let expiry = self.number(Number::Expiry);
        Ok(look(&Publish {
            dup: false,
            qos: self.qos().unwrap_or_default(),
            retain: self.number(Number::Retain).is_some_and(|retain| retain > 0),
            topic: text(Field::Topic)?.unwrap_or_default(),
            packet_id: None,
            properties: PublishProperties {
                payload_is_utf8: self.number(Number::PayloadFormat).map(|format| format > 0),
                message_expiry_seconds: expiry.map(|it| u32::try_from(it).unwrap_or(u32::MAX)),
                response_topic: text(Field::ResponseTopic)?,
                correlation_data: self.get(Field::CorrelationData),
                user_properties: UserProperties::from_pairs(&user),
                content_type: text(Field::ContentType)?,
                ..PublishProperties::default()
            },
            payload: self.get(Field::Payload).unwrap_or_default(),
        }))
    }

    /// Call before each guest write. Returns the bytes written by the call so far.
    pub(crate) fn begin_write(&mut self) -> usize {
        self.bytes.len() - self.before.get_or_insert((self.values, self.bytes.len())).1
    }

    /// Whether the running call has written anything.
    pub(crate) const fn is_written(&self) -> bool {
        self.before.is_some()
    }

    /// A field as it was before the running call.
    pub(crate) fn field_before_call(&self, field: Field) -> Option<&[u8]> {
        let values = self.before.as_ref().map_or(&self.values, |(values, _)| values);
        let (start, end) = values.spans[field as usize];
        (start > 0).then(|| &self.bytes[start as usize..end as usize])
    }

    /// Commits the call's writes, except reason and code, which belong to its own result.
    pub fn commit(&mut self) {
        if let Some((values, _)) = self.before.take() {
            self.values.spans[Field::Reason as usize] = values.spans[Field::Reason as usize];
            self.values.numbers[Number::Code as usize] = NONE;
        }
    }

    /// Rolls back the writes of a failed or abandoned call.
    pub fn rollback(&mut self) {
        if let Some((values, length)) = self.before.take() {
            self.values = values;
            self.bytes.truncate(length);
        }
    }
}

pub(crate) fn push_item(list: &mut Vec<u8>, item: &[u8]) {
    list.extend_from_slice(&(item.len() as u32).to_le_bytes());
    list.extend_from_slice(item);
}

pub(crate) fn utf8(bytes: &[u8], what: impl std::fmt::Display) -> Result<&str, String> {
    str::from_utf8(bytes).map_err(|_| format!("the {what} must be UTF-8"))
}

/// Decodes a list of strings.
///
/// # Errors
/// An item is truncated or not UTF-8. `what` names the list in the error.
pub fn decode_items(
    mut list: &[u8],
    what: impl std::fmt::Display + Copy,
) -> Result<Vec<&str>, String> {
    let mut items = Vec::new();
    while !list.is_empty() {
        let parts = list.split_first_chunk();
        let parts =
            parts.and_then(|(n, rest)| rest.split_at_checked(u32::from_le_bytes(*n) as usize));
        let (item, rest) = parts.ok_or_else(|| {
            format!("the {what} must be a list, with a four-byte length before each item")
        })?;
        items.push(utf8(item, what)?);
        list = rest;
    }
    Ok(items)
}

pub(crate) fn decode_pairs(
    list: &[u8],
    what: impl std::fmt::Display + Copy,
) -> Result<Vec<(&str, &str)>, String> {
    match decode_items(list, what)?.as_chunks() {
        (pairs, []) => Ok(pairs.iter().map(|&[name, value]| (name, value)).collect()),
        _ => Err(format!("the {what} must have a value for each name")),
    }
}
