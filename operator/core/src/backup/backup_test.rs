//! Tests of backup scheduling, archive selection and restores.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::backup::{ArchiveReport, RUN_ANNOTATION};
use operator_api::cluster::FoundedFrom;
use operator_api::{AccessObject as _, MqttBackup, MqttBackupStatus, MqttClusterStatus, MqttUser};

use super::job::{JobKind, JobRequest, Progress, build, progress};
use super::restore::{Step, next_step};
use super::status::{advance, find_blocker, finish_attempt, is_failing, running};
use super::{ArchiveSelector, Identities, IdentityImport, Reason, Series};
use crate::cluster::fixture::{cluster, validated};
use crate::user::SecretData;

fn yaml<T: serde::de::DeserializeOwned>(text: &str) -> T {
    serde_json::from_value(serde_yaml::from_str(text).unwrap()).unwrap()
}

fn at(time: &str) -> Timestamp {
    format!("2026-03-{time}Z").parse().unwrap()
}

fn backup(more: &str) -> MqttBackup {
    yaml(&format!(
        "{{metadata: {{name: nightly, namespace: iot, generation: 1}}, \
         spec: {{clusterRef: {{name: fleet}}, destination: {{volumeClaim: {{name: b}}}}, {more}}}}}"
    ))
}

/// Whether an attempt starts at `time`. It ends at once, with `failure` or with success.
fn runs(
    status: &mut MqttBackupStatus,
    of: &MqttBackup,
    time: &str,
    failure: Option<Reason>,
) -> bool {
    let now = at(time);
    advance(status, of, None, now);
    let has_started = running(status).is_some();
    if has_started {
        let archive =
            ArchiveReport { name: time.into(), at: Time(now), bytes: 1, revision: "r".into() };
        finish_attempt(
            status,
            of,
            failure.map_or(Ok(archive), |reason| Err(reason.with_message("no"))),
            now,
        );
    }
    has_started
}

#[test]
fn a_schedule_fires_on_time_and_missed_times_make_one_backup() {
    let (backup, status) = (backup("schedule: 0 3 * * *"), &mut MqttBackupStatus::default());
    let times = ["01T12:00", "02T02:59", "02T03:00", "02T03:01", "09T12:00", "09T12:01"];
    let ran = times.map(|time| runs(status, &backup, time, None));
    assert_eq!(ran, [true, false, true, false, true, false]);
    assert_eq!(status.next, Some(Time(at("10T03:00"))));
    advance(status, &backup, None, at("10T03:00"));
    assert_eq!(status.conditions[0].status, "True", "a routine run is no outage");
}

#[test]
fn a_schedule_continues_after_a_fast_clock_is_corrected() {
    let (backup, status) = (backup("schedule: 0 3 * * *"), &mut MqttBackupStatus::default());
    let times = ["30T12:00", "30T11:59", "01T12:00", "01T12:01", "02T03:00"];
    let ran = times.map(|time| runs(status, &backup, time, None));
    assert_eq!(ran, [true, false, true, false, true]);
}

#[test]
fn a_backup_without_schedule_runs_once_and_once_for_each_request() {
    for (spec, runs_by_itself) in [("", true), ("suspended: true, schedule: '@daily'", false)] {
        let (mut backup, status) = (backup(spec), &mut MqttBackupStatus::default());
        assert_eq!(runs(status, &backup, "01T12:00", None), runs_by_itself);
        assert!(!runs(status, &backup, "05T12:00", None));
        backup.metadata.annotations = Some([(RUN_ANNOTATION.into(), "1".into())].into());
        assert!(runs(status, &backup, "06T12:00", None));
        assert!(!runs(status, &backup, "07T12:00", None));
    }
}

#[test]
fn a_new_public_key_makes_a_backup_due() {
    let mut status = MqttBackupStatus::default();
    let with = |key| backup(&format!("encryption: {{recipients: [{key}]}}"));
    assert!(runs(&mut status, &backup(""), "01T00:00:00", None));
    assert!(runs(&mut status, &with("age1first"), "01T00:01:00", None));
    assert!(!runs(&mut status, &with("age1first"), "01T00:02:00", None));
    assert!(runs(&mut status, &with("age1second"), "01T00:03:00", None));
    assert!(status.conditions[0].message.contains("encrypted for …e1second"));
}

