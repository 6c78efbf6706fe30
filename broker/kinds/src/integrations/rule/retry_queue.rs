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
    successes: u64,
    /// The highest message number used as a probe since the last in-order success.
    pub(super) probed_until: u64,
    /// Messages up to this number had failed before a probe succeeded.
    confirmed_until: u64,
    /// The rows delivered as probes, by message number and row index.
    delivered_probes: BTreeSet<(u64, u32)>,
}

impl TargetHistory {
    /// Records a probe's outcome. Returns whether it is a witness, or `None` to keep probing.
    pub(super) fn record_probe(&mut self, row: Origin, outcome: &Outcome) -> Option<bool> {
        if matches!(outcome, Outcome::Retry(_)) {
            return Some(false);
        }
        self.probed_until = row.number;
        (*outcome == Outcome::Delivered).then(|| {
            (self.successes, self.confirmed_until) = (self.successes + 1, row.number);
            self.delivered_probes.insert((row.number, row.row))
        })
    }

    /// Whether the row was already delivered as a probe.
    pub(super) fn was_sent_as_probe(&self, row: Origin) -> bool {
        self.delivered_probes.contains(&(row.number, row.row))
    }

    fn record_success(&mut self) {
        self.successes += 1;
        (self.probed_until, self.confirmed_until) = (0, 0);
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
    pub(super) has_succeeded: bool,
    /// Why the target is currently unavailable.
    pub(super) fault: Option<String>,
    /// The first unresolved ambiguous failure.
    pub(super) ambiguous: Option<AmbiguousError>,
}

pub(super) struct RetryQueue<T> {
    suspects: VecDeque<((Origin, T), PoisonDetector)>,
    others: VecDeque<(Origin, T)>,
    refused: Vec<(Origin, Sensitive)>,
    /// Whether an attempt timed out.
    pub(super) has_timed_out: bool,
}

impl<T> RetryQueue<T> {
    /// Skips the rows already delivered as probes.
    pub(super) fn new(mut rows: Vec<(Origin, T)>, evidence: &mut TargetHistory) -> Self {
        if !evidence.delivered_probes.is_empty() {
            let last = rows.last().map_or(0, |(origin, _)| origin.number);
            rows.retain(|(origin, _)| !evidence.was_sent_as_probe(*origin));
            evidence.delivered_probes.retain(|(number, _)| *number > last);
        }
        let (suspects, refused) = Default::default();
        Self { suspects, others: rows.into(), refused, has_timed_out: false }
    }

    /// Selects up to `count_max` rows for the next attempt; `None` when done.
    pub(super) fn next_attempt(&self, count_max: usize) -> Option<Attempt> {
        let others =
            self.has_non_suspects().then(|| Attempt::Others(self.others.len().min(count_max)));
        self.suspects.front().map(|_| Attempt::Suspect).or(others)
    }

    pub(super) fn has_non_suspects(&self) -> bool {
        !self.others.is_empty()
    }

    pub(super) fn rows(&mut self, turn: Attempt) -> &[(Origin, T)] {
        match turn {
            Attempt::Suspect => std::slice::from_ref(&self.suspects[0].0),
            Attempt::Others(count) => &self.others.make_contiguous()[..count],
        }
    }

    /// Whether the oldest suspect has failed so often that other rows may overtake it.
    pub(super) fn needs_probe(
        &self,
        uncertainty: &AmbiguousError,
        evidence: &TargetHistory,
    ) -> bool {
        self.suspects.front().is_some_and(|(_, detector)| {
            detector.needs_other_success(evidence.successes)
                && detector.failures() >= self.attempts_max(uncertainty) - 1
        })
    }

    const fn attempts_max(&self, uncertainty: &AmbiguousError) -> u8 {
        match (self.has_timed_out, uncertainty.is_deterministic) {
            (true, _) => UNANSWERED_TRIES,
            (false, true) => FIRM_TRIES,
            (false, false) => CHANCE_TRIES,
        }
    }

    /// Applies one outcome for each row of the attempt.
    pub(super) fn apply_outcomes(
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
        let has_succeeded = outcomes.contains(&Outcome::Delivered);
        if has_succeeded {
            evidence.record_success();
        }
        let mut progress =
            Progress { has_settled: has_succeeded, has_succeeded, ..Progress::default() };
        let mut again = Vec::new();
        for ((row, mut detector), outcome) in sent.into_iter().zip(outcomes) {
            let is_doubted = matches!(outcome, Outcome::Doubted(_));
            match self.classify_outcome(row.0, &mut detector, outcome, evidence, &mut progress) {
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
    fn classify_outcome(
        &mut self,
        row: Origin,
        detector: &mut PoisonDetector,
        outcome: Outcome,
        evidence: &TargetHistory,
        progress: &mut Progress,
    ) -> Option<Option<Sensitive>> {
        let uncertainty = match outcome {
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
            Outcome::Doubted(uncertainty) => uncertainty,
        };
        if *detector == PoisonDetector::default()
            && (uncertainty.is_isolated
                || uncertainty.is_deterministic && row.number <= evidence.confirmed_until)
        {
            *detector = PoisonDetector::WITNESSED;
        }
        detector.record_failure(evidence.successes);
        if !detector.is_poison(self.attempts_max(&uncertainty)) {
            progress.ambiguous.get_or_insert(uncertainty);
            return None;
        }
        if !uncertainty.is_deterministic {
            // The witness may have succeeded by chance, so it counts against only one suspect.
            self.suspects.iter_mut().for_each(|(_, other)| *other = PoisonDetector::default());
        }
        progress.has_settled = true;
        Some(Some(uncertainty.reason))
    }

    pub(super) fn undelivered(self) -> Undelivered {
        let rows = self.suspects.into_iter().map(|(row, _)| row).chain(self.others);
        Undelivered { refused: self.refused, unsent: rows.map(|(origin, _)| origin).collect() }
    }
}
