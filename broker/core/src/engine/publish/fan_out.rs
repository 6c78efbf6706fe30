//! Delivers a message along its route: to local sessions, other engines and shared subscriptions.

use super::{Publisher, Scope};
use crate::engine::losses::Lost;
use crate::engine::outgoing::{HookStage, Outgoing};
use crate::engine::split_borrows::{Deliveries, Routing};
use crate::forward_batch_format::Mark;
use crate::loss_reason::LossReason;
use crate::router::{OwnMessages, Route, Subscriber, Target, merge};
use crate::session::{SessionSlot, Sessions};
use crate::topic::matches;
use crate::types::Millis;

impl Routing<'_> {
    #[inline(always)]
    pub(super) fn deliver_locally(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        publisher: Option<SessionSlot>,
        route: &Route,
    ) {
        if route.targets.is_empty() && route.denied.is_empty() {
            return;
        }
        self.deliveries().deliver_to_all(now, outgoing, publisher, route);
        if outgoing.publish.retain && self.durable.store().is_some() {
            let is_stored = !Mark::Unstored.is_in(outgoing.number);
            let subscribers = (&*self.sessions, &*self.durable, &route.targets[..]);
            self.order.conflicts.record_live(now, outgoing.publish, is_stored, subscribers);
        }
    }

    /// Sends a message along its route, and returns whether it has any recipients. Afterwards its
    /// `stored_for` lists those that the replicated state must serve.
    #[inline(always)]
    pub(super) fn send_along_route(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        publisher: Publisher,
        scope: Scope<'_>,
        route: &Route,
    ) -> bool {
        let publish = outgoing.publish;
        outgoing.number = self.handovers.next_message_number(publish.qos);
        if matches!(scope, Scope::Will) {
            outgoing.number = Mark::Will.set_in(outgoing.number);
        }
        if (publish.retain || !self.order.held.is_empty())
            && !matches!(scope, Scope::Live(_))
            && self.durable.store().is_some()
        {
            self.order.held.mark(outgoing, publisher, self.sessions);
        }
        if outgoing.held.is_none() {
            self.deliver_directly(now, outgoing, publisher.session(), route);
        }
        let mut is_wanted = !route.targets.is_empty()
            || route.remote_for(publish.qos) != 0
            || self.durable.has_durable_subscriber(route, publish.qos);
        if !route.groups.is_empty() || !route.durable.groups.is_empty() {
            is_wanted |= self.sharing().deliver_to_groups(now, outgoing, publisher, scope, route);
        }
        is_wanted
    }

    /// Delivers a message to this engine's subscribers, and forwards it to the other engines that have any.
    #[inline(always)]
    fn deliver_directly(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        publisher: Option<SessionSlot>,
        route: &Route,
    ) {
        self.deliver_locally(now, outgoing, publisher, route);
        let remote = route.remote_for(outgoing.publish.qos);
        if remote != 0 {
            self.counters.forwards_sent += u64::from(self.forwards.push(outgoing, remote));
        }
    }

    /// Routes the held messages whose proposals end at or before this position of the log's backlog.
    #[inline(never)]
    pub(in crate::engine) fn route_held(&mut self, now: Millis, position: u64, is_stored: bool) {
        while let Some(held) = self.order.held.pop(position) {
            let Some(publish) = held.message.to_publish_at(now) else { continue };
            if publish.retain && !is_stored && held.is_abandoned(now, self.sessions) {
                continue;
            }
            let mut route = self.router.take_route(publish.topic, self.sessions);
            let mut outgoing =
                Outgoing::from_stored(&publish, &held.message).with_number(held.number);
            if publish.retain && !is_stored {
                outgoing.number = Mark::Unstored.set_in(held.number);
            }
            self.deliver_directly(now, &mut outgoing, held.publisher(self.sessions), &route);
            if !held.members.is_empty() {
                self.durable.refresh_subscribers(&mut route, publish.qos);
                self.sharing().deliver_held(now, &mut outgoing, &held.members, &route);
                self.durable.propose_acked_message(&held.message, &outgoing.stored_for);
            }
            self.router.put_route(route);
        }
    }
}

impl Deliveries<'_> {
    #[inline(always)]
    pub(in crate::engine) fn deliver_to_all(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        publisher: Option<SessionSlot>,
        route: &Route,
    ) {
        for slot in &route.denied {
            let lost = Lost::Outbound(outgoing.publish, None);
            self.record_loss(now, *slot, LossReason::ReceiveDenied, lost, "");
        }
        if outgoing.expires_at <= now {
            for target in &route.targets {
                let lost = Lost::Outbound(outgoing.publish, outgoing.author());
                self.record_loss(now, target.session, LossReason::Expired, lost, "");
            }
            return;
        }
        outgoing.hook_stage =
            if route.has_delivery_hook { HookStage::Unknown } else { HookStage::Plain };
        let is_retained = outgoing.publish.retain;
        for target in &route.targets {
            if is_retained && !self.admit_live_value(target, outgoing.publish) {
                continue;
            }
            if publisher != Some(target.session) || target.own_messages == OwnMessages::Delivered {
                self.deliver_one(now, outgoing, target);
            } else if target.own_messages == OwnMessages::Mixed
                && let Some(target) = without_no_local(self.sessions, target, &route.topic)
            {
                self.deliver_one(now, outgoing, &target);
            }
        }
    }
}

/// Rebuilds the target from the subscriptions without No Local. [MQTT-3.8.3-3]
fn without_no_local(sessions: &Sessions, target: &Target, topic: &str) -> Option<Target> {
    let session = sessions.get(target.session)?;
    let subscribers: Vec<Subscriber> = session
        .subscriptions
        .iter()
        .filter(|sub| !sub.options.no_local && matches(&sub.filter, topic))
        .map(|sub| Subscriber::new(target.session, sub.options, sub.id))
        .collect();
    (!subscribers.is_empty()).then(|| merge(target.session, subscribers.iter()))
}