#[test]
fn encrypted_and_plain_archives_are_one_series() {
    let listing =
        ["1T000000Z_AAAAAAAA.backup", "2T000000Z_AAAAAAAA.backup.age", "3T000000Z_AAAAAAAA.age"];
    let (listing, series) =
        (listing.map(|end| format!("iot_fleet_nightly_2026030{end}")), Series::of(&backup("")));
    assert_eq!(series.expired_archives(&listing, 1), [&listing[0]]);
    for at in [ArchiveSelector::Latest, ArchiveSelector::parse(Some(&listing[1])).unwrap()] {
        assert_eq!(series.select_archive(&listing, &at).unwrap(), listing[1]);
    }
}

#[test]
fn a_failure_is_retried_with_backoff_and_immediately_after_an_edit() {
    let (mut backup, status) = (backup(""), &mut MqttBackupStatus::default());
    let times = ["01T12:00:00", "01T12:00:14", "01T12:00:15", "01T12:00:44", "01T12:00:45"];
    let ran = times.map(|time| runs(status, &backup, time, Some(Reason::AccessDenied)));
    assert_eq!(ran, [true, false, true, false, true]);
    assert_eq!(status.conditions[0].reason, "AccessDenied");
    backup.metadata.generation = Some(2);
    advance(status, &backup, None, at("01T12:00:46"));
    assert_eq!(running(status).unwrap().generation, 2);
    backup.metadata.generation = Some(3);
    advance(status, &backup, None, at("01T12:00:47"));
    assert_eq!(running(status).unwrap().generation, 3, "an edit replaces a hanging attempt");
}

#[test]
fn a_schedule_is_failing_from_a_failure_until_the_next_success() {
    let (backup, status) = (backup("schedule: '@daily'"), &mut MqttBackupStatus::default());
    let fails = |status: &MqttBackupStatus| {
        let fails = is_failing(&MqttBackup { status: Some(status.clone()), ..backup.clone() });
        assert_eq!(crate::condition::is_stalled(&status.conditions), fails);
        fails
    };
    advance(status, &backup, None, at("01T12:00"));
    assert!(!fails(status), "the first backup is running");
    runs(status, &backup, "01T12:01", Some(Reason::AccessDenied));
    advance(status, &backup, None, at("01T12:02"));
    assert!(running(status).is_some() && fails(status), "a retry must not reset the alert");
    runs(status, &backup, "01T12:03", None);
    assert!(!fails(status));
}

#[test]
fn a_cluster_that_is_not_bootstrapped_is_not_backed_up() {
    let (backup, mut status) = (backup(""), MqttBackupStatus::default());
    let waits = find_blocker(&backup, Some(&MqttClusterStatus::default()), None);
    advance(&mut status, &backup, waits.as_ref(), at("01T12:00"));
    assert_eq!((running(&status), &*status.conditions[0].reason), (None, "ClusterNotReady"));
}

fn listing() -> [String; 7] {
    [
        "iot_fleet_nightly_20260302T030000Z_AAAAAAAA.backup",
        "iot_fleet_nightly_20260301T030000Z_AAAAAAAA.backup",
        "iot_fleet_nightly_20260201T030000Z_AAAAAAAA-copy.backup",
        "iot_fleet_nightly_20260305T030000Z_AAAAAAAA.backup.partial",
        "iot_fleet_nightly-2_20260101T030000Z_AAAAAAAA.backup",
        "lab_fleet_nightly_20260309T030000Z_BBBBBBBB.backup",
        "notes.txt",
    ]
    .map(str::to_owned)
}

#[test]
fn retention_removes_only_the_old_archives_of_its_own_series() {
    let (series, listing) = (Series::of(&backup("")), listing());
    assert_eq!(series.expired_archives(&listing, 1), [&listing[1]]);
    assert!(series.expired_archives(&listing, 2).is_empty());
}

#[test]
fn an_archive_is_chosen_as_the_latest_by_name_or_by_time() {
    let (series, listing) = (Series::of(&backup("")), listing());
    let pick = |text: &str| {
        ArchiveSelector::parse(Some(text)).and_then(|at| series.select_archive(&listing, &at))
    };
    assert_eq!(pick("latest").unwrap(), listing[0]);
    assert_eq!(pick("2026-03-02T03:00:00Z").unwrap(), listing[0]);
    assert_eq!(pick("2026-03-02T03:30:00+01:00").unwrap(), listing[1]);
    assert_eq!(pick(&listing[1]).unwrap(), listing[1]);
    for missing in ["2026-02-02T00:00:00Z", "../a.backup"] {
        assert!(pick(missing).unwrap_err().message.contains(&listing[1]));
    }
    assert_eq!(pick("yesterday").unwrap_err().reason, Reason::InvalidSource);
    assert!(
        series
            .select_archive(&listing[4..], &ArchiveSelector::Latest)
            .unwrap_err()
            .message
            .contains("lab/fleet")
    );
}

