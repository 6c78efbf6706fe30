use broker_admin_api::{
    Fill, Health, IntegrationKind, IntegrationState, IntegrationStatus, NodeId, OperatorFinding,
    PeerLink, ProblemSeverity, QueueStatus, ReceivedDiagnosis, ServedCertificate, SilentBroker,
    Usage,
};
use serde_json::json;

use super::{Report, health_inputs, problems};

const NOW: i64 = 1_800_000_000;

/// The reports of a healthy cluster.
fn cluster(size: u64) -> Vec<Report> {
    let name = |id| format!("b{id}");
    let member = |id| json!({"node_id": NodeId(id), "name": name(id), "voter": true});
    let link = |id| PeerLink {
        node_id: Some(NodeId(id)),
        name: name(id),
        outbound: true,
        inbound: true,
        last_error: None,
    };
    let report = |id| {
        let status = json!({
            "name": name(id), "node_id": NodeId(id), "cluster_id": "c", "version": "1",
            "feature_level": 6, "state": "Serving", "ready": true, "ready_message": "",
            "raft": {"role": "Follower", "term": 1, "membership_settled": true, "caught_up": true,
                "members": Vec::from_iter((1..=size).map(member))},
            "policy": {"enforced_revision": "", "applied_revision": "",
                "counts": {"clients": 0, "groups": 0, "roles": 0, "rules": 0}},
            "connections": 0, "sessions": 0, "config_digest": "", "certificates": {},
            "peers": Vec::from_iter((1..=size).filter(|other| *other != id).map(link)),
            "started_at": 0, "uptime_seconds": 0,
        });
        json!({"status": status, "hears_leader": true, "numbers": [], "has_rates": false,
            "is_losing": false})
    };
    (1..=size).map(|id| serde_json::from_value(report(id)).unwrap()).collect()
}

/// Makes the last broker unresponsive, with its links up or down.
fn silence(reports: &mut Vec<Report>, is_down: bool) -> SilentBroker {
    let broker = reports.pop().unwrap().status.name;
    let links = reports.iter_mut().flat_map(|report| &mut report.status.peers);
    links.filter(|link| link.name == broker).for_each(|link| link.outbound = !is_down);
    SilentBroker { broker, reason: "it is silent".to_owned() }
}

fn evaluate(reports: &[Report], silent: &[SilentBroker]) -> (Health, Vec<String>) {
    let is_alone = reports.len() + silent.len() == 1;
    let facts = health_inputs(reports, silent, is_alone, NOW);
    let (health, problems) = facts.evaluate(problems(&facts));
    assert!(problems.iter().all(|problem| problem.next_step.ends_with('.')));
    (health, problems.into_iter().map(|problem| problem.title).collect())
}

fn disconnected(kind: IntegrationKind, name: &str) -> IntegrationStatus {
    let (name, state, connected) = (name.to_owned(), IntegrationState::Running, Some(false));
    IntegrationStatus { kind, name, state, connected, ..IntegrationStatus::default() }
}

#[test]
fn a_healthy_cluster_and_a_healthy_standalone_broker_report_no_problems() {
    for size in [1, 3] {
        let mut reports = cluster(size);
        let disk = Fill { used: 950 << 30, max: 1_000 << 30 };
        reports[0].status.usage = Some(Usage { disk, ..Usage::default() });
        assert_eq!(evaluate(&reports, &[]), (Health::Well, Vec::new()));
    }
}

#[test]
fn problems_are_sorted_with_causes_before_effects_and_harmless_ones_last() {
    let mut reports = cluster(3);
    let silent = [silence(&mut reports, true), silence(&mut reports, true)];
    let Report { status, hears_leader, is_losing, .. } = &mut reports[0];
    (*hears_leader, *is_losing, status.ready) = (false, true, false);
    status.integrations = vec![
        disconnected(IntegrationKind::Rule, "store"),
        disconnected(IntegrationKind::Sink, "db"),
    ];
    let (memory, disk) = (Fill { used: 91, max: 100 }, Fill { used: 100, max: 100 });
    status.usage = Some(Usage { memory, disk, ..Usage::default() });
    status.failing_sources.insert("ldap".to_owned(), "refused".to_owned());
    let titles = [
        "The cluster has no quorum",
        "The disk space limit has been reached",
        "Identity provider ldap is failing",
        "Clients are losing messages",
        "The memory limit is almost reached",
    ];
    assert_eq!(evaluate(&reports, &silent), (Health::Down, titles.map(String::from).into()));
}

