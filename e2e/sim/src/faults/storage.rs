//! Disk faults. At most one broker has damage at a time, until it has had time to repair it.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_cluster::raft::RaftPhase;

use super::note;
use crate::cluster::Cluster;
use crate::counters::Count;
use crate::disk::{Disk, Failure, Image, LARGE_BYTES, SIZES};
use crate::environment::{elapsed, sleep, spawn};
use crate::event::Event;
use crate::node::{Host, crash};
use crate::random::Random;
use crate::{liveness, membership};

/// A broker that has served for this long without a repair has scrubbed all its files.
const SCRUBBED: Duration = Duration::from_secs(5);

/// Runs a fault that may destroy a broker's data, unless an earlier one is not repaired yet.
pub(super) async fn destroy(cluster: Cluster, mut random: Random, place: usize, kind: Count) {
    let Ok(_turn) = cluster.damaging.try_lock() else { return };
    // A broker also discards its log if its disk is too full to catch up.
    if !membership::is_settled(&cluster) || cluster.nodes().iter().any(|it| it.repair().is_some()) {
        return;
    }
    let (cluster, random, disk) = (&cluster, &mut random, cluster.disk(place));
    match kind {
        Count::DiskLost => lose_disk(cluster, random, place),
        Count::DamageDuringJoin => damage_during_join(cluster, random, place),
        Count::WriteFailed | Count::SyncFailed => {
            let failure = if kind == Count::SyncFailed { Failure::Sync } else { Failure::Write };
            note(cluster, kind, format!("place {place}: {}", kind.name()));
            disk.volume().was_faulty = true;
            disk.volume().failure = Some((failure, random.below(40)));
            sleep(random.millis(1000, 4000)).await;
            disk.volume().failure = None;
            disk.volume().write_back();
        }
        _ => damage_with_restarts(cluster, random, place, kind).await,
    }
    let mut since = elapsed();
    while elapsed() < since + SCRUBBED {
        sleep(Duration::from_millis(200)).await;
        if !cluster.node(place).is_some_and(|node| node.raft.status().phase == RaftPhase::Serving)
            || cluster.nodes().iter().any(|node| node.repair().is_some())
        {
            since = elapsed();
        }
    }
}

/// Wipes a disk, but only if all brokers run, so that committed data has another replica.
fn lose_disk(cluster: &Cluster, random: &mut Random, place: usize) {
    if cluster.nodes().len() == cluster.size() {
        let pause = random.millis(200, 4000);
        cluster.history.count(Count::DiskLost);
        crash(cluster, place, random.percent(70), "its disk is lost", pause);
        cluster.place(place, Host::lose_disk);
    }
}

/// An empty broker joins a leader with a damaged segment. A third broker has everything.
fn damage_during_join(cluster: &Cluster, random: &mut Random, place: usize) {
    if liveness::not_serving(cluster).is_none()
        && let Some((leader, _)) = membership::leader(cluster)
        && cluster.place(place, |host| host.id) != leader.id
        && let applied = leader.raft.status().last_applied_index
        && cluster.nodes().iter().all(|it| it.raft.status().last_log_index >= applied)
    {
        let mut segments = leader.disk.volume().image();
        segments.retain(|path, _| path.contains("/segments/"));
        if let Some(what) = damage(&leader.disk, random, Count::BitFlipped, &segments) {
            note(cluster, Count::DamageDuringJoin, format!("{}: {what}", leader.id));
            lose_disk(cluster, random, place);
        }
    }
}

/// Damages a file of a running or a stopped broker. In the worst case, that broker then meets only
/// a peer that has missed the latest entries.
async fn damage_with_restarts(cluster: &Cluster, random: &mut Random, place: usize, kind: Count) {
    let (disk, pause) = (cluster.disk(place), random.millis(500, 3000));
    let earlier = disk.volume().image();
    let lagging = random.percent(30).then_some((place + 1) % cluster.size());
    if let Some(lagging) = lagging {
        crash(cluster, lagging, true, "it is to fall behind", pause);
    }
    sleep(pause).await;
    // Damage to writes that a power loss may also have torn cannot be told from torn writes.
    disk.volume().write_back();
    if lagging.is_some() {
        for other in (0..cluster.size()).filter(|it| *it != place && Some(*it) != lagging) {
            crash(cluster, other, true, "it is to return last", random.millis(3000, 6000));
        }
    }
    if lagging.is_some() || kind == Count::DirectoryStale || random.percent(50) {
        crash(cluster, place, true, "its disk is damaged", random.millis(50, 1000));
    }
    if kind == Count::DirectoryStale {
        disk.volume().restore(earlier);
        return note(cluster, kind, format!("place {place} is restored as of {pause:.1?} ago"));
    }
    let mut files = disk.volume().image();
    if kind == Count::FileStale {
        let has_changed = |(path, old): &(String, Vec<u8>)| files.get(path) != Some(old);
        files = earlier.into_iter().filter(has_changed).collect();
    }
    let count = disk.volume().image().len();
    if let Some(what) = damage(&disk, random, kind, &files) {
        note(cluster, kind, format!("place {place}: {what}"));
        // Only a start notices a deleted file that is back. Later, another broker may be damaged too.
        if disk.volume().image().len() > count {
            crash(cluster, place, true, "a deleted file is back", pause);
        }
    }
}

