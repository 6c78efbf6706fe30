//! The retry queue of one batch for one target, with poison-message detection. Pure.
//!
//! A row that fails without a definite reason is a *suspect*, and is retried first. Later rows are
//! then sent one at a time as probes. One that succeeds is a *witness* that the target works.

use std::collections::{BTreeSet, VecDeque};

use broker_core::poison_message::PoisonDetector;
use broker_redact::Sensitive;
use broker_sinks::{AmbiguousError, Outcome};

use super::batch::{Origin, Undelivered};

/// The failures that identify a poison row when the error is deterministic.
const FIRM_TRIES: u8 = 2;
/// The failures required when the error may be intermittent.
const CHANCE_TRIES: u8 = 5;
/// The failures required after a timeout, as the target may reject a row still in progress.
const UNANSWERED_TRIES: u8 = 10;

/// The delivery history of a target, shared by all batches of one action.
#[derive(Default)]
pub(super) struct TargetHistory {
    /// The number of rows accepted.
    passes: u64,
    /// The highest message number used as a probe since the last in-order success.
    pub(super) scouted_until: u64,
    /// Messages up to this number had failed before a probe succeeded.
    witnessed_until: u64,
    /// The rows delivered as probes, by message number and row index.
    passed: BTreeSet<(u64, u32)>,
}

impl TargetHistory {
    /// Records a probe's outcome. Returns whether it is a witness, or `None` to keep probing.
    pub(super) fn scouted(&mut self, row: Origin, outcome: &Outcome) -> Option<bool> {
        if matches!(outcome, Outcome::Retry(_)) {
            return Some(false);
        }
        self.scouted_until = row.number;
        (*outcome == Outcome::Delivered).then(|| {
            (self.passes, self.witnessed_until) = (self.passes + 1, row.number);
            self.passed.insert((row.number, row.row))
        })
    }

    /// Whether the row was already delivered as a probe.
    pub(super) fn has_passed(&self, row: Origin) -> bool {
        self.passed.contains(&(row.number, row.row))
    }

    fn pass(&mut self) {
        self.passes += 1;
        (self.scouted_until, self.witnessed_until) = (0, 0);
    }
}

/// The rows of one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    /// The oldest suspect.
    Suspect,
    /// This many non-suspect rows, oldest first.
    Others(usize),
}

/// The result of a delivery attempt.
#[derive(Default)]
pub(super) struct Progress {
    /// Whether a row was delivered or refused.
    pub(super) has_settled: bool,
    pub(super) has_passed: bool,
    /// Why the target is currently unavailable.
    pub(super) fault: Option<String>,
    /// The first unresolved ambiguous failure.
    pub(super) doubt: Option<AmbiguousError>,
}

pub(super) struct RetryQueue<T> {
    suspects: VecDeque<((Origin, T), PoisonDetector)>,
    others: VecDeque<(Origin, T)>,
    refused: Vec<(Origin, Sensitive)>,
    /// Whether an attempt timed out.
    pub(super) was_unanswered: bool,
}

impl<T> RetryQueue<T> {
    /// Skips the rows already delivered as probes.
    pub(super) fn new(mut rows: Vec<(Origin, T)>, evidence: &mut TargetHistory) -> Self {
        if !evidence.passed.is_empty() {
            let last = rows.last().map_or(0, |(origin, _)| origin.number);
            rows.retain(|(origin, _)| !evidence.has_passed(*origin));
            evidence.passed.retain(|(number, _)| *number > last);
        }
        let (suspects, refused) = Default::default();
        Self { suspects, others: rows.into(), refused, was_unanswered: false }
    }

    /// Selects up to `count_max` rows for the next attempt; `None` when done.
    pub(super) fn turn(&self, count_max: usize) -> Option<Attempt> {
        let others = self.has_others().then(|| Attempt::Others(self.others.len().min(count_max)));
        self.suspects.front().map(|_| Attempt::Suspect).or(others)
    }

    pub(super) fn has_others(&self) -> bool {
        !self.others.is_empty()
    }

