//! Tests of segment files: a crash and a full disk at every write, corruption, and erasure.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_cluster::storage::{DataDirectory, GroupId, Segments, SnapshotContent, SnapshotStore};
use broker_core::cluster_state::{ClusterState, Command, CommandBatch, FEATURE_LEVEL_MAX};
use broker_core::codec::packet::Publish;
use broker_core::message_store::{MessageLost, MessageStore};
use broker_core::router::Message;
use broker_core::state::{
    AttachForm, BatchOrigin, MessageForm, Operation, SessionBatch, SessionRef,
};
use broker_core::types::{Millis, NodeId, QoS};
use broker_policy::{DefaultAccess, Group, Policy, Record, Settings};

use crate::disk::{Disk, Failure, Image, SIZES};
use crate::random::Random;

const ENTRIES: u64 = 40;
const SESSION: SessionRef<'_> = SessionRef { client_id: "device", attachment: 1 };

fn payload(seq: u64) -> String {
    format!("<{seq:04}>").repeat(5)
}

/// Each entry queues five messages, and acknowledges four older ones.
fn entry(index: u64) -> CommandBatch {
    let (mut operations, qos) = (Vec::new(), QoS::AtLeastOnce);
    let mut add = |operation: Operation<'_>| assert!(operation.encode(&mut operations));
    if index == 1 {
        let (username, worker, clean_start, will, subscriptions) = Default::default();
        let (client_id, expiry_seconds) = (SESSION.client_id, 60);
        add(Operation::Attach(AttachForm {
            client_id,
            username,
            worker,
            clean_start,
            expiry_seconds,
            will,
            subscriptions,
        }));
    }
    for payload in (index * 5 - 4..=index * 5).map(payload) {
        let (dup, retain, packet_id, properties) = Default::default();
        let payload = payload.as_bytes();
        let publish = Publish { dup, qos, retain, topic: "t", packet_id, properties, payload };
        let message = Message::new(&publish, Millis::NEVER).unwrap();
        let message = MessageForm::of(&message);
        add(Operation::Deliver { session: SESSION, qos, retain, subscription_id: None, message });
    }
    if let Some(first) = index.checked_sub(13).map(|earlier| earlier * 5 + 1) {
        add(Operation::Acknowledge { session: SESSION, seqs: (first..first + 4).collect() });
    }
    let origin = BatchOrigin { node: NodeId(1), start: 1, seq: index, settled: index };
    let (limits, operations) = (Default::default(), operations.into());
    let batch =
        SessionBatch { origin, now: Millis(1), limits, teams: Default::default(), operations };
    let commands =
        (index == 1).then(bootstrap).into_iter().flatten().chain([Command::Sessions(batch)]);
    CommandBatch::new(Default::default(), &Vec::from_iter(commands.map(|it| it.encode().unwrap())))
}

/// Raises the feature level, and lets anonymous clients receive messages.
fn bootstrap() -> [Command; 2] {
    let default_access = DefaultAccess { publish_client_receive: true, ..DefaultAccess::default() };
    let anonymous_group = Some("anyone".to_owned());
    let records = vec![
        Record::Settings(Settings { default_access, anonymous_group, ..Settings::default() }),
        Record::Group(Group { name: "anyone".into(), ..Group::default() }),
    ];
    let change = Policy::default().change(records, Vec::new()).unwrap();
    [Command::ApplyPolicy(change), Command::RaiseFeatureLevel { level: FEATURE_LEVEL_MAX }]
}

/// A process whose log is [`entry`].
struct Node {
    access: SnapshotStore,
    segments: Arc<Segments>,
    state: ClusterState,
    applied: u64,
}

impl Node {
    fn start(disk: &Disk) -> io::Result<Self> {
        let directory = DataDirectory::open_unlocked(disk.mount(&Default::default()))
            .map_err(io::Error::other)?;
        let access = SnapshotStore::new(&directory.snapshots_path());
        let segments =
            Arc::new(Segments::open(&directory.segments_path(), SIZES.message_segment_bytes)?);
        let (mut state, mut applied) = (ClusterState::new(1, segments.clone()), 0);
        if let Some(file) = access.read(GroupId::META).map_err(io::Error::other)? {
            state.install(segments.read_state(&segments.recover(file.content)?)?);
            applied = file.meta[0].into();
        }
        segments.remove_unused_files()?;
        Ok(Self { access, segments, state, applied })
    }

