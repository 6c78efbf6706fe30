//! Repairs damaged queued messages and stream chunks, and reports those that are lost. IO. See
//! ADR 20.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_core::message_store::{AwaitRepair, Block, Health, READ_TRIES_MAX, StoredMessage};
use broker_core::state::feeds::FeedOperation;
use broker_core::state::{
    DamageScan, DamagedMessage, Loss, MessageAddress, Operation, ReplicatedSnapshot,
};
use broker_process::poison_free_lock::lock;
use openraft::AsyncRuntime;

use super::backup_restore::CompactionGuard;
use super::fetch_intact_messages::{repair_from_log, repair_from_peers};
use super::open_storage::Stores;
use super::sessions::SessionProposer;
use super::status::StatusReader;
use crate::runtime_traits::{Environment, PeerLinks};
use crate::storage::{Segments, segment_name};
use crate::storage_health::Part;

/// Delay after a round without progress.
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// Rounds without progress after which damaged segments are replaced anyway, so that snapshots can
/// be sent again. Later rounds are ten times less frequent.
const STALLED_ROUNDS: u32 = READ_TRIES_MAX as u32 + 2;

/// Maximum repaired blocks in memory while the disk is full. Further repairs wait.
const UNWRITTEN_MAX: usize = 16;

/// A backup polls a damaged message this often, at this interval.
const BACKUP_POLLS: u32 = 1_500;
const BACKUP_POLL: Duration = Duration::from_millis(10);

/// A backup without a quorum divides those polls among this many unrepaired segments.
const AWAITED_SEGMENTS_MAX: u32 = 5;

/// The repair task.
pub(super) struct MessageRepairer<E: Environment> {
    stores: Arc<Stores<E>>,
    links: E::Links,
    status: Arc<StatusReader<E>>,
    proposer: SessionProposer<E>,
    sessions_at_once: u64,
    /// Consecutive rounds without progress.
    stalled: u32,
    /// Whether the snapshot on disk references damaged data.
    needs_snapshot: bool,
    unwritten: Vec<Arc<Block>>,
}

impl<E: Environment> MessageRepairer<E> {
    pub(super) fn new(
        stores: Arc<Stores<E>>,
        links: E::Links,
        status: Arc<StatusReader<E>>,
        proposer: SessionProposer<E>,
        sessions_at_once: u64,
    ) -> Self {
        let (stalled, needs_snapshot, unwritten) = (0, false, Vec::new());
        Self {
            stores,
            links,
            status,
            proposer,
            sessions_at_once,
            stalled,
            needs_snapshot,
            unwritten,
        }
    }

    /// Runs for as long as the broker does.
    pub(super) async fn run(mut self) {
        let (segments, state) =
            (Arc::clone(&self.stores.machine.segments), self.stores.machine.state());
        loop {
            let found = segments.damage().wait_found();
            if state.streams().damaged_count() == 0 {
                found.await;
            } else if E::Runtime::timeout(ROUND_PAUSE, found).await.is_err() {
                // Retention deletes lost chunks.
                self.count_chunks().await;
                continue;
            }
            if self.repair_all().await.is_err() {
                return;
            }
        }
    }

    async fn count_chunks(&self) {
        let state = self.stores.machine.state();
        let count = move || {
            state.streams().recount_damaged();
            Ok(())
        };
        let _ = E::blocking(count).await;
    }

