//! Drives the peers' channels: heartbeats, giving up on a peer, and fencing for a link that is down.

use std::collections::BTreeSet;

use broker_core::interest::PeerReach;
use broker_core::types::{Millis, NodeId};

use super::super::channel::{Channel, FENCE_MILLIS, Verdict, choose_fenced};
use super::super::readiness::LinkHealth;
use super::super::wire::{self, Heartbeat, PeerMessage};
use super::super::worker_overflow::Outbox;
use super::HubState;
use crate::{Environment, WallClock};

impl<E: Environment> HubState<E> {
    pub(super) fn open_channel(&mut self, now: Millis, node: NodeId) -> &mut Channel {
        self.channels.entry(node).or_insert_with(|| {
            self.idle_channels.remove(&node).unwrap_or_else(|| Channel::new(now, self.incarnation))
        })
    }

    /// Resends the kept batches on a new link, ahead of every frame that relies on their arrival.
    pub(super) fn resume_channel(&mut self, now: Millis, node: NodeId) {
        self.open_channel(now, node).set_linked(now, true);
        self.send_heartbeat(now, node);
        self.send_kept(node);
    }

    /// Sends the batches that are due, and slows publishers while any buffer is full.
    pub(super) fn send_kept(&mut self, node: NodeId) {
        if let Some(channel) = self.channels.get_mut(&node) {
            while let Some(frame) = channel.next_frame() {
                // After a failure, the next link sends it again.
                self.transport.send(node, wire::NUMBERED, frame);
            }
        }
        self.interest.set_congested(self.channels.values().any(Channel::is_congested));
    }

    pub(super) fn fullest_buffer_bytes(&self) -> usize {
        self.channels.values().map(Channel::bytes).max().unwrap_or(0)
    }

    pub(super) fn send_heartbeat(&mut self, now: Millis, node: NodeId) {
        let has_space = !self.outboxes.iter().any(Outbox::is_slow);
        if let Some(channel) = self.channels.get_mut(&node).filter(|it| it.is_linked()) {
            let heartbeat = channel.heartbeat(now, has_space, self.own_heartbeat.clone());
            self.send_to_peer(node, &PeerMessage::Heartbeat(heartbeat));
        }
    }

    pub(super) fn on_heartbeat(&mut self, now: Millis, from: NodeId, heartbeat: Heartbeat) {
        let was_backed_up = self.is_backed_up();
        let channel = self.open_channel(now, from);
        let (had_clients, losses) =
            (channel.is_peer_serving(), channel.on_heartbeat(now, heartbeat));
        self.has_gap |= losses.has_gap;
        self.update_channel(now, from);
        self.discard(from, had_clients, &losses.undelivered);
        if was_backed_up {
            self.wake.notify_one();
        }
    }

    /// Passes a channel's state on to routing and to the link.
    fn update_channel(&mut self, now: Millis, node: NodeId) {
        let Some(channel) = self.channels.get(&node) else { return };
        self.interest.set_reach(node, channel.reach(now));
        self.interest.set_awaited(node, channel.may_hold_lease(now));
        self.send_kept(node);
    }

    fn member_channels(&self) -> impl Iterator<Item = (NodeId, &Channel)> {
        let channels = self.channels.iter().map(|(node, channel)| (*node, channel));
        channels.filter(|(node, _)| self.departures.members().contains(node))
    }

