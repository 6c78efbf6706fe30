//! Handles the outcomes of proposed operations, and sends the responses that awaited them.

use super::super::close::WillAction;
use super::super::output_buffers::AckPacket;
use super::super::{Claim, Engine, Profile, ProposalId, SessionsOutcome};
use super::attach::PendingAttach;
use super::retry::PendingDetach;
use super::subscribe::{DurableSubscribe, DurableUnsubscribe};
use crate::codec::ReasonCode;
use crate::connection::{AckKind, slot_of};
use crate::engine::reason::of_limit;
use crate::engine::streams::ReaderCompletion;
use crate::router::GroupIndex;
use crate::session::{RetainedCursor, SessionSlot};
use crate::state::{KeyOutcome, OperationOutcome};
use crate::types::{ClientId, ConnectionId, Millis, PacketId};

/// The action to take when an operation completes.
#[derive(Debug)]
pub(in crate::engine) enum Completion {
    /// No action. If the operation is lost, a later one replaces it.
    Nothing,
    /// Retry the detach until it is committed.
    Detach(Box<PendingDetach>),
    /// Resolve an Attach whose outcome was unknown.
    AttachProbe(ClientId, Claim),
    /// PUBACK or PUBREC to a publisher.
    /// The flag is set for a retained message.
    Ack(ProposalId, bool),
    /// PUBACK for an idempotent publish, and whether it has any recipients.
    Keyed(ConnectionId, PacketId, bool),
    /// Release the bytes accounted for a fire-and-forget feed message.
    Offer(usize),
    /// CONNACK.
    Attach(PendingAttach),
    /// CONNACK of a client whose durable session is discarded.
    Discard(PendingAttach),
    /// CONNACK, after the client's will is stored or its previous will is cancelled.
    Will(ConnectionId),
    /// Retry publishing or cancelling a replicated will until that is committed.
    WillEnd(Box<super::WillEnd>),
    /// Repair the device registry if these reports are lost.
    Devices(Vec<crate::state::DeviceReport>),
    /// Notify a stream reader.
    Reading(Box<ReaderCompletion>),
    /// SUBACK.
    Subscribe(ConnectionId, Box<DurableSubscribe>),
    /// UNSUBACK.
    Unsubscribe(ConnectionId, Box<DurableUnsubscribe>),
    /// Record that the session has left a group, then run the inner action.
    Leave(SessionSlot, u32, Box<Completion>),
    /// Allow the next search for a group's backlog.
    Reassign(GroupIndex),
    /// Close a member whose unsent messages may still be reassigned.
    Yield(ConnectionId),
    /// Retry this encoded operation with an acknowledged message until it is committed.
    Accepted(Vec<u8>),
    /// On failure, retry with the session's next acknowledgement.
    Acknowledge(ConnectionId, Vec<u64>),
    /// PUBREL to a subscriber.
    Receive(ConnectionId, Vec<PacketId>),
    /// PUBCOMP to a publisher.
    Release(ConnectionId, Vec<PacketId>),
    /// PUBACK or PUBREC to the publisher of a delayed message.
    Delay(ProposalId),
    /// Complete a retained delivery. The cursor allows a retry.
    Deliver(SessionSlot, u32, Box<RetainedCursor>),
}

/// The Reason String for an outcome that is [`ProposalResult::Refused`].
const fn refusal_text(outcome: OperationOutcome) -> &'static str {
    match outcome {
        OperationOutcome::Refused => of_limit::STREAM,
        OperationOutcome::QueueFull => of_limit::QUEUE,
        _ => of_limit::OVERLOADED,
    }
}

/// The outcome of one operation, or of a whole batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum ProposalResult {
    Done,
    Attached {
        attachment: u64,
        session_present: bool,
    },
    /// A limit is reached, so nothing was stored.
    Full,
    /// It was not proposed, or a queue or stream has refused it.
    Refused,
    /// It was not proposed, as there is no leader.
    Unavailable,
    /// Another connection has taken over the session.
    Stale,
    /// The idempotency key prevented publication.
    Key(KeyOutcome),
    /// The operation may still be applied, or may be lost.
    Unknown,
}

impl ProposalResult {
    const fn from_outcome(outcome: OperationOutcome) -> Self {
        match outcome {
            OperationOutcome::Done => Self::Done,
            OperationOutcome::Attached { attachment, session_present } => {
                Self::Attached { attachment, session_present }
            }
            OperationOutcome::Full => Self::Full,
            OperationOutcome::Malformed
            | OperationOutcome::NoFeed
            | OperationOutcome::Refused
            | OperationOutcome::QueueFull => Self::Refused,
            OperationOutcome::Stale => Self::Stale,
            OperationOutcome::Key(outcome) => Self::Key(outcome),
        }
    }
}

