//! A per-connection cache of an identity provider's topic authorisation decisions. Pure.

use std::collections::HashMap;

use broker_policy::authorizer::after_group;
use broker_policy::{Action, Authorizer, Grants};

use crate::types::Millis;

/// Cache size limit per connection. On overflow, decisions are dropped and requested again.
const BYTES_MAX: usize = 32 * 1024;

/// Overhead per decision, excluding its topic.
const ANSWER_BYTES: usize = 48;

/// An identity provider's decision on one topic or filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDecision {
    /// The topic or filter.
    pub topic: Box<str>,
    /// Whether access is allowed.
    pub is_allowed: bool,
    /// Expiry time. The decision always applies to the operation that requested it.
    pub until: Millis,
}

/// A connection's cached decisions and pending requests (one per direction).
#[derive(Debug, Default)]
pub(crate) struct TopicAuthCache {
    /// Permissions granted at login, which make requests unnecessary.
    grants: Option<Grants>,
    /// By action.
    answers: [HashMap<Box<str>, (bool, Millis)>; Action::ALL.len()],
    bytes: usize,
    /// Whether an outgoing message awaits a decision.
    holds_delivery: bool,
}

impl TopicAuthCache {
    pub(crate) fn new(grants: Option<Grants>) -> Self {
        Self { grants, ..Self::default() }
    }

    /// The decision that is valid at `now`.
    pub(crate) fn answer(
        &self,
        now: Millis,
        client: &Authorizer,
        action: Action,
        topic: &str,
    ) -> Option<bool> {
        if let Some(grants) = &self.grants {
            return Some(grants.allow(client, action, topic));
        }
        let (is_allowed, until) = self.answers[action as usize].get(topic)?;
        (now <= *until).then_some(*is_allowed)
    }

    /// Records a request. Returns `false` if a delivery already waits for one. A blocked packet is not
    /// retried before the response, so its request is always new.
    pub(crate) fn opens(&mut self, action: Action) -> bool {
        action != Action::Receive || !std::mem::replace(&mut self.holds_delivery, true)
    }

    /// Whether a subscription is refused as written, or for the real filter behind `$share/GROUP/`.
    pub(crate) fn refuses_filter(&self, client: &Authorizer, filter: &str) -> bool {
        let refuses =
            |it: &str| self.answer(Millis(0), client, Action::Subscribe, it) == Some(false);
        // Grants resolve the prefix themselves.
        let real = after_group(filter).filter(|_| self.grants.is_none());
        refuses(filter)
            || real.is_some_and(|it| client.is_asked(Action::Subscribe, it) && refuses(it))
    }

    /// Caches the decisions and completes the pending request.
    pub(crate) fn learn(&mut self, now: Millis, action: Action, answers: Vec<TopicDecision>) {
        self.holds_delivery &= action != Action::Receive;
        if self.bytes > BYTES_MAX {
            (self.answers, self.bytes) = Default::default();
        }
        for TopicDecision { topic, is_allowed, until } in answers {
            let bytes = ANSWER_BYTES + topic.len();
            if self.answers[action as usize].insert(topic, (is_allowed, until.max(now))).is_none() {
                self.bytes += bytes;
            }
        }
    }
}