    fn apply(&mut self) {
        self.applied += 1;
        self.state.apply(self.applied, &entry(self.applied)).unwrap();
        // After a failure the messages stay in memory.
        let _ = self.segments.spill(2_000);
    }

    /// Takes a snapshot while further entries are applied. The first one embeds its messages, like a
    /// restored backup or a snapshot below feature level 7.
    fn snapshot(&mut self) -> io::Result<SnapshotContent> {
        let (copy, moment) = (self.state.snapshot(), self.segments.watermark());
        let is_first = self.applied == 5;
        let mut file =
            self.access.begin(GroupId::META, &[self.applied as u8]).map_err(io::Error::other)?;
        if self.applied < ENTRIES {
            self.apply();
        }
        let content = if is_first {
            copy.write(&mut file).map_err(io::Error::other)?;
            self.segments.attach_segments(file.finish().map_err(io::Error::other)?)?
        } else {
            self.segments.write_snapshot(&copy, moment, file)?
        };
        drop(copy);
        self.segments.remove_unused_files()?;
        self.segments.commit(&content)?;
        self.segments.remove_unused_files().map(|()| content)
    }

    fn run_to(&mut self, last: u64) -> io::Result<()> {
        while self.applied < last {
            self.apply();
            if self.applied.is_multiple_of(5) {
                self.snapshot()?;
            }
        }
        Ok(())
    }

    /// Installs a peer's last snapshot, and counts the transferred segment bytes.
    fn join(&mut self, peer: &SnapshotContent, came: &mut u64) -> io::Result<()> {
        for listed in peer.segments.iter() {
            let mut offset = self.segments.receive(listed.id, 0, &[])?;
            while offset < listed.range.bytes() {
                let part = listed.range.read(offset, 700)?;
                offset = self.segments.receive(listed.id, offset, &part)?;
                *came += part.len() as u64;
            }
            self.segments.remove_unused_files()?;
        }
        let mut file =
            self.access.begin(GroupId::META, &[ENTRIES as u8]).map_err(io::Error::other)?;
        file.write_all(&peer.range().read(0, usize::MAX)?)?;
        let content = self.segments.attach_segments(file.finish().map_err(io::Error::other)?)?;
        let state = self.segments.read_state(&content)?;
        self.segments.commit(&content)?;
        self.state.install(state);
        self.applied = ENTRIES;
        self.segments.remove_unused_files()
    }

    fn queue(&self) -> Result<Vec<String>, MessageLost> {
        let mut waiting = Vec::new();
        self.state
            .replicated()
            .sessions()
            .read(SESSION.client_id, 1, 0, usize::MAX, &mut waiting)
            .unwrap();
        let text =
            |it: Arc<Message>| String::from_utf8_lossy(it.as_publish().unwrap().payload).into();
        waiting.into_iter().map(|one| one.message.unwrap().load().map(text)).collect()
    }

    fn assert_whole(&self) {
        let waits = |seq: &u64| seq.is_multiple_of(5) || *seq > (ENTRIES - 12) * 5;
        assert_eq!(
            self.queue().unwrap(),
            Vec::from_iter((1..=ENTRIES * 5).filter(waits).map(payload))
        );
    }
}

fn disk(seed: u64) -> Disk {
    Disk::new(Random::new(seed, "disk"))
}

fn finished(disk: &Disk) -> Node {
    let mut node = Node::start(disk).unwrap();
    node.run_to(ENTRIES).unwrap();
    node.assert_whole();
    node
}

/// Crashes `work` at each of its writes in turn. Returns the number of writes.
fn crash_at_every_write(work: impl Fn(&Disk) -> io::Result<()>) -> u64 {
    let is_undisturbed = |writes: &u64| {
        let disk = disk(*writes);
        disk.volume().failure = Some((Failure::Crash, *writes));
        let is_done = work(&disk).is_ok();
        disk.volume().failure = None;
        for _ in 0..2 {
            disk.crash();
            finished(&disk);
        }
        is_done
    };
    (0..1_000).find(is_undisturbed).unwrap()
}