/// Damages one of `files`, and says how. A stale file gets its content from there.
pub(crate) fn damage(
    disk: &Disk,
    random: &mut Random,
    kind: Count,
    files: &Image,
) -> Option<String> {
    // Choose a directory first, or nearly all damage would hit the many segments.
    let parent = |path: &str| path.rsplit_once('/').unwrap_or_default().0.to_owned();
    let in_use = files.keys().filter(|path| !path.contains("/damaged-"));
    let directories: BTreeSet<_> = in_use.map(|path| parent(path)).collect();
    let directory = directories.iter().nth(random.place(directories.len()))?;
    let files: Vec<_> = files.iter().filter(|(path, _)| parent(path) == *directory).collect();
    let (path, content) = files[random.place(files.len())];
    let at = random.place(content.iter().rposition(|byte| *byte != 0)? + 1);
    let mut volume = disk.volume();
    volume.was_faulty = true;
    if random.percent(30) {
        // Interrupts the repair.
        volume.failure = Some((Failure::Crash, random.below(60)));
    }
    match kind {
        Count::BitFlipped => volume.file(path).corrupt(|bytes| bytes[at] ^= 1 << random.below(8)),
        Count::FileTruncated => volume.file(path).corrupt(|bytes| bytes.truncate(at)),
        Count::FileStale => volume.file(path).corrupt(|bytes| bytes.clone_from(content)),
        Count::SectorUnreadable => volume.file(path).make_unreadable(at),
        _ => volume.lose_file(path),
    }
    Some(format!("{}: {path}, byte {at}", kind.name()))
}

/// Ends a process between two of its changes to the disk, which may be during its next start.
pub(super) fn crash_in_write(cluster: &Cluster, random: &mut Random, place: usize) {
    note(cluster, Count::KilledInWrite, format!("place {place} is to crash in a write"));
    cluster.disk(place).volume().failure.get_or_insert((Failure::Crash, random.below(30)));
}

pub(super) fn slow_disk(cluster: &Cluster, random: &mut Random, place: usize) {
    let (disk, pause) = (cluster.disk(place), random.millis(500, 5000));
    disk.volume().is_slow = true;
    note(cluster, Count::DiskSlow, format!("the disk of place {place} is slow"));
    spawn(async move {
        sleep(pause).await;
        disk.volume().is_slow = false;
    });
}

pub(super) fn hang_disk(cluster: &Cluster, random: &mut Random, place: usize) {
    let (disk, pause) = (cluster.disk(place), random.millis(2000, 12_000));
    disk.volume().is_hung = true;
    cluster.history.count(Count::DiskHung);
    let node = cluster.place(place, |host| host.id);
    cluster.history.note(Event::DiskHangs { node, until: elapsed() + pause });
    spawn(async move {
        sleep(pause).await;
        disk.volume().is_hung = false;
    });
}

/// Another program takes all or most of a disk's free space for a while.
pub(super) fn fill_disk(cluster: &Cluster, random: &mut Random, place: usize) {
    let (disk, pause) = (cluster.disk(place), random.millis(500, 8000));
    let free = random.below(4) * random.below(SIZES.log_segment_bytes);
    disk.volume().shrink(free);
    note(cluster, Count::DiskFull, format!("place {place} has {free} free bytes for {pause:.1?}"));
    let cluster = cluster.clone();
    spawn(async move {
        sleep(pause).await;
        if !cluster.is_ending() {
            disk.volume().capacity = LARGE_BYTES;
        }
    });
}
