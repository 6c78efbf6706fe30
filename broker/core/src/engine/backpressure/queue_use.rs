//! Measures how full the in-memory queues are, without visiting every session.

use crate::budget::{Budget, Load};
use crate::engine::deliver::queue_limits;
use crate::engine::{Counters, Engine, EngineConfig};
use crate::session::{QueueLimits, Session, SessionSlot, Sessions};
use crate::types::Millis;

fn percent(used: u64, limit: u64) -> u64 {
    used.saturating_mul(100) / limit.max(1)
}

impl Session {
    /// Whether the total limit and its team's quota let this session hold another message of this size.
    #[inline]
    pub(in crate::engine) fn has_budget_for(&self, budget: &Budget, bytes: usize) -> bool {
        let (bytes, is_connected) = (bytes as u64, self.connection.is_some());
        (budget.is_within_limit() || budget.admits_queued(self.load(), bytes, is_connected))
            && self.team.as_ref().is_none_or(|team| {
                team.budget(budget.limit).admits_team_queued(self.load(), bytes, is_connected)
            })
    }

    /// Whether its client is connected, and has no old message.
    pub(super) fn is_keeping_up(&self, now: Millis) -> bool {
        let oldest = self.in_flight.oldest_since().or_else(|| Some(self.queue.front()?.since));
        self.connection.is_some() && oldest.is_none_or(|it| it.is_recent(now))
    }

    /// Whether it keeps up, but is near its allowance of a shared limit if it holds `more`.
    #[inline]
    pub(in crate::engine) fn is_awaited(&self, now: Millis, budget: &Budget, more: Load) -> bool {
        let queue = self.load() + more;
        (budget.is_crowded_by(queue)
            || self
                .team
                .as_ref()
                .is_some_and(|it| it.budget(budget.limit).is_team_crowded_by(queue)))
            && self.is_keeping_up(now)
    }

    /// Whether it may exceed its allowance by what publishers have sent before they began to wait.
    #[cold]
    pub(super) fn may_exceed_allowance(&self, now: Millis, budget: &Budget) -> bool {
        self.is_keeping_up(now)
            && budget.has_half_reserve()
            && self.team.as_ref().is_none_or(|it| it.budget(budget.limit).has_half_reserve())
    }

    /// Its queued messages, and the bytes of those and of the ones in flight.
    pub(in crate::engine) fn load(&self) -> Load {
        Load {
            count: self.queue.len() as u64,
            bytes: (self.queue.bytes() + self.in_flight.bytes()) as u64,
        }
    }
}

impl Sessions {
    /// The broker's total limit, with `more` than its in-memory sessions hold now.
    #[inline]
    pub(in crate::engine) fn budget(
        &self,
        config: &EngineConfig,
        counters: &Counters,
        more: Load,
    ) -> Budget {
        let limits = &config.sessions;
        Budget {
            used: self.account.total(counters.queued_messages) + more,
            limit: Load {
                count: limits.queued_messages_total_max,
                bytes: limits.queued_bytes_total_max,
            },
        }
    }

    fn queue_percent(&self, slot: SessionSlot, limits: QueueLimits) -> u64 {
        self.get(slot).map_or(0, |it| {
            percent(it.queue.len() as u64, limits.messages_max as u64)
                .max(percent(it.queue.bytes() as u64, limits.bytes_max as u64))
        })
    }

    /// Tracks the fullest queue. After that one drains, the next queue to grow replaces it.
    pub(in crate::engine) fn track_fullest_queue(
        &mut self,
        slot: SessionSlot,
        limits: QueueLimits,
    ) {
        if slot != self.fullest_queue
            && self.queue_percent(slot, limits) > self.queue_percent(self.fullest_queue, limits)
        {
            self.fullest_queue = slot;
        }
    }
}

impl Engine {
    /// Updates [`Counters::queue_used_percent`], and reports the queues to the other engines.
    #[inline]
    pub fn measure_queues(&mut self) {
        self.counters.charged_bytes = self.sessions.account.report(self.counters.queued_messages);
        self.counters.queue_used_percent = match self.counters.queued_messages {
            0 => [0; 2],
            _ => {
                let Budget { used, limit } =
                    self.sessions.budget(&self.config, &self.counters, Load::default());
                [
                    self.sessions
                        .queue_percent(self.sessions.fullest_queue, queue_limits(&self.config)),
                    percent(used.bytes, limit.bytes).max(percent(used.count, limit.count)),
                ]
            }
        };
    }
}
