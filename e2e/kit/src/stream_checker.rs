//! Stream reader models and their checker, shared by the simulation and the chaos test. Pure.
//!
//! Two streams store the same topics from the first message on, so a message has the same ID in
//! both. [`WHOLE`] discards nothing, and so shows exactly what a reader of [`SHORT`] has missed.

use std::collections::{BTreeMap, BTreeSet};

/// The stream that never reaches its retention limit.
pub const WHOLE: &str = "whole";
/// The stream that is trimmed all the time.
pub const SHORT: &str = "short";
/// The declared group of [`WHOLE`].
pub const GROUP: &str = "workers";

/// A topic of one publisher, and a message's number on it.
pub type Numbered = (String, u64);

/// A reader's role, which determines its delivery guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Reads [`WHOLE`] in a durable session.
    Durable,
    /// Reads [`WHOLE`] in clean sessions, each after the last identifier that it has seen.
    Resuming,
    /// Reads [`SHORT`] in a durable session, and stays offline until retention overtakes it.
    Overtaken,
    /// Reads [`SHORT`] for one connection, from its oldest message.
    Visitor,
    /// A member of [`GROUP`].
    Member,
}

impl Role {
    /// The readers of a run, by their numbers.
    pub const CAST: [Self; 6] =
        [Self::Durable, Self::Resuming, Self::Overtaken, Self::Visitor, Self::Member, Self::Member];

    /// A reader's name, which tells the checker its role.
    #[must_use]
    pub fn name(self, number: usize) -> String {
        format!("{self:?}-{number}")
    }

    fn of(reader: &str) -> Option<Self> {
        Self::CAST.into_iter().find(|role| reader.starts_with(&format!("{role:?}-")))
    }

    /// Whether the session is persistent. Among group members, every second one is.
    #[must_use]
    pub const fn is_durable(self, number: usize) -> bool {
        matches!((self, number % 2), (Self::Durable | Self::Overtaken, _) | (Self::Member, 0))
    }

    /// The QoS of its subscription.
    #[must_use]
    pub const fn qos(self) -> u8 {
        match self {
            Self::Durable | Self::Overtaken => 2,
            Self::Resuming | Self::Member => 1,
            Self::Visitor => 0,
        }
    }

    /// The filter to subscribe to on every connect, without the final `#`.
    #[must_use]
    pub fn prefix(self, last_id: Option<u64>) -> String {
        match (self, last_id) {
            (Self::Resuming, Some(id)) => format!("$stream/{WHOLE}/@{id}/"),
            (Self::Durable | Self::Resuming, _) => format!("$stream/{WHOLE}/@first/"),
            (Self::Overtaken | Self::Visitor, _) => format!("$stream/{SHORT}/@first/"),
            (Self::Member, _) => format!("$share/{GROUP}/$stream/{WHOLE}/"),
        }
    }
}

/// A message's stream position, as reported by the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamPosition {
    /// The message's identifier.
    pub id: u64,
    /// The number of preceding messages that this reader lost to retention.
    pub missed: u64,
}

impl StreamPosition {
    /// Reads the User Properties; `None` for a message that comes from no stream.
    pub fn of<'a>(properties: impl Iterator<Item = (&'a str, &'a str)>) -> Option<Self> {
        let all: BTreeMap<_, _> = properties.collect();
        let number = |name: &str| all.get(name)?.parse().ok();
        Some(Self { id: number("stream-id")?, missed: number("stream-missed").unwrap_or(0) })
    }
}

/// Checks the history of publishers and readers. Each error starts with the violated rule.
#[derive(Debug, Default)]
pub struct StreamChecker {
    /// The value is true for QoS 2. A QoS 1 retransmission is a new message.
    acknowledged: BTreeMap<Numbered, bool>,
    sent_again: BTreeSet<Numbered>,
    /// All messages that were read, by ID.
    stored: BTreeMap<u64, Numbered>,
    readers: BTreeMap<String, Vec<StreamPosition>>,
    /// The messages received by the consumer group, once it has a member.
    group: Option<BTreeSet<u64>>,
}

impl StreamChecker {
    /// Records the acknowledgement of a stream message.
    pub fn acknowledge(&mut self, message: Numbered, is_qos2: bool) {
        self.acknowledged.insert(message, is_qos2);
    }

    /// Records a retransmission. It may follow later messages if the first copy was rejected.
    pub fn send_again(&mut self, message: Numbered) {
        self.sent_again.insert(message);
    }

    /// Registers a reader, which may never receive a message.
    pub fn expect(&mut self, reader: &str) {
        if Role::of(reader) == Some(Role::Member) {
            self.group.get_or_insert_default();
        } else {
            self.readers.entry(reader.to_owned()).or_default();
        }
    }

    /// Records a delivery to a reader.
    ///
    /// # Errors
    /// It is a repeat or out of order, or its identifier is that of another message.
    pub fn read(
        &mut self,
        reader: &str,
        place: StreamPosition,
        message: &Numbered,
    ) -> Result<(), String> {
        let (id, known) =
            (place.id, self.stored.entry(place.id).or_insert_with(|| message.clone()));
        if known != message {
            return Err(format!("stream_order: {id} is {known:?}, but {message:?} for {reader}"));
        }
        if Role::of(reader) == Some(Role::Member) {
            self.group.get_or_insert_default().insert(id);
            return Ok(());
        }
        let places = self.readers.entry(reader.to_owned()).or_default();
        if let Some(last) = places.last().filter(|last| last.id >= id) {
            let is_repeat = places.iter().any(|place| place.id == id);
            let rule = if is_repeat { "stream_once" } else { "stream_order" };
            return Err(format!("{rule}: {reader} has {message:?} as {id} after {}", last.id));
        }
        places.push(place);
        Ok(())
    }