    pub(super) fn rows(&mut self, turn: Attempt) -> &[(Origin, T)] {
        match turn {
            Attempt::Suspect => std::slice::from_ref(&self.suspects[0].0),
            Attempt::Others(count) => &self.others.make_contiguous()[..count],
        }
    }

    /// Whether the oldest suspect has failed so often that other rows may overtake it.
    pub(super) fn wants_witness(&self, doubt: &AmbiguousError, evidence: &TargetHistory) -> bool {
        self.suspects.front().is_some_and(|(_, detector)| {
            detector.needs_witness(evidence.passes) && detector.failures() >= self.tries(doubt) - 1
        })
    }

    const fn tries(&self, doubt: &AmbiguousError) -> u8 {
        match (self.was_unanswered, doubt.is_firm) {
            (true, _) => UNANSWERED_TRIES,
            (false, true) => FIRM_TRIES,
            (false, false) => CHANCE_TRIES,
        }
    }

    /// Applies one outcome for each row of the attempt.
    pub(super) fn settle(
        &mut self,
        turn: Attempt,
        outcomes: Vec<Outcome>,
        evidence: &mut TargetHistory,
    ) -> Progress {
        let sent: Vec<_> = match turn {
            Attempt::Suspect => self.suspects.pop_front().into_iter().collect(),
            Attempt::Others(count) => {
                self.others.drain(..count).map(|row| (row, PoisonDetector::default())).collect()
            }
        };
        let has_passed = outcomes.contains(&Outcome::Delivered);
        if has_passed {
            evidence.pass();
        }
        let mut progress = Progress { has_settled: has_passed, has_passed, ..Progress::default() };
        let mut again = Vec::new();
        for ((row, mut detector), outcome) in sent.into_iter().zip(outcomes) {
            let is_doubted = matches!(outcome, Outcome::Doubted(_));
            match self.verdict(row.0, &mut detector, outcome, evidence, &mut progress) {
                Some(refusal) => self.refused.extend(refusal.map(|reason| (row.0, reason))),
                None if turn == Attempt::Suspect => self.suspects.push_front((row, detector)),
                None if is_doubted => self.suspects.push_back((row, detector)),
                None => again.push(row),
            }
        }
        again.into_iter().rev().for_each(|row| self.others.push_front(row));
        progress
    }

    /// `None`: retry the row. Otherwise it is finished, with the reason if it was rejected.
    fn verdict(
        &mut self,
        row: Origin,
        detector: &mut PoisonDetector,
        outcome: Outcome,
        evidence: &TargetHistory,
        progress: &mut Progress,
    ) -> Option<Option<Sensitive>> {
        let doubt = match outcome {
            Outcome::Delivered => return Some(None),
            Outcome::Refused(reason) => {
                progress.has_settled = true;
                return Some(Some(reason));
            }
            Outcome::Untried => return None,
            Outcome::Retry(fault) => {
                progress.fault.get_or_insert_with(|| fault.to_string());
                return None;
            }
            Outcome::Doubted(doubt) => doubt,
        };
        if *detector == PoisonDetector::default()
            && (doubt.is_singled_out || doubt.is_firm && row.number <= evidence.witnessed_until)
        {
            *detector = PoisonDetector::WITNESSED;
        }
        detector.fail(evidence.passes);
        if !detector.is_proved(self.tries(&doubt)) {
            progress.doubt.get_or_insert(doubt);
            return None;
        }
        if !doubt.is_firm {
            // The witness may have succeeded by chance, so it counts against only one suspect.
            self.suspects.iter_mut().for_each(|(_, other)| *other = PoisonDetector::default());
        }
        progress.has_settled = true;
        Some(Some(doubt.reason))
    }

    pub(super) fn undelivered(self) -> Undelivered {
        let rows = self.suspects.into_iter().map(|(row, _)| row).chain(self.others);
        Undelivered { refused: self.refused, unsent: rows.map(|(origin, _)| origin).collect() }
    }
}
