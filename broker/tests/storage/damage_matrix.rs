//! Crosses every file of a data directory with every kind of damage, in every role.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use broker_admin_api::{BrokerStatus, RepairState, Role, path};
use mqtt_client::Options;
use serde_json::json;

use super::failed_sync::program;
use crate::streams::rig::{DURABLE, Listening, ROOMY, Reader, cluster, publish, single, table};
use crate::support::admin::{until_erased, with_role};
use crate::support::broker::Broker;
use crate::support::eventually;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Damage {
    FlippedBit,
    FlippedLastBit,
    Truncated,
    Zeroed,
    Missing,
    Stale,
    Unreadable,
}

use Damage::{FlippedBit, FlippedLastBit, Missing, Stale, Truncated, Unreadable, Zeroed};

const ALL: [Damage; 7] =
    [FlippedBit, FlippedLastBit, Truncated, Zeroed, Missing, Stale, Unreadable];

/// The contents of a data directory.
pub(crate) type Files = BTreeMap<PathBuf, Vec<u8>>;

impl Damage {
    pub(super) fn apply(self, path: &Path, earlier: &Files) {
        let (bytes, file) =
            (fs::read(path).unwrap(), File::options().write(true).open(path).unwrap());
        let unused =
            bytes.rchunks_exact(512).take_while(|sector| **sector == [0; 512]).count() * 512;
        let last = bytes[..bytes.len() - unused].iter().rposition(|byte| *byte != 0).unwrap_or(0);
        let flip = |at: usize| file.write_all_at(&[bytes.get(at).unwrap_or(&0) ^ 1], at as u64);
        match (self, earlier.get(path)) {
            (FlippedBit, _) => flip(last / 2),
            (FlippedLastBit, _) => flip(last),
            (Truncated, _) => file.set_len(last as u64 / 2),
            (Zeroed, _) => file.write_all_at(&vec![0; last + 1], 0),
            (Stale, Some(earlier)) => fs::write(path, earlier),
            (Stale | Missing, _) => fs::remove_file(path),
            (Unreadable, _) => file.set_permissions(Permissions::from_mode(0o1600)),
        }
        .unwrap();
    }
}

/// The regular files outside the quarantine, sorted.
pub(crate) fn paths(directory: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path());
    let live = entries.filter(|path| !path.to_string_lossy().contains("damaged-"));
    live.flat_map(|path| if path.is_file() { [path].into() } else { paths(&path) }).collect()
}

pub(crate) fn read_all(paths: BTreeSet<PathBuf>) -> Files {
    paths.into_iter().filter_map(|path| Some((path.clone(), fs::read(path).ok()?))).collect()
}

/// Like a volume rollback, this keeps the directories themselves.
pub(crate) fn roll_back(directory: &Path, files: &Files) {
    paths(directory).iter().try_for_each(fs::remove_file).unwrap();
    for (path, content) in files {
        fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(path, content)).unwrap();
    }
}

/// Groups the files by name, ignoring sequence numbers and IDs. To save restarts, the files that
/// Raft never reads are in one group with the start counter.
fn kinds(directory: &Path) -> BTreeMap<PathBuf, BTreeSet<PathBuf>> {
    let mut kinds = BTreeMap::<_, BTreeSet<_>>::new();
    for path in paths(directory) {
        let name = path.strip_prefix(directory).unwrap();
        let is_numbered =
            u64::from_str_radix(name.file_stem().unwrap().to_str().unwrap(), 16).is_ok();
        let kind = if is_numbered { name.parent().unwrap() } else { name };
        let is_unread =
            ["ballast", "history", "lock", "repairs.json"].map(Path::new).contains(&kind);
        let kind = if is_unread { Path::new("starts") } else { kind };
        kinds.entry(kind.to_owned()).or_default().insert(path);
    }
    kinds
}

/// Erases an unknown user, which makes every broker write a snapshot.
pub(super) fn erase(directory: &Path, call: impl Fn(&str, &str) -> (u16, String)) {
    let snapshot = || fs::read(directory.join("snapshots/0.snapshot")).ok();
    let before = snapshot();
    until_erased(json!({"username": "nobody", "topics": []}), call);
    eventually("a snapshot is written", || snapshot() != before);
}

/// A persistent session that queues the stream's messages too.
pub(super) fn queue(broker: &impl Listening) -> Reader {
    Reader::connect(broker, Options::new("queue").session(DURABLE))
}

/// Publishes `last`, and returns the earlier numbers in the stream and in the queue.
fn stored(broker: &impl Listening, last: u64) -> [BTreeSet<u64>; 2] {
    publish(broker, "plant/a", last..last + 1);
    [Reader::of(broker, "reader", "$stream/plant/@first/#"), queue(broker)].map(|mut reader| {
        std::iter::repeat_with(|| reader.read().number).take_while(|it| *it != last).collect()
    })
}

