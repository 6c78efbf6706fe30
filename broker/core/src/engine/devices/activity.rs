//! What a worker knows about each session's device: its last message, and its open problem. Pure.

use crate::codec::packet::Publish;
use crate::connection_history::truncate;
use crate::loss_reason::{LossReason, Recovery};
use crate::session::SessionSlot;
use crate::types::Millis;

/// The interval between reports of one reason.
pub(super) const REPEAT_MILLIS: u64 = 60_000;

/// By session slot. A new connection starts afresh.
#[derive(Debug, Default)]
pub(in crate::engine) struct Activities(Vec<Activity>);

#[derive(Debug, Default)]
pub(super) struct Activity {
    /// 0 until a message passes the ACLs, schemas and hooks. A limit of the broker makes no device silent.
    published_at: Millis,
    pub(super) problem: Option<Box<Problem>>,
    /// Whether the registry is known to have no alert for silence. Only this worker can then fire it.
    pub(super) has_no_alert: bool,
    pub(super) has_assigned_id: bool,
}

/// The loss that was last reported.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) reason: LossReason,
    pub(super) topic: Option<Box<str>>,
    /// When it last occurred, and how many messages the connection had been sent by then.
    pub(super) at: Millis,
    pub(super) sent: u64,
    /// Whether a message has since shown its [`Recovery`].
    pub(super) has_succeeded: bool,
    /// What is reported next: a refused subscription that this has replaced, which the client does not
    /// repeat, or another topic that has failed for the same reason.
    pub(super) displaced: Option<Box<Self>>,
    /// The reasons that were reported since a time, as bits.
    reported: (u32, Millis),
}

impl Problem {
    fn new(reason: LossReason, topic: Option<&str>, (at, sent): (Millis, u64)) -> Self {
        let topic = topic.map(|it| truncate(it).into());
        Self { reason, topic, at, sent, has_succeeded: false, displaced: None, reported: (0, at) }
    }

    /// Notes that the loss has recurred.
    fn record_repeat(&mut self, (now, sent): (Millis, u64), topic: Option<&str>) {
        let is_per_topic =
            matches!(self.reason.recovery(), Recovery::Publish | Recovery::Subscribe);
        if !is_per_topic || self.topic.as_deref() == topic.map(truncate) {
            (self.at, self.sent, self.has_succeeded) = (now, sent, false);
        } else if self.displaced.as_ref().is_none_or(|it| it.has_succeeded) {
            self.displaced = Some(Box::new(Self::new(self.reason, topic, (now, sent))));
        }
    }

    /// If the commit then refuses the message, the loss is recorded again.
    #[cold]
    fn record_success(&mut self, publish: &Publish<'_>) {
        let is_same_topic = self.topic.as_deref() == Some(truncate(publish.topic));
        self.has_succeeded |= match self.reason.recovery() {
            Recovery::Store => is_same_topic || publish.packet_id.is_some(),
            Recovery::Publish => is_same_topic,
            _ => false,
        };
        self.displaced.iter_mut().for_each(|it| it.record_success(publish));
    }
}

impl Activity {
    pub(super) fn published_at(&self) -> Option<Millis> {
        Some(self.published_at).filter(|it| it.0 > 0)
    }

    /// Notes a loss. Returns whether it is due for a report, which `may_report` can postpone.
    pub(super) fn record_loss(
        &mut self,
        (now, sent): (Millis, u64),
        reason: LossReason,
        topic: Option<&str>,
        may_report: bool,
    ) -> bool {
        let mut reported = (0, now);
        if let Some(open) = &mut self.problem {
            if open.reason == reason {
                open.record_repeat((now, sent), topic);
            }
            if now.since(open.reported.1) < REPEAT_MILLIS {
                reported = open.reported;
            }
            // A refusal that closes the connection says more than the close.
            let is_effect =
                open.reason != reason && open.at == now && reason.recovery() == Recovery::Reconnect;
            let is_minor = open.reason.priority() > reason.priority();
            if is_minor || is_effect && open.reason.priority() == reason.priority() {
                return false;
            }
        }
        let is_due = may_report && reported.0 & (1 << reason as u32) == 0;
        if is_due {
            reported.0 |= 1 << reason as u32;
            let displaced = self.problem.take().and_then(|mut it| {
                let earlier = it.displaced.take();
                if it.reason.recovery() == Recovery::Subscribe { Some(it) } else { earlier }
            });
            let problem =
                Problem { displaced, reported, ..Problem::new(reason, topic, (now, sent)) };
            self.problem = Some(Box::new(problem));
        }
        is_due
    }
}

impl Activities {
    pub(super) fn get(&self, slot: SessionSlot) -> Option<&Activity> {
        self.0.get(slot as usize)
    }

    pub(super) fn of(&mut self, slot: SessionSlot) -> &mut Activity {
        if self.0.len() <= slot as usize {
            self.0.resize_with(slot as usize + 1, Activity::default);
        }
        &mut self.0[slot as usize]
    }

    pub(super) fn reset(&mut self, slot: SessionSlot) {
        self.0.get_mut(slot as usize).into_iter().for_each(|it| *it = Activity::default());
    }

    /// When the session's connection last published.
    pub(in crate::engine) fn published_at(&self, slot: SessionSlot) -> Option<Millis> {
        self.get(slot)?.published_at()
    }

    /// Notes an accepted message.
    #[inline(always)]
    pub(in crate::engine) fn record_accepted(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
    ) {
        if let Some(activity) = self.0.get_mut(slot as usize) {
            activity.published_at = now;
            if let Some(problem) = &mut activity.problem {
                problem.record_success(publish);
            }
        }
    }

    /// Notes that a stream reader, which has these two filters, may read.
    pub(in crate::engine) fn record_read(&mut self, slot: SessionSlot, filters: [&str; 2]) {
        if let Some(problem) = self.0.get_mut(slot as usize).and_then(|it| it.problem.as_mut()) {
            problem.has_succeeded |= problem.reason.recovery() == Recovery::Subscribe
                && filters.iter().any(|it| problem.topic.as_deref() == Some(truncate(it)));
        }
    }
}