#[test]
fn only_the_cluster_and_its_restored_successor_continue_a_series() {
    let series = Series::of(&backup(""));
    let next = |id, predecessor| series.next_name(&listing(), id, predecessor, at("01T00:00"));
    let name = next("01AAAAAAAA", None).unwrap();
    assert_eq!(name, "iot_fleet_nightly_20260302T030001Z_AAAAAAAA.backup");
    assert!(next("01CCCCCCCC", Some("01AAAAAAAA")).is_ok());
    assert_eq!(next("01CCCCCCCC", None).unwrap_err().reason, Reason::ForeignArchive);
}

#[test]
fn a_restored_certificate_replaces_a_fresh_one_but_not_its_own_renewal() {
    let user: MqttUser = yaml(
        "{metadata: {name: a, creationTimestamp: '2026-03-01T00:10:00Z'}, \
         spec: {clusterRef: {name: fleet}, authentication: {x509: {}}}}",
    );
    let secret = |certificate: &str, since| {
        let since = ("certificatesSince".into(), at(since).to_string().into_bytes());
        Some(SecretData::from([("tls.crt".into(), certificate.into()), since]))
    };
    let undated = [(&user, SecretData::from([("tls.crt".into(), b"old".to_vec())]))];
    let all = Identities::collect(String::new(), "", SecretData::new(), undated.into_iter());
    assert_eq!(all.secret_of(&user, secret("fresh", "09T00:00")), secret("old", "01T00:00"));
    assert_eq!(all.secret_of(&user, secret("next", "01T00:00")), secret("next", "01T00:00"));
}

#[test]
fn an_archived_user_has_a_placeholder_until_it_is_claimed_dropped_or_a_day_has_passed() {
    let users = ["a", "b"].map(|name| MqttUser::new(name, yaml("clusterRef: {name: fleet}")));
    let secrets = users.iter().map(|user| (user, SecretData::new()));
    let identities =
        Identities::collect(String::new(), "", [("key".into(), vec![1])].into(), secrets);
    let fetched =
        IdentityImport { source: None, archive: "x".into(), identities, restored_at: None };
    let (restored, new) =
        (validated("{version: 0.1.0, foundedFrom: Backup}"), validated("version: 0.1.0"));
    let open = fetched.after_enforcement(&restored, users[..1].iter(), at("01T00:00")).unwrap();
    let stand_ins = super::placeholder_users(&restored, open.unclaimed_users(), [].iter());
    assert_eq!(stand_ins.iter().map(MqttUser::username).collect::<Vec<_>>(), ["b"]);
    assert!(super::placeholder_users(&restored, open.unclaimed_users(), users.iter()).is_empty());
    assert_eq!(open.after_enforcement(&restored, [].iter(), at("01T23:59")), None);
    for (cluster, claimed, time) in
        [(&restored, 2, "01T00:01"), (&new, 0, "01T00:01"), (&restored, 0, "02T00:00")]
    {
        let receipt = open.after_enforcement(cluster, users[..claimed].iter(), at(time)).unwrap();
        assert!(!receipt.is_unfinished() && receipt.unclaimed_users().next().is_none());
    }
}

#[test]
fn archived_credentials_and_placeholders_stay_in_their_namespace() {
    let user = |namespace: &str, username: &str| -> MqttUser {
        yaml(&format!(
            "{{metadata: {{name: x, namespace: {namespace}}}, \
              spec: {{username: {username}, clusterRef: {{name: fleet, namespace: iot}}}}}}"
        ))
    };
    let namesakes = [user("iot", "paint.x"), user("paint", "x")];
    let secret = SecretData::from([("password".into(), vec![1])]);
    let restored = validated("{version: 0.1.0, foundedFrom: Backup}");
    for (own, other) in [(&namesakes[0], &namesakes[1]), (&namesakes[1], &namesakes[0])] {
        let archived = [(own, secret.clone())].into_iter();
        let identities = Identities::collect(String::new(), "", secret.clone(), archived);
        assert_eq!(identities.secret_of(own, None).as_ref(), Some(&secret));
        assert_eq!(identities.secret_of(other, None), None);
        let open =
            IdentityImport { source: None, archive: "x".into(), identities, restored_at: None };
        let open = open.after_enforcement(&restored, [other].into_iter(), at("01T00:00")).unwrap();
        assert_eq!(open.is_username_reserved(other), other.team().is_some());
        let [stand_in] =
            &super::placeholder_users(&restored, open.unclaimed_users(), [other].into_iter())[..]
        else {
            panic!()
        };
        assert_eq!((stand_in.team(), stand_in.username()), (own.team(), own.username()));
    }
}

