//! Topic rewrites and automatic subscriptions.

use std::sync::Arc;

use broker_policy::Policy;
use broker_policy::realm::login_name;

use super::listener_restrictions::ListenerRules as _;
use super::subscribe_response::Added;
use super::{Engine, EngineConfig, InterestSeq, ListenerMqtt};
use crate::codec::ReasonCode;
use crate::codec::packet::{SubscribeFilter, SubscriptionOptions};
use crate::session::{SessionSlot, Subscription, SubscriptionState};
use crate::topic::{LEVELS_MAX, RewriteAction, TopicFilter, rewrite};
use crate::types::Millis;

/// A subscription added at CONNECT for every client that is authorised for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AutoSubscription {
    /// Topic Filter, with `%c` for the client ID and `%u` for the username.
    pub filter: Arc<str>,
    /// The subscription options. Retained messages are sent when it is added.
    pub options: SubscriptionOptions,
}

impl AutoSubscription {
    /// Expands the filter for a client. `None` if a required username is missing, or if a
    /// substituted value contains wildcards.
    fn filter_for(&self, client_id: &str, username: Option<&str>) -> Option<String> {
        let mut text = self.filter.to_string();
        for (place, name) in [("%c", Some(client_id)), ("%u", username)] {
            if self.filter.contains(place) {
                let name = name.filter(|name| !name.is_empty() && !name.contains(['+', '#']))?;
                text = text.replace(place, name);
            }
        }
        Some(text)
    }
}

impl Engine {
    /// Starts retained delivery for a durable session's automatic subscriptions, if it is new.
    pub(super) fn begin_auto_subscriptions(&mut self, slot: SessionSlot, session_present: bool) {
        let Some(session) = self.sessions.get(slot).filter(|_| !session_present) else { return };
        let username = session.identity.username.as_deref();
        let options = self.listeners().options_of_session(slot);
        let given = self.config.auto_subscriptions_of(
            &self.policy,
            options,
            session.client_id.as_str(),
            username,
        );
        let cursors: Vec<_> = given
            .into_iter()
            .filter_map(|SubscriptionState { filter, options, id }| {
                let subscription = Subscription { filter, options, id };
                Added { subscription, is_new: true, seq: InterestSeq(0) }.retained_cursor()
            })
            .collect();
        self.sessions.add_lookups(slot, cursors);
    }

    /// Adds the automatic subscriptions that the session does not have yet.
    pub(super) fn auto_subscribe(&mut self, now: Millis, slot: SessionSlot) {
        for at in 0..self.config.auto_subscriptions.len() {
            let AutoSubscription { options, .. } = self.config.auto_subscriptions[at];
            let Some(session) = self.sessions.get(slot) else { return };
            let username = login_name(session.identity.username.as_deref());
            let is_new = |filter: &String| {
                let whole =
                    self.config.effective_filter(self.listeners().options_of_session(slot), filter);
                session.subscription_index(whole.as_ref().unwrap_or(filter)).is_none()
            };
            let own = self.config.auto_subscriptions[at]
                .filter_for(session.client_id.as_str(), username)
                .filter(is_new);
            let Some(filter) = own else { continue };
            let filter = SubscribeFilter { filter: &filter, options };
            // Unauthorised subscriptions are skipped.
            let cursor = match self.subscribe_one(now, slot, &filter, None) {
                Ok(added) => added.retained_cursor(),
                Err(ReasonCode::NotAuthorized) => None,
                Err(code) => {
                    self.deliveries().record_rejected_filter(
                        now,
                        slot,
                        filter.filter,
                        (code, "auto_subscriptions"),
                    );
                    None
                }
            };
            self.sessions.add_lookups(slot, cursor.into_iter().collect());
        }
    }
}

impl EngineConfig {
    /// The rewritten topic, if a rule matches. For `$delayed`, pass the real topic.
    pub(super) fn rewritten_topic(&self, topic: &str) -> Option<String> {
        rewrite(&self.rewrites, RewriteAction::Publish, topic)
    }

    /// A client's filter after the mount point and rewrites, if they change it.
    pub(super) fn effective_filter(&self, options: &ListenerMqtt, text: &str) -> Option<String> {
        match options.mounted_filter(text) {
            None => self.rewritten_filter(text),
            Some(mounted) => Some(self.rewritten_filter(&mounted).unwrap_or(mounted)),
        }
    }

    /// The rewritten filter, if a rule matches. A share name is preserved.
    fn rewritten_filter(&self, text: &str) -> Option<String> {
        if self.rewrites.is_empty() {
            return None;
        }
        let filter = TopicFilter::parse_unbounded(text).ok()?.filter();
        let made = rewrite(&self.rewrites, RewriteAction::Subscribe, filter)?;
        Some(format!("{}{made}", &text[..text.len() - filter.len()]))
    }

    /// The automatic subscriptions that a client is authorised for.
    pub(super) fn auto_subscriptions_of(
        &self,
        policy: &Policy,
        options: &ListenerMqtt,
        client_id: &str,
        username: Option<&str>,
    ) -> Vec<SubscriptionState> {
        if self.auto_subscriptions.is_empty() {
            return Vec::new();
        }
        let authorizer = policy.authorizer(username, client_id);
        let given = self.auto_subscriptions.iter().filter_map(|auto| {
            let own = auto.filter_for(client_id, login_name(username))?;
            let text = self.effective_filter(options, &own).unwrap_or(own);
            TopicFilter::parse(&text, LEVELS_MAX).ok()?;
            let qos = auto.options.qos.min(options.qos_max());
            let options = SubscriptionOptions { qos, ..auto.options };
            let may = authorizer.allows_subscription(&text, qos);
            may.then(|| SubscriptionState { filter: text.into(), options, id: None })
        });
        given.collect()
    }
}
