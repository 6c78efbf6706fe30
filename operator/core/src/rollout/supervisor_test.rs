//! Tests of failed releases and rollback.

use broker_admin_api::Connects;
use operator_api::MqttClusterStatus;

use super::History;
use super::test_harness::{RolloutHarness, assert_contains};
use crate::cluster::fixture::cluster;

const NEXT: &str = "{version: 0.2.0}";

#[test]
fn a_crashing_version_is_rolled_back_until_the_next_attempt() {
    let mut it = RolloutHarness::is_started(3, NEXT);
    it.crash_broker(2, "CrashLoopBackOff");
    assert_eq!(it.step_after(29), "BrokerNotReady");
    assert_eq!(it.step_after(1), "restart b-2");
    assert_eq!(it.roll.brokers[2].version, "0.1.0");
    it.roll.make_ready(2);
    it.object.spec.rollout.clients_moved_per_second = 5;
    assert_eq!([it.step_after(10), it.step_after(86_400)], ["Done", "Done"]);
    assert_contains(
        &it.reverted_condition(),
        "True BrokerNotReady: version 0.2.0 failed, so the operator rolled back to 0.1.0",
    );
    assert_contains(
        &it.reverted_condition(),
        "CrashLoopBackOff. Correct the spec, or set spec.rollout.attempt to 1",
    );
    it.object.spec.rollout.attempt = 1;
    assert_eq!([it.step_after(0), it.step_after(0)], ["RollingOut", "restart b-2"]);
    assert_contains(&it.reverted_condition(), "False NotReverted");
}

#[test]
fn a_bad_image_is_rolled_back_together_with_its_settings() {
    let spec = "{version: 0.1.0, image: {repository: typo}, brokerConfig: {workers: 1}}";
    let mut it = RolloutHarness::is_started(3, spec);
    it.crash_broker(2, "ErrImagePull");
    assert_eq!(it.step_after(30), "restart b-2");
    assert_contains(&it.reverted_condition(), "the image typo:0.1.0 failed");
    assert_eq!(
        it.history.with_last_good_release(&it.object).spec,
        cluster("{version: 0.1.0}").spec
    );
}

#[test]
fn a_slow_pull_and_a_missing_node_have_the_whole_deadline() {
    for failure in [None, Some("Unschedulable: no node".to_owned())] {
        let mut it =
            RolloutHarness::is_started(3, "{version: 0.2.0, rollout: {progressDeadline: 10m}}");
        it.roll.brokers[2].failure.clone_from(&failure);
        it.step_after(599);
        assert_contains(&it.reverted_condition(), "NotReverted");
        assert_eq!(it.step_after(1), "restart b-2");
        assert_eq!(it.history.failed.is_some(), failure.is_none());
    }
}

#[test]
fn the_stop_policy_keeps_the_failed_broker_warns_other_clusters_and_resumes_on_recovery() {
    let mut it = RolloutHarness::is_started(3, "{version: 0.2.0, rollout: {onFailure: Stop}}");
    it.crash_broker(2, "ErrImagePull");
    assert_eq!(it.step_after(30), "BrokerNotReady");
    assert!(it.history.failed.is_some() && it.history.turn.is_none());
    it.roll.make_ready(2);
    assert_eq!(it.step_after(10), "restart b-1");
    it.roll.run_to_the_end();
    assert_eq!(it.step_after(0), "Done");
    assert_eq!((it.history.last_good_version(), &it.history.failed), (Some("0.2.0"), &None));
}

#[test]
fn a_later_brokers_failure_rolls_back_the_earlier_ones_without_a_window_or_a_slot() {
    let mut it = RolloutHarness::is_started(3, NEXT);
    it.roll.make_ready(2);
    assert_eq!(it.step_after(10), "restart b-1");
    it.object = cluster(
        "{version: 0.2.0, rollout: {maintenanceWindows: [{schedule: '@yearly', duration: 1h}]}}",
    );
    it.other = it.history.clone();
    it.crash_broker(1, "CrashLoopBackOff");
    assert_eq!([it.step_after(0), it.step_after(30)], ["BrokerNotReady", "restart b-1"]);
    it.roll.make_ready(1);
    assert_eq!(it.step_after(10), "restart b-2");
}

#[test]
fn a_ready_broker_that_never_catches_up_is_rolled_back() {
    let mut it = RolloutHarness::is_started(3, NEXT);
    it.roll.make_ready(2);
    it.roll.cluster.brokers[2].matched = 3;
    assert_eq!([it.step_after(309), it.step_after(1)], ["BrokerNotSettled", "restart b-2"]);
}

