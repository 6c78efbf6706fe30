//! The arbiter's table of the nodes that may hold each client ID. Pure.
//!
//! A node's claims are all invalidated at once when it sends a new report or leaves. An incremental
//! scan then frees their memory.

use std::collections::BTreeMap;
use std::collections::btree_map::{Entry, IntoIter};
use std::ops::Bound;

use super::message::RequestId;
use super::{Claim, STEP_CLAIMS_MAX};
use crate::types::{ClientId, NodeId};

/// A node that may hold a client ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Holder {
    pub(super) node: NodeId,
    pub(super) claim: Claim,
    /// The request that was granted; 0 for a claim from a report.
    pub(super) request: RequestId,
    /// The arbiter round in which the claim was last granted or reported.
    pub(super) round: u32,
    pub(super) settled: bool,
}

/// The start of a report, which invalidates the node's earlier claims that it omits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ReportStart {
    pub(super) round: u32,
    pub(super) requests_below: RequestId,
}

/// The holders of one client ID, ordered by claim.
#[derive(Debug)]
enum Record {
    One(Holder),
    Several(Box<[Holder]>),
}

const _: () = assert!(size_of::<Record>() <= 40);

impl Record {
    fn holders(&self) -> &[Holder] {
        match self {
            Self::One(holder) => std::slice::from_ref(holder),
            Self::Several(holders) => holders,
        }
    }

    fn of(holders: &[Holder]) -> Option<Self> {
        match holders {
            [] => None,
            [holder] => Some(Self::One(*holder)),
            _ => Some(Self::Several(holders.into())),
        }
    }
}

/// Holders by client ID. A tree avoids the pause of a rehash.
#[derive(Debug, Default)]
pub(super) struct Holders {
    records: BTreeMap<ClientId, Record>,
    report_starts: BTreeMap<NodeId, ReportStart>,
    /// The cursor of the cleanup scan.
    sweep: Option<Bound<ClientId>>,
    /// Scratch buffer.
    buffer: Vec<Holder>,
}

impl Holders {
    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    /// Modifies the valid holders of a client ID, and returns the result.
    pub(super) fn change(
        &mut self,
        client_id: &ClientId,
        change: impl FnOnce(&mut Vec<Holder>),
    ) -> &[Holder] {
        let entry = self.records.entry(client_id.clone());
        self.buffer.clear();
        if let Entry::Occupied(known) = &entry {
            self.buffer.extend(
                known.get().holders().iter().filter(|it| is_valid_holder(&self.report_starts, it)),
            );
        }
        change(&mut self.buffer);
        match (entry, Record::of(&self.buffer)) {
            (Entry::Occupied(mut known), Some(record)) => *known.get_mut() = record,
            (Entry::Occupied(known), None) => drop(known.remove()),
            (Entry::Vacant(new), Some(record)) => _ = new.insert(record),
            (Entry::Vacant(_), None) => {}
        }
        &self.buffer
    }

    /// Invalidates the node's claims from before `cut`.
    pub(super) fn invalidate_before(&mut self, node: NodeId, cut: ReportStart) {
        self.report_starts.insert(node, cut);
        self.sweep = Some(Bound::Unbounded);
        self.sweep();
    }

    pub(super) const fn is_sweeping(&self) -> bool {
        self.sweep.is_some()
    }

    /// Removes the next batch of stale claims.
    pub(super) fn sweep(&mut self) {
        let Some(from) = self.sweep.take() else { return };
        let mut rest = self.records.range((from, Bound::Unbounded));
        let is_outdated = |holder: &Holder| !is_valid_holder(&self.report_starts, holder);
        let slice = rest.by_ref().take(STEP_CLAIMS_MAX);
        let outdated = slice.filter(|(_, record)| record.holders().iter().any(is_outdated));
        let outdated: Vec<ClientId> = outdated.map(|(client_id, _)| client_id.clone()).collect();
        self.sweep = rest.next().map(|(client_id, _)| Bound::Included(client_id.clone()));
        for client_id in outdated {
            self.change(&client_id, |_| {});
        }
    }

    pub(super) fn retire(self) -> RetiredClaims {
        RetiredClaims(self.records.into_iter())
    }
}

fn is_valid_holder(cuts: &BTreeMap<NodeId, ReportStart>, holder: &Holder) -> bool {
    let cut = cuts.get(&holder.node);
    cut.is_none_or(|cut| holder.round >= cut.round || holder.request >= cut.requests_below)
}

/// Inserts a holder in order, or updates it.
pub(super) fn upsert_holder(holders: &mut Vec<Holder>, holder: Holder) {
    match holders.iter_mut().find(|it| it.node == holder.node && it.claim == holder.claim) {
        Some(known) => {
            (known.settled, known.round) = (known.settled | holder.settled, holder.round)
        }
        None => holders.insert(holders.partition_point(|it| it.claim < holder.claim), holder),
    }
}

/// A former leader's table. Freeing it all at once would stall the thread.
#[derive(Debug)]
pub struct RetiredClaims(IntoIter<ClientId, Record>);

impl RetiredClaims {
    /// Frees one batch. Returns false when the table is empty.
    pub fn free_batch(&mut self) -> bool {
        self.0.nth(STEP_CLAIMS_MAX - 1).is_some()
    }
}