#[test]
fn a_lost_quorum_is_one_problem_that_names_the_brokers_and_what_happens_to_clients() {
    for (is_serving, impact) in [(false, "All clients are disconnected"), (true, "unless")] {
        let mut reports = cluster(3);
        let silent = [silence(&mut reports, true), silence(&mut reports, true)];
        (reports[0].hears_leader, reports[0].status.ready) = (false, is_serving);
        let (_, found) = health_inputs(&reports, &silent, false, NOW).evaluate(Default::default());
        let parts = [impact, "b2 is not responding: it is silent", "b3 is not responding"];
        assert!(
            found.len() == 1 && parts.iter().all(|it| found[0].detail.contains(it)),
            "{found:?}"
        );
    }
}

#[test]
fn a_stopped_database_is_one_problem_and_only_the_clusters_own_faults_degrade_it() {
    let mut reports = cluster(3);
    let waiting = |kind, name, why: &str| IntegrationStatus {
        problem: Some(why.to_owned()),
        ..disconnected(kind, name)
    };
    reports[0].is_losing = true;
    reports[0].status.failing_sources.insert("ldap".to_owned(), "refused".to_owned());
    reports[0].status.integrations = vec![
        waiting(IntegrationKind::Rule, "store", "sink db: refused"),
        waiting(IntegrationKind::Sink, "db", "refused"),
    ];
    let mut with = |findings: &[(&str, &str)]| {
        let findings = findings.iter().map(|&(object, message)| OperatorFinding {
            object: object.into(),
            message: message.into(),
            next_step: None,
        });
        let findings = findings.collect();
        reports[1].diagnosis = Some(ReceivedDiagnosis { age_seconds: 0, findings });
        evaluate(&reports, &[])
    };
    let titles = [
        "Identity provider ldap is failing",
        "Sink db is not connected",
        "Clients are losing messages",
    ];
    let repeated = with(&[("mqttsink/db", "TargetDown"), ("mqttrule/store", "TargetDown")]);
    assert_eq!(repeated, (Health::Well, titles.map(String::from).into()));
    for (finding, health) in [
        (("mqttuser/ann", "SecretMissing"), Health::Well),
        (("mqttcluster/fleet", "Warning: Paused"), Health::Well),
        (("mqttcluster/fleet", "Reverted"), Health::Degraded),
    ] {
        let (found, titles) = with(&[finding]);
        assert_eq!((found, titles.len()), (health, 4), "{finding:?}");
    }
}

#[test]
fn an_unresponsive_broker_is_one_problem_and_an_older_one_is_not_reported_down() {
    for (is_down, title) in
        [(true, "is not responding"), (false, "is running but reports no status")]
    {
        let mut reports = cluster(3);
        let silent = [silence(&mut reports, is_down)];
        let (object, message) = ("mqttcluster/fleet".into(), "BrokerSilent: b3".into());
        let findings = vec![OperatorFinding { object, message, next_step: None }];
        reports[0].diagnosis = Some(ReceivedDiagnosis { age_seconds: 0, findings });
        assert_eq!(
            evaluate(&reports, &silent),
            (Health::Degraded, vec![format!("Broker b3 {title}")])
        );
    }
    let mut reports = cluster(3);
    reports[0].status.peers[0].outbound = false;
    assert_eq!(evaluate(&reports, &[]).1, ["Links to broker b2 are down or unstable"]);
}

#[test]
fn a_standalone_broker_reports_no_quorum_problems_and_warns_early_about_its_certificate() {
    let ending = |size, not_after| {
        let mut reports = cluster(size);
        let served = ServedCertificate { fingerprint: String::new(), not_after };
        reports[0].status.certificates.server = Some(served);
        evaluate(&reports, &[]).1
    };
    assert_eq!(ending(1, NOW + 86_400), ["The server certificate of b1 expires within a week"]);
    assert_eq!(ending(3, NOW + 86_400), [""; 0]);
    assert_eq!(ending(3, NOW), ["The server certificate of b1 has expired"]);
    let mut reports = cluster(1);
    (reports[0].hears_leader, reports[0].status.ready) = (false, false);
    assert_eq!(
        evaluate(&reports, &[]),
        (Health::Down, vec!["Broker b1 is not accepting clients".to_owned()])
    );
}

