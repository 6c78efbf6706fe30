//! Tests of maintenance windows and rollout slots.

use broker_admin_api::ServedCertificate;

use super::OtherClusters;
use super::test_harness::{RolloutHarness, assert_contains};
use crate::cluster::fixture::{cluster, facts};
use crate::cluster::validate;

const NEXT: &str = "{version: 0.2.0}";

/// An edit at midnight UTC, one hour before a window of one hour.
fn before_the_window() -> RolloutHarness {
    let spec = "{version: 0.2.0, rollout: {maintenanceWindows: [
        {schedule: '0 0 1 6 *', duration: 1h},
        {schedule: '0 2 * * SAT', duration: 1h, timeZone: Europe/Berlin}]}}";
    let mut it = RolloutHarness::after_spec_edit(3, spec);
    it.roll.now = "2027-01-02T00:00:00Z".parse().unwrap();
    assert_eq!(it.step_after(0), "WindowClosed");
    it
}

#[test]
fn a_broker_restart_starts_only_within_a_maintenance_window_but_may_finish_after_it() {
    let mut it = before_the_window();
    assert_contains(&it.status.plan[0].message, "opens at 2027-01-02T01:00:00Z");
    it.roll.cluster.brokers[2].connections = 5;
    assert_eq!([it.step_after(3_599), it.step_after(1)], ["WindowClosed", "Drain"]);
    it.roll.cluster.brokers[2].connections = 0;
    assert_eq!(it.step_after(3_600), "restart b-2");
    it.roll.make_ready(2);
    assert_eq!(it.step_after(10), "WindowClosed");
    assert_eq!(it.history.turn, None);
}

#[test]
fn a_repair_and_an_expiring_certificate_wait_for_no_window() {
    let mut it = before_the_window();
    it.roll.crash_broker(1, "CrashLoopBackOff");
    assert_eq!(it.step_after(0), "restart b-1");
    let mut it = before_the_window();
    for (left, step) in [(200_000, "WindowClosed"), (300, "restart b-2")] {
        let not_after = it.roll.now.as_second() + left;
        it.certificate = Some(ServedCertificate { fingerprint: String::new(), not_after });
        assert_eq!(it.step_after(0), step);
    }
}

#[test]
fn a_bad_window_or_deadline_says_what_to_change() {
    for (rollout, advice) in [
        ("maintenanceWindows: [{schedule: '0 3 30 2 *', duration: 1h}]", "never fires"),
        ("maintenanceWindows: [{schedule: '@daily', duration: 0s}]", "[0]: duration must be"),
        (
            "maintenanceWindows: [{schedule: '@daily', duration: 1h, timeZone: X}]",
            "not a time zone",
        ),
        ("progressDeadline: 0s", "progressDeadline must be"),
    ] {
        let spec = format!("{{version: 0.1.0, rollout: {{{rollout}}}}}");
        assert_contains(&validate(&cluster(&spec), &facts()).unwrap_err()[0].message, advice);
    }
}

#[test]
fn a_cluster_waits_for_another_clusters_rollout_until_that_is_paused() {
    let (mut first, mut second) =
        (RolloutHarness::is_started(3, NEXT), RolloutHarness::after_spec_edit(3, NEXT));
    second.other = first.history.clone();
    assert_eq!(second.step_after(0), "OtherClustersFirst");
    assert_contains(&second.status.plan[0].message, "in progress in iot/other");
    first.object.spec.rollout.paused = true;
    first.step();
    second.other = first.history;
    assert_eq!(second.step_after(0), "restart b-2");
}

#[test]
fn a_rollout_slot_without_progress_expires_and_other_clusters_go_first() {
    let (mut sick, mut second) =
        (RolloutHarness::is_started(3, NEXT), RolloutHarness::after_spec_edit(3, NEXT));
    sick.roll.make_ready(2);
    sick.roll.wanted.is_membership_aligned = false;
    assert_eq!(sick.step_after(429), "MembershipChanging");
    second.other = sick.history.clone();
    assert_eq!(
        [second.step_after(429), second.step_after(1)],
        ["OtherClustersFirst", "restart b-2"]
    );
    sick.roll.wanted.is_membership_aligned = true;
    assert_eq!([sick.step_after(1), sick.step_after(30)], ["OtherClustersFirst", "restart b-1"]);
}

