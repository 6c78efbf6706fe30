//! Selects the action and rows to repeat when a dead letter is replayed. Pure.

use broker_core::feed::Stamp;
use broker_integration_spec::Action;
use serde::{Deserialize, Serialize};

/// The note of a replayed message for which no action has run.
pub(super) const WHOLE_RULE: &str = "replay";

/// The failed action and its failed rows. Its JSON is the note of the replayed message.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Replay {
    /// The action's index, out of `actions`.
    pub(super) action: usize,
    pub(super) actions: usize,
    /// Such as `sink telemetry`.
    pub(super) target: String,
    /// The ascending indices of the failed rows, out of `rows`. Empty if all failed.
    pub(super) failed: Vec<u32>,
    pub(super) rows: usize,
}

impl Replay {
    pub(super) fn from_stamp(stamp: &Stamp) -> Option<Self> {
        serde_json::from_str(stamp.note.as_ref()?).ok()
    }

    /// Finds the action in a rule that may have been edited: by target, or else by index.
    pub(super) fn find_action(&self, actions: &[Action]) -> Result<usize, String> {
        let same = (0..actions.len()).filter(|at| actions[*at].to_string() == self.target);
        match same.collect::<Vec<_>>()[..] {
            [only] => Ok(only),
            [] if actions.len() == self.actions => Ok(self.action),
            ref several if several.contains(&self.action) => Ok(self.action),
            _ => Err(format!(
                "the rule no longer has action {} ({}): add it again, or discard the message",
                self.action + 1,
                self.target
            )),
        }
    }

    /// Whether to repeat a row. All are repeated if the SQL now returns a different row count.
    pub(super) fn includes_row(&self, row: u32, rows: usize) -> bool {
        self.failed.is_empty() || rows != self.rows || self.failed.binary_search(&row).is_ok()
    }
}
