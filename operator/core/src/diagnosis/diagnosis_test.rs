//! Tests of cluster diagnosis and redaction.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

const NOW: &str = "2026-06-01T12:00:00Z";
type Row<'a> = (&'a str, &'a str, &'a str);
const WELL: [Row<'_>; 2] = [("Ready", "True", "Serving"), ("Available", "True", "BrokersServe")];
const DOWN: [Row<'_>; 3] = [
    ("Ready", "False", "NoBrokerServes"),
    ("Available", "False", "NoBrokerServes"),
    ("QuorumHealthy", "False", "NoLeader"),
];

fn object<T: DeserializeOwned>(spec: &Value, conditions: &[Row<'_>]) -> T {
    let conditions = conditions.iter().map(|(type_, status, reason)| {
        json!({"type": type_, "status": status, "reason": reason, "message": "m",
            "observedGeneration": 1, "lastTransitionTime": NOW})
    });
    let object = json!({"metadata": {"name": "fleet", "namespace": "iot", "generation": 1},
        "spec": spec, "status": {"conditions": conditions.collect::<Value>()}});
    serde_json::from_value(object).unwrap()
}

fn dependent(kind: &str, spec: &Value, conditions: &[Row<'_>]) -> Dependent {
    let kind = operator_api::kinds::Kind::named(kind).unwrap();
    Dependent::parse(kind, &object(spec, conditions)).unwrap()
}

fn evidence(conditions: &[Row<'_>]) -> Evidence {
    let cluster = object(&json!({"version": "0.1.0"}), conditions);
    Evidence::new(cluster, "kubectl mqtt".into(), NOW.parse().unwrap())
}

fn silent(name: &str, status: &Value, pod: PodEvidence) -> BrokerEvidence {
    let pod = PodEvidence { pod: serde_json::from_value(json!({"status": status})).ok(), ..pod };
    BrokerEvidence { name: name.into(), response: Some(Err("no answer".into())), pod: Some(pod) }
}

fn areas(symptoms: &[Symptom]) -> Vec<Area> {
    symptoms.iter().map(|symptom| symptom.area).collect()
}

#[test]
fn causes_come_before_their_effects() {
    let mut seen = evidence(&DOWN);
    let crashes = PodEvidence { failure: Some("CrashLoopBackOff".into()), ..Default::default() };
    let unbound = Some(("data-fleet-1".into(), Some("no such class".into())));
    let unbound = PodEvidence { unbound_claim: unbound, ..Default::default() };
    seen.brokers =
        vec![silent("fleet-0", &json!({}), crashes), silent("fleet-1", &json!({}), unbound)];
    let Diagnosis { health, symptoms } = diagnose(&seen);
    assert_eq!(health, Health::Down);
    assert_eq!(areas(&symptoms), [Area::Volume, Area::Pod, Area::Quorum]);
    assert_eq!(symptoms[0].message, "its volume is not bound: no such class");
    assert_eq!(symptoms[1].advice, "kubectl mqtt logs fleet-0 --previous");
}

/// Three brokers without pods, of which the last `dead` do not respond.
fn with_dead_brokers(conditions: &[Row<'_>], dead: usize) -> Evidence {
    let cluster = crate::membership::simulated::SimulatedCluster::bootstrapped(3);
    let brokers = cluster.brokers.iter().enumerate().map(|(at, broker)| {
        let mut status = cluster.status(broker);
        status.ready = dead < 2;
        let name = status.name.clone();
        let response = Some(if at + dead < 3 { Ok(status) } else { Err("refused".into()) });
        BrokerEvidence { name, response, pod: None }
    });
    Evidence { brokers: brokers.collect(), ..evidence(conditions) }
}

#[test]
fn a_dead_broker_is_one_problem() {
    let conditions = [
        ("Ready", "False", "BrokersNotServing"),
        ("QuorumHealthy", "True", "MajorityAnswers"),
        ("PolicyInSync", "False", "BrokerSilent"),
    ];
    let seen = with_dead_brokers(&conditions, 1);
    let Diagnosis { health, symptoms } = diagnose(&seen);
    assert_eq!((health, areas(&symptoms)), (Health::Degraded, vec![Area::Broker]));
}

#[test]
fn a_lost_quorum_is_one_problem_and_each_broker_still_has_its_own_reason() {
    let mut seen = with_dead_brokers(&DOWN, 2);
    let spec = json!({"clusterRef": {"name": "fleet"}});
    seen.dependents = vec![dependent("MqttAcl", &spec, &[("Ready", "False", "Propagating")])];
    let Diagnosis { health, symptoms } = diagnose(&seen);
    assert_eq!((health, areas(&symptoms)), (Health::Down, vec![Area::Quorum]));
    let [_, one, other] = &seen.brokers[..] else { panic!("three brokers") };
    let end = format!("from {}, {}; all clients are disconnected", one.name, other.name);
    assert!(symptoms[0].message.ends_with(&end), "{symptoms:?}");
    assert_eq!(Why::broker(&seen, one).symptoms[0].message, "refused");
}

#[test]
fn a_rule_that_waits_for_a_failed_sink_is_not_listed() {
    let down = |kind, message: &str| {
        let conditions = [("Ready", "True", "Running"), ("Connected", "False", "TargetDown")];
        let mut object = dependent(kind, &json!({}), &conditions);
        object.conditions[1].message = message.into();
        object
    };
    for (message, listed) in [("fleet-0: sink fleet: refused", 1), ("fleet-0: sink db: slow", 2)] {
        let dependents = vec![down("MqttSink", "refused"), down("MqttRule", message)];
        let symptoms = diagnose(&Evidence { dependents, ..evidence(&WELL) }).symptoms;
        assert_eq!((&*symptoms[0].object, symptoms.len()), ("mqttsink/fleet", listed));
    }
}

#[test]
fn each_condition_has_its_severity() {
    assert_eq!(diagnose(&evidence(&WELL)).symptoms, []);
    for (condition, health, area) in [
        (("Reverted", "True", "BrokerNotReady"), Health::Degraded, Area::Rollout),
        (("QuorumHealthy", "True", "MajorityAnswers"), Health::Degraded, Area::Quorum),
        (("QuorumHealthy", "False", "NoLeader"), Health::Down, Area::Quorum),
        (("MembersAligned", "False", "LearnerCatchingUp"), Health::Degraded, Area::Membership),
        (("CertificatesValid", "False", "Expired"), Health::Degraded, Area::Certificate),
        (("Ready", "False", "InvalidPodTemplate"), Health::Degraded, Area::Spec),
        (("DiskSpaceAvailable", "False", "DiskPressure"), Health::Degraded, Area::Host),
        (("ClocksInSync", "False", "ClockSkew"), Health::Degraded, Area::Host),
        (("DataIntact", "False", "DataLost"), Health::Degraded, Area::Host),
        (("DataIntact", "True", "Repaired"), Health::Healthy, Area::Host),
        (("QueuesFit", "False", "TooSmall"), Health::Healthy, Area::Capacity),
        (("Paused", "True", "PausedBySpec"), Health::Healthy, Area::Rollout),
    ] {
        let found = diagnose(&evidence(&[condition, WELL[0], WELL[1]]));
        assert_eq!((found.health, areas(&found.symptoms)), (health, vec![area]), "{condition:?}");
        // Brokers see these areas themselves. For the others, the console takes the operator's word.
        let findings = Findings::of(&evidence(&[condition, WELL[0], WELL[1]])).report().findings;
        if ![Area::Quorum, Area::Host].contains(&area) {
            assert_eq!(findings[0].degrades_cluster(), health == Health::Degraded, "{condition:?}");
        }
    }
}

#[test]
fn a_rollout_is_mentioned_once_and_a_planned_wait_is_no_problem() {
    for (reason, condition, health) in [
        ("Reverted", ("Reverted", "True", "BrokerNotReady"), Health::Degraded),
        ("RollingOut", ("Upgrading", "True", "RollingOut"), Health::Degraded),
        ("WindowClosed", ("Upgrading", "True", "WindowClosed"), Health::Healthy),
    ] {
        let found = diagnose(&evidence(&[("Ready", "False", reason), WELL[1], condition]));
        assert_eq!((found.health, areas(&found.symptoms)), (health, vec![Area::Rollout]));
    }
}

#[test]
fn an_old_status_hides_neither_an_edit_nor_dead_brokers() {
    let mut seen = evidence(&WELL);
    seen.cluster.metadata.generation = Some(2);
    seen.brokers = vec![silent("fleet-0", &json!({}), PodEvidence::default())];
    let found = diagnose(&seen);
    assert_eq!((found.health, found.symptoms[0].area), (Health::Down, Area::Operator));
}

#[test]
fn a_broken_port_forward_to_a_ready_pod_is_no_outage() {
    let mut seen = evidence(&WELL);
    let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
    seen.brokers = vec![silent("fleet-0", &ready, PodEvidence::default())];
    let found = diagnose(&seen);
    assert_eq!((found.health, areas(&found.symptoms)), (Health::Healthy, vec![Area::Broker]));
}

#[test]
fn a_user_waits_for_its_cluster_and_never_degrades_it() {
    let spec = json!({"clusterRef": {"name": "fleet"}});
    let user = dependent("MqttUser", &spec, &[("Ready", "False", "NoBrokerServes")]);
    let down = evidence(&DOWN);
    let symptoms = Why::dependent(Some(&down), &user, down.now).symptoms;
    assert_eq!(areas(&symptoms), [Area::Rights, Area::Quorum]);
    let found = diagnose(&Evidence { dependents: vec![user], ..evidence(&WELL) });
    assert_eq!((found.health, areas(&found.symptoms)), (Health::Healthy, vec![Area::Rights]));
}

#[test]
fn a_certificate_is_mentioned_once_its_renewal_is_overdue() {
    let now: jiff::Timestamp = NOW.parse().unwrap();
    for (hours, severity) in [(7, None), (3, Some(Severity::Warning)), (0, Some(Severity::Problem))]
    {
        let end = now + jiff::SignedDuration::from_hours(hours);
        assert_eq!(
            objects::overdue_renewal("a", end, "24h", now).map(|one| one.severity),
            severity
        );
    }
}

#[test]
fn free_form_values_of_objects_are_redacted_and_references_stay() {
    let mut object = json!({
        "metadata": {"annotations": {"last-applied": "hunter2", "mqtt.dunlin.io/version": "kept"}},
        "containers": [{"env": [{"name": "kept", "value": "hunter2"}], "args": ["-p", "hunter2"]}],
        "apiToken": "hunter2", "password": {"secretRef": {"name": "kept"}}});
    redact_object(&mut object);
    let text = object.to_string();
    assert_eq!((text.matches("hunter2").count(), text.matches("kept").count()), (0, 3), "{text}");
}

#[test]
fn known_secrets_private_keys_and_logins_are_redacted_from_text() {
    let mut redactor = Redactor::default();
    let entries = [("password", "hun\"ter2"), ("username", "pump-17")];
    redactor.register_secret(&entries.map(|(key, value)| (key.to_owned(), value.into())).into());
    for (text, clean) in [
        (r#"ä pump-17 hun"ter2 hun\"ter2 aHVuInRlcjI="#, "ä pump-17 * * *"),
        ("https://me:p@ss@host/a@b x://@y", "https://*@host/a@b x://*@y"),
        ("a -----BEGIN EC PRIVATE KEY-----\nAB+\\n-----END EC PRIVATE KEY----- b", "a * b"),
        ("-----BEGIN PRIVATE KEY-----\nAB", "*"),
        ("-----BEGIN CERTIFICATE-----\nAB", "-----BEGIN CERTIFICATE-----\nAB"),
    ] {
        assert_eq!(redactor.redact(text), clean.replace('*', "[redacted]"));
    }
}

#[test]
fn a_ready_rule_whose_queue_fills_is_a_warning_of_its_cluster() {
    let spec = json!({"clusterRef": {"name": "fleet"}, "sql": "", "actions": []});
    let conditions = [("Ready", "True", "Running"), ("QueueHasRoom", "False", "QueueFilling")];
    let dependents = vec![dependent("MqttRule", &spec, &conditions)];
    let found = diagnose(&Evidence { dependents, ..evidence(&WELL) });
    assert_eq!((found.health, areas(&found.symptoms)), (Health::Healthy, vec![Area::Integration]));
}

#[test]
fn a_report_hides_keys_in_the_headers_and_urls_of_integrations() {
    let mut specs = json!([
        {"http": {"url": "https://kept/hunter2", "headers": [{"name": "kept", "value": "hunter2"}]}},
        {"remote": {"address": "wss://kept?token=hunter2"}},
        {"actions": [{"sink": {"headers": {"kept": "hunter2"}}}]}]);
    redact_object(&mut specs);
    let text = specs.to_string();
    assert_eq!((text.matches("hunter2").count(), text.matches("kept").count()), (0, 4), "{text}");
}

#[test]
fn a_shared_limit_that_is_near_or_reached_names_its_largest_users() {
    let brokers = crate::membership::simulated::SimulatedCluster::new(1);
    for (used, severity) in [(95, Severity::Warning), (100, Severity::Problem)] {
        let mut status = brokers.status(&brokers.brokers[0]);
        let largest = json!([{"username": "dashboard", "client_id": "tab-7", "used": 80}]);
        let near = json!([{"limit": "delayed messages", "usage": {"used": used, "max": 100}, "largest": largest}]);
        status.near_limits = serde_json::from_value(near).unwrap();
        status.usage = Some(Default::default());
        let mut seen = evidence(&WELL);
        seen.brokers = vec![BrokerEvidence {
            name: status.name.clone(),
            response: Some(Ok(status)),
            pod: None,
        }];
        let found = diagnose(&seen);
        let symptom = found.symptoms.iter().find(|it| it.area == Area::Capacity).unwrap();
        let names = r#"Largest users: user "dashboard" with 80 (client "tab-7")."#;
        assert!(symptom.severity == severity && symptom.message.ends_with(names), "{found:?}");
    }
}
