//! Reports refusals and recoveries to the device registry, at a bounded rate.

use std::sync::Arc;

use broker_admin_api::RefusalKind;
use broker_policy::Authorizer;
use broker_policy::realm::login_name;

use super::activity::{Problem, REPEAT_MILLIS};
use super::device_report;
use crate::connection::{Connection, PauseReason};
use crate::connection_history::truncate;
use crate::engine::RejectedClient;
use crate::engine::split_borrows::Devices;
use crate::loss_reason::{LossReason, Recovery};
use crate::router::Author;
use crate::session::{Session, SessionSlot};
use crate::state::{DeviceChange, DeviceReport};
use crate::types::{ClientId, Millis};

/// Refusals per batch. Over the limit, a device's next refusal is reported instead.
const BATCH_MAX: usize = 256;
/// A problem that has not recurred for this long is over, if the device has published since. A
/// refused subscription never recurs, but still lacks its messages.
const FORGOTTEN_MILLIS: u64 = 3_600_000;
/// A Mosquitto bridge reports its state here, whether or not it may.
const BRIDGE_STATE_PREFIX: &str = "$SYS/broker/connection/";

impl Problem {
    /// Whether the operation that failed has succeeded since.
    pub(super) fn is_solved(
        &self,
        now: Millis,
        session: &Session,
        connection: &Connection,
    ) -> bool {
        let topic = self.topic.as_deref().unwrap_or_default();
        match self.reason.recovery() {
            Recovery::Publish | Recovery::Store => self.has_succeeded,
            Recovery::Subscribe => {
                self.has_succeeded || session.subscription_index(topic).is_some()
            }
            Recovery::Delivery => {
                connection.counts.sent > self.sent
                    && self
                        .reason
                        .denied_action()
                        .is_none_or(|it| session.authorizer.allows(it, topic))
            }
            Recovery::Time => now.since(self.at) >= REPEAT_MILLIS,
            Recovery::Resume => !connection.pauses.contains(PauseReason::RateLimit),
            Recovery::Reconnect => false,
        }
    }
}

/// The ACL that denies a topic. Empty if the topic is reserved, or an identity provider has decided.
pub(in crate::engine) fn deciding_acl(
    authorizer: &Authorizer,
    reason: LossReason,
    topic: Option<&str>,
) -> String {
    let explanation = reason.denied_action().zip(topic).map(|it| authorizer.explain(it.0, it.1));
    explanation
        .filter(|it| !it.is_allowed)
        .map(|it| plain_rule(&it.to_string()))
        .unwrap_or_default()
}

/// Replaces the ACL types of Mosquitto's dynamic security with plain words, and the role
/// `k8s:NAMESPACE:NAME` with its MqttAcl.
fn plain_rule(rule: &str) -> String {
    const TYPES: [(&str, &str); 4] = [
        (" publishClientSend ", " publish "),
        (" publishClientReceive ", " receive "),
        (" subscribePattern ", " subscribe "),
        (" subscribeLiteral ", " subscribe "),
    ];
    let is_namespace = |it: &str| it.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
    let rule = match rule.strip_prefix("denied by role k8s:").and_then(|it| it.split_once(':')) {
        Some((namespace, rest)) if is_namespace(namespace) && !rest.starts_with(' ') => {
            format!("denied by MqttAcl {namespace}/{rest}")
        }
        _ => rule.to_owned(),
    };
    TYPES.iter().fold(rule, |rule, (name, word)| rule.replacen(name, word, 1))
}

