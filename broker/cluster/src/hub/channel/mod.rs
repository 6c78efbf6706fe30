//! Reliable forwarding between this broker and one peer, across the links that come and go. Pure.
//!
//! Batches are numbered, kept until a heartbeat acknowledges them, and resent on each new link.
//! Heartbeats also measure the last round trip, which is all that "reachable" means here. A broker
//! that gives up on a peer reports a *gap* when they meet again. See ADR 34.

mod fencing;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use broker_core::interest::{ACKNOWLEDGE_MILLIS_MAX, PeerReach};
use broker_core::types::Millis;
use bytes::{Buf, Bytes};

use super::wire::Heartbeat;
use crate::raft::LEADERLESS_MILLIS_MAX;
pub(super) use fencing::{Verdict, choose_fenced};

/// The unacknowledged bytes for one peer at which QoS 1 and 2 publishers wait. QoS 0 is dropped from
/// half of it, and the hub stops reading from the workers at twice as much.
pub(super) const BUFFER_BYTES_MAX: usize = 16 << 20;

/// The unacknowledged batches at which publishers wait for a peer that responds, but has a slow worker.
const BATCHES_MAX: usize = 4_096;

/// Received bytes that are acknowledged without waiting for the next periodic heartbeat.
const ACKNOWLEDGE_BYTES: usize = 1 << 20;

/// The accounting overhead of a kept batch.
const BATCH_OVERHEAD_BYTES: usize = 48;

/// A batch ends with its sender's incarnation, its receiver's (0 if unknown), and its number.
const TRAILER_BYTES: usize = 3 * size_of::<u64>();

/// How long after a round trip the peer's filters are current. The peer's SUBACKs wait for longer.
const FILTER_LEASE_MILLIS: u64 = ACKNOWLEDGE_MILLIS_MAX / 2;

/// The time without a round trip after which a peer is unreachable.
const UNREACHABLE_MILLIS: u64 = 2_000;

/// The time without a round trip after which one side of a link is fenced.
pub(super) const FENCE_MILLIS: u64 = 7_000;

/// How long batches are kept for a peer that acknowledges nothing. It is fenced or dead by then.
const KEEP_MILLIS: u64 = 10_000;

/// Both directions of the exchange with one peer.
#[derive(Debug, Default)]
pub(super) struct Channel {
    /// Identifies this process.
    incarnation: u64,
    /// The peer's latest heartbeat.
    pub(super) peer: Option<Heartbeat>,
    /// The peer's previous process, whose frames may still be in flight.
    former_incarnation: u64,
    is_linked: bool,
    link_changed_at: Millis,
    /// The peer's timestamp to echo.
    echo: Millis,
    /// When it arrived, or the link came up.
    heard_at: Millis,
    /// When this broker sent the latest heartbeat that the peer has echoed.
    round_trip_at: Millis,
    /// When this broker started, or started again, to keep batches for the peer.
    opened_at: Millis,
    /// When the peer was last known to keep up.
    progress_at: Millis,
    is_given_up: bool,
    gaps: u64,
    outgoing: SendBuffer,
    /// The numbers of the last batches that were received and acknowledged.
    received: u64,
    acknowledged: u64,
    bytes_since_heartbeat: usize,
}

/// Unacknowledged batches with their trailers, oldest first.
#[derive(Debug, Default)]
struct SendBuffer {
    frames: VecDeque<Vec<u8>>,
    bytes: usize,
    last_number: u64,
    /// The first frames, which have been sent on the current link, and their size.
    sent: usize,
    sent_bytes: usize,
    /// The number of the last frame that an earlier link may have delivered.
    doubtful_through: u64,
}

impl SendBuffer {
    /// Ends the use of the current link.
    fn rewind(&mut self) {
        let last_sent = self.last_number - (self.frames.len() - self.sent) as u64;
        self.doubtful_through = self.doubtful_through.max(last_sent);
        (self.sent, self.sent_bytes) = (0, 0);
    }

    /// Removes the frames up to `number`. Returns whether there were any.
    fn remove_through(&mut self, number: u64) -> bool {
        let later = self.last_number.saturating_sub(number);
        let count = (self.frames.len() as u64).saturating_sub(later) as usize;
        let bytes = self.frames.drain(..count).map(|it| it.len() + BATCH_OVERHEAD_BYTES).sum();
        self.sent = self.sent.saturating_sub(count);
        self.sent_bytes = self.sent_bytes.saturating_sub(bytes);
        self.bytes -= bytes;
        count > 0
    }
}

/// A batch that was given up.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Undelivered {
    pub(super) batch: Vec<u8>,
    pub(super) may_have_arrived: bool,
}

