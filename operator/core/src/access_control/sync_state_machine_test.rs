//! Tests of the driver with three simulated brokers, under virtual time.

use std::collections::HashSet;
use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use broker_admin_api::{BrokerState, BrokerStatus, Role};
use broker_policy::{
    AuthDecision, Credential, Policy, RecordKey, RecordSet, RefusalReason, Revision,
};
use jiff::Timestamp;
use operator_api::MqttUser;

use super::{BrokerStatuses, Driver, FailureKind, PushFailure, Report, RetrySchedule, SyncState};
use crate::cluster::ValidatedCluster;
use crate::cluster::fixture::{cluster, validated};
use crate::kinds::{DesiredRecords, Find, Kind, Object};
use crate::membership::simulated::SimulatedCluster;
use crate::policy::{Problem, UserCredential, UserInput};

const SECOND: Duration = Duration::from_secs(1);
const SCHEDULE: RetrySchedule = RetrySchedule {
    first: SECOND,
    refused_max: Duration::from_secs(10),
    transient_max: Duration::from_secs(3),
    jitter: 0.25,
};

struct World {
    driver: Driver,
    cluster: ValidatedCluster,
    survey: BrokerStatuses,
    now: Instant,
}

fn user(name: &str) -> MqttUser {
    let spec = "{clusterRef: {name: fleet}, authentication: {x509: {}}}";
    MqttUser::new(name, serde_yaml::from_str(spec).unwrap())
}

impl World {
    /// Brokers `b-0` to `b-2` enforce a policy with the user `old`.
    fn new() -> Self {
        let simulated = SimulatedCluster::bootstrapped(3);
        let answers = simulated.brokers.iter().map(|b| (b.name.clone(), simulated.status(b)));
        let survey = BrokerStatuses { by_broker: answers.collect(), unreachable: Vec::new() };
        #[expect(clippy::disallowed_methods, reason = "only the origin of the virtual time")]
        let now = Instant::now();
        let cluster = validated("{version: 0.1.0}");
        let mut world = Self { driver: Driver::new(SCHEDULE), cluster, survey, now };
        let revision = world.compile(&["old"]);
        world.enforce(revision);
        world.observe();
        world
    }

    fn compile(&mut self, names: &[&str]) -> Revision {
        let users: Vec<MqttUser> = names.iter().copied().map(user).collect();
        let credential = UserCredential::CertificateSince(NonZeroU32::MIN);
        let inputs = users.iter().map(|user| UserInput { user, credential: credential.clone() });
        self.driver.compile(&self.cluster, inputs.collect(), Vec::new());
        self.driver.revision().unwrap()
    }

    fn broker(&mut self, name: &str) -> &mut BrokerStatus {
        self.survey.by_broker.get_mut(name).unwrap()
    }

    fn enforce(&mut self, revision: Revision) {
        for status in self.survey.by_broker.values_mut() {
            status.policy.applied_revision = revision.to_string();
            status.policy.enforced_revision = revision.to_string();
        }
    }

    fn observe(&mut self) -> SyncState {
        self.driver.observe(&self.survey, self.now)
    }

    /// Fails a push without jitter, and returns the delay in seconds.
    fn fail(&mut self, kind: FailureKind) -> u64 {
        let failure =
            PushFailure { kind, reason: "Failed", summary: "short".into(), detail: "long".into() };
        self.driver.on_push_failed(failure, self.now, 0.5);
        self.driver.retry_in(self.now).as_secs()
    }

    fn report(&self) -> Report<'_> {
        self.driver.report(Timestamp::UNIX_EPOCH).unwrap()
    }

    /// The reason of a user's condition `Ready`.
    fn reason(&self, name: &str) -> String {
        let status = self.report().user_status(&user(name), None, None, None).unwrap();
        status.conditions.into_iter().find(|condition| condition.type_ == "Ready").unwrap().reason
    }
}

#[test]
fn a_new_user_is_pending_from_its_compilation_until_the_last_broker_enforces_it() {
    let mut world = World::new();
    let revision = world.compile(&["old", "new"]);
    assert_eq!([world.reason("old"), world.reason("new")], ["Enforced", "Propagating"]);
    world.driver.on_pushed();
    world.enforce(revision);
    world.broker("b-2").policy.enforced_revision.clear();
    assert_eq!(world.observe(), SyncState::Behind);
    assert_eq!((world.driver.enforcing_count(), &*world.reason("new")), (2, "Propagating"));
    world.enforce(revision);
    world.now += 5 * SECOND;
    assert_eq!(world.observe(), SyncState::Enforced { took: Some(5 * SECOND) });
    assert_eq!(world.reason("new"), "Enforced");
    assert_eq!(world.observe(), SyncState::Enforced { took: None });
}