pub(super) fn until_healed(brokers: &[Broker]) {
    for broker in brokers {
        eventually("the broker has healed", || {
            let status = broker.status();
            let is_whole = status.health.repairs.iter().all(|it| it.state == RepairState::Repaired);
            anyhow::ensure!(status.ready && is_whole, "{:?}", broker.process.complaints());
            Ok(())
        });
    }
}

/// Damages each kind of file in turn, on the broker that has the role at the time.
pub(super) fn heals(role: Role, damages: &[Damage], program: &Path) {
    let mut brokers = cluster(3, &table("plant", ROOMY));
    queue(&brokers[0]).subscribed("plant/#", 1);
    let mut pending = Vec::from_iter(damages.iter().map(|it| (PathBuf::from("segments"), *it)));
    let (mut seen, mut first) = (BTreeSet::from([PathBuf::from("segments")]), 0);
    while let Some((kind, damage)) = pending.pop() {
        eprintln!("{damage:?} {kind:?}");
        let victim = with_role(&brokers, role);
        let broker = &mut brokers[victim];
        let directory = broker.raw.data_dir.clone();
        let files = || kinds(&directory).remove(&kind).unwrap_or_default();
        let earlier = if damage == Stale { read_all(files()) } else { Files::new() };
        publish(broker, "plant/a", first..first + 1);
        if kind.ends_with("segments") || kind.ends_with("snapshots") {
            erase(&directory, |path, body| broker.call("POST", path, body));
        }
        broker.process.kill();
        for new in kinds(&directory).into_keys().filter(|kind| seen.insert(kind.clone())) {
            pending.extend(damages.iter().map(|damage| (new.clone(), *damage)));
        }
        files().iter().for_each(|file| damage.apply(file, &earlier));
        program.clone_into(&mut broker.process.binary);
        broker.restart();
        broker.process.listener("plain");
        let [stream, queue] = stored(broker, first + 1);
        assert!(stream.into_iter().eq(0..=first) && queue.contains(&first), "{damage:?} {kind:?}");
        until_healed(std::slice::from_ref(broker));
        first += 2;
    }
    assert!(["log", "snapshots", "starts"].iter().all(|kind| seen.contains(Path::new(kind))));
}

fn heals_all(role: Role) {
    let directory = tempfile::tempdir().unwrap();
    let program = &program(directory.path(), &directory.path().join("never"));
    std::thread::scope(|scope| {
        for damages in ALL.chunks(4) {
            scope.spawn(move || heals(role, damages, program));
        }
    });
}

#[test]
fn a_leader_heals_any_damage_to_any_file_and_loses_nothing() {
    heals_all(Role::Leader);
}

#[test]
fn a_follower_heals_any_damage_to_any_file_and_loses_nothing() {
    heals_all(Role::Follower);
}

#[test]
fn a_stand_alone_broker_loses_only_the_messages_in_a_damaged_file_and_reports_them() {
    let mut broker = single(&table("plant", ROOMY));
    let directory = broker.path("data");
    broker.alone.binary = program(&broker.path(""), &broker.path("never"));
    queue(&broker).subscribed("plant/#", 1);
    let fill = |numbers| {
        publish(&broker, "plant/a", numbers);
        erase(&directory, |path, body| broker.alone.call("POST", path, body));
    };
    fill(0..10);
    let earlier = read_all(paths(&directory));
    fill(10..20);
    publish(&broker, "plant/a", 20..30);
    broker.alone.stop();
    let whole = read_all(paths(&directory));
    for (file, damage) in whole.keys().flat_map(|file| ALL.map(|damage| (file, damage))) {
        eprintln!("{damage:?} {file:?}");
        roll_back(&directory, &whole);
        damage.apply(file, &earlier);
        broker.start();
        let at_risk = match (file.extension().and_then(|it| it.to_str()), damage) {
            (Some("segment"), _) => 0..20,
            (Some("log"), Truncated | Zeroed | Missing | Stale | Unreadable) => 20..30,
            _ => 0..0,
        };
        let kept = stored(&broker, 30);
        let lost = Vec::from_iter((0..30).filter(|it| kept.iter().any(|kept| !kept.contains(it))));
        assert!(lost.iter().all(|number| at_risk.contains(number)), "{lost:?}");
        eventually("a loss is reported, but only a real one", || {
            let repairs = broker.call::<BrokerStatus>("GET", path::STATUS, "").health.repairs;
            let is_reported = repairs.iter().any(|it| it.state == RepairState::Lost);
            anyhow::ensure!(is_reported != lost.is_empty(), "{lost:?} {repairs:?}");
            Ok(())
        });
        broker.alone.kill();
    }
}