/// What a heartbeat has revealed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Losses {
    /// The batches that were kept for the peer's previous process.
    pub(super) undelivered: Vec<Undelivered>,
    /// The peer has not forwarded everything to this broker.
    pub(super) has_gap: bool,
}

impl Channel {
    pub(super) fn new(now: Millis, incarnation: u64) -> Self {
        Self { incarnation, opened_at: now, progress_at: now, ..Self::default() }
    }

    /// Handles a change of the outbound link. All kept batches are due again on a new one.
    pub(super) fn set_linked(&mut self, now: Millis, is_linked: bool) {
        // An echo vouches for the filters sent before it, and a new link has not carried them yet.
        (self.is_linked, self.link_changed_at, self.echo) = (is_linked, now, Millis(0));
        self.heard_at = if is_linked { now } else { self.heard_at };
        self.outgoing.rewind();
    }

    fn peer_incarnation(&self) -> u64 {
        self.peer.as_ref().map_or(0, |it| it.incarnation)
    }

    /// Numbers and keeps a batch.
    pub(super) fn push(&mut self, batch: &[u8]) {
        self.outgoing.last_number += 1;
        let trailer = [self.incarnation, self.peer_incarnation(), self.outgoing.last_number];
        let frame = [batch, trailer.map(u64::to_le_bytes).as_flattened()].concat();
        self.outgoing.bytes += frame.len() + BATCH_OVERHEAD_BYTES;
        self.outgoing.frames.push_back(frame);
    }

    /// The next frame to send. The frames in flight stay below the limit that closes a link.
    pub(super) fn next_frame(&mut self) -> Option<&[u8]> {
        let SendBuffer { frames, sent, sent_bytes, .. } = &mut self.outgoing;
        let has_space = self.is_linked && *sent_bytes < 2 * BUFFER_BYTES_MAX;
        let frame = frames.get(*sent).filter(|_| has_space)?;
        (*sent, *sent_bytes) = (*sent + 1, *sent_bytes + frame.len() + BATCH_OVERHEAD_BYTES);
        Some(frame)
    }

    /// Returns the batch in a frame, unless it is a duplicate or belongs to another process.
    pub(super) fn receive(&mut self, mut frame: Bytes) -> Option<Bytes> {
        let mut trailer = frame.get(frame.len().checked_sub(TRAILER_BYTES)?..)?;
        let [from, to, number] = [(); 3].map(|()| trailer.get_u64_le());
        let is_for_us = from == self.peer_incarnation() && (to == 0 || to == self.incarnation);
        if !is_for_us || number <= self.received {
            return None;
        }
        self.received = number;
        self.bytes_since_heartbeat += frame.len().max(4 * ACKNOWLEDGE_BYTES / BATCHES_MAX);
        frame.truncate(frame.len() - TRAILER_BYTES);
        Some(frame)
    }

    pub(super) const fn is_acknowledgement_due(&self) -> bool {
        self.bytes_since_heartbeat >= ACKNOWLEDGE_BYTES
    }

    /// Completes a heartbeat for this peer. Without `has_space`, it acknowledges no more batches.
    pub(super) fn heartbeat(&mut self, now: Millis, has_space: bool, own: Heartbeat) -> Heartbeat {
        if has_space {
            self.acknowledged = self.received;
        }
        self.bytes_since_heartbeat = 0;
        Heartbeat {
            incarnation: self.incarnation,
            recipient: self.peer_incarnation(),
            sent_at: now,
            echo: self.echo,
            acknowledged: self.acknowledged,
            gaps: self.gaps,
            ..own
        }
    }

    pub(super) fn on_heartbeat(&mut self, now: Millis, mut heartbeat: Heartbeat) -> Losses {
        let mut losses = Losses::default();
        if heartbeat.incarnation == self.former_incarnation {
            return losses;
        }
        if let Some(former) = self.peer.take_if(|it| it.incarnation != heartbeat.incarnation) {
            (self.former_incarnation, self.round_trip_at) = (former.incarnation, Millis(0));
            (self.received, self.acknowledged) = (0, 0);
            if self.echo == Millis(0) {
                // The current link leads to the new process, which ignores these batches.
                self.outgoing.sent = 0;
            }
            losses.undelivered = self.give_up();
        }
        if self.is_linked {
            (self.echo, self.heard_at) = (heartbeat.sent_at, now);
            if std::mem::take(&mut self.is_given_up) {
                (self.opened_at, self.progress_at, self.gaps) = (now, now, self.gaps + 1);
            }
        }
        let known_gaps = self.peer.as_ref().map_or(0, |it| it.gaps);
        if heartbeat.recipient == self.incarnation {
            losses.has_gap = heartbeat.gaps > known_gaps;
            self.round_trip_at = self.round_trip_at.max(heartbeat.echo);
            if self.outgoing.remove_through(heartbeat.acknowledged) {
                self.progress_at = now;
            } else if self.outgoing.frames.is_empty() {
                self.progress_at = self.progress_at.max(self.round_trip_at);
            }
        }
        heartbeat.gaps = if losses.has_gap { heartbeat.gaps } else { known_gaps };
        self.peer = Some(heartbeat);
        losses
    }

