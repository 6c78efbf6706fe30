//! Collects storage damage, repairs, losses and the clock offset for the admin API and metrics.
//! It only reports: callers decide whether the broker may serve.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_admin_api::{BrokerHealth, Repair, RepairState};
use broker_process::poison_free_lock::lock;
use tokio::sync::Notify;

use crate::storage::DiskPath;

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
    /// Stores `finished`. The lock serialises writers without blocking reports.
    file: Option<Arc<Mutex<DiskPath>>>,
    clock: (i64, bool),
    backup_omissions: Vec<String>,
}

impl Health {
    /// Loads the finished repairs and losses of earlier processes. A damaged file counts as empty.
    pub(crate) fn load(file: DiskPath) -> Self {
        let stored = if file.exists() { file.read().unwrap_or_default() } else { Vec::new() };
        let finished = serde_json::from_slice(&stored).unwrap_or_default();
        let file = Some(Arc::new(Mutex::new(file)));
        Self(Arc::new(Mutex::new(Record { finished, file, ..Record::default() })))
    }

    /// Reports damage whose repair has started. `name` is a file name, or empty for the whole part.
    /// Repeated reports are ignored. `detail` must not contain payloads.
    pub fn report_damage(&self, part: Part, name: &str, detail: &str) {
        lock(&self.0).open.entry((part, name.to_owned())).or_insert_with(|| {
            tracing::warn!(part = part.as_str(), name, detail, "stored data is damaged: repairing");
            entry(part, name, RepairState::Repairing, detail)
        });
    }

    /// Completes a repair, if it is in progress.
    pub fn report_repaired(&self, part: Part, name: &str) {
        let mut record = lock(&self.0);
        if let Some(open) = record.open.remove(&(part, name.to_owned())) {
            tracing::info!(part = part.as_str(), name, "stored data was repaired");
            record.finish(entry(part, name, RepairState::Repaired, &open.detail));
        }
    }

    /// Completes all repairs of a part.
    pub fn report_all_repaired(&self, part: Part) {
        let open: Vec<_> = lock(&self.0).open.keys().filter(|of| of.0 == part).cloned().collect();
        open.iter().for_each(|(_, name)| self.report_repaired(part, name));
    }

    /// Reports a permanent loss, which ends the file's repair. `detail` states what was lost.
    ///
    /// Blocks until the report is on disk. Call it before removing the evidence, so that a crash
    /// cannot hide the loss.
    pub fn report_loss(&self, part: Part, name: &str, detail: &str) {
        self.report_losses(part, [(name.to_owned(), detail.to_owned())]);
    }

    /// [`Self::report_loss`] for several names and details, with one write.
    pub(crate) fn report_losses(
        &self,
        part: Part,
        losses: impl IntoIterator<Item = (String, String)>,
    ) {
        let mut is_changed = false;
        for (name, detail) in losses {
            tracing::error!(part = part.as_str(), name, detail, "stored data was lost");
            let mut record = lock(&self.0);
            record.finish(entry(part, &name, RepairState::Lost, &detail));
            record.open.remove(&(part, name));
            is_changed = true;
        }
        if is_changed {
            self.save();
        }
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

    /// Saves finished repairs in the background.
    pub async fn save_repairs(self) {
        let has_finished = Arc::clone(&lock(&self.0).has_finished);
        loop {
            has_finished.notified().await;
            let health = self.clone();
            let _ = tokio::task::spawn_blocking(move || health.save()).await;
        }
    }

    /// A failure must not stop a repair. The broker's log output also has each report.
    fn save(&self) {
        let Some(file) = lock(&self.0).file.clone() else { return };
        let file = lock(&file);
        let json = serde_json::to_vec(&lock(&self.0).finished).unwrap_or_default();
        if let Err(error) = file.write_atomically(&json) {
            tracing::warn!(%error, path = %file.display(), "cannot save the repair report");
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

    fn states(health: &Health) -> Vec<RepairState> {
        health.report().repairs.iter().map(|it| it.state).collect()
    }

    #[test]
    fn a_loss_is_on_disk_at_once_and_stays_listed_after_many_repairs() {
        let directory = tempfile::tempdir().unwrap();
        let load = || Health::load(DiskPath::from(directory.path()).join("repairs.json"));
        let health = load();
        (0..100).for_each(|file| {
            health.report_damage(Part::Segment, &file.to_string(), "bad checksum")
        });
        assert_eq!(health.report().repairs.len(), LISTED_MAX);
        health.report_loss(Part::Segment, "7", "1 message");
        assert_eq!(states(&load()), [RepairState::Lost]);
        health.report_all_repaired(Part::Segment);
        health.save();
        assert_eq!(states(&load())[0], RepairState::Lost);
        assert_eq!(states(&load())[1..], [RepairState::Repaired; LISTED_MAX]);
    }
}
