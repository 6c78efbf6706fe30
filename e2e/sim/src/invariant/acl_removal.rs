//! Invariant: once the removal of a user's permission is confirmed, no message published later
//! reaches that user, whether online or offline at the time.

use std::collections::BTreeSet;

use super::Invariant;
use crate::event::{Event, MessageId};

#[derive(Debug, Default)]
pub(super) struct AclRemoval {
    /// Messages sent since the removal; `None` before it.
    later: Option<BTreeSet<MessageId>>,
}

impl Invariant for AclRemoval {
    fn name(&self) -> &'static str {
        "acl_removal"
    }

    fn observe(&mut self, event: &Event) -> Result<(), String> {
        match (event, &mut self.later) {
            (Event::RightRemoved, later) => *later = Some(BTreeSet::new()),
            (Event::Sent { message, .. }, Some(later)) => drop(later.insert(message.clone())),
            (Event::SleeperReceived { message }, Some(later)) if later.contains(message) => {
                return Err(format!("the sleeper has received {message}"));
            }
            _ => {}
        }
        Ok(())
    }
}