    /// The current verdict, if a leader with a quorum is reachable.
    fn verdict(&self, now: Millis) -> Option<Verdict<'_>> {
        let heartbeat = match self.leadership.leader? {
            leader if leader == self.this => &self.own_heartbeat,
            leader => {
                self.channels.get(&leader).filter(|it| it.is_reachable(now))?.peer.as_ref()?
            }
        };
        let Heartbeat { unreachable, silent, fenced, .. } = heartbeat;
        Some(Verdict { unreachable, silent, fenced: fenced.as_ref()? })
    }

    /// Sends the heartbeats, and gives up on peers. `is_sound` is false while this broker may be the
    /// side of a broken link that is fenced: the other side's subscribers then still need its batches.
    pub(in crate::hub) fn poll_channels(&mut self, is_serving: bool, is_sound: bool) {
        let now = self.clock.now();
        // A member that this process has never reached may have subscribers too.
        for node in self.departures.members().clone() {
            if node != self.this {
                self.open_channel(now, node);
            }
        }
        let unreachable = self.member_channels().filter(|(_, it)| it.is_unreachable(now));
        let unreachable = unreachable.map(|(node, _)| node).collect();
        let silent = self.member_channels().filter(|(_, it)| it.is_silent(now));
        let silent = silent.map(|(node, _)| node).collect();
        let followers = self.member_channels().filter(|(_, it)| it.is_reachable(now));
        let followers = followers.filter_map(|(node, it)| Some((node, it.peer.as_ref()?)));
        let fenced = self.is_quorum_fresh.then(|| choose_fenced(&followers.collect()));
        self.own_heartbeat =
            Heartbeat { is_serving, unreachable, silent, fenced, ..Heartbeat::default() };
        for node in Vec::from_iter(self.channels.keys().copied()) {
            let has_leader_lost_it = !self.departures.members().contains(&node)
                || self.verdict(now).is_some_and(|it| it.unreachable.contains(&node));
            let channel = self.open_channel(now, node);
            if !is_sound {
                channel.keep_longer(now);
            }
            let gives_up = channel.should_give_up(now, has_leader_lost_it);
            let had_clients = channel.is_peer_serving();
            let batches = if gives_up { channel.give_up() } else { Vec::new() };
            self.update_channel(now, node);
            // The workers must know that the peer is lost before its group messages return.
            self.execute_actions(now);
            self.discard(node, had_clients, &batches);
            self.send_heartbeat(now, node);
        }
        let members = self.departures.members();
        let is_idle = |node: &NodeId, it: &mut Channel| {
            !members.contains(node) && !it.is_linked() && it.is_given_up()
        };
        self.idle_channels.extend(self.channels.extract_if(.., is_idle));
    }

    /// Whether the links let this broker serve. Once it has missed messages, it is fenced until its
    /// last client has left.
    pub(in crate::hub) fn link_health(&mut self, has_clients: bool) -> LinkHealth {
        let now = self.clock.now();
        let verdict = self.verdict(now);
        let is_fenced = |node| verdict.as_ref().is_some_and(|it| it.fenced.contains(&node));
        let is_lost = |node| verdict.as_ref().is_some_and(|it| it.unreachable.contains(&node));
        let missing = self.member_channels().filter(|(node, channel)| {
            !channel.is_reachable(now) && !is_fenced(*node) && !is_lost(*node)
        });
        let longest = missing.map(|(_, channel)| channel.down_millis(now)).max();
        let is_cut_off = longest >= Some(FENCE_MILLIS) && is_fenced(self.this);
        self.has_gap = (self.has_gap || is_cut_off) && has_clients;
        match () {
            () if is_cut_off => LinkHealth::CutOff,
            () if self.has_gap => LinkHealth::MissedMessages,
            () if longest.is_some() => LinkHealth::AwaitingPeer,
            () => LinkHealth::Healthy,
        }
    }

    /// The members whose link has been down for long enough to fence one side.
    pub(in crate::hub) fn peers_down(&self) -> Vec<NodeId> {
        let now = self.clock.now();
        let down = self.member_channels().filter(|(_, it)| it.down_millis(now) >= FENCE_MILLIS);
        down.map(|(node, _)| node).collect()
    }

    /// Whether these are all the nodes from which messages are still expected.
    pub(in crate::hub) fn includes_all_senders(&self, nodes: &BTreeSet<NodeId>) -> bool {
        nodes.contains(&self.this)
            && self.channels.iter().all(|(node, it)| it.is_given_up() || nodes.contains(node))
    }

    /// Whether a link is down, with neither side fenced yet, although the leader still hears its peer.
    /// That peer keeps committing messages, and their live copies arrive once the link is back.
    pub(in crate::hub) fn has_interrupted_link(&self) -> bool {
        let now = self.clock.now();
        let is_heard = |node| {
            self.leadership.leader.is_some_and(|it| it != node && it != self.this)
                && self.verdict(now).is_some_and(|it| !it.silent.contains(&node))
        };
        self.member_channels().any(|(node, it)| {
            // One direction may be back before the other.
            (it.is_silent(now) || it.reach(now) == PeerReach::Stale)
                && it.down_millis(now) < FENCE_MILLIS
                && it.is_peer_serving()
                && is_heard(node)
        })
    }

    /// Whether a barrier would overtake batches that are about to be resent.
    pub(in crate::hub) fn is_resending(&self) -> bool {
        self.channels.values().any(|channel| channel.is_resending(self.clock.now()))
    }
}
