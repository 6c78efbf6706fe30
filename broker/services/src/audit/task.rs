//! Background tasks that commit audit entries in batches, and erase names when their retention
//! period ends. Neither uses a timer while idle.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use broker_records::audit::{AuditEntry, Erasure, PendingAuditEntry, TrailChange};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::aggregate::{Refused, Tally};
use broker_cluster::raft::RaftGroup;
use broker_cluster::records::log;
use broker_cluster::records::{Records, RecordsError};
use broker_process::poison_free_lock::lock;
use broker_process::wall_clock;

/// Shortest time between two commits of either job.
const TICK: Duration = Duration::from_secs(1);
/// Maximum sleep before the clock is checked again for expired names.
const REST_MAX: Duration = Duration::from_secs(3_600);
/// Maximum actions awaiting a commit. Further ones are only logged.
const ACTIONS_MAX: usize = 256;
/// The interval after which an identical read is audited again.
const LOOK_PAUSE: Duration = Duration::from_secs(60);

/// Process-wide, like the logger.
static TALLY: Mutex<Tally> = Mutex::new(Tally::new());
static ACTIONS: Mutex<Vec<PendingAuditEntry>> = Mutex::new(Vec::new());
/// Recently audited reads, oldest first. There are at most [`ACTIONS_MAX`].
static LOOKS: Mutex<VecDeque<(Instant, PendingAuditEntry)>> = Mutex::new(VecDeque::new());
static IS_NOT_EMPTY: Notify = Notify::const_new();

/// Records a rejection. Callable from any thread, and never waits for IO.
pub fn record_rejection(refused: Refused<'_>) {
    let mut tally = lock(&TALLY);
    if tally.is_empty() {
        IS_NOT_EMPTY.notify_one();
    }
    tally.add(refused);
}

/// Records an action without waiting for a quorum. Repeats within one tick share an entry.
pub fn record_action(note: PendingAuditEntry) {
    let (note, mut actions) = (note.truncated(), lock(&ACTIONS));
    if let Some(last) = actions.last_mut()
        && *last == (PendingAuditEntry { count: last.count, ..note.clone() })
    {
        last.count += note.count;
        return;
    }
    if actions.len() >= ACTIONS_MAX {
        return log_unstored(vec![note]);
    }
    actions.push(note);
    IS_NOT_EMPTY.notify_one();
}

/// Records a paginated read once. An entry per page would evict the rest of the trail.
pub fn record_read(note: PendingAuditEntry) {
    let mut looks = lock(&LOOKS);
    looks.retain(|(at, _)| at.elapsed() < LOOK_PAUSE);
    if looks.iter().all(|(_, known)| *known != note) {
        if looks.len() >= ACTIONS_MAX {
            looks.pop_front();
        }
        looks.push_back((Instant::now(), note.clone()));
        record_action(note);
    }
}

/// Commits all pending entries, and erases a name from them and from the trail.
pub async fn erase(records: &Records, erasure: Erasure) -> Result<(), RecordsError> {
    commit(records, TrailChange { notes: take_all(), erasures: vec![erasure] }).await
}

fn take_all() -> Vec<PendingAuditEntry> {
    let mut notes = take(&mut *lock(&ACTIONS));
    notes.extend(lock(&TALLY).take_all());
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
pub async fn run(raft: RaftGroup, only_logs: bool) {
    let _rest = FlushOnDrop;
    tokio::join!(commit_entries(&raft, only_logs), erase_names(&raft));
}

async fn commit_entries(raft: &RaftGroup, only_logs: bool) {
    let records = Records::new(raft.clone());
    loop {
        if lock(&TALLY).is_empty() {
            IS_NOT_EMPTY.notified().await;
        }
        sleep(TICK).await;
        let mut notes = take(&mut *lock(&ACTIONS));
        notes.extend(lock(&TALLY).take_due());
        if notes.is_empty() {
            continue;
        }
        if only_logs || raft.state().is_disk_low() {
            log_unstored(notes);
        } else {
            // On failure, the entries are written to the broker's log output.
            let _ = commit(&records, TrailChange { notes, ..TrailChange::default() }).await;
        }
    }
}

/// Every broker runs this, since a second erasure changes nothing.
async fn erase_names(raft: &RaftGroup) {
    while raft.wait_time_known().await.is_err() {}
    let records = Records::new(raft.clone());
    let mut trail = records.watch_audit_trail();
    loop {
        let next = trail.borrow_and_update().next_erasure();
        let changed = match next.map(|at| Duration::from_millis(at.saturating_sub(raft.now().0))) {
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

/// Logs entries that are not stored in the trail.
pub fn log_unstored(notes: Vec<PendingAuditEntry>) {
    for note in notes {
        log(&AuditEntry {
            number: 0,
            time_millis: wall_clock::millis(),
            note,
            erasures: BTreeMap::new(),
        });
    }
}

/// Logs the notes of a commit that fails or is cancelled.
struct Uncommitted(Vec<PendingAuditEntry>);

impl Drop for Uncommitted {
    fn drop(&mut self) {
        log_unstored(take(&mut self.0));
    }
}

/// Logs the last counts when the broker stops.
struct FlushOnDrop;

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        log_unstored(take_all());
    }
}