#[test]
fn a_failing_rule_is_critical_once_its_queue_drops_messages() {
    let severity = |messages, dropped| {
        let mut reports = cluster(1);
        let queue =
            Some(QueueStatus { messages, messages_max: 100, dropped, ..Default::default() });
        let rule = IntegrationStatus { queue, ..disconnected(IntegrationKind::Rule, "store") };
        reports[0].status.integrations = vec![rule];
        problems(&health_inputs(&reports, &[], true, NOW))[0][0].severity
    };
    assert_eq!(severity(10, 5), ProblemSeverity::Warning);
    assert_eq!(severity(100, 5), ProblemSeverity::Critical);
}

#[test]
fn only_the_operators_latest_report_counts_and_only_while_it_is_fresh() {
    let titles = |ages: [u64; 2]| {
        let mut reports = cluster(2);
        for (report, age_seconds) in reports.iter_mut().zip(ages) {
            let finding = OperatorFinding { object: age_seconds.to_string(), ..Default::default() };
            report.diagnosis = Some(ReceivedDiagnosis { age_seconds, findings: vec![finding] });
        }
        evaluate(&reports, &[]).1
    };
    assert_eq!(titles([60, 5]), ["The operator reports a problem with 5"]);
    assert_eq!(titles([901, 5_000]), ["The operator has stopped reporting"]);
}

#[test]
fn a_schemas_failure_is_a_problem_for_five_minutes() {
    for (age, titles) in [(300, &["Schema t has failures"][..]), (301, &[])] {
        let tally = json!({"failed": 1, "last_failures": [{"at_ms": (NOW - age) * 1_000}]});
        let status = json!({"kind": "schema", "name": "t", "state": "Running", "schema": tally});
        let mut reports = cluster(3);
        reports[1].status.integrations = vec![serde_json::from_value(status).unwrap()];
        let (health, found) = evaluate(&reports, &[]);
        assert_eq!(found, titles);
        assert_eq!(health, Health::Well);
    }
}

#[test]
fn an_extension_that_one_broker_has_paused_or_cannot_load_is_a_problem() {
    let status = |state: &str, is_paused: bool| {
        let tally = json!({"is_paused": is_paused});
        let status = json!({"kind": "extension", "name": "e", "state": state, "extension": tally});
        vec![serde_json::from_value::<IntegrationStatus>(status).unwrap()]
    };
    for (state, is_paused, titles) in [
        ("Failed", true, &["Extension e is paused"][..]),
        ("Failed", false, &["Extension e cannot be loaded"]),
        ("Starting", false, &[]),
    ] {
        let mut reports = cluster(3);
        reports[0].status.integrations = status("Running", false);
        reports[1].status.integrations = status(state, is_paused);
        assert_eq!(evaluate(&reports, &[]).1, titles);
    }
}

#[test]
fn a_stream_is_a_problem_while_it_refuses_or_retention_is_close_behind_a_group() {
    let titles = |refusing: bool, lag: u64, delay: i64| {
        let status = json!({"kind": "stream", "name": "plant", "state": "Running", "stream": {
            "messages": 100, "bytes": 1_000, "bytes_max": 1_000, "age_seconds_max": 100,
            "refuses_when_full": refusing, "refusing": refusing,
            "groups": [{"name": "billing", "lag": lag, "oldest_at": NOW - delay}],
        }});
        let mut reports = cluster(1);
        reports[0].status.integrations = vec![serde_json::from_value(status).unwrap()];
        evaluate(&reports, &[]).1.join(", ")
    };
    let behind = "A consumer group of stream plant is far behind";
    assert_eq!(
        [titles(false, 79, 79), titles(false, 80, 0), titles(false, 1, 80)],
        ["", behind, behind]
    );
    assert_eq!(titles(true, 100, 0), "Stream plant is full");
}