#[test]
fn an_earlier_edit_is_enforced_while_a_later_one_is_pending() {
    let mut world = World::new();
    let first = world.compile(&["first"]);
    world.observe();
    world.driver.on_pushed();
    world.compile(&["first", "second"]);
    world.enforce(first);
    world.now += 5 * SECOND;
    world.observe();
    assert_eq!([world.reason("first"), world.reason("second")], ["Enforced", "Propagating"]);
    assert!(!world.driver.is_overdue(world.now), "the brokers keep up");
}

#[test]
fn a_deleted_user_is_tracked_while_an_unresponsive_broker_may_still_have_it() {
    let mut world = World::new();
    let revision = world.compile(&[]);
    world.enforce(revision);
    world.survey.by_broker.remove("b-2");
    world.survey.unreachable.push("b-2".into());
    world.observe();
    assert!(!world.report().is_removal_enforced("old"));
    assert!(world.driver.pending_reason().message.ends_with("no response from b-2"));
    world.survey.unreachable.clear();
    world.observe();
    assert!(world.report().is_removal_enforced("old"));
}

#[test]
fn a_change_is_overdue_two_seconds_after_brokers_first_answer_without_it() {
    let mut world = World::new();
    world.compile(&["new"]);
    assert_eq!(world.driver.observe(&BrokerStatuses::default(), world.now), SyncState::Unknown);
    let overdue = [60, 1, 1].map(|seconds| {
        world.now += seconds * SECOND;
        world.observe();
        world.driver.is_overdue(world.now)
    });
    assert_eq!(overdue, [false, false, true]);
}

#[test]
fn a_report_that_skips_waiting_users_still_has_problems_and_enforced_users() {
    let mut world = World::new();
    world.compile(&["old", "new"]);
    let mut report = world.report();
    report.skip_waiting();
    assert_eq!(report.user_status(&user("new"), None, None, None), None);
    assert!(
        report
            .user_status(&user("new"), None, Some(&Problem::unknown_cluster("iot", "x")), None)
            .is_some()
    );
    let written = report.user_status(&user("old"), None, None, None).unwrap();
    assert_eq!(report.user_status(&user("old"), Some(&written), None, None), None);
}

#[test]
fn delays_double_up_to_a_limit_that_depends_on_the_failure() {
    let mut world = World::new();
    assert_eq!([FailureKind::Refused; 6].map(|kind| world.fail(kind)), [1, 2, 4, 8, 10, 10]);
    world.driver.on_pushed();
    assert_eq!([FailureKind::NoBroker; 4].map(|kind| world.fail(kind)), [1, 2, 3, 3]);
    let delay = |random| SCHEDULE.delay(FailureKind::Contended, u32::MAX, random).as_millis();
    assert_eq!([0.0, 1.0].map(delay), [2_250, 3_750]);
}

#[test]
fn a_failed_push_waits_for_its_delay_but_an_edit_does_not() {
    let mut world = World::new();
    world.compile(&["old", "new"]);
    world.fail(FailureKind::Refused);
    assert!(world.driver.records_to_push(world.now).is_none());
    assert!(world.driver.records_to_push(world.now + SECOND).is_some());
    world.compile(&["new"]);
    assert!(world.driver.records_to_push(world.now).is_some());
}

#[test]
fn pending_users_show_a_failure_until_the_edit_is_reverted() {
    let mut world = World::new();
    world.compile(&["old", "new"]);
    world.fail(FailureKind::Refused);
    world.observe();
    assert_eq!([world.reason("old"), world.reason("new")], ["Enforced", "Failed"]);
    assert_eq!(world.driver.pending_reason().message, "short");
    world.compile(&["old"]);
    world.observe();
    assert_eq!(world.driver.failure(), None);
}

#[test]
fn a_push_to_brokers_that_do_not_serve_yet_is_delayed_but_no_failure() {
    let mut world = World::new();
    world.compile(&["new"]);
    world
        .survey
        .by_broker
        .values_mut()
        .for_each(|status| status.state = BrokerState::Uninitialised);
    world.observe();
    assert_eq!(world.fail(FailureKind::NoBroker), 1);
    assert_eq!(world.driver.failure(), None);
    assert_eq!(world.reason("new"), "NoBrokerServes");
}