    /// Fails only when the runtime shuts down.
    async fn repair_all(&mut self) -> io::Result<()> {
        self.stalled = 0;
        loop {
            let _guard = CompactionGuard::new(&self.stores.machine.segments);
            let DamageScan { blocks, lost_in_feeds } = self.scan().await?;
            let is_done = blocks.is_empty();
            let has_progress = self.repair(blocks).await?;
            self.resume_readers().await?;
            self.stalled = if has_progress { 0 } else { self.stalled.saturating_add(1) };
            self.needs_snapshot |= has_progress;
            let is_stalled = self.stalled >= STALLED_ROUNDS;
            if (is_done || is_stalled) && std::mem::take(&mut self.needs_snapshot) {
                self.stores.machine.segments.request_snapshot();
            }
            if is_done && lost_in_feeds.is_empty() && self.unwritten.is_empty() {
                self.stores.health.report_all_repaired(Part::Segment);
                return Ok(());
            }
            for (feed, numbers) in lost_in_feeds {
                let removal = FeedOperation::Remove { feed: &feed, numbers: numbers.into() };
                let mut encoded = Vec::new();
                let _ = Operation::Feed(removal).encode(&mut encoded);
                let _ = self.proposer.propose_now(encoded.into()).await;
            }
            if !has_progress {
                E::Runtime::sleep(ROUND_PAUSE * if is_stalled { 10 } else { 1 }).await;
            }
        }
    }

    async fn resume_readers(&self) -> io::Result<()> {
        let (state, events) = (self.stores.machine.state(), self.stores.machine.session_events());
        state.wake_readers();
        events.mark_all_ready();
        let (repaired, lost) = E::blocking(move || Ok(state.take_repaired_deliveries())).await?;
        repaired.into_iter().for_each(|live| events.push_live_message(live));
        if lost > 0 {
            let detail = format!("shared subscriptions lost {lost} of their reassigned messages");
            self.stores.health.report_loss(Part::Segment, "", &detail);
        }
        Ok(())
    }

    /// Runs `work` on a copy of the state, outside the cluster thread.
    async fn with_state<T: Default + Send + 'static>(
        &self,
        work: impl FnOnce(&ReplicatedSnapshot) -> T + Send + 'static,
    ) -> io::Result<T> {
        let Some((_, state)) = self.stores.machine.copy() else { return Ok(T::default()) };
        E::blocking(move || Ok(work(state.replicated()))).await
    }

    async fn scan(&mut self) -> io::Result<DamageScan> {
        let (damage, health) = (self.stores.machine.segments.damage(), &self.stores.health);
        let detail = "the file is corrupt, truncated, missing or unreadable: check the disk";
        let suspects = damage
            .take_suspects(|id| health.report_damage(Part::Segment, &segment_name(id), detail));
        self.needs_snapshot |=
            !suspects.is_empty() && self.stores.machine.applied_index().is_some();
        let mut scan = self.with_state(move |state| state.find_damage(&suspects)).await?;
        let state = self.stores.machine.state();
        scan.blocks.extend(E::blocking(move || Ok(state.find_reassigned_damage())).await?);
        let known = self.stores.machine.state().streams().damaged_count();
        self.count_chunks().await;
        let chunks = self.stores.machine.state().streams().damaged_count();
        if chunks > known {
            tracing::warn!(chunks, "cannot read stream chunks on this broker: check the disk");
        }
        Ok(scan)
    }

    /// Returns whether any message was repaired or found to be lost.
    async fn repair(&mut self, blocks: Vec<Vec<DamagedMessage>>) -> io::Result<bool> {
        let status = self.status.get();
        let members = status.members.iter().map(|member| member.node);
        let peers: Vec<_> = members.filter(|node| *node != self.links.node_id()).collect();
        let (mut lost, mut unresponsive, mut replayed) = (Vec::new(), Vec::new(), None);
        let (state, mut has_repaired) = (self.stores.machine.state(), false);
        self.write_repaired().await?;
        for damaged in blocks {
            if self.unwritten.len() >= UNWRITTEN_MAX {
                break;
            }
            let mut unrepairable =
                repair_from_peers::<E>(&self.links, &state, &damaged, &peers, &mut unresponsive)
                    .await;
            unrepairable.retain(|it| status.is_caught_up && it.stored.is_corrupt());
            if peers.is_empty() && !unrepairable.is_empty() {
                unrepairable = repair_from_log(
                    &self.stores,
                    self.sessions_at_once,
                    &mut replayed,
                    unrepairable,
                )
                .await?;
            }
            lost.append(&mut unrepairable);
            if let Some(it) = damaged.iter().find(|it| it.stored.health() == Health::Whole) {
                has_repaired = true;
                self.unwritten.push(Arc::clone(it.stored.block()));
                self.write_repaired().await?;
            }
        }
        replayed.into_iter().for_each(super::state_machine::drop_in_background::<E>);
        if lost.is_empty() {
            return Ok(has_repaired);
        }
        let stores = Arc::clone(&self.stores);
        let mark_lost = move |state: &ReplicatedSnapshot| {
            let losses = state.losses(lost.iter().map(|it| &it.stored));
            let losses = losses.iter().map(|loss| record_loss(&stores.machine.segments, loss));
            stores.health.report_losses(Part::Segment, losses);
            lost.iter().for_each(|it| it.stored.mark_lost());
            true
        };
        self.with_state(mark_lost).await
    }

    /// Moves repaired messages from memory to disk.
    async fn write_repaired(&mut self) -> io::Result<()> {
        let (segments, mut blocks) =
            (Arc::clone(&self.stores.machine.segments), std::mem::take(&mut self.unwritten));
        let write = move || {
            blocks.retain(|block| segments.rewrite_block(block).is_err());
            Ok(blocks)
        };
        self.unwritten = E::blocking(write).await?;
        Ok(())
    }
}