    /// The number of stream messages, and of gaps reported to readers.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        (self.stored.len(), self.readers.values().flatten().filter(|it| it.missed > 0).count())
    }

    /// Checks the whole history. Retry while messages may be in flight.
    ///
    /// # Errors
    /// A message is missing, or is stored twice or out of its publisher's order.
    pub fn verdict(&self) -> Result<(), String> {
        self.check_stored()?;
        self.readers.iter().try_for_each(|(reader, places)| self.check_reader(reader, places))?;
        let is_left = |id: &u64| self.group.as_ref().is_some_and(|done| !done.contains(id));
        match self.stored.iter().find(|(id, _)| is_left(id)) {
            Some(left) => Err(format!("stream_complete: no member has had {left:?}")),
            None => Ok(()),
        }
    }

    fn check_stored(&self) -> Result<(), String> {
        let (mut seen, mut newest) = (BTreeSet::new(), BTreeMap::new());
        for message @ (topic, number) in self.stored.values() {
            if !seen.insert(message) {
                if self.acknowledged.get(message) == Some(&true) {
                    return Err(format!("stream_once: {message:?} has QoS 2 and is stored twice"));
                }
            } else if !self.sent_again.contains(message)
                && let Some(last) = newest.insert(topic, number).filter(|last| *last > number)
            {
                return Err(format!("stream_order: {message:?} is stored after number {last}"));
            }
        }
        match self.acknowledged.keys().find(|message| !seen.contains(message)) {
            Some(lost) => Err(format!("stream_complete: nobody has read {lost:?}")),
            None => Ok(()),
        }
    }

    fn check_reader(&self, reader: &str, places: &[StreamPosition]) -> Result<(), String> {
        let role = Role::of(reader);
        let is_short = matches!(role, Some(Role::Overtaken | Role::Visitor));
        // The short stream's oldest message at the time of a SUBSCRIBE is unknown.
        let mut next = (!is_short).then_some(0);
        for &StreamPosition { id, missed } in places {
            let gap = next.map_or(missed, |next| self.stored.range(next..id).count() as u64);
            if gap != missed || (gap > 0 && !is_short) {
                return Err(format!(
                    "stream_complete: {reader} lacks {gap} messages before {id}, and was told of {missed}"
                ));
            }
            next = Some(id + 1);
        }
        match self.stored.range(next.unwrap_or(0)..).next() {
            Some(due) if role != Some(Role::Visitor) => {
                Err(format!("stream_complete: {reader} has not reached {due:?}"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rule that is broken when the numbers 1 to 4 were acknowledged, a durable reader has found
    /// `stored`, and another has read these identifiers with these notices.
    fn broken(stored: &[u64], role: Role, read: &[(u64, u64)]) -> Option<String> {
        let (mut replays, reader) = (StreamChecker::default(), role.name(1));
        (1..=4).for_each(|number| replays.acknowledge(("t".into(), number), true));
        replays.expect(&reader);
        let mut see = |who: &str, id: u64, missed| {
            replays.read(who, StreamPosition { id, missed }, &("t".into(), stored[id as usize - 1]))
        };
        (1..=stored.len() as u64).for_each(|id| see("Durable-0", id, 0).unwrap());
        let seen = read.iter().try_for_each(|&(id, missed)| see(&reader, id, missed));
        let error = seen.and_then(|()| replays.verdict()).err()?;
        Some(error.split_once(':').unwrap().0.replace("stream_", ""))
    }

    #[test]
    fn a_gap_a_repeat_and_a_swap_are_noticed_and_only_a_group_may_repeat_and_swap() {
        for (ids, alone, in_group) in [
            (&[1, 2, 3, 4][..], None, None),
            (&[1, 2, 4], Some("complete"), Some("complete")),
            (&[2, 3, 4], Some("complete"), Some("complete")),
            (&[1, 2, 3], Some("complete"), Some("complete")),
            (&[], Some("complete"), Some("complete")),
            (&[1, 2, 2, 3, 4], Some("once"), None),
            (&[1, 3, 2, 4], Some("order"), None),
        ] {
            let read: Vec<_> = ids.iter().map(|id| (*id, 0)).collect();
            assert_eq!(broken(&[1, 2, 3, 4], Role::Resuming, &read).as_deref(), alone, "{ids:?}");
            assert_eq!(broken(&[1, 2, 3, 4], Role::Member, &read).as_deref(), in_group, "{ids:?}");
        }
    }

    #[test]
    fn a_gap_passes_only_in_the_short_stream_and_with_its_exact_size() {
        let passes = |role, missed| broken(&[1, 2, 3, 4], role, &[(1, 0), (4, missed)]).is_none();
        assert_eq!([0, 1, 2, 3].map(|it| passes(Role::Overtaken, it)), [false, false, true, false]);
        assert!(!passes(Role::Resuming, 2));
    }

    #[test]
    fn a_stream_that_is_wrong_for_all_its_readers_is_noticed() {
        let rule = |stored: &[u64]| broken(stored, Role::Visitor, &[]).unwrap();
        assert_eq!(rule(&[1, 2, 4]), "complete");
        assert_eq!(rule(&[1, 2, 2, 3, 4]), "once");
        assert_eq!(rule(&[1, 3, 2, 4]), "order");
    }

    #[test]
    fn two_readers_must_find_the_same_message_at_one_identifier() {
        let (mut replays, place) = (StreamChecker::default(), StreamPosition { id: 7, missed: 0 });
        replays.read("Durable-0", place, &("a".into(), 1)).unwrap();
        assert!(replays.read("Member-4", place, &("b".into(), 1)).is_err());
    }
}
