//! The tag that identifies a delivery's shared subscription. Pure.
//!
//! It is the whole Topic Filter. Once members have declined the message, its [`Offers`] follow after
//! U+0000, so that queues, log entries and forwarded batches keep them without a field of their own.

use std::sync::Arc;

/// How far a declined message has progressed through a group's members.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Offers {
    /// How often a busy member has passed it on. Each round offers it to every member again.
    pub(crate) round: u8,
    pub(crate) in_round: u8,
    /// The offers of all rounds, which select the next member.
    pub(crate) total: u16,
}

impl Offers {
    pub(crate) const FIRST: Self = Self { round: 0, in_round: 1, total: 1 };

    /// `None` once a round has too many offers.
    pub(crate) fn next(self) -> Option<Self> {
        Some(Self {
            in_round: self.in_round.checked_add(1)?,
            total: self.total.wrapping_add(1),
            ..self
        })
    }

    pub(crate) fn tag(self, key: &str) -> Arc<str> {
        format!("{key}\0{}.{}.{}", self.round, self.in_round, self.total).into()
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        Some(Self {
            round: parts.next()?.parse().ok()?,
            in_round: parts.next()?.parse().ok()?,
            total: parts.next()?.parse().ok()?,
        })
    }
}

/// The group's Topic Filter, and the offers if the message was declined.
pub(crate) fn split(tag: &str) -> (&str, Option<Offers>) {
    let declined = tag.split_once('\0').and_then(|(key, it)| Some((key, Some(Offers::parse(it)?))));
    declined.unwrap_or((tag, None))
}

pub(crate) fn group_filter(tag: &str) -> &str {
    split(tag).0
}

/// The tag for the next round of a declined message of this group, unless it has had all its rounds.
pub(crate) fn next_round(tag: &str, key: &str, rounds_max: u8) -> Option<Arc<str>> {
    let (group, offers) = split(tag);
    let offers = offers.filter(|it| group == key && it.round < rounds_max)?;
    Some(Offers { round: offers.round + 1, in_round: 0, ..offers }.tag(key))
}