/// Returns the file name and the detail to report.
fn record_loss(segments: &Segments, loss: &Loss) -> (String, String) {
    loss.segment.iter().for_each(|id| segments.damage().record_loss(*id));
    if let MessageAddress::Chunk(stream, _) = &loss.address {
        tracing::error!(
            stream,
            messages = loss.messages,
            first_id = loss.ids.0,
            last_id = loss.ids.1,
            "messages of a stream are lost: their file is damaged, and no other broker has them"
        );
    }
    (loss.segment.map(segment_name).unwrap_or_default(), loss.to_string())
}

/// Lets a backup thread wait for the [`MessageRepairer`].
#[derive(Debug)]
pub(super) struct RepairWaiter {
    /// Set for a backup without a quorum, which omits damaged messages instead of failing.
    omissions: Option<Mutex<Omissions>>,
}

#[derive(Debug, Default)]
struct Omissions {
    messages: Vec<StoredMessage>,
    segments: BTreeSet<Option<u64>>,
}

impl RepairWaiter {
    pub(super) fn new(may_omit: bool) -> Self {
        Self { omissions: may_omit.then(Mutex::default) }
    }

    /// The omitted messages of a backup of `state`. Their repair continues.
    pub(super) fn omitted(&self, state: &ReplicatedSnapshot) -> Vec<Loss> {
        let omissions = self.omissions.as_ref().map(lock).filter(|it| !it.messages.is_empty());
        omissions.map(|it| state.losses(it.messages.iter())).unwrap_or_default()
    }
}

impl AwaitRepair for RepairWaiter {
    fn await_repair(&self, message: &StoredMessage) {
        let polls = match self.omissions.as_ref().map(lock) {
            None => BACKUP_POLLS,
            Some(it) if it.segments.contains(&message.segment()) => 0,
            Some(it) if it.segments.len() >= AWAITED_SEGMENTS_MAX as usize => 0,
            Some(_) => BACKUP_POLLS / AWAITED_SEGMENTS_MAX,
        };
        let polls = (0..polls).take_while(|_| message.health() == Health::Damaged);
        polls.for_each(|_| std::thread::sleep(BACKUP_POLL));
    }

    fn omit(&self, message: &StoredMessage) -> bool {
        let Some(mut omissions) = self.omissions.as_ref().map(lock) else { return false };
        omissions.segments.insert(message.segment());
        omissions.messages.push(message.clone());
        true
    }
}
