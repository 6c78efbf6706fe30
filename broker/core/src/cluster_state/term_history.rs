//! Where recent Raft terms began. It outlives log compaction, so that a follower can tell whether a
//! leader's log continues its own. Pure. See ADR 26.

use serde::{Deserialize, Serialize};

use super::{ClusterState, CommandBatch, Feature};

/// Maximum terms in the history. The oldest is dropped.
const TERMS_MAX: usize = 256;

/// The first committed entry of a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermStart {
    /// The term.
    pub term: u64,
    /// The entry's index.
    pub index: u64,
    /// The CRC of the term's first commands, once there are any.
    crc: Option<u32>,
}

impl TermStart {
    /// Whether the term was used twice, which requires a voter that has forgotten its vote.
    #[must_use]
    pub fn conflicts_with(&self, other: &Self) -> bool {
        let commands_differ = self.crc.zip(other.crc).is_some_and(|(own, other)| own != other);
        self.term == other.term && (self.index != other.index || commands_differ)
    }
}

impl ClusterState {
    /// The recent terms, oldest first.
    #[must_use]
    pub fn terms(&self) -> &[TermStart] {
        &self.records.terms
    }

    /// Records the first entry of a term.
    pub fn start_term(&mut self, term: u64, index: u64) {
        if Feature::TermHistory.is_enabled_at(self.feature_level()) {
            let terms = &mut self.records.terms;
            terms.push(TermStart { term, index, crc: None });
            terms.drain(..terms.len().saturating_sub(TERMS_MAX));
        }
    }

    pub(super) fn fingerprint_term(&mut self, batch: &CommandBatch) {
        if let Some(start) = self.records.terms.last_mut() {
            start.crc.get_or_insert_with(|| crc32fast::hash(batch.as_bytes()));
        }
    }
}
