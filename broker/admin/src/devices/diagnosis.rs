//! Decides why a device is silent. Pure.

use std::cmp::Reverse;

use broker_admin_api::{
    ClientEvent, Device, DeviceDiagnosis, DeviceRefusal, DeviceVerdict, RefusalKind,
};
use broker_core::loss_reason::LossReason;

/// What the brokers know about a device.
pub(super) struct Evidence {
    pub(super) device: Option<Device>,
    /// Its latest rejected connection since it was last seen.
    pub(super) rejected: Option<ClientEvent>,
    /// The queue, topic and time of a dead letter among its latest messages.
    pub(super) dead_letter: Option<(String, String, u64)>,
    pub(super) dormant: Vec<String>,
    pub(super) is_enabled: bool,
    pub(super) has_quorum: bool,
    pub(super) is_disk_low: bool,
}

/// Sorts a user's devices: online ones with a problem, other online ones, and then the most recent.
pub(super) fn urgency(device: &Device) -> impl Ord + use<> {
    let has_problem = device.is_refusal_current || !device.alerts.is_empty();
    Reverse((device.online && has_problem, device.online, device.last_seen_ms))
}

fn is_named(rejected: &ClientEvent) -> bool {
    rejected.client_id.is_some() || rejected.username.is_some()
}

fn refusal_of(rejected: &ClientEvent) -> DeviceRefusal {
    let (at_ms, rule) = (rejected.at_ms, rejected.reason.clone());
    DeviceRefusal { at_ms, kind: RefusalKind::Connect, topic: None, rule }
}

/// The registry's refusal, if it still applies.
fn registered_refusal(evidence: &Evidence) -> Option<(DeviceRefusal, LossReason)> {
    let device = evidence.device.as_ref().filter(|it| it.is_refusal_current)?;
    Some((device.refusal.clone()?, LossReason::named(device.refusal_reason.as_ref()?)?))
}

/// The refusal that matters most, and its reason.
fn refusal(evidence: &Evidence) -> Option<(DeviceRefusal, LossReason)> {
    let has_stopped = evidence.device.as_ref().is_some_and(|it| {
        !it.alerts.is_empty() || !it.online && it.disconnect_reason.as_deref() != Some("normal")
    });
    // A message without subscribers does not explain why a device has stopped.
    let registered = registered_refusal(evidence)
        .filter(|(_, reason)| !has_stopped || *reason != LossReason::NoSubscribers);
    let dead_letter = evidence.dead_letter.clone().map(|(queue, topic, at_ms)| {
        let reason = LossReason::DeadLettered;
        (DeviceRefusal { at_ms, kind: reason.kind(), topic: Some(topic), rule: queue }, reason)
    });
    // The failed login may be another client's.
    let has_own_problem =
        registered.is_some() && evidence.device.as_ref().is_some_and(|it| it.online);
    let rejected = evidence
        .rejected
        .as_ref()
        .filter(|it| is_named(it) && !has_own_problem)
        .map(|it| (refusal_of(it), LossReason::ConnectRejected));
    [dead_letter, rejected, registered].into_iter().flatten().max_by_key(|it| it.0.at_ms)
}

/// The verdict, headline and next step for a device without a refusal or a dormant subscription.
fn state(evidence: &Evidence) -> (DeviceVerdict, String, Option<&'static str>) {
    use DeviceVerdict::{Healthy, Offline, Problem, Unknown};
    let (verdict, headline, next_step) = match &evidence.device {
        _ if !evidence.is_enabled => {
            (Unknown, "The device registry is disabled", Some("Set devices.enabled = true"))
        }
        None => (
            Unknown,
            "The device registry has no such client ID or username",
            Some(
                "A device that fails the TLS handshake sends no ID: search the timeline for its address",
            ),
        ),
        Some(Device { online: false, disconnect_reason, .. }) => {
            let reason = disconnect_reason.as_deref().unwrap_or("unknown");
            let next_step = match reason {
                "broker_down" | "server_shutting_down" => {
                    "Its broker stopped: check that the device reconnects by itself"
                }
                _ => "No broker has rejected it since: check its power, network and logs",
            };
            return (
                Offline,
                format!("It is offline. Disconnect reason: {reason}"),
                Some(next_step),
            );
        }
        Some(_) if evidence.is_disk_low => (
            Unknown,
            "It is online, but a broker's disk is nearly full, so refusals are not recorded",
            Some("Messages that need storing are being refused: see the cluster's status"),
        ),
        Some(it) if !it.alerts.is_empty() => (
            Problem,
            "It is online, but has not published for too long",
            Some("Nothing was refused: check the application on the device"),
        ),
        Some(it) if it.last_published_ms < Some(it.connected_at_ms) => (
            Healthy,
            "It is online, and nothing was refused, but it has not published since it connected",
            Some("If it should publish, check the application on the device"),
        ),
        Some(_) => (Healthy, "It is online, and nothing was refused", None),
    };
    (verdict, headline.to_owned(), next_step)
}