impl Devices<'_> {
    /// Whether the registry is enabled and has room on disk.
    fn records_refusals(&self) -> bool {
        self.durable.device_registry(self.config).is_some_and(|it| !it.is_disk_low())
    }

    /// Strangers and healthy fleets can cause two reasons, so those get only half of a batch.
    fn has_capacity(&self, reason: LossReason) -> bool {
        let is_common = matches!(reason, LossReason::ConnectRejected | LossReason::NoSubscribers);
        self.durable.devices.refusals_in_batch < if is_common { BATCH_MAX / 2 } else { BATCH_MAX }
    }

    fn push_refusal(
        &mut self,
        (client_id, username): (ClientId, Option<Arc<str>>),
        at: Option<Millis>,
        reason: LossReason,
        (topic, rule): (Option<&str>, &str),
    ) {
        if topic.is_some_and(|it| it.starts_with(BRIDGE_STATE_PREFIX)) {
            return;
        }
        let (topic, rule) = (topic.map(|it| truncate(it).to_owned()), truncate(rule).to_owned());
        let change = DeviceChange::Lost { at, reason, topic, rule };
        let reporter = &mut self.durable.devices;
        reporter.refusals_in_batch += 1;
        reporter.has_problems = true;
        reporter.pending.push(DeviceReport { client_id, username, change, event_fields: None });
    }

    /// Reports a session's loss. Returns false if it only repeats an earlier one.
    pub(in crate::engine) fn report_loss(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        reason: LossReason,
        topic: Option<&str>,
        detail: &str,
    ) -> bool {
        let Some(session) = self.sessions.get(slot) else { return false };
        let sent = self.connections.of_session(session).map_or(0, |it| it.counts.sent);
        let may_report = self.has_capacity(reason);
        let is_new = self.durable.devices.activity.of(slot).record_loss(
            (now, sent),
            reason,
            topic,
            may_report,
        );
        if is_new
            && self.records_refusals()
            && let Some(client) = super::registered_names(session)
        {
            let acl = deciding_acl(&session.authorizer, reason, topic);
            let rule = if detail.is_empty() { &acl } else { detail };
            self.push_refusal(client, Some(now), reason, (topic, rule));
        }
        is_new
    }

    /// Reports the loss of a registered client that need not be on this engine, unless another user
    /// has its client ID by now.
    pub(in crate::engine) fn report_loss_of(
        &mut self,
        Author { client_id, username }: Author<'_>,
        reason: LossReason,
        details: (Option<&str>, &str),
    ) {
        if self.records_refusals()
            && self.has_capacity(reason)
            && let Some(device) = self.durable.store().and_then(|it| it.device(client_id))
            && device.username.as_deref() == login_name(username)
        {
            let client = (ClientId::new(client_id), device.username.map(Arc::from));
            self.push_refusal(client, None, reason, details);
        }
    }

    /// Reports a rejected connection, if it claims to be an offline device with that device's user.
    /// The timeline has the others, which may be another client's.
    pub(in crate::engine) fn report_rejected(
        &mut self,
        now: Millis,
        who: RejectedClient<'_>,
        why: &str,
    ) {
        let reason = LossReason::ConnectRejected;
        if self.records_refusals()
            && self.has_capacity(reason)
            // A failed TLS handshake reveals only the certificate's name.
            && let Some((client_id, store)) = who.client_id.or(who.username).zip(self.durable.store())
            && let Some(entry) = store.devices().registration(client_id, who.username)
            && !entry.is_live
            && entry.refusal.is_none_or(|(last, at)| {
                last != RefusalKind::Connect
                    || at < entry.connection.connected_at
                    || now.since(at) >= REPEAT_MILLIS
            })
        {
            let client = (ClientId::new(client_id), who.username.map(Arc::from));
            self.push_refusal(client, Some(now), reason, (None, why));
        }
    }

    /// Reports that a connected session's problem is over, if it last occurred before `before`.
    /// Returns false while it lasts.
    pub(super) fn report_recovery(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        before: Millis,
    ) -> bool {
        let Some(activity) = self.durable.devices.activity.get(slot) else { return true };
        let Some((problem, session)) = activity.problem.as_ref().zip(self.sessions.get(slot))
        else {
            return true;
        };
        let is_forgotten = problem.reason.recovery() != Recovery::Subscribe
            && activity.published_at() > Some(problem.at.plus(FORGOTTEN_MILLIS));
        let is_solved =
            |connection| problem.at <= before && problem.is_solved(now, session, connection);
        if !is_forgotten && !self.connections.of_session(session).is_some_and(is_solved) {
            return false;
        }
        let change = DeviceChange::Recovered { reason: problem.reason, until: now };
        let displaced =
            self.durable.devices.activity.of(slot).problem.take().and_then(|it| it.displaced);
        let report = device_report(session, change);
        self.durable.devices.pending.extend(report);
        let is_open = |it: &Problem| {
            self.connections.of_session(session).is_some_and(|on| !it.is_solved(now, session, on))
        };
        let Some(earlier) = displaced.filter(|it| is_open(it)) else {
            return true;
        };
        self.report_loss(now, slot, earlier.reason, earlier.topic.as_deref(), "");
        false
    }
}

#[cfg(test)]
mod tests {
    use super::plain_rule;

    #[test]
    fn a_rule_names_its_resource_unless_it_has_none() {
        for (role, name) in [
            ("k8s:iot:pumps", "MqttAcl iot/pumps"),
            ("k8s:team/iot", "role k8s:team/iot"),
            ("k8s:dynamic-security", "role k8s:dynamic-security"),
            ("pumps", "role pumps"),
        ] {
            let rule = format!("denied by role {role}: deny publishClientSend a:b (priority 1)");
            assert_eq!(
                plain_rule(&rule),
                format!("denied by {name}: deny publish a:b (priority 1)")
            );
        }
    }
}
