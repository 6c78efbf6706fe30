//! Commits refusals and actions in batches, and erases names when their term ends. Both rest without a timer
//! while there is nothing to do.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use broker_records::audit::{AuditEntry, Erasure, Note, TrailChange};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::tally::{Refused, Tally};
use broker_cluster::meta::MetaGroup;
use broker_cluster::records::log;
use broker_cluster::records::{Records, RecordsError};
use broker_cluster::threads::Clock;
use broker_process::sync::lock;

/// Shortest time between two commits of either job.
const TICK: Duration = Duration::from_secs(1);
/// Longest wait for a term's end before the clock is read again.
const REST_MAX: Duration = Duration::from_secs(3_600);
/// Most actions that wait for a commit. Further ones are only logged.
const ACTIONS_MAX: usize = 256;
/// The same look is noted again after this time.
const LOOK_PAUSE: Duration = Duration::from_secs(60);

/// Like the log, the tally belongs to the process.
static TALLY: Mutex<Tally> = Mutex::new(Tally::new());
static ACTIONS: Mutex<Vec<Note>> = Mutex::new(Vec::new());
/// The latest looks, oldest first. There are at most [`ACTIONS_MAX`].
static LOOKS: Mutex<VecDeque<(Instant, Note)>> = Mutex::new(VecDeque::new());
static IS_NOT_EMPTY: Notify = Notify::const_new();

/// Notes a refusal. Any thread may call it, and it waits for no IO.
pub fn refused(refused: Refused<'_>) {
    let mut tally = lock(&TALLY);
    if tally.is_empty() {
        IS_NOT_EMPTY.notify_one();
    }
    tally.add(refused);
}

/// Notes an action that must not wait for a quorum. Its repeats within one tick share an entry.
pub fn acted(note: Note) {
    let (note, mut actions) = (note.bounded(), lock(&ACTIONS));
    if let Some(last) = actions.last_mut()
        && *last == (Note { count: last.count, ..note.clone() })
    {
        last.count += note.count;
        return;
    }
    if actions.len() >= ACTIONS_MAX {
        return log_unnumbered(vec![note]);
    }
    actions.push(note);
    IS_NOT_EMPTY.notify_one();
}

/// Notes a read that goes on page after page. An entry for each would push all others out of the trail.
pub fn looked(note: Note) {
    let mut looks = lock(&LOOKS);
    looks.retain(|(at, _)| at.elapsed() < LOOK_PAUSE);
    if looks.iter().all(|(_, known)| *known != note) {
        if looks.len() >= ACTIONS_MAX {
            looks.pop_front();
        }
        looks.push_back((Instant::now(), note.clone()));
        acted(note);
    }
}

/// Commits all waiting notes, and has a name erased from them and from the trail.
pub async fn erase(records: &Records, erasure: Erasure) -> Result<(), RecordsError> {
    commit(records, TrailChange { notes: take_all(), erasures: vec![erasure] }).await
}

fn take_all() -> Vec<Note> {
    let mut notes = take(&mut *lock(&ACTIONS));
    notes.extend(lock(&TALLY).take());
    notes
}

async fn commit(records: &Records, change: TrailChange) -> Result<(), RecordsError> {
    let mut uncommitted = Uncommitted(change.notes.clone());
    records.audit(change).await?;
    uncommitted.0.clear();
    Ok(())
}

/// Runs until it is dropped. A stand-alone broker without a console only logs refusals and actions:
/// nothing shows them there, so they are not worth a write to its disk.
pub async fn run(meta: MetaGroup, only_logs: bool) {
    let _rest = LogsTheRest;
    tokio::join!(commit_notes(&meta, only_logs), erase_names(Records::new(meta.clone())));
}

async fn commit_notes(meta: &MetaGroup, only_logs: bool) {
    let records = Records::new(meta.clone());
    loop {
        if lock(&TALLY).is_empty() {
            IS_NOT_EMPTY.notified().await;
        }
        sleep(TICK).await;
        let mut notes = take(&mut *lock(&ACTIONS));
        notes.extend(lock(&TALLY).tick());
        if notes.is_empty() {
            continue;
        }
        if only_logs || *meta.is_disk_low().borrow() {
            log_unnumbered(notes);
        } else {
            // After a failure the notes are in the log.
            let _ = commit(&records, TrailChange { notes, ..TrailChange::default() }).await;
        }
    }
}

/// Every broker runs this, since a second erasure changes nothing.
async fn erase_names(records: Records) {
    let mut trail = records.trail();
    loop {
        let next = trail.borrow_and_update().next_erasure();
        let changed = match next.map(|at| Duration::from_millis(at.saturating_sub(now_millis()))) {
            None => trail.changed().await,
            Some(Duration::ZERO) => {
                // After a failure the erasure is still due, and is tried again.
                let _ = records.audit(TrailChange::default()).await;
                sleep(TICK).await;
                Ok(())
            }
            Some(left) => timeout(left.min(REST_MAX), trail.changed()).await.unwrap_or(Ok(())),
        };
        if changed.is_err() {
            return;
        }
    }
}

fn now_millis() -> u64 {
    Clock::start().now().0
}

/// Logs notes that get no place in the trail.
pub fn log_unnumbered(notes: Vec<Note>) {
    for note in notes {
        log(&AuditEntry { number: 0, time_millis: now_millis(), note, erasures: BTreeMap::new() });
    }
}

/// Logs the notes of a commit that fails or is cancelled.
struct Uncommitted(Vec<Note>);

impl Drop for Uncommitted {
    fn drop(&mut self) {
        log_unnumbered(take(&mut self.0));
    }
}

/// Logs the last counts when the broker stops.
struct LogsTheRest;

impl Drop for LogsTheRest {
    fn drop(&mut self) {
        log_unnumbered(take_all());
    }
}
