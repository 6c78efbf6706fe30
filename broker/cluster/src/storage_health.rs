//! Collects storage damage, repairs, losses and the clock offset for the admin API and metrics.
//! It only reports: callers decide whether the broker may serve.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use broker_admin_api::{BrokerHealth, Repair, RepairState};
use broker_process::atomic_file::write_file_atomically;
use broker_process::poison_free_lock::lock;
use tokio::sync::Notify;

/// Maximum entries listed in each state. The broker's log output has all.
const LISTED_MAX: usize = 16;

/// How long a finished repair or a loss is listed.
const LISTED_SECONDS: u64 = 24 * 3_600;

/// Longer details are complete only in the broker's log output.
const DETAIL_CHARS_MAX: usize = 400;

/// The part of a broker's data that is damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The Raft log.
    Log,
    /// The snapshot.
    Snapshot,
    /// The identity, the start counter or another small file.
    Identity,
    /// A message segment.
    Segment,
    /// The replicated state, which differs from that of the other brokers.
    State,
}

impl Part {
    /// All parts.
    pub const ALL: [Self; 5] =
        [Self::Log, Self::Snapshot, Self::Identity, Self::Segment, Self::State];

    /// The name in the admin API and in metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Snapshot => "snapshot",
            Self::Identity => "identity",
            Self::Segment => "segment",
            Self::State => "state",
        }
    }
}

/// A broker's health record. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Health(Arc<Mutex<Record>>);

#[derive(Debug, Default)]
struct Record {
    /// Repairs in progress: at most one for each file.
    open: BTreeMap<(Part, String), Repair>,
    finished: Vec<Repair>,
    has_finished: Arc<Notify>,
    clock: (i64, bool),
    backup_omissions: Vec<String>,
}

impl Health {
    /// Reports damage whose repair has started. `name` is a file name, or empty for the whole part.
    /// Repeated reports are ignored. `detail` must not contain payloads.
    pub fn damaged(&self, part: Part, name: &str, detail: &str) {
        lock(&self.0).open.entry((part, name.to_owned())).or_insert_with(|| {
            tracing::warn!(part = part.as_str(), name, detail, "stored data is damaged: repairing");
            entry(part, name, RepairState::Repairing, detail)
        });
    }

    /// Completes a repair, if it is in progress.
    pub fn repaired(&self, part: Part, name: &str) {
        let mut record = lock(&self.0);
        if let Some(open) = record.open.remove(&(part, name.to_owned())) {
            tracing::info!(part = part.as_str(), name, "stored data was repaired");
            record.finish(entry(part, name, RepairState::Repaired, &open.detail));
        }
    }

    /// Completes all repairs of a part.
    pub fn repaired_all(&self, part: Part) {
        let open: Vec<_> = lock(&self.0).open.keys().filter(|of| of.0 == part).cloned().collect();
        open.iter().for_each(|(_, name)| self.repaired(part, name));
    }

    /// Reports a permanent loss, which ends the file's repair. `detail` states what was lost.
    pub fn lost(&self, part: Part, name: &str, detail: &str) {
        tracing::error!(part = part.as_str(), name, detail, "stored data was lost");
        let mut record = lock(&self.0);
        record.open.remove(&(part, name.to_owned()));
        record.finish(entry(part, name, RepairState::Lost, detail));
    }

    /// Reports the damaged messages that the latest backup omits.
    pub fn set_backup_omissions(&self, all: &[String]) {
        all.iter().for_each(|detail| tracing::warn!(detail, "the backup omits damaged messages"));
        let listed =
            all.iter().take(LISTED_MAX).map(|it| it.chars().take(DETAIL_CHARS_MAX).collect());
        let rest =
            (all.len() > LISTED_MAX).then(|| "the broker's log output lists more".to_owned());
        lock(&self.0).backup_omissions = listed.chain(rest).collect();
    }

    /// Reports this broker's clock minus the cluster time, and whether that exceeds the tolerance.
    pub fn set_clock(&self, offset_millis: i64, is_wrong: bool) {
        let (_, was_wrong) = std::mem::replace(&mut lock(&self.0).clock, (offset_millis, is_wrong));
        if is_wrong && !was_wrong {
            tracing::warn!(offset_millis, "the clock differs from the cluster time: check NTP");
        } else if was_wrong && !is_wrong {
            tracing::info!("the clock agrees with the cluster time again");
        }
    }

    /// The repairs and the clock offset.
    #[must_use]
    pub fn report(&self) -> BrokerHealth {
        let (record, now) = (lock(&self.0), now());
        let recent = record.finished.iter().filter(|it| now.abs_diff(it.at) < LISTED_SECONDS);
        let mut report = BrokerHealth::default();
        report.repairs.extend(recent.chain(record.open.values().take(LISTED_MAX)).cloned());
        (report.clock_offset_ms, report.clock_skewed) = record.clock;
        report.backup_omissions.clone_from(&record.backup_omissions);
        report
    }

    /// Loads the finished repairs of earlier processes, and returns a task that saves new ones. The
    /// file is only a report, so errors are ignored.
    pub fn persist(&self, path: PathBuf) -> impl Future<Output = ()> + Send + use<> {
        let stored = std::fs::read(&path).unwrap_or_default();
        let mut record = lock(&self.0);
        let earlier = serde_json::from_slice(&stored).unwrap_or_default();
        for repair in std::mem::replace(&mut record.finished, earlier) {
            record.finish(repair);
        }
        let (health, has_finished) = (self.clone(), Arc::clone(&record.has_finished));
        async move {
            loop {
                has_finished.notified().await;
                let json = serde_json::to_vec(&lock(&health.0).finished).unwrap_or_default();
                let path = path.clone();
                let _ =
                    tokio::task::spawn_blocking(move || write_file_atomically(&path, &json)).await;
            }
        }
    }
}

impl Record {
    fn finish(&mut self, repair: Repair) {
        let is_alike = |it: &Repair| it.state == repair.state;
        if self.finished.iter().filter(|it| is_alike(it)).count() >= LISTED_MAX
            && let Some(oldest) = self.finished.iter().position(is_alike)
        {
            self.finished.remove(oldest);
        }
        self.finished.push(repair);
        self.has_finished.notify_one();
    }
}

fn entry(part: Part, name: &str, state: RepairState, detail: &str) -> Repair {
    let mut repair = Repair::default();
    (repair.part, repair.name) = (part.as_str().to_owned(), name.to_owned());
    (repair.state, repair.at) = (state, now());
    repair.detail = detail.chars().take(DETAIL_CHARS_MAX).collect();
    repair
}

fn now() -> i64 {
    broker_process::wall_clock::seconds()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_loss_stays_listed_after_many_repairs_and_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let (health, path) = (Health::default(), directory.path().join("repairs.json"));
        (0..100).for_each(|file| health.damaged(Part::Segment, &file.to_string(), "bad checksum"));
        assert_eq!(health.report().repairs.len(), LISTED_MAX);
        health.lost(Part::Segment, "7", "1 message");
        health.repaired_all(Part::Segment);
        tokio::spawn(health.persist(path.clone()));
        let saved = async {
            while !path.exists() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(60), saved).await.unwrap();
        let restarted = Health::default();
        drop(restarted.persist(path));
        let states = Vec::from_iter(restarted.report().repairs.iter().map(|it| it.state));
        assert_eq!(states[0], RepairState::Lost);
        assert_eq!(states[1..], [RepairState::Repaired; LISTED_MAX]);
    }
}
