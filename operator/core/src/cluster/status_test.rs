//! Tests of a cluster's status.

use broker_admin_api::{
    BrokerHealth, BrokerState, BrokerStatus, CertificateStatus, Member, NodeId, PolicyCounts,
    PolicyStatus, RaftStatus, Role, ServedCertificate,
};
use jiff::Timestamp;
use operator_api::{Condition, MqttClusterStatus};

use super::status::*;
use super::validate::ValidatedCluster;
use crate::cluster::fixture::validated;
use crate::membership::{Step, WaitReason};
use crate::rollout::{Instance, NextStep, Observed, Readiness, RolloutTarget};

const REVISION: &str = "9c1e0000000000000000000000000000";

fn now() -> Timestamp {
    Timestamp::from_second(1_800_000_000).unwrap()
}

fn broker(ordinal: u64) -> Observed {
    let member = |id: u64| Member {
        node_id: NodeId(id + 1),
        name: format!("fleet-{id}"),
        voter: true,
        matched_index: None,
    };
    let is_leader = ordinal == 1;
    Observed {
        name: format!("fleet-{ordinal}"),
        instance: Some(Instance {
            version: "0.1.0".into(),
            template: "t1".into(),
            readiness: Readiness::Ready(now()),
            is_terminating: false,
            failure: None,
        }),
        status: Ok(BrokerStatus {
            name: format!("fleet-{ordinal}"),
            node_id: NodeId(ordinal + 1),
            cluster_id: "01KABCDEF".into(),
            version: "0.1.0".into(),
            feature_level: 10,
            cluster_feature_level: 10,
            state: BrokerState::Serving,
            ready: true,
            ready_message: String::new(),
            raft: RaftStatus {
                role: if is_leader { Role::Leader } else { Role::Follower },
                term: 3,
                leader: Some(NodeId(2)),
                quorum_acknowledged_ms_ago: is_leader.then_some(10),
                members: (0..3).map(member).collect(),
                membership_log_index: Some(4),
                membership_settled: true,
                last_log_index: Some(9),
                last_applied_index: Some(9),
                caught_up: true,
            },
            policy: PolicyStatus {
                enforced_revision: REVISION.into(),
                applied_revision: REVISION.into(),
                counts: PolicyCounts::default(),
                revocation_mark: 0,
            },
            connections: 5,
            sessions: 5,
            drain: Default::default(),
            moves: None,
            connects: None,
            config_digest: "d".into(),
            certificates: CertificateStatus {
                server: Some(ServedCertificate {
                    fingerprint: "f".into(),
                    not_after: now().as_second() + 86_400,
                }),
                ..CertificateStatus::default()
            },
            peers: Vec::new(),
            started_at: 0,
            uptime_seconds: 1,
            usage: None,
            failing_sources: Default::default(),
            unstable_links: Vec::new(),
            integrations: Vec::new(),
            health: BrokerHealth::default(),
            orphans: Vec::new(),
            near_limits: Vec::new(),
            dormant_subscriptions: None,
        }),
    }
}

struct Case {
    before: MqttClusterStatus,
    cluster: ValidatedCluster,
    brokers: Vec<Observed>,
    wanted: RolloutTarget,
    membership: Step,
    rollout: NextStep,
    is_on_trial: bool,
    policy: PolicyState,
    certificate_problems: Vec<String>,
}

fn well() -> Case {
    Case {
        before: MqttClusterStatus { founded: true, ..MqttClusterStatus::default() },
        cluster: validated("{version: 0.1.0}"),
        brokers: (0..3).map(broker).collect(),
        wanted: RolloutTarget {
            brokers: 3,
            version: "0.1.0".into(),
            template: "t1".into(),
            policy_revision: Some(REVISION.into()),
            is_membership_aligned: true,
        },
        membership: Step::Aligned,
        rollout: NextStep::Done,
        is_on_trial: false,
        policy: PolicyState {
            wanted_revision: Some(REVISION.into()),
            users: 2,
            rules: 3,
            problem: None,
        },
        certificate_problems: Vec::new(),
    }
}