#[test]
fn a_pull_that_fails_after_a_long_wait_gets_its_full_grace_period() {
    let mut it = RolloutHarness::is_started(3, NEXT);
    it.step_after(120);
    it.crash_broker(2, "ErrImagePull");
    it.roll.brokers[2].failure = None;
    it.step_after(10);
    it.crash_broker(2, "ImagePullBackOff");
    it.step_after(19);
    assert_contains(&it.reverted_condition(), "NotReverted");
    assert_eq!(it.step_after(1), "restart b-2");
}

#[test]
fn a_paused_rollout_is_rolled_back_for_a_crash_but_not_for_a_lost_node() {
    for rest in ["paused: true", "maintenanceWindows: [{schedule: '@yearly', duration: 1h}]"] {
        let mut it = RolloutHarness::is_started(3, NEXT);
        it.object = cluster(&format!("{{version: 0.2.0, rollout: {{{rest}}}}}"));
        it.roll.make_ready(2);
        it.step_after(86_400);
        it.crash_broker(2, "Unschedulable: no node");
        it.roll.brokers[2].failure = None;
        it.step_after(3_600);
        assert_contains(&it.reverted_condition(), "NotReverted");
        assert_eq!(it.history.failed, None);
        it.crash_broker(2, "CrashLoopBackOff");
        it.step_after(30);
        assert_contains(&it.reverted_condition(), "True BrokerNotReady");
    }
}

#[test]
fn a_ready_broker_that_never_settles_is_replaced_after_an_edit_of_the_version() {
    for version in ["0.1.0", "0.2.1"] {
        let mut it = RolloutHarness::is_started(3, "{version: 0.2.0, rollout: {onFailure: Stop}}");
        it.roll.make_ready(2);
        it.roll.cluster.brokers[2].matched = 3;
        assert_eq!(it.step_after(310), "BrokerNotReady");
        it.object.spec.version = version.into();
        it.step();
        assert_eq!([it.step_after(309), it.step_after(1)], ["BrokerNotSettled", "restart b-2"]);
    }
}

#[test]
fn a_revert_replaces_every_broker_that_never_settles_and_one_at_a_time() {
    let mut it = RolloutHarness::is_started(3, NEXT);
    it.roll.make_ready(2);
    assert_eq!(it.step_after(10), "restart b-1");
    it.crash_broker(1, "CrashLoopBackOff");
    it.roll.cluster.brokers[2].matched = 3;
    assert_eq!(it.step_after(30), "restart b-1");
    assert_eq!([it.step_after(0), it.step_after(400)], ["BrokerNotSettled", "BrokerNotReady"]);
    it.roll.make_ready(1);
    it.roll.cluster.brokers[2].matched = 3;
    assert_eq!([it.step_after(10), it.step_after(310)], ["BrokerNotSettled", "restart b-2"]);
}

#[test]
fn a_policy_that_no_broker_enforces_is_not_blamed_on_the_version() {
    let mut it = RolloutHarness::is_started(3, NEXT);
    it.roll.make_ready(2);
    it.roll.wanted.policy_revision = Some("r2".into());
    it.step_after(3_600);
    assert_contains(&it.reverted_condition(), "NotReverted");
}

#[test]
fn nothing_is_rolled_back_after_the_feature_level_has_risen() {
    let mut it = RolloutHarness::is_started(3, NEXT);
    it.roll.run_to_the_end();
    it.roll.cluster.feature_level = 2;
    it.crash_broker(0, "CrashLoopBackOff");
    assert_eq!(it.step_after(30), "BrokerNotReady");
    assert_contains(&it.reverted_condition(), "False NoWayBack");
    assert_contains(&it.reverted_condition(), "feature level 2, which 0.1.0 can't read");
}

#[test]
fn a_single_broker_is_rolled_back_only_if_the_new_version_never_ran() {
    for (failure, verdict) in [("CrashLoopBackOff", "False NoWayBack"), ("ErrImagePull", "True")] {
        let mut it = RolloutHarness::is_started(1, NEXT);
        it.crash_broker(0, failure);
        it.step_after(30);
        assert_contains(&it.reverted_condition(), verdict);
    }
}

/// The first new broker is ready. The counters are (accepted, failed), there and at each old broker.
fn with_clients(new: (u64, u64), old: (u64, u64)) -> RolloutHarness {
    let mut it = RolloutHarness::is_started(3, NEXT);
    it.roll.make_ready(2);
    it.connects = [old, old, new].map(|(accepted, failed)| Connects { accepted, failed });
    it
}

#[test]
fn a_version_that_rejects_clients_blocks_the_rollout_and_is_rolled_back() {
    let mut it = with_clients((0, 40), (20, 1));
    assert_eq!([it.step_after(10), it.step_after(30)], ["BrokerNotSettled", "restart b-2"]);
    assert_contains(&it.reverted_condition(), "True ClientsRefused");
}

