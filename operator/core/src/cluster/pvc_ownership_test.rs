//! Tests of volume ownership.

use jiff::Timestamp;

use super::ca_retention::{CaSecrets, ca_owners, pending_annotations};
use super::names::ClusterNames;
use super::pvc_ownership::*;
use super::workload_faults::{missing_pod_fault, volume_fault};
use crate::cluster::fixture::validated;
use crate::membership::{Step, WaitReason};
use crate::rollout::{HaltReason, Instance, NextStep, Observed, Readiness};

const OLD: &str = "01AAA";
const NEW: &str = "01BBB";

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

fn claim(ordinal: u16, cluster_id: Option<&str>) -> Claim {
    Claim {
        ordinal,
        name: format!("data-fleet-{ordinal}"),
        uid: format!("uid-{ordinal}"),
        cluster_id: cluster_id.map(str::to_owned),
        authority: cluster_id.map(|id| format!("root of {id}")),
        next_authority: None,
        enrolment_ca: None,
        created: at(100),
        size: "10Gi".into(),
        class_name: None,
        is_bound: true,
        is_terminating: false,
        is_owned: false,
    }
}

fn broker(ordinal: u16, failure: Option<&str>) -> Observed {
    Observed {
        name: format!("fleet-{ordinal}"),
        instance: Some(Instance {
            version: "0.1.0".into(),
            template: "t".into(),
            readiness: Readiness::Unready(at(0)),
            is_terminating: false,
            failure: failure.map(str::to_owned),
        }),
        status: Err("no answer".into()),
    }
}

#[test]
fn a_claim_requires_the_cas_only_once_it_owns_their_secret() {
    let cluster = validated("{version: 0.1.0}");
    let (id, root) = (Some(cluster.cluster_id.as_str()), Some("root"));
    let secrets = CaSecrets { root, owners: &[], owns_enrolment_ca: true };
    assert!(ca_owners(&cluster, &[claim(0, None), claim(1, Some(OLD))]).is_empty());
    let first = [(CLUSTER_ID_ANNOTATION, id), (NEXT_AUTHORITY_ANNOTATION, root)];
    assert_eq!(pending_annotations(&cluster, &claim(0, None), secrets), first.into());

    let announced = Claim { authority: None, next_authority: Some("root".into()), ..claim(0, id) };
    assert!(pending_annotations(&cluster, &announced, secrets).is_empty());
    let owners = ca_owners(&cluster, std::slice::from_ref(&announced));
    let owned = CaSecrets { owners: &owners, ..secrets };
    let last = [
        (AUTHORITY_ANNOTATION, root),
        (NEXT_AUTHORITY_ANNOTATION, None),
        (ENROLMENT_CA_ANNOTATION, Some("true")),
    ];
    assert_eq!(pending_annotations(&cluster, &announced, owned), last.into());
    let alone = CaSecrets { owns_enrolment_ca: false, ..owned };
    assert!(
        !pending_annotations(&cluster, &announced, alone).contains_key(ENROLMENT_CA_ANNOTATION)
    );
}

#[test]
fn a_brokers_claim_owns_the_ca_secret_until_the_delete_policy_reaches_it() {
    let cluster = validated("{version: 0.1.0, storage: {whenDeleted: Delete}}");
    let id = Some(cluster.cluster_id.as_str());
    let claims = [claim(0, id), Claim { is_owned: true, ..claim(1, id) }, claim(3, id)];
    assert_eq!(ca_owners(&cluster, &claims), [claims[0].owner_reference()]);
}

#[test]
fn a_new_cluster_adopts_the_newest_cluster_id_on_its_own_brokers_volumes() {
    let claims = [claim(0, Some(NEW)), claim(1, Some(OLD)), claim(2, None)];
    assert_eq!(adoptable_id(&claims, 3), Some(NEW));
    assert_eq!(adoptable_id(&claims[1..], 3), Some(OLD));
    assert_eq!(adoptable_id(&claims[2..], 3), None, "nobody knows whose it is");
    assert_eq!(adoptable_id(&[claim(3, Some(OLD))], 3), None, "of a broker that is not wanted");
    let owned = Claim { is_owned: true, ..claim(0, Some(OLD)) };
    assert_eq!(adoptable_id(&[owned], 3), None, "it goes with the cluster before");
}

#[test]
fn every_broker_with_a_volume_of_the_cluster_is_started_with_it() {
    let claims = [claim(0, Some(NEW)), claim(2, Some(NEW)), claim(4, Some(OLD))];
    assert_eq!(min_replicas(&claims, NEW), 3);
    assert_eq!(min_replicas(&[], NEW), 0);
}

#[test]
fn only_a_ca_that_is_recorded_on_a_volume_is_adopted() {
    let claims = [claim(0, Some(OLD)), claim(1, None)];
    assert!(any_claim_has_ca(&claims, "root of 01AAA"));
    assert!(!any_claim_has_ca(&claims, "root of somebody"));
    assert!(!any_claim_has_ca(&[], "root of 01AAA"));
}

#[test]
fn a_volume_belongs_to_the_cluster_if_annotated_or_created_for_its_stateful_set() {
    let names = ClusterNames::new("fleet");
    let known =
        |set_created| VolumeOwnership { cluster_id: NEW, set_created, brokers: &[], names: &names };
    assert!(known(None).is_own(&claim(0, Some(NEW))));
    assert!(!known(Some(at(100))).is_own(&claim(0, Some(OLD))));
    assert!(known(Some(at(100))).is_own(&claim(0, None)));
    assert!(!known(Some(at(101))).is_own(&claim(0, None)), "it was there before");
    assert!(!known(None).is_own(&claim(0, None)));
}