    /// Restarts the time for which batches are kept, because this broker may be the one at fault.
    pub(super) const fn keep_longer(&mut self, now: Millis) {
        self.progress_at = now;
    }

    /// Whether to give up on an unreachable peer. If the leader has lost it too, a full buffer is kept
    /// only until the peer has fenced itself, and nothing is kept if it had no clients.
    pub(super) fn should_give_up(&self, now: Millis, has_leader_lost_it: bool) -> bool {
        let waited = now.since(self.progress_at);
        let is_blocking = self.bytes() >= BUFFER_BYTES_MAX && waited >= LEADERLESS_MILLIS_MAX;
        !self.is_given_up
            && self.is_unreachable(now)
            && (waited >= KEEP_MILLIS
                || has_leader_lost_it && (is_blocking || !self.is_peer_serving()))
    }

    /// Whether QoS 1 and 2 publishers must wait.
    pub(super) fn is_congested(&self) -> bool {
        self.bytes() >= BUFFER_BYTES_MAX
            || self.is_linked && self.outgoing.frames.len() >= BATCHES_MAX
    }

    /// Stops keeping batches until the peer returns. Returns the unacknowledged ones.
    pub(super) fn give_up(&mut self) -> Vec<Undelivered> {
        self.is_given_up = true;
        self.outgoing.rewind();
        let SendBuffer { frames, last_number, doubtful_through, .. } =
            std::mem::take(&mut self.outgoing);
        self.outgoing.last_number = last_number;
        let numbered = (last_number + 1 - frames.len() as u64..).zip(frames);
        let undelivered = numbered.map(|(number, mut batch)| {
            batch.truncate(batch.len() - TRAILER_BYTES);
            Undelivered { batch, may_have_arrived: number <= doubtful_through }
        });
        undelivered.collect()
    }

    pub(super) const fn is_given_up(&self) -> bool {
        self.is_given_up
    }

    pub(super) const fn is_linked(&self) -> bool {
        self.is_linked
    }

    /// The size of the unacknowledged batches.
    pub(super) const fn bytes(&self) -> usize {
        self.outgoing.bytes
    }

    pub(super) fn is_peer_serving(&self) -> bool {
        self.peer.as_ref().is_none_or(|it| it.is_serving)
    }

    pub(super) fn reach(&self, now: Millis) -> PeerReach {
        match now.since(self.round_trip_at) < FILTER_LEASE_MILLIS {
            _ if self.is_given_up => PeerReach::Lost,
            true => PeerReach::Current,
            false => PeerReach::Stale,
        }
    }

    /// Whether the peer may rely on the filters that it has from this broker.
    pub(super) fn may_hold_lease(&self, now: Millis) -> bool {
        now.since(self.heard_at) < ACKNOWLEDGE_MILLIS_MAX
    }

    /// Whether a link has just failed, and its batches may not have been resent yet.
    pub(super) fn is_resending(&self, now: Millis) -> bool {
        self.bytes() > 0
            && self.round_trip_at <= self.link_changed_at
            && now.since(self.link_changed_at) < ACKNOWLEDGE_MILLIS_MAX
    }

    /// Whether the link is closed, or several heartbeats are overdue.
    pub(super) fn is_silent(&self, now: Millis) -> bool {
        !self.is_linked || now.since(self.heard_at) >= FILTER_LEASE_MILLIS
    }

    /// Whether a round trip was completed recently.
    pub(super) fn is_reachable(&self, now: Millis) -> bool {
        now.since(self.round_trip_at) < UNREACHABLE_MILLIS
    }

    /// The opposite of [`Self::is_reachable`], once a new peer has had time for a round trip.
    pub(super) fn is_unreachable(&self, now: Millis) -> bool {
        self.down_millis(now) >= UNREACHABLE_MILLIS
    }

    /// The time without a round trip.
    pub(super) fn down_millis(&self, now: Millis) -> u64 {
        now.since(self.round_trip_at.max(self.opened_at))
    }
}