impl Case {
    fn status(&self) -> MqttClusterStatus {
        build(&StatusInput {
            cluster: &self.cluster,
            before: &self.before,
            brokers: &self.brokers,
            wanted: &self.wanted,
            membership: &self.membership,
            rollout: &self.rollout,
            is_unproven: self.is_on_trial,
            plan: &[],
            policy: &self.policy,
            certificate_problems: &self.certificate_problems,
            endpoints: &kubernetes_endpoints(&self.cluster),
            now: now(),
        })
    }

    fn ready_reason(&self) -> String {
        let status = self.status();
        let ready = condition(&status, "Ready");
        assert_eq!(ready.status, "False", "{ready:?}");
        ready.reason.clone()
    }
}

fn condition<'a>(status: &'a MqttClusterStatus, type_: &str) -> &'a Condition {
    status.conditions.iter().find(|condition| condition.type_ == type_).unwrap()
}

#[test]
fn a_healthy_cluster_has_the_expected_status() {
    insta::assert_snapshot!(serde_yaml::to_string(&well().status()).unwrap());
}

#[test]
fn writing_the_same_status_again_changes_nothing() {
    let case = well();
    let before = case.status();
    let input = StatusInput {
        cluster: &case.cluster,
        before: &before,
        brokers: &case.brokers,
        wanted: &case.wanted,
        membership: &case.membership,
        rollout: &case.rollout,
        is_unproven: false,
        plan: &[],
        policy: &case.policy,
        certificate_problems: &[],
        endpoints: &kubernetes_endpoints(&case.cluster),
        now: Timestamp::from_second(now().as_second() + 60).unwrap(),
    };
    assert_eq!(build(&input), before);
}

#[test]
fn the_ready_condition_names_the_unmet_requirement() {
    let mut no_leader = well();
    for broker in &mut no_leader.brokers {
        broker.status.as_mut().unwrap().raft.role = Role::Follower;
    }
    assert_eq!(no_leader.ready_reason(), "NoLeader");

    let mut behind = well();
    behind.brokers[2].status.as_mut().unwrap().policy.enforced_revision = "old".into();
    assert_eq!(behind.ready_reason(), "Propagating");
    let status = behind.status();
    assert!(condition(&status, "PolicyInSync").message.contains("fleet-2"));
    assert_eq!(status.policy.unwrap().revision, None);

    let mut unreachable = well();
    unreachable.brokers[0].status = Err("connection refused".into());
    assert_eq!(unreachable.ready_reason(), "BrokersNotServing");
    assert_eq!(condition(&unreachable.status(), "QuorumHealthy").status, "True");
    let policy = condition(&unreachable.status(), "PolicyInSync").clone();
    assert_eq!((policy.status.as_str(), policy.reason.as_str()), ("False", "BrokerSilent"));
    assert!(policy.message.contains("no response from fleet-0"), "{}", policy.message);

    // The broker is ready before the platform observes it, so no Service routes to it yet.
    let mut not_seen = well();
    not_seen.brokers[0].instance.as_mut().unwrap().readiness = Readiness::Unready(now());
    assert_eq!(not_seen.ready_reason(), "BrokersNotServing");
    assert_eq!(not_seen.status().ready_brokers.as_deref(), Some("2/3"));

    let mut lost = unreachable;
    lost.brokers[2].status = Err("connection refused".into());
    assert_eq!(lost.ready_reason(), "QuorumLost");
    let survivor = lost.brokers[1].status.as_mut().unwrap();
    survivor.raft.role = broker_admin_api::Role::Follower;
    (survivor.ready, survivor.uptime_seconds) = (false, 60);
    assert!(condition(&lost.status(), "Ready").message.contains("kubectl mqtt recover"));

    let mut joining = well();
    joining.membership = Step::Wait {
        reason: WaitReason::LearnerCatchingUp,
        message: "fleet-2 is 400 entries behind".into(),
    };
    assert_eq!(joining.ready_reason(), "LearnerCatchingUp");

    let mut broken = well();
    broken.certificate_problems.push("fleet-server: the key is not the certificate's".into());
    assert_eq!(broken.ready_reason(), "CertificateProblem");
}