impl Engine {
    /// Completes [`Effect::ProposeSessions`](super::Effect::ProposeSessions).
    pub fn on_batch_committed(
        &mut self,
        now: Millis,
        proposal: ProposalId,
        outcome: SessionsOutcome,
    ) {
        let Some(durable) = self.durable.get_mut() else { return };
        let Some(waits) = durable.proposed.remove(&proposal) else { return };
        let is_refused = |(wait, outcome): (&Completion, &OperationOutcome)| {
            matches!(wait, Completion::Ack(_, true)) && *outcome != OperationOutcome::Done
        };
        let is_stored = matches!(&outcome, SessionsOutcome::Applied(all) if !waits.iter().zip(all).any(is_refused));
        self.route_held_by(now, proposal, is_stored);
        let is_applied = matches!(outcome, SessionsOutcome::Applied(_));
        let (outcomes, rest) = match outcome {
            SessionsOutcome::Applied(outcomes) => (outcomes, ProposalResult::Unknown),
            SessionsOutcome::Refused => (Vec::new(), ProposalResult::Refused),
            SessionsOutcome::Unavailable => (Vec::new(), ProposalResult::Unavailable),
            SessionsOutcome::Unknown => (Vec::new(), ProposalResult::Unknown),
        };
        let results =
            outcomes.into_iter().map(|it| (ProposalResult::from_outcome(it), refusal_text(it)));
        let results = results.chain(std::iter::repeat((rest, of_limit::OVERLOADED)));
        for (wait, (result, why)) in waits.into_iter().zip(results) {
            self.run_completion(now, wait, result, why);
        }
        self.release_log_capacity(now, proposal);
        if is_applied {
            self.retry_proposals(now);
        }
    }

    fn run_completion(
        &mut self,
        now: Millis,
        wait: Completion,
        result: ProposalResult,
        why_refused: &'static str,
    ) {
        let why = |limit| if result == ProposalResult::Full { limit } else { why_refused };
        match wait {
            Completion::Reassign(group) => self.balancing().on_reassigned(group),
            Completion::Yield(id) if result == ProposalResult::Unknown => {
                _ = self.close_unless_committed(now, id, result)
            }
            Completion::Accepted(bytes) => self.proposals().on_accepted_result(now, bytes, result),
            Completion::Nothing | Completion::Yield(_) => {}
            Completion::Reading(wait) => self.on_consumer_result(now, *wait, result),
            Completion::Devices(reports) => self.devices().on_reports_result(now, reports, result),
            Completion::Offer(bytes) => self.on_feed_result(now, bytes, result),
            Completion::Detach(end) => self.durable.on_detach_result(now, *end, result),
            Completion::AttachProbe(client_id, claim) => {
                self.proposals().on_attach_probe_result(now, client_id, claim, result)
            }
            Completion::Ack(proposal, is_retained) => {
                let limit = if is_retained { of_limit::RETAINED } else { of_limit::QUEUE };
                self.on_publish_result(now, proposal, result, why(limit));
            }
            Completion::Keyed(id, packet, is_wanted) => {
                self.outputs().on_keyed_result(id, packet, is_wanted, result, why_refused)
            }
            Completion::Attach(attaching) => self.on_attach_result(now, attaching, result),
            Completion::Discard(attaching) => self.on_discard_result(now, attaching, result),
            Completion::Will(connection) => self.on_will_stored(now, connection, result),
            Completion::WillEnd(end) => self.on_will_ended(now, *end, result),
            Completion::Subscribe(connection, subscribe) => {
                self.on_durable_subscribed(now, connection, *subscribe, result);
            }
            Completion::Unsubscribe(connection, unsubscribe) => {
                self.on_durable_unsubscribed(now, connection, *unsubscribe, result);
            }
            Completion::Leave(slot, serial, wait) => {
                self.run_completion(now, *wait, result, why_refused);
                self.on_group_leave_result(now, slot, serial);
            }
            Completion::Acknowledge(connection, seqs) => match result {
                ProposalResult::Done => {}
                ProposalResult::Stale => _ = self.close_unless_committed(now, connection, result),
                _ => self.deliveries().retry_acks(connection, seqs),
            },
            Completion::Receive(connection, packet_ids) => {
                if self.close_unless_committed(now, connection, result) {
                    for packet_id in packet_ids {
                        let (slot, code) = (slot_of(connection), ReasonCode::Success);
                        self.outputs().send_ack(slot, AckPacket::Rel, packet_id, code);
                    }
                }
            }
            Completion::Release(connection, packet_ids) => {
                if self.close_unless_committed(now, connection, result) {
                    self.deliveries().complete_pubrels(connection, &packet_ids);
                }
            }
            Completion::Deliver(slot, serial, cursor) => {
                self.on_retained_delivery(now, slot, serial, *cursor, result);
            }
            Completion::Delay(proposal) => {
                use ProposalResult::{Full, Refused, Unavailable};
                if matches!(result, Full | Refused | Unavailable) {
                    self.counters.dropped.delayed_refused += 1;
                }
                // With `whenFull: Refuse`, the store reports its limit as a full queue.
                let is_limit = why_refused == of_limit::QUEUE;
                let why = if is_limit { of_limit::DELAYED } else { why(of_limit::DELAYED) };
                self.on_publish_result(now, proposal, result, why);
            }
        }
    }