#[test]
fn clients_that_stay_offline_or_fail_on_all_brokers_cause_no_rollback() {
    for (case, new, old) in [
        ("they stay at the others", (0, 0), (500, 0)),
        ("health checks and wrong passwords", (0, 40), (20, 35)),
        ("one bad device, always at this broker", (0, 40), (0, 0)),
        ("most get in", (100, 40), (100, 0)),
        ("too few to tell", (0, 9), (20, 0)),
    ] {
        assert_eq!(with_clients(new, old).step_after(10), "restart b-1", "{case}");
    }
}

/// The check result for an edit of a cluster that runs `from`.
fn checked(history: &mut History, from: &str, spec: &str) -> String {
    let mut edited = cluster(spec);
    let version = Some(from.to_owned());
    edited.status = Some(MqttClusterStatus { founded: true, version, ..Default::default() });
    match history.check_version(&edited) {
        Ok(()) => "accepted".to_owned(),
        Err(problem) => format!("{}: {problem}", problem.reason.as_str()),
    }
}

#[test]
fn skipping_a_version_is_refused_if_both_versions_would_run_together() {
    let history = &mut History::default();
    for (from, spec, verdict) in [
        ("0.1.0", "{version: 0.1.0-next.1}", "accepted"),
        ("0.1.0-next.1", "{version: 0.1.0}", "accepted"),
        ("0.1.0", "{version: 0.2.9}", "accepted"),
        ("0.2.0", "{version: 0.1.0}", "accepted"),
        ("0.7.0", "{version: 1.0.2}", "accepted"),
        ("0.7.0", "{version: 1.1.0}", "roll out 1.0 first"),
        ("0.4.0", "{version: 0.1.0}", "roll out 0.3 first"),
        ("0.1.0", "{version: 0.3.0, replicas: 1}", "accepted"),
        ("0.1.0", "{version: 0.3.0}", "roll out 0.2 first"),
        ("0.1.0", "{version: 0.3.0, rollout: {attempt: 1}}", "accepted"),
        ("0.1.0", "{version: 0.4.0, rollout: {attempt: 1}}", "attempt to 2"),
    ] {
        assert_contains(&checked(history, from, spec), verdict);
    }
}

#[test]
fn a_downgrade_is_refused_once_the_data_needs_a_newer_version() {
    let mut it = RolloutHarness::is_started(3, NEXT);
    it.roll.run_to_the_end();
    it.step();
    assert_contains(&checked(&mut it.history, "0.2.0", "{version: 0.1.0}"), "accepted");
    it.roll.cluster.feature_level = 2;
    it.step();
    for spec in ["{version: 0.1.0}", "{version: 0.0.9}"] {
        assert_contains(&checked(&mut it.history, "0.2.0", spec), "DowngradeRefused");
    }
    assert_contains(&checked(&mut it.history, "0.2.0", "{version: 0.1.5}"), "accepted");
    assert_eq!(it.history.compatibility("0.2.0", "0.1.5").0, "CompatibilityUnknown");
}

#[test]
fn the_plan_warns_of_a_rising_feature_level_unless_that_is_held() {
    let warning = |it: &RolloutHarness| {
        let step = it.status.plan.iter().find(|step| step.action == "RaiseFeatureLevel");
        step.map(|step| step.message.clone()).unwrap_or_default()
    };
    let mut it = RolloutHarness::is_started(3, NEXT);
    assert_contains(&warning(&it), "0.2.0 may raise the feature level above 1");
    it.roll.make_ready(2);
    it.step();
    assert_contains(&warning(&it), "the feature level rises from 1 to 2");
    it.object.spec.rollout.hold_feature_level = true;
    it.step();
    assert_eq!(warning(&it), "");
    it.object = cluster("{version: 0.1.0}");
    it.step();
    assert_eq!((it.status.plan.len(), &*warning(&it)), (2, ""), "the way back raises nothing");
}

#[test]
fn disk_pressure_neither_causes_a_rollback_nor_blocks_a_rollout() {
    let mut it = RolloutHarness::is_started(3, NEXT);
    it.has_disk_pressure = true;
    it.roll.make_ready(2);
    let matched = std::mem::replace(&mut it.roll.cluster.brokers[2].matched, 3);
    assert_eq!([it.step_after(309), it.step_after(3_600)], ["BrokerNotSettled"; 2]);
    assert_contains(&it.reverted_condition(), "NotReverted");
    it.roll.cluster.brokers[2].matched = matched;
    assert_eq!(it.step_after(10), "restart b-1");
}

#[test]
fn a_version_that_rejects_clients_is_rolled_back_under_disk_pressure_too() {
    let mut it = with_clients((0, 40), (20, 1));
    it.has_disk_pressure = true;
    assert_eq!([it.step_after(10), it.step_after(30)], ["BrokerNotSettled", "restart b-2"]);
    assert_contains(&it.reverted_condition(), "True ClientsRefused");
}
