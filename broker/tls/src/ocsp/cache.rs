//! What responders have said of clients' certificates, and which one is asked about next. Pure.
//!
//! The cache is the queue: each certificate has one entry, and one place in the order of questions.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use super::message::{Answer, Responder, Status};
use crate::checks::{after_failure, after_success};

/// Responders that entries share. Entries of further ones have their own copy.
const SHARED_MAX: usize = 1_024;

/// One certificate, and whom to ask about it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Question {
    pub responder: Arc<Responder>,
    pub serial: Arc<[u8]>,
}

struct Entry {
    question: Question,
    /// The end of the certificate.
    not_after: i64,
    /// The number of its latest handshake.
    seen: u64,
    /// When it is asked about; 0: first of all. `None`: the question is under way.
    due: Option<i64>,
    /// The date of the latest answer that was good or revoked.
    as_of: i64,
    is_revoked: bool,
    failures: u32,
}

/// The numbers of the questions to OCSP responders.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OcspCounts {
    /// Certificates that are watched.
    pub entries: u64,
    /// Those whose question is due.
    pub waiting: u64,
    /// Those that were forgotten to make room.
    pub evicted: u64,
    /// Answers `good`.
    pub good: u64,
    /// Answers `revoked`.
    pub revoked: u64,
    /// Answers `unknown`.
    pub unknown: u64,
    /// Questions without a valid answer.
    pub failed: u64,
}

/// The certificates that are watched. A full cache forgets the one that has not connected for the
/// longest time, and a revoked one only when there are no others.
pub(crate) struct Cache {
    entries_max: usize,
    refresh: u32,
    responders: HashSet<Arc<Responder>>,
    numbers: HashMap<Question, u64>,
    entries: HashMap<u64, Entry>,
    /// Time and entry.
    due: BTreeSet<(i64, u64)>,
    /// Whether it is revoked, its latest handshake, and the entry.
    oldest: BTreeSet<(bool, u64, u64)>,
    handshakes: u64,
    /// Grows when the set of revoked certificates changes.
    generation: u64,
    counts: OcspCounts,
    /// Why the latest question has failed.
    failure: Option<String>,
}

impl Cache {
    /// `refresh`: most seconds between two questions about a certificate.
    pub(crate) fn new(entries_max: usize, refresh: u32) -> Self {
        Self {
            entries_max,
            refresh,
            responders: HashSet::new(),
            numbers: HashMap::new(),
            entries: HashMap::new(),
            due: BTreeSet::new(),
            oldest: BTreeSet::new(),
            handshakes: 0,
            generation: 0,
            counts: OcspCounts::default(),
            failure: None,
        }
    }

    /// Notes the certificate of a handshake, and says whether it is known to be revoked.
    pub(crate) fn note(&mut self, responder: Responder, serial: &[u8], not_after: i64) -> bool {
        let responder =
            self.responders.get(&responder).cloned().unwrap_or_else(|| responder.into());
        if self.responders.len() < SHARED_MAX {
            self.responders.insert(Arc::clone(&responder));
        }
        let question = Question { responder, serial: serial.into() };
        self.handshakes += 1;
        let seen = self.handshakes;
        if let Some(&number) = self.numbers.get(&question)
            && let Some(entry) = self.remove(number)
        {
            let is_revoked = entry.is_revoked;
            self.insert(number, Entry { seen, ..entry });
            return is_revoked;
        }
        if self.entries.len() >= self.entries_max
            && let Some(&(is_revoked, _, number)) = self.oldest.first()
        {
            self.remove(number);
            self.counts.evicted += 1;
            self.generation += u64::from(is_revoked);
        }
        let (due, as_of) = (Some(0), i64::MIN);
        let entry = Entry { question, not_after, seen, due, as_of, is_revoked: false, failures: 0 };
        self.insert(seen, entry);
        false
    }

    fn insert(&mut self, number: u64, entry: Entry) {
        self.due.extend(entry.due.map(|due| (due, number)));
        self.oldest.insert((entry.is_revoked, entry.seen, number));
        self.numbers.insert(entry.question.clone(), number);
        self.entries.insert(number, entry);
    }

    fn remove(&mut self, number: u64) -> Option<Entry> {
        let entry = self.entries.remove(&number)?;
        if let Some(due) = entry.due {
            self.due.remove(&(due, number));
        }
        self.oldest.remove(&(entry.is_revoked, entry.seen, number));
        self.numbers.remove(&entry.question);
        Some(entry)
    }

    /// The next question that is due. Certificates that were never asked about come first.
    pub(crate) fn next_question(&mut self, now: i64) -> Option<Question> {
        self.due.first().filter(|(due, _)| *due <= now)?;
        let (_, number) = self.due.pop_first()?;
        let entry = self.entries.get_mut(&number)?;
        entry.due = None;
        Some(entry.question.clone())
    }

    /// Notes how a question has ended. Only a newer `good` takes a `revoked` back.
    pub(crate) fn answer(&mut self, question: &Question, result: Result<Answer, String>, now: i64) {
        *match result.as_ref().map(|answer| answer.status) {
            Ok(Status::Good) => &mut self.counts.good,
            Ok(Status::Revoked) => &mut self.counts.revoked,
            Ok(Status::Unknown) => &mut self.counts.unknown,
            Err(_) => &mut self.counts.failed,
        } += 1;
        self.failure = result.as_ref().err().cloned();
        let Some(&number) = self.numbers.get(question) else { return };
        let Some(mut entry) = self.remove(number) else { return };
        let wait = match result {
            Err(_) => {
                entry.failures = entry.failures.saturating_add(1);
                after_failure(entry.failures).min(self.refresh)
            }
            Ok(Answer { status, this_update, end }) => {
                let is_revoked = match status {
                    Status::Revoked => entry.is_revoked || this_update >= entry.as_of,
                    Status::Good => entry.is_revoked && this_update <= entry.as_of,
                    Status::Unknown => entry.is_revoked,
                };
                if status != Status::Unknown {
                    entry.as_of = entry.as_of.max(this_update);
                }
                self.generation += u64::from(is_revoked != entry.is_revoked);
                (entry.is_revoked, entry.failures) = (is_revoked, 0);
                after_success(Some(end), self.refresh, now)
            }
        };
        if entry.is_revoked || entry.not_after >= now {
            self.insert(number, Entry { due: Some(now.saturating_add(wait.into())), ..entry });
        }
    }

    /// A number that changes with [`Self::revoked`].
    pub(crate) const fn generation(&self) -> u64 {
        self.generation
    }

    /// The certificates that are known to be revoked.
    pub(crate) fn revoked(&self) -> impl Iterator<Item = &Question> {
        let revoked = self.oldest.range((true, 0, 0)..);
        revoked.filter_map(|(_, _, number)| Some(&self.entries.get(number)?.question))
    }

    /// Why the latest question has failed.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.clone()
    }

    pub(crate) fn counts(&self, now: i64) -> OcspCounts {
        let waiting = self.due.range(..=(now, u64::MAX)).count() as u64;
        OcspCounts { entries: self.entries.len() as u64, waiting, ..self.counts }
    }
}