#[test]
fn rollout_slots_are_granted_up_to_the_limit_once_all_namespaces_are_read() {
    let first = RolloutHarness::is_started(3, NEXT);
    let others =
        OtherClusters { clusters: vec![("a/a", &first.history)], limit: 2, ..OtherClusters::NONE };
    assert_eq!(others.slot_wait_reason(first.roll.now), None);
    assert!(
        OtherClusters { are_all_known: false, ..others }.slot_wait_reason(first.roll.now).is_some()
    );
}

#[test]
fn a_failed_image_is_blocked_in_other_clusters_unless_they_override_it() {
    let (mut first, mut second) =
        (RolloutHarness::is_started(3, NEXT), RolloutHarness::after_spec_edit(3, NEXT));
    first.crash_broker(2, "CrashLoopBackOff");
    first.step_after(30);
    first.object = cluster("{version: 0.1.0}");
    first.step();
    second.other = first.history;
    assert_eq!(second.step_after(0), "ImageFailedElsewhere");
    assert_contains(&second.status.plan[0].message, "failed in iot/other");
    second.object.spec.rollout.attempt = 1;
    assert_eq!(second.step_after(0), "restart b-2");
}

#[test]
fn a_failure_elsewhere_takes_no_cluster_below_its_feature_level() {
    let (mut first, mut second) =
        (RolloutHarness::is_started(3, NEXT), RolloutHarness::after_spec_edit(1, NEXT));
    first.crash_broker(2, "CrashLoopBackOff");
    first.step_after(30);
    let others = OtherClusters {
        namespace: "a",
        clusters: vec![("a/a", &first.history)],
        ..OtherClusters::NONE
    };
    assert!(others.check_failed_image(&second.history, &second.object.spec).is_some());
    // Its pod got the new image while no operator ran.
    second.history.level = 2;
    assert!(others.check_failed_image(&second.history, &second.object.spec).is_none());
}

#[test]
fn another_tenant_waits_about_two_minutes_for_a_stuck_release_whatever_its_settings() {
    let spec = "{version: 0.2.0, rollout: {progressDeadline: 10h, minimumStable: 10h}}";
    let stuck = RolloutHarness::is_started(3, spec);
    for (namespace, step) in [("iot", "OtherClustersFirst"), ("lab", "restart b-2")] {
        let mut second = RolloutHarness::after_spec_edit(3, NEXT);
        (second.namespace, second.other) = (namespace, stuck.history.clone());
        assert_eq!([second.step_after(129), second.step_after(1)], ["OtherClustersFirst", step]);
    }
}

#[test]
fn an_image_stays_out_of_other_tenants_only_if_it_failed_for_two_and_runs_nowhere() {
    let (mut failed, mut proven) =
        (RolloutHarness::is_started(3, NEXT), RolloutHarness::is_started(3, NEXT));
    failed.crash_broker(2, "CrashLoopBackOff");
    failed.step_after(30);
    proven.roll.run_to_the_end();
    proven.step();
    let (own, failed, proven) =
        (RolloutHarness::after_spec_edit(3, NEXT), &failed.history, &proven.history);
    for (clusters, is_withheld) in [
        (vec![("a/1", failed), ("a/2", failed)], false),
        (vec![("a/1", failed), ("b/1", failed)], true),
        (vec![("a/1", failed), ("b/1", failed), ("c/1", proven)], false),
        (vec![("lab/1", failed), ("c/1", proven)], true),
    ] {
        let names = Vec::from_iter(clusters.iter().map(|(name, _)| *name));
        let others = OtherClusters { namespace: "lab", clusters, ..OtherClusters::NONE };
        let problem = others.check_failed_image(&own.history, &own.object.spec);
        assert_eq!(problem.is_some(), is_withheld, "{names:?}");
    }
}