#[test]
fn a_just_started_broker_keeps_ready_false_only_while_its_release_is_unproven() {
    let message = "broker fleet-0 has been ready for 3 s of 10 s".to_owned();
    let rollout = NextStep::Wait { reason: crate::rollout::WaitReason::BrokerNotSettled, message };
    let mut case = Case { rollout, ..well() };
    assert_eq!(condition(&case.status(), "Ready").status, "True");
    case.is_on_trial = true;
    assert_eq!(case.ready_reason(), "BrokerNotSettled");
    assert_eq!(condition(&case.status(), "Upgrading").status, "True");
}

#[test]
fn ready_names_why_a_broker_does_not_start_but_gives_a_new_pod_time_to_find_a_node() {
    for (failure, seconds, reason) in [
        ("ErrImagePull: not found", 0, "BrokerCannotStart"),
        ("Unschedulable: Insufficient memory", 29, "BrokersNotServing"),
        ("Unschedulable: Insufficient memory", 30, "BrokerCannotStart"),
    ] {
        let mut case = well();
        case.brokers[2].status = Err("its pod has no address yet".into());
        let pod = case.brokers[2].instance.as_mut().unwrap();
        pod.readiness = Readiness::Unready(now() - jiff::SignedDuration::from_secs(seconds));
        pod.failure = Some(failure.into());
        assert_eq!(case.ready_reason(), reason);
        let is_named = condition(&case.status(), "Ready").message.ends_with(failure);
        assert_eq!(is_named, reason == "BrokerCannotStart");
    }
}

#[test]
fn the_supported_level_is_that_of_the_oldest_broker_and_stays_while_one_is_unreachable() {
    let mut case = well();
    for (at, level) in [(0, 12), (1, 11), (2, 12)] {
        case.brokers[at].status.as_mut().unwrap().feature_level = level;
    }
    case.before = case.status();
    case.brokers[1].status = Err("connection refused".into());
    let status = case.status();
    assert_eq!((status.feature_level, status.supported_feature_level), (Some(10), Some(11)));
}

#[test]
fn the_level_of_a_cluster_that_has_yet_to_reach_the_floor_is_not_recorded() {
    let mut case = well();
    for broker in &mut case.brokers {
        broker.status.as_mut().unwrap().cluster_feature_level = 9;
    }
    assert_eq!(case.status().feature_level, None);
}

#[test]
fn the_status_shows_the_target_version_of_an_upgrade() {
    let mut case = well();
    case.wanted.version = "0.2.0".into();
    case.rollout = NextStep::Restart {
        broker: "fleet-0".into(),
        reason: crate::rollout::RestartReason::VersionChanged,
    };
    let status = case.status();
    assert_eq!(status.version.as_deref(), Some("0.1.0"));
    assert_eq!(status.target_version.as_deref(), Some("0.2.0"));
    assert_eq!(condition(&status, "Upgrading").status, "True");
    assert_eq!(case.ready_reason(), "RollingOut");
}

#[test]
fn counter_changes_alone_do_not_count_as_a_status_change() {
    let case = well();
    let before = case.status();
    let mut after = before.clone();
    after.connections = Some(99);
    after.brokers[0].connections = Some(99);
    assert!(!differs_beyond_counters(&before, &after));
    after.brokers[0].role = Some("Leader".into());
    assert!(differs_beyond_counters(&before, &after));
}