#[test]
fn no_message_is_lost_by_a_crash_at_any_write_of_an_upgrade_a_spill_a_snapshot_or_a_compaction() {
    let writes = crash_at_every_write(|disk| {
        [5, 22, ENTRIES].into_iter().try_for_each(|last| Node::start(disk)?.run_to(last))
    });
    assert!(writes > 50, "{writes}");
}

#[test]
fn no_message_is_lost_by_a_crash_at_any_write_of_a_join() {
    let peer = finished(&disk(9_999)).snapshot().unwrap();
    let writes = crash_at_every_write(|disk| {
        let mut node = Node::start(disk)?;
        node.run_to(10)?;
        node.join(&peer, &mut 0).map(|()| node.assert_whole())
    });
    assert!(writes > 20, "{writes}");
}

#[test]
fn a_join_resumes_where_it_stopped_and_fetches_no_byte_twice() {
    let (peer, disk) = (finished(&disk(1)).snapshot().unwrap(), disk(2));
    let (mut node, mut came) = (Node::start(&disk).unwrap(), 0);
    assert!(node.segments.attach_segments(peer.clone()).is_err(), "segments are missing");
    for writes in [2, 3, u64::MAX, u64::MAX] {
        disk.volume().failure = Some((Failure::Full, writes));
        assert_eq!(node.join(&peer, &mut came).is_ok(), writes == u64::MAX);
    }
    node.assert_whole();
    assert_eq!(came, peer.segments.iter().map(|listed| listed.range.bytes()).sum::<u64>());
}

#[test]
fn a_full_disk_at_any_write_loses_nothing_and_only_a_failed_sync_is_final() {
    let mut finals = 0;
    for writes in 0..50 {
        let disk = disk(writes);
        let mut node = Node::start(&disk).unwrap();
        disk.volume().failure = Some((Failure::Full, writes));
        node.run_to(ENTRIES).unwrap_err();
        disk.volume().failure = None;
        match node.run_to(ENTRIES) {
            Ok(()) => node.assert_whole(),
            Err(error) => {
                assert_eq!(error.to_string(), "an earlier fsync of a segment failed");
                finals += 1;
            }
        }
        disk.crash();
        finished(&disk);
    }
    assert!((1..25).contains(&finals), "{finals}");
}

fn segment_files(disk: &Disk) -> Image {
    let mut files = disk.volume().image();
    files.retain(|path, _| path.ends_with(".segment"));
    files
}

/// Counts the occurrences of `text` in the segments.
fn copies(disk: &Disk, text: &str) -> usize {
    let count = |bytes: &[u8]| String::from_utf8_lossy(bytes).matches(text).count();
    segment_files(disk).values().map(|bytes| count(bytes)).sum()
}

#[test]
fn segments_are_at_least_half_live_and_an_unchanged_queue_is_not_rewritten() {
    let disk = disk(1);
    let mut node = finished(&disk);
    assert!(copies(&disk, "><0") / 4 < 2 * node.queue().unwrap().len());
    let written = |node: &Node| node.segments.stats().spilled_bytes.load(Ordering::Relaxed);
    let (before, snapshot) = (written(&node), node.snapshot().unwrap());
    assert_eq!(written(&node), before);
    assert!(
        !String::from_utf8_lossy(&snapshot.range().read(0, usize::MAX).unwrap()).contains("<0200>")
    );
}

#[test]
fn after_an_erasure_the_segments_keep_only_queued_messages() {
    let disk = disk(1);
    let mut node = finished(&disk);
    let waiting = node.queue().unwrap().len();
    assert!(copies(&disk, "><0") / 4 > waiting);
    node.segments.erased();
    for _ in 0..4 {
        node.snapshot().unwrap();
        node = Node::start(&disk).unwrap();
    }
    assert_eq!(copies(&disk, "><0") / 4, waiting);
    node.assert_whole();
}

#[test]
fn a_damaged_or_missing_segment_delivers_nothing_wrong_and_does_not_prevent_a_start() {
    let disk = disk(1);
    let node = finished(&disk);
    let (path, _) = segment_files(&disk).pop_last().unwrap();
    disk.volume().file(&path).corrupt(|bytes| *bytes.last_mut().unwrap() ^= 1);
    node.queue().unwrap_err();
    for _ in 0..2 {
        Node::start(&disk).unwrap().queue().unwrap_err();
        disk.volume().lose_file(&path);
    }
}
