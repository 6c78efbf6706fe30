//! A per-connection cache of an identity provider's topic authorisation decisions. Pure.

use std::collections::HashMap;

use broker_policy::authorizer::strip_share_prefix;
use broker_policy::{Action, Authorizer, Grants};

use crate::codec::packet::Publish;
use crate::types::{Millis, QoS};

/// Cache size limit per connection. On overflow, decisions are dropped and requested again.
const BYTES_MAX: usize = 32 * 1024;

/// Overhead per decision, excluding its topic.
const ANSWER_BYTES: usize = 48;

/// A topic or filter to authorise. Only an HTTP service is told the packet's QoS and RETAIN flag.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicAuthRequest {
    /// The topic or filter.
    pub topic: Box<str>,
    /// The QoS of the message or subscription.
    pub qos: QoS,
    /// The message's RETAIN flag.
    pub retain: bool,
}

impl From<&str> for TopicAuthRequest {
    fn from(topic: &str) -> Self {
        Self { topic: topic.into(), qos: QoS::AtMostOnce, retain: false }
    }
}

/// A [`TopicAuthRequest`] that borrows its topic.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Access<'a> {
    action: Action,
    topic: &'a str,
    qos: QoS,
    retain: bool,
}

impl<'a> Access<'a> {
    pub(crate) fn publish(client: &Authorizer, publish: &Publish<'a>) -> Self {
        Self::of(client, Action::Publish, publish.topic, publish.qos, publish.retain)
    }

    pub(crate) fn subscribe(client: &Authorizer, filter: &'a str, qos: QoS) -> Self {
        Self::of(client, Action::Subscribe, filter, qos, false)
    }

    pub(crate) const fn receive(topic: &'a str) -> Self {
        Self { action: Action::Receive, topic, qos: QoS::AtMostOnce, retain: false }
    }

    fn of(client: &Authorizer, action: Action, topic: &'a str, qos: QoS, retain: bool) -> Self {
        match client.uses_http_authorizer() {
            true => Self { action, topic, qos, retain },
            false => Self { action, ..Self::receive(topic) },
        }
    }

    /// The deferred checks of a subscription: as written, and without `$share/GROUP/`. An HTTP
    /// service gets only the latter.
    pub(crate) fn of_filter(
        client: &Authorizer,
        filter: &'a str,
        qos: QoS,
    ) -> impl Iterator<Item = Self> {
        let (is_asked, real) =
            (|it: &&str| client.is_deferred(Action::Subscribe, it), strip_share_prefix(filter));
        let filters = match Some(filter).filter(is_asked) {
            None => [None, None],
            Some(_) if client.uses_http_authorizer() => [Some(real.unwrap_or(filter)), None],
            written => [written, real.filter(is_asked)],
        };
        filters.map(|it| Some(Self::subscribe(client, it?, qos))).into_iter().flatten()
    }

    pub(crate) fn to_query(self) -> TopicAuthRequest {
        TopicAuthRequest { topic: self.topic.into(), qos: self.qos, retain: self.retain }
    }
}

/// An identity provider's decision on one topic or filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDecision {
    /// What was asked.
    pub query: TopicAuthRequest,
    /// Whether access is allowed; `None` leaves that to the ACLs and default access.
    pub is_allowed: Option<bool>,
    /// Expiry time. The decision always applies to the operation that requested it.
    pub until: Millis,
}

/// The decisions for one action, QoS and RETAIN flag, with their expiry times.
type Decisions = HashMap<Box<str>, (Option<bool>, Millis)>;

/// A connection's cached decisions and pending requests (one per direction).
#[derive(Debug, Default)]
pub(crate) struct TopicAuthCache {
    /// Permissions granted at login, which make requests unnecessary.
    grants: Option<Grants>,
    decisions: Vec<((Action, QoS, bool), Decisions)>,
    bytes: usize,
    /// Whether an outgoing message awaits a decision.
    is_delivery_pending: bool,
}

impl TopicAuthCache {
    pub(crate) fn new(grants: Option<Grants>) -> Self {
        Self { grants, ..Self::default() }
    }

    /// The decision that is valid at `now`.
    pub(crate) fn decision(
        &self,
        now: Millis,
        client: &Authorizer,
        access: Access<'_>,
    ) -> Option<bool> {
        let Access { action, topic, qos, retain } = access;
        if let Some(grants) = &self.grants {
            return Some(grants.allow(
                client,
                action,
                topic,
                broker_policy::record::flags(qos, retain),
            ));
        }
        let (_, decisions) =
            self.decisions.iter().find(|(key, _)| *key == (action, qos, retain))?;
        let (is_allowed, until) = decisions.get(topic)?;
        (now <= *until).then(|| {
            is_allowed.unwrap_or_else(|| client.allows_locally(action, topic, qos, retain))
        })
    }

    /// Records a request for a delivery. Returns `false` if one is already pending.
    pub(crate) fn begin_delivery_query(&mut self) -> bool {
        !std::mem::replace(&mut self.is_delivery_pending, true)
    }

    /// Whether a subscription is refused, by a decision of any age; `None` if one is missing.
    pub(crate) fn denies_filter(
        &self,
        client: &Authorizer,
        filter: &str,
        qos: QoS,
    ) -> Option<bool> {
        // Grants resolve `$share/GROUP/` themselves.
        let checks =
            Access::of_filter(client, filter, qos).take(if self.grants.is_some() { 1 } else { 2 });
        let mut is_refused = Some(false);
        for access in checks {
            match self.decision(Millis(0), client, access) {
                Some(false) => return Some(true),
                Some(true) => {}
                None => is_refused = None,
            }
        }
        is_refused
    }

    /// Caches the decisions and completes the pending request.
    pub(crate) fn store_decisions(
        &mut self,
        now: Millis,
        client: &Authorizer,
        action: Action,
        answers: Vec<TopicDecision>,
    ) {
        self.is_delivery_pending &= action != Action::Receive;
        if action == Action::Subscribe {
            // A subscription may be granted at a lower QoS, whose earlier denial is now outdated.
            for (_, decisions) in self.decisions.iter_mut().filter(|(key, _)| key.0 == action) {
                for topic in answers.iter().map(|it| &it.query.topic) {
                    if decisions.get(topic).is_some_and(|it| it.0 != Some(true)) {
                        decisions.remove(topic);
                        self.bytes -= ANSWER_BYTES + topic.len();
                    }
                }
            }
        }
        // For a delivery, an HTTP service is asked about the subscriptions.
        let action = if action == Action::Receive && client.uses_http_authorizer() {
            Action::Subscribe
        } else {
            action
        };
        if self.bytes > BYTES_MAX {
            (self.decisions, self.bytes) = Default::default();
        }
        for TopicDecision { query: TopicAuthRequest { topic, qos, retain }, is_allowed, until } in
            answers
        {
            let (key, bytes) = ((action, qos, retain), ANSWER_BYTES + topic.len());
            let at =
                self.decisions.iter().position(|(known, _)| *known == key).unwrap_or_else(|| {
                    self.decisions.push((key, Decisions::new()));
                    self.decisions.len() - 1
                });
            if self.decisions[at].1.insert(topic, (is_allowed, until.max(now))).is_none() {
                self.bytes += bytes;
            }
        }
    }
}