#[test]
fn volumes_of_an_earlier_cluster_are_reported_with_a_fix_command_and_no_other_version() {
    let names = ClusterNames::new("fleet");
    let brokers = [broker(0, None), broker(1, Some("CrashLoopBackOff")), broker(2, Some("x"))];
    let known = VolumeOwnership {
        cluster_id: NEW,
        set_created: Some(at(200)),
        brokers: &brokers,
        names: &names,
    };
    let claims = [claim(0, None), claim(1, None), claim(2, Some(OLD)), claim(3, Some(OLD))];
    let obstacles = known.blocking_volumes(&claims, "iot").unwrap();
    assert_eq!(obstacles.brokers, ["fleet-1", "fleet-2"], "0 may still start, 3 is not wanted");
    for part in [
        "data-fleet-1, data-fleet-2 (cluster 01AAA)",
        "kubectl -n iot delete pvc data-fleet-1 data-fleet-2 --wait=false",
        "kubectl -n iot delete pod fleet-1 fleet-2",
    ] {
        assert!(obstacles.message.contains(part), "{}", obstacles.message);
    }
    let message = "set spec.version".to_owned();
    let reason = HaltReason::BrokerNotReady;
    let halt = NextStep::Halt { broker: "fleet-2".into(), reason, message: message.clone() };
    let NextStep::Halt { message: said, .. } = obstacles.explain_rollout(halt) else { panic!() };
    assert!(said.contains("delete pvc") && !said.contains("spec.version"), "{said}");
    let other = NextStep::Halt { broker: "fleet-0".into(), reason, message };
    assert_eq!(obstacles.explain_rollout(other.clone()), other);
    let wait = Step::Wait { reason: WaitReason::BrokerUnreachable, message: String::new() };
    assert!(matches!(obstacles.explain_membership(wait), Step::Refuse { .. }));
    assert_eq!(obstacles.explain_membership(Step::RecordFounded), Step::RecordFounded);
    assert_eq!(known.blocking_volumes(&claims[..1], "iot"), None);
}

#[test]
fn volumes_without_an_annotation_are_named_with_the_way_to_keep_their_data() {
    let names = ClusterNames::new("fleet");
    let brokers = [broker(0, None), broker(1, Some("CrashLoopBackOff"))];
    let known = VolumeOwnership {
        cluster_id: NEW,
        set_created: Some(at(200)),
        brokers: &brokers,
        names: &names,
    };
    let said = |claims: &[Claim]| known.blocking_volumes(claims, "iot").unwrap().message;
    let all = said(&[claim(0, None), claim(1, None), claim(2, Some(OLD))]);
    assert!(all.contains("logs fleet-1 --previous"), "{all}");
    assert!(all.contains("pvc data-fleet-0 data-fleet-1 mqtt.dunlin.io/cluster-id=ID"), "{all}");
    let mixed = said(&[claim(0, Some(NEW)), claim(1, None)]);
    assert!(mixed.contains("discard its own volumes (data-fleet-0)"), "{mixed}");
    assert!(!said(&[claim(1, Some(OLD))]).contains("annotate"));
}

#[test]
fn a_size_below_that_of_existing_volumes_is_only_reported() {
    let wanted = |size: &str| validated(&format!("{{version: 0.1.0, storage: {{size: {size}}}}}"));
    let claims = [claim(0, Some(NEW)), Claim { size: "20Gi".into(), ..claim(1, Some(NEW)) }];
    let said = |size| oversize_note(&claims, &wanted(size).storage);
    assert_eq!(said("10Gi").unwrap(), "volumes never shrink: data-fleet-1 has 20Gi");
    assert_eq!(said("20Gi"), None);
}

#[test]
fn only_an_unbound_claim_of_another_class_is_to_be_replaced() {
    let names = ClusterNames::new("fleet");
    let slow = Claim { class_name: Some("slow".into()), is_bound: false, ..claim(0, Some(NEW)) };
    let (named, default) = ("{version: 0.1.0, storage: {className: fast}}", "{version: 0.1.0}");
    for (case, spec, claim, failure, is_said) in [
        ("another class", named, slow.clone(), None, true),
        ("it has a volume", named, Claim { is_bound: true, ..slow.clone() }, None, false),
        ("no broker uses it", named, Claim { ordinal: 4, ..slow.clone() }, None, false),
        ("a leftover that fails", default, slow.clone(), Some("Unschedulable"), true),
        ("a leftover that may be of the default class", default, slow.clone(), None, false),
        ("made for this cluster", default, Claim { created: at(200), ..slow }, Some("x"), false),
    ] {
        let brokers = [broker(0, failure)];
        let known = VolumeOwnership {
            cluster_id: NEW,
            set_created: Some(at(200)),
            brokers: &brokers,
            names: &names,
        };
        assert_eq!(volume_fault(&validated(spec), &known, &[claim]).is_some(), is_said, "{case}");
    }
}

#[test]
fn a_pod_creation_failure_is_reported_until_that_pod_is_created() {
    let event = |type_: &str, pod: &str, second| {
        let event = serde_json::json!({"metadata": {}, "involvedObject": {}, "type": type_,
            "reason": "R", "message": format!("create Pod {pod} in"), "lastTimestamp": at(second)});
        serde_json::from_value(event).unwrap()
    };
    let mut events = vec![event("Warning", "fleet-1", 1), event("Normal", "fleet-0", 2)];
    assert!(missing_pod_fault(&["fleet-0", "fleet-1"], &events).is_some());
    events.push(event("Normal", "fleet-1", 3));
    assert_eq!(missing_pod_fault(&["fleet-1"], &events), None);
}