    /// Whether the connection is open and its proposal succeeded. A failure closes it, so that the
    /// client reconnects and sees the actual state.
    pub(in crate::engine) fn close_unless_committed(
        &mut self,
        now: Millis,
        connection: ConnectionId,
        result: ProposalResult,
    ) -> bool {
        let is_open = self.connections.get(connection).is_some_and(|state| state.is_open());
        if !is_open || result == ProposalResult::Done {
            return is_open;
        }
        let reason_code = match result {
            ProposalResult::Stale => ReasonCode::SessionTakenOver,
            _ => ReasonCode::ServerBusy,
        };
        self.close(now, connection, Some(reason_code.into()), WillAction::Published);
        false
    }

    /// Fails the messages rejected for low disk space, like any refused proposal.
    pub(super) fn fail_rejected_publishes(&mut self) {
        let Some(durable) = self.durable.get_mut() else { return };
        let has_rejected = !durable.rejected.is_empty();
        for (now, proposal, reason) in std::mem::take(&mut durable.rejected) {
            self.on_publish_result(now, proposal, ProposalResult::Refused, reason);
        }
        self.disk_checks().track_rejections(has_rejected);
    }

    /// Acknowledges a PUBLISH that awaited its commit. If the protocol cannot express an unknown
    /// outcome, closes the connection so that the client resends.
    fn on_publish_result(
        &mut self,
        now: Millis,
        proposal: ProposalId,
        result: ProposalResult,
        why_refused: &str,
    ) {
        self.sequencing().resolve_closed_qos2(proposal, result == ProposalResult::Done);
        let Some(id) = self.proposals.remove(&proposal) else { return };
        let is_refused = matches!(result, ProposalResult::Full | ProposalResult::Refused);
        let is_v5 = self.connections.get(id).is_some_and(|it| it.version.is_v5());
        // Mosquitto does not report full subscriber queues to publishers.
        let reports_full = is_v5 && self.config.mqtt.profile != Profile::Mosquitto;
        // A queue that drops an acknowledged message is its subscriber's problem.
        let is_dropped =
            result == ProposalResult::Full && !reports_full && why_refused == of_limit::QUEUE;
        if is_refused && !is_dropped {
            self.deliveries().record_refusal(now, id, why_refused);
        }
        let Some(connection) = self.connections.get_mut(id) else { return };
        let kind = connection.pending_acks.as_ref().and_then(|acks| acks.kind_of(proposal));
        let refusal = match result {
            ProposalResult::Done | ProposalResult::Attached { .. } | ProposalResult::Key(_) => None,
            // MQTT 3.1.1 has no negative acknowledgement, so only the broker reports the drop.
            ProposalResult::Full if !reports_full => None,
            ProposalResult::Full | ProposalResult::Refused if is_v5 => {
                Some(ReasonCode::QuotaExceeded)
            }
            ProposalResult::Unavailable if is_v5 => Some(ReasonCode::ImplementationSpecificError),
            // A negative PUBREC would end an exchange that may still be committed.
            ProposalResult::Unknown if is_v5 && kind == Some(AckKind::PubAck) => {
                Some(ReasonCode::ImplementationSpecificError)
            }
            ProposalResult::Full
            | ProposalResult::Refused
            | ProposalResult::Unavailable
            | ProposalResult::Unknown => {
                let fault = is_refused.then_some(ReasonCode::QuotaExceeded.into());
                return self.close(now, id, fault, WillAction::Published);
            }
            ProposalResult::Stale => {
                let fault = Some(ReasonCode::SessionTakenOver.into());
                return self.close(now, id, fault, WillAction::Published);
            }
        };
        if let Some(acks) = &mut connection.pending_acks {
            if refusal == Some(ReasonCode::QuotaExceeded) {
                acks.set_reason(proposal, why_refused);
            }
            acks.mark_ready(proposal, refusal);
        }
        self.deliveries().send_ready_acks(id);
        self.try_resume(now, id);
    }
}