pub(super) fn diagnose(evidence: Evidence) -> DeviceDiagnosis {
    let mut answer = DeviceDiagnosis::default();
    let device = evidence.device.as_ref();
    let (verdict, headline, next_step) = match (refusal(&evidence), evidence.dormant.first()) {
        _ if !evidence.has_quorum => (
            DeviceVerdict::Unknown,
            "Its state is unknown, because this broker has no quorum".to_owned(),
            Some("Restore the failed brokers: the cluster's status names them"),
        ),
        _ if device.is_some_and(|it| it.is_state_unknown) => (
            DeviceVerdict::Unknown,
            "Its state is unknown, because a broker does not respond".to_owned(),
            Some("Check the cluster's status, and ask again"),
        ),
        (Some((refusal, reason)), _) => {
            answer.topic.clone_from(&refusal.topic);
            answer.rule = Some(refusal.rule.clone()).filter(|it| !it.is_empty());
            answer.refusal = Some(refusal);
            let has_failed = device.is_some_and(|it| {
                !it.online && it.disconnect_reason.as_deref() == Some("broker_down")
            });
            let failure = if has_failed { "Its broker failed. " } else { "" };
            (
                DeviceVerdict::Problem,
                format!("{failure}{}", reason.headline()),
                Some(reason.next_step()),
            )
        }
        // It may be another device behind the same NAT.
        (None, _) if evidence.rejected.is_some() => {
            answer.refusal = evidence.rejected.as_ref().map(refusal_of);
            answer.rule = evidence.rejected.as_ref().map(|it| it.reason.clone());
            (
                DeviceVerdict::Problem,
                "It is offline, and a client at its last address failed before CONNECT".to_owned(),
                Some(
                    "If that was this device, check that it trusts the broker's CA and uses the right host name",
                ),
            )
        }
        (None, Some(filter)) => {
            answer.topic = Some(filter.clone());
            (
                DeviceVerdict::Problem,
                format!("Its subscription to {filter} is dormant until it is allowed again"),
                Some("Check its ACLs, and whether its user is suspended or in `orphans list`"),
            )
        }
        (None, None) => {
            let (verdict, mut headline, next_step) = state(&evidence);
            // A device that sleeps without a DISCONNECT looks like one that has crashed.
            if let Some((refusal, reason)) = registered_refusal(&evidence) {
                headline = format!("{headline}. {}", reason.headline());
                (answer.topic, answer.refusal) = (refusal.topic.clone(), Some(refusal));
            }
            (verdict, headline, next_step)
        }
    };
    answer.summary = summary(&evidence, &answer, (verdict, &headline, next_step));
    (answer.verdict, answer.headline) = (Some(verdict), headline);
    (answer.next_step, answer.device) = (next_step.map(str::to_owned), evidence.device);
    answer.with_dormant(if verdict == DeviceVerdict::Unknown {
        Vec::new()
    } else {
        evidence.dormant
    })
}

/// The answer in one line. [`DeviceDiagnosis::with_dormant`] adds the dormant subscriptions.
fn summary(
    evidence: &Evidence,
    answer: &DeviceDiagnosis,
    (verdict, headline, next_step): (DeviceVerdict, &str, Option<&str>),
) -> String {
    match (&answer.refusal, verdict) {
        (Some(it), _) => {
            let topic = it.topic.as_ref().map(|it| format!(" (topic {it})")).unwrap_or_default();
            format!("{headline}{topic}{}{}", if it.rule.is_empty() { "" } else { ": " }, it.rule)
        }
        (None, DeviceVerdict::Problem) => state(evidence).1,
        (None, DeviceVerdict::Unknown) => format!("{headline}. {}", next_step.unwrap_or_default()),
        (None, _) => headline.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evidence(device: Device) -> Evidence {
        Evidence {
            device: Some(device),
            rejected: None,
            dead_letter: None,
            dormant: Vec::new(),
            is_enabled: true,
            has_quorum: true,
            is_disk_low: false,
        }
    }

    fn verdict(device: Device, is_disk_low: bool) -> Option<DeviceVerdict> {
        diagnose(Evidence { is_disk_low, ..evidence(device) }).verdict
    }

    #[test]
    fn a_message_without_subscribers_does_not_explain_a_lost_connection() {
        for (reason, expected) in
            [("normal", DeviceVerdict::Problem), ("keepalive_timeout", DeviceVerdict::Offline)]
        {
            let (mut device, kind) = (Device::default(), RefusalKind::NoSubscribers);
            device.refusal =
                Some(DeviceRefusal { at_ms: 1, kind, topic: None, rule: String::new() });
            device.refusal_reason = Some("no_subscribers".into());
            (device.is_refusal_current, device.disconnect_reason) = (true, Some(reason.into()));
            assert_eq!(verdict(device, false), Some(expected));
        }
    }

    #[test]
    fn a_failed_login_does_not_hide_the_problem_of_an_online_device() {
        let (mut device, kind) = (Device::default(), RefusalKind::Publish);
        device.refusal = Some(DeviceRefusal { at_ms: 1, kind, topic: None, rule: String::new() });
        device.refusal_reason = Some("publish_denied".into());
        (device.is_refusal_current, device.online) = (true, true);
        let event = r#"{"at_ms": 2, "first_at_ms": 2, "count": 1, "broker": "b", "kind": "refused",
            "client_id": "pump", "reason": "wrong password"}"#;
        let evidence =
            Evidence { rejected: serde_json::from_str(event).unwrap(), ..evidence(device) };
        assert_eq!(diagnose(evidence).refusal.unwrap().kind, kind);
    }

    #[test]
    fn no_device_is_called_healthy_while_a_full_disk_hides_refusals() {
        let device = Device { online: true, ..Device::default() };
        assert_eq!(verdict(device.clone(), false), Some(DeviceVerdict::Healthy));
        assert_eq!(verdict(device, true), Some(DeviceVerdict::Unknown));
    }
}