#[test]
fn retained_volumes_and_bootstrapped_clusters_are_never_overwritten_by_a_restore() {
    let from: FoundedFrom = yaml("backup: {name: nightly}");
    let (new, founded) = (yaml("{}"), yaml("founded: true"));
    assert!(matches!(next_step(&from, &new, None, false), Step::Fetch(_)));
    assert_eq!(next_step(&from, &new, None, true), Step::Nothing);
    assert_eq!(next_step(&from, &founded, None, false), Step::Nothing);
    let other = IdentityImport {
        source: None,
        archive: "a".into(),
        identities: Identities::default(),
        restored_at: None,
    };
    assert!(matches!(next_step(&from, &new, Some(&other), false), Step::Fetch(_)));
    assert_eq!(next_step(&FoundedFrom::New, &new, Some(&other), false), Step::Discard);
}

#[test]
fn an_invalid_founded_from_field_parses_and_is_rejected() {
    for wrong in ["3", "Old", "{backup: 3}"] {
        let from = cluster(&format!("{{version: 0.1.0, foundedFrom: {wrong}}}")).spec.founded_from;
        assert!(matches!(next_step(&from, &yaml("{}"), None, false), Step::Refuse(_)), "{wrong}");
    }
}

#[test]
fn a_job_that_does_not_start_or_is_killed_says_why() {
    let job = yaml("metadata: {name: j, creationTimestamp: '2026-03-01T00:00:00Z'}");
    let of = |pod: &str, time| progress::<()>(&job, Some(&yaml(pod)), at(time));
    let pending =
        "status: {conditions: [{type: PodScheduled, status: 'False', message: no claim}]}";
    assert_eq!(of(pending, "01T00:00:05"), Progress::Running);
    assert!(
        matches!(of(pending, "01T00:01"), Progress::Stuck(f) if f.message.contains("no claim"))
    );
    let killed =
        "status: {containerStatuses: [{name: backup, state: {terminated: {reason: OOM}}}]}";
    assert!(matches!(of(killed, "01T00:01"), Progress::Ended(Err(f)) if f.message.contains("OOM")));
}

#[test]
fn the_amount_to_verify_comes_from_an_annotation() {
    let verified = |amount: &str| {
        let mut backup = backup("");
        backup.metadata.annotations =
            Some(yaml(&format!("mqtt.dunlin.io/verify-bytes: '{amount}'")));
        super::pack_retention::PackSettings::of(&backup).map(|it| it.verified_bytes).ok()
    };
    assert_eq!(["1Gi", "0", "all"].map(verified), [Some(1 << 30), Some(0), None]);
}

#[test]
fn a_job_gets_the_clusters_proxy_and_its_labels_and_annotations_below_the_operators_own() {
    let pod = "{spec: {containers: [{name: broker, env: [{name: https_proxy}, {name: OTHER}]}]}}";
    let jobs = "{labels: {sidecar.istio.io/inject: 'false', app.kubernetes.io/name: other}, \
        annotations: {linkerd.io/inject: disabled}}";
    let job = build(&JobRequest {
        cluster: &validated(&format!("{{version: 0.1.0, jobs: {jobs}, podTemplate: {pod}}}")),
        owner: yaml("{apiVersion: v1, kind: MqttBackup, name: daily, uid: u}"),
        name: "daily-1".into(),
        kind: JobKind::Fetch,
        spec: &backup("").spec,
        image: "operator",
        instructions: String::new(),
    });
    let container = job.spec.clone().unwrap().template.spec.unwrap().containers.remove(0);
    assert!(container.env.unwrap().iter().map(|it| &it.name).eq(["DUNLIN_ORDER", "https_proxy"]));
    for metadata in [job.metadata, job.spec.unwrap().template.metadata.unwrap()] {
        let (labels, annotations) = (metadata.labels.unwrap(), metadata.annotations.unwrap());
        assert_eq!(labels["sidecar.istio.io/inject"], "false");
        assert_eq!(labels["app.kubernetes.io/name"], "mqtt-backup");
        assert_eq!(annotations["linkerd.io/inject"], "disabled");
    }
}