#[test]
fn the_capacity_line_is_written_as_rarely_as_the_counters() {
    let mut case = well();
    let disk = broker_admin_api::Fill { used: 1, max: 2 };
    case.brokers[2].status.as_mut().unwrap().usage.get_or_insert_default().disk = disk;
    assert_eq!(case.status().capacity.as_deref(), Some("disk 50%"));
    assert!(!differs_beyond_counters(&well().status(), &case.status()));
}

#[test]
fn a_stale_revocation_list_is_named_and_leaves_the_cluster_ready() {
    let spec = "{version: 0.1.0, authentication: [{name: works,
        certificates: {caSecretRef: {name: ca}, crlURLs: ['http://ca/crl']}}]}";
    let mut case = Case { cluster: validated(spec), ..well() };
    assert_eq!(condition(&case.status(), "RevocationCurrent").status, "True");
    for (at, stale, reason, end) in [
        (0, None, "RefreshFailed", "fleet-0: status 503"),
        (2, Some("out of date".to_owned()), "Stale", "fleet-2: out of date; status 503"),
    ] {
        let check = broker_admin_api::RevocationCheck {
            scope: "source works".into(),
            origin: "http://ca/crl".into(),
            failure: Some("status\n503".into()),
            stale,
            ..Default::default()
        };
        case.brokers[at].status.as_mut().unwrap().certificates.revocation_checks = vec![check];
        let status = case.status();
        let found = condition(&status, "RevocationCurrent");
        assert_eq!(found.reason, reason);
        assert_eq!(found.message, format!("source works, http://ca/crl, on {end}"));
        assert_eq!(condition(&status, "Ready").status, "True");
    }
}

#[test]
fn a_failing_provider_is_named_with_its_cause_and_leaves_the_cluster_ready() {
    let spec = "{version: 0.1.0, authentication: [{name: db, redis: {address: r}}]}";
    let mut case = Case { cluster: validated(spec), ..well() };
    assert_eq!(condition(&case.status(), SOURCES_ANSWER).status, "True");
    for broker in &mut case.brokers[1..] {
        broker
            .status
            .as_mut()
            .unwrap()
            .failing_sources
            .insert("db".into(), "wrong\npassword".into());
    }
    let status = case.status();
    let message = r#"identity provider "db" failed on fleet-1, fleet-2: wrong password"#;
    assert_eq!(condition(&status, SOURCES_ANSWER).message, message);
    assert_eq!(condition(&status, "Ready").status, "True");
}

#[test]
fn a_flapping_link_is_reported_until_it_is_stable() {
    let mut case = well();
    case.brokers[1].status.as_mut().unwrap().unstable_links.push("fleet-2".into());
    let before = case.status();
    let unstable = condition(&before, "LinksStable");
    assert!(unstable.status == "False" && unstable.message.ends_with("from fleet-1 to fleet-2"));
    assert_eq!(condition(&Case { before, ..well() }.status(), "LinksStable").status, "True");
}

impl Case {
    /// Publishes the status after `fleet-2` reports this health. Returns the Events.
    fn report_health(&mut self, health: &str) -> Vec<String> {
        self.brokers[2] = broker(2);
        self.brokers[2].status.as_mut().unwrap().health = serde_yaml::from_str(health).unwrap();
        let after = self.status();
        let before = std::mem::replace(&mut self.before, after);
        let events = self.before.conditions.iter().flat_map(|it| {
            let entries =
                super::disk_clock_conditions::new_faults(&before.conditions, it).into_iter();
            entries.map(move |entry| format!("{} {} {}: {entry}", it.type_, it.status, it.reason))
        });
        events.collect()
    }
}

