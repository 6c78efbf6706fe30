//! Invariant: each stream reader receives every acknowledged message once, in the same order, or is
//! told how many it missed. The chaos test shares these checks, in `test_kit::stream_checker`.

use std::collections::BTreeSet;

use broker_core::types::QoS;
use test_kit::stream_checker::{Numbered, StreamChecker};

use super::Invariant;
use crate::counters::{Count, Tally};
use crate::event::{Event, MessageId};
use crate::streams::PREFIXES;

pub(super) struct Streams {
    tally: Tally,
    /// Created with the first reader, which starts before any publisher.
    replays: Option<StreamChecker>,
    qos2: BTreeSet<MessageId>,
}

impl Streams {
    pub(super) const fn new(tally: Tally) -> Self {
        Self { tally, replays: None, qos2: BTreeSet::new() }
    }
}

impl Invariant for Streams {
    fn name(&self) -> &'static str {
        "streams"
    }

    fn observe(&mut self, event: &Event) -> Result<(), String> {
        let is_kept = |it: &MessageId| PREFIXES.iter().any(|prefix| it.topic.starts_with(prefix));
        match (event, &mut self.replays) {
            (Event::Reads { reader }, replays) => replays.get_or_insert_default().expect(reader),
            (Event::Sent { message, qos: QoS::ExactlyOnce, .. }, Some(_)) => {
                self.qos2.insert(message.clone());
            }
            (Event::SentAgain { message, .. }, Some(replays)) => {
                replays.send_again(numbered(message))
            }
            (Event::Acknowledged { message, .. }, Some(replays)) if is_kept(message) => {
                replays.acknowledge(numbered(message), self.qos2.contains(message));
            }
            (Event::Read { reader, place, message }, Some(replays)) => {
                self.tally.count(Count::Replayed);
                if place.missed > 0 {
                    self.tally.count(Count::ReadersOvertaken);
                }
                replays.read(reader, *place, &numbered(message))?;
            }
            _ => {}
        }
        Ok(())
    }

    fn awaited(&self) -> Option<String> {
        self.replays.as_ref()?.verdict().err()
    }
}

fn numbered(message: &MessageId) -> Numbered {
    (message.topic.to_string(), message.seq)
}