#[test]
fn after_a_restart_unchanged_users_are_enforced_only_if_all_brokers_agree_with_the_leader() {
    for (lags, reason) in [(false, "Enforced"), (true, "Propagating")] {
        let mut world = World::new();
        world.driver = Driver::new(SCHEDULE);
        world.compile(&["old", "new"]);
        if lags {
            world.broker("b-2").policy.enforced_revision.clear();
        }
        world.observe();
        world.driver.record_differences(&world.survey, &HashSet::from([RecordKey::client("new")]));
        assert_eq!([world.reason("old"), world.reason("new")], [reason, "Propagating"]);
    }
}

#[test]
fn certificates_are_dated_unless_the_authority_is_external() {
    let mut world = World::new();
    let dated = world.compile(&["old"]);
    assert!(!world.driver.must_compile(&world.cluster));
    world.cluster.authority_secret = Some("own-ca".into());
    assert!(world.driver.must_compile(&world.cluster));
    assert_ne!(world.compile(&["old"]), dated);
}

#[test]
fn with_an_external_ca_a_teams_certificate_does_not_log_in_as_a_later_user_of_its_name() {
    let mut world = World::new();
    let spec = "{version: 0.4.0, allowedNamespaces: [{name: weld, topicPrefixes: [weld]}]}";
    world.driver.load_cluster_spec(&cluster(spec));
    world.cluster.authority_secret = Some("own-ca".into());
    // The team `paint` was removed, and `weld` was admitted again.
    let mut users = ["pump", "paint.robot", "robot"].map(user);
    users[2].metadata.namespace = Some("weld".into());
    users[2].spec.cluster_ref.namespace = Some(world.cluster.namespace.clone());
    for (has_parent_ca, expected) in [(true, [false, true, true]), (false, [false, false, true])] {
        world.cluster.has_parent_ca = has_parent_ca;
        assert!(world.driver.must_compile(&world.cluster));
        let credential = UserCredential::CertificateSince(NonZeroU32::MAX);
        let inputs = users.iter().map(|user| UserInput { user, credential: credential.clone() });
        world.driver.compile(&world.cluster, inputs.collect(), Vec::new());
        let policy = Policy::from(world.driver.compiled().unwrap().records.clone());
        let is_too_old = |name| {
            policy.authenticate(Some(name), "weld.1", Credential::Certificate { valid_from: 1 })
                == AuthDecision::Refused(RefusalReason::CertificateTooOld)
        };
        assert_eq!(["pump", "paint.robot", "weld.robot"].map(is_too_old), expected);
    }
}

#[test]
fn of_two_leaders_the_one_with_the_higher_term_counts() {
    let mut world = World::new();
    let revision = world.compile(&["new"]);
    world.broker("b-0").raft.role = Role::Leader;
    let newer = world.broker("b-2");
    newer.raft.role = Role::Leader;
    newer.raft.term += 1;
    newer.policy.applied_revision = revision.to_string();
    assert_eq!(world.survey.names_leader_first(), ["b-2", "b-0", "b-1"]);
    assert_eq!(world.survey.applied_revision(), Some(revision));
}

fn schema(world: &mut World) {
    let object = serde_json::json!({"metadata": {"name": "s"}, "spec": {"clusterRef": {"name": "fleet"},
        "topics": ["t"], "versions": [{"version": 1, "jsonSchema": {"type": "object"}}]}});
    world.integrate(&[(Kind::named("MqttSchema").unwrap().parse)(object).unwrap()]);
}

impl World {
    fn desired(&self, objects: &[Object]) -> DesiredRecords {
        let find = Find { secret: &|_| None, config_map: &|_| None, module: &|_| unreachable!() };
        DesiredRecords::of(&self.cluster, objects, "/".as_ref(), find)
    }

    fn integrate(&mut self, objects: &[Object]) {
        self.driver.compile_integrations(self.desired(objects));
    }

    fn is_held(&mut self) -> bool {
        self.observe();
        self.driver.delays_first_push(self.now)
    }
}

#[test]
fn the_first_push_waits_for_the_list_of_objects() {
    let mut world = World::new();
    world.enforce(RecordSet::default().revision());
    assert!(world.is_held());
    let mut unlisted = world.desired(&[]);
    unlisted.keep_unlisted(&["MqttSchema"]);
    world.driver.compile_integrations(unlisted);
    assert!(world.is_held(), "a failed list may hide a schema");
    assert!(!world.driver.delays_first_push(world.now + 15 * SECOND), "the wait is bounded");
    schema(&mut world);
    assert!(!world.is_held());
}