#[test]
fn each_host_fault_names_its_broker_in_a_condition_an_event_the_plugin_and_the_console() {
    use crate::diagnosis::{BrokerEvidence, Evidence, diagnose};
    for (health, state, summary) in [
        (
            "disk_hung: true",
            "DisksResponsive False DiskHung",
            "has a disk that completes no writes",
        ),
        ("disk_pressure: true", "DiskSpaceAvailable False DiskPressure", "has a nearly full disk"),
        (
            "{clock_skewed: true, clock_offset_ms: -7199990}",
            "ClocksInSync False ClockSkew",
            "has a clock that is 2 h behind",
        ),
        ("repairs: [{part: log, state: repairing}]", "DataIntact False Repairing", "is repairing"),
        ("repairs: [{part: state, state: repairing}]", "DataIntact False Diverged", "has diverged"),
        ("repairs: [{part: log, state: lost}]", "DataIntact False DataLost", "lost data"),
        ("repairs: [{part: log, state: repaired}]", "DataIntact True Repaired", "repaired its log"),
    ] {
        let (mut case, summary) = (well(), format!("fleet-2 {summary}"));
        let events = case.report_health(health);
        assert!(events.concat().starts_with(&format!("{state}: {summary}")), "{events:?}");
        let ready = condition(&case.before, "Ready");
        assert_eq!(ready.status == "False", state.ends_with("DiskPressure"), "{ready:?}");

        let answer = case.brokers[2].status.clone();
        let console = broker_problems::HealthInputs {
            statuses: answer.iter().collect(),
            unresponsive: &[],
            has_quorum: true,
            is_dropping: false,
            diagnosis: None,
            is_standalone: false,
            now: now().as_second(),
        };
        let (overall, problems) = console.evaluate(Default::default());
        assert!(problems[0].title.contains(&summary), "{problems:?}");
        assert_eq!(overall == broker_admin_api::Health::Well, state.contains("True"));

        let mut object = super::fixture::cluster("{version: 0.1.0}");
        object.status = Some(case.before.clone());
        let mut evidence = Evidence::new(object, String::new(), now());
        evidence.brokers.push(BrokerEvidence {
            name: "fleet-2".into(),
            response: Some(answer),
            pod: None,
        });
        let mut symptoms = diagnose(&evidence).symptoms;
        symptoms.retain(|symptom| symptom.message.contains(&summary));
        assert_eq!((symptoms.len(), symptoms[0].is_problem()), (1, state.contains("False")));

        assert!(case.report_health("{}").is_empty());
        assert_eq!(condition(&case.before, state.split(' ').next().unwrap()).status, "True");
    }
}

#[test]
fn a_broker_whose_clock_rejects_all_certificates_is_named_until_it_responds() {
    let mut case = well();
    for error in [super::disk_clock_conditions::DATES_REJECTED, "connection reset"] {
        case.brokers[2].status = Err(error.into());
        case.before = case.status();
        let clocks = condition(&case.before, "ClocksInSync");
        assert_eq!((&*clocks.status, &*clocks.reason), ("False", "ClockSkew"));
        assert!(clocks.message.starts_with("fleet-2 has a clock that is outside"), "{clocks:?}");
    }
    case.report_health("{}");
    assert_eq!(condition(&case.before, "ClocksInSync").status, "True");
}

#[test]
fn each_repair_causes_one_event_even_across_a_restart() {
    let repair = |at| format!("{{part: log, state: repaired, detail: 'a; b', at: {at}}}");
    let mut case = well();
    assert_eq!(case.report_health(&format!("repairs: [{}]", repair(1))).len(), 1);
    case.brokers[2].status = Err("connection refused".into());
    case.before = case.status();
    let all = format!("repairs: [{}]", [1, 2, 3].map(repair).join(", "));
    assert_eq!([case.report_health(&all).len(), case.report_health(&all).len()], [2, 0]);
}

#[test]
fn an_unreachable_brokers_disk_pressure_does_not_hide_a_lost_quorum() {
    let mut case = well();
    case.report_health("disk_pressure: true");
    case.brokers[0].status = Err("connection refused".into());
    case.brokers[2].status = Err("connection refused".into());
    assert_eq!(condition(&case.status(), "Ready").reason, "QuorumLost");
}
