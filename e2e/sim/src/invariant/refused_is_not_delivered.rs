//! Invariant: no subscriber receives a message that an enforced schema rejects, on any path.

use std::collections::BTreeMap;

use super::Invariant;
use crate::counters::{Count, Tally};
use crate::event::{Event, MessageId};
use crate::schemas::{CHANGING, STEADY, STEADY_DIVISOR};

/// Tracks the messages that an active schema must reject.
#[derive(Debug)]
pub(super) struct RefusedIsNotDelivered {
    tally: Tally,
    /// The changing schema's divisor, while every serving broker enforces it.
    divisor: Option<u64>,
    /// Invalid messages and their entry points.
    refused: BTreeMap<MessageId, &'static str>,
}

impl RefusedIsNotDelivered {
    pub(super) const fn new(tally: Tally) -> Self {
        Self { tally, divisor: None, refused: BTreeMap::new() }
    }
}

impl Invariant for RefusedIsNotDelivered {
    fn name(&self) -> &'static str {
        "refused_is_not_delivered"
    }

    fn observe(&mut self, event: &Event) -> Result<(), String> {
        match event {
            Event::SchemaEnforced { divisor } => self.divisor = *divisor,
            Event::SchemaChanging => {
                self.divisor = None;
                // An in-flight message may be validated after the change.
                self.refused.retain(|message, _| &*message.topic != CHANGING);
            }
            Event::Offered { entry, message } => {
                let is_steady = &*message.topic == STEADY;
                let divisor = if is_steady { Some(STEADY_DIVISOR) } else { self.divisor };
                if divisor.is_some_and(|divisor| message.seq.is_multiple_of(divisor)) {
                    self.tally.count(Count::AgainstSchema);
                    self.refused.insert(message.clone(), entry);
                }
            }
            Event::Arrived { message } => {
                if let Some(entry) = self.refused.get(message) {
                    return Err(format!("{message} has arrived as {entry}"));
                }
                self.tally.count(Count::PassedSchema);
            }
            _ => {}
        }
        Ok(())
    }
}
