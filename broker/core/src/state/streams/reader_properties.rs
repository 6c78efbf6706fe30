//! The User Properties that a stream's readers receive. Pure.

use std::fmt::Write as _;

use super::Item;
use crate::codec::UserProperties;
use crate::codec::packet::Publish;
use crate::router::Message;
use crate::types::QoS;

/// The message's ID.
pub(crate) const ID_PROPERTY: &str = "stream-id";

/// The number of preceding messages lost to retention or disk damage.
const MISSED_PROPERTY: &str = "stream-missed";

/// A group message's delivery attempt, set on redeliveries.
pub(crate) const TRY_PROPERTY: &str = "stream-try";

/// The values of the properties. Counts of zero are omitted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReaderProperties {
    pub(crate) id: u64,
    pub(crate) missed: u64,
    pub(crate) failures: u32,
}

impl ReaderProperties {
    /// Calls `send` with the properties added. `id` is a buffer.
    #[inline]
    pub(crate) fn add<T>(
        self,
        publish: &Publish<'_>,
        id: &mut String,
        send: impl FnOnce(&Publish<'_>) -> T,
    ) -> T {
        let (Self { missed, failures, .. }, mut publish) = (self, *publish);
        id.clear();
        let _ = write!(id, "{}", self.id);
        let (theirs, only_id) = (publish.properties.user_properties, [(ID_PROPERTY, id.as_str())]);
        if theirs.is_empty() && missed == 0 && failures == 0 {
            publish.properties.user_properties = UserProperties::from_pairs(&only_id);
            return send(&publish);
        }
        let counts = [
            (missed > 0).then(|| (MISSED_PROPERTY, missed.to_string())),
            (failures > 0).then(|| (TRY_PROPERTY, (failures + 1).to_string())),
        ];
        // A consumer may have republished a message together with these properties.
        let own = [ID_PROPERTY, MISSED_PROPERTY, TRY_PROPERTY];
        let theirs = theirs.iter().filter(|(name, _)| !own.contains(name));
        let counts = counts.iter().flatten().map(|(name, count)| (*name, count.as_str()));
        let pairs = Vec::from_iter(theirs.chain(only_id).chain(counts));
        publish.properties.user_properties = UserProperties::from_pairs(&pairs);
        send(&publish)
    }

    /// A copy of a reader's message that reports `count` more missed messages.
    pub(crate) fn add_missed(message: &Message, count: u64) -> Option<Message> {
        let publish = message.as_publish()?;
        let value = |name| {
            let mut properties = publish.properties.user_properties.iter();
            properties.find(|it| it.0 == name)?.1.parse::<u64>().ok()
        };
        let (id, missed) = (value(ID_PROPERTY)?, value(MISSED_PROPERTY).unwrap_or(0) + count);
        let failures = value(TRY_PROPERTY).unwrap_or(1).saturating_sub(1) as u32;
        let copy = |it: &Publish<'_>| Message::new(it, message.expires_at()).ok();
        Self { id, missed, failures }.add(&publish, &mut String::new(), copy)
    }
}

impl Item<'_> {
    /// The message as a reader receives it on the first attempt, if it has missed nothing.
    pub(super) fn for_reader(&self, qos: QoS, retain: bool) -> Option<Message> {
        let publish = Publish { qos, retain, ..self.as_publish()? };
        let properties = ReaderProperties { id: self.id, missed: 0, failures: 0 };
        properties.add(&publish, &mut String::new(), |it| Message::new(it, self.expires_at).ok())
    }
}
