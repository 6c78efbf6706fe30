//! Derives symptoms from a cluster's status conditions. Pure.

use operator_api::Condition;
use operator_api::cluster::FoundedFrom;

use super::{Area, Evidence, Symptom};
use crate::backup;
use crate::cluster::BROKER_CANNOT_START;
use crate::cluster::disk_clock_conditions::{
    CLOCKS_IN_SYNC, DATA_INTACT, DISK_SPACE_AVAILABLE, DISKS_RESPONSIVE,
};
use crate::cluster::load_balancers::LOAD_BALANCER_READY;
use crate::cluster::routes::ROUTES_ACCEPTED;
use crate::cluster::workload_faults::{POD_NOT_CREATED, STORAGE_CLASS_DIFFERS, VOLUME_DELETED};

pub(super) const UNSEEN: &str = "the operator has not processed the latest edit";
pub(super) const CHECK_OPERATOR: &str =
    "if this persists, check that the operator is running and watches this namespace";
/// A rollout may wait for days for these reasons, while nothing is broken.
const PLANNED_WAITS: [&str; 3] = ["Paused", "WindowClosed", "OtherClustersFirst"];

pub(super) fn symptoms(evidence: &Evidence) -> Vec<Symptom> {
    let object = evidence.object_name();
    if let Some(stopped) = &evidence.stopped_message {
        return vec![Symptom::problem(Area::Operator, &object, stopped, "start the operator")];
    }
    let conditions = evidence.conditions();
    let ready = conditions.iter().find(|condition| condition.type_ == "Ready");
    let mut symptoms = Vec::from_iter(absent_operator(evidence));
    if ready.is_none_or(|ready| ready.observed_generation < evidence.cluster.metadata.generation) {
        symptoms.push(Symptom::problem(Area::Operator, &object, UNSEEN, CHECK_OPERATOR));
    }
    // The plugin may be older than the operator.
    let unreadable = crate::lenient_decode::unreadable(&evidence.cluster.metadata);
    if let Some(message) = unreadable.filter(|_| ready.is_none_or(|it| it.reason != "Unreadable")) {
        let advice = "use the plugin of the operator's version";
        symptoms.push(Symptom::problem(Area::Spec, &object, message, advice).into_warning());
    }
    symptoms.extend(evidence.manifest_errors.iter().map(|refusal| {
        Symptom::problem(Area::Spec, "manifests", refusal, "correct the file").into_warning()
    }));
    if let Some((left, all)) =
        evidence.unreported_voter_loss().filter(|(left, all)| *left <= all / 2)
    {
        let message = format!("it has no quorum: {left} of {all} voters are reachable");
        symptoms.push(Symptom::problem(
            Area::Quorum,
            &object,
            message,
            &format!("bring the other brokers back, or else run `{} recover`", evidence.command),
        ));
    }
    let unready = ready.filter(|ready| ready.status != "True");
    let mut is_explained = false;
    for condition in conditions {
        let Some((area, is_problem)) = classify_condition(condition) else { continue };
        let explains = unready
            .is_some_and(|ready| [&condition.reason, &condition.type_].contains(&&ready.reason));
        is_explained |= explains;
        let symptom = condition_symptom(area, &object, condition);
        // Two conditions report lost data. Only the one that sorts before pending repairs is shown.
        symptoms.retain(|known| known.area != Area::Quorum || known.message != symptom.message);
        let is_problem = is_problem || explains && !PLANNED_WAITS.contains(&&*condition.reason);
        symptoms.push(if is_problem { symptom } else { symptom.into_warning() });
    }
    if let Some(ready) = unready.filter(|_| !is_explained) {
        let area = match &*ready.reason {
            "BrokersNotServing" | "BrokerNotSettled" => Area::Readiness,
            // The pods' symptoms report the same, with better advice.
            BROKER_CANNOT_START | POD_NOT_CREATED
                if evidence.brokers.iter().any(|it| it.pod.is_some()) =>
            {
                Area::Readiness
            }
            BROKER_CANNOT_START | POD_NOT_CREATED => Area::Pod,
            VOLUME_DELETED | STORAGE_CLASS_DIFFERS => Area::Volume,
            _ => Area::Spec,
        };
        symptoms.push(condition_symptom(area, &object, ready));
    }
    symptoms
}

fn absent_operator(evidence: &Evidence) -> Option<Symptom> {
    let namespace = evidence.operator_namespace().filter(|_| evidence.lacks_operator)?;
    let message = "no operator is running: edits have no effect, nothing is renewed or repaired, \
        and the conditions may be out of date";
    let advice = format!("kubectl -n {namespace} get deployments,pods");
    Some(Symptom::problem(Area::Operator, &evidence.object_name(), message, &advice))
}

/// A cluster that waits for its backup has no leader by design. Its empty brokers would advise a
/// bootstrap, which rules the restore out.
pub(super) fn keep_restore_symptoms(evidence: &Evidence, symptoms: &mut Vec<Symptom>) {
    let Some(awaited) = symptoms.iter_mut().find(|one| one.message.starts_with("BackupAwaited:"))
    else {
        return;
    };
    if evidence.cluster.spec.founded_from == FoundedFrom::Backup {
        let name = evidence.cluster.metadata.name.as_deref().unwrap_or_default();
        awaited.advice = format!("{} restore {name} -f FILE", evidence.command);
    }
    symptoms.retain(|one| {
        !matches!(one.area, Area::Quorum | Area::Readiness)
            && !one.message.starts_with("NoBrokerServes:")
    });
}

/// The area of a condition that deserves attention, and whether it is a problem by itself.
fn classify_condition(condition: &Condition) -> Option<(Area, bool)> {
    Some(match (&*condition.type_, &*condition.status, &*condition.reason) {
        ("Available", _, crate::cluster::FENCED | crate::cluster::HIBERNATED) => (Area::Spec, true),
        (_, _, crate::cluster::HIBERNATED) => return None,
        ("CertificatesValid", "False", _) => (Area::Certificate, true),
        // These two repeat `QuorumHealthy` and `Available`.
        ("MembersAligned", _, "NoLeader") | ("PolicyInSync", _, "NoBrokerServes") => return None,
        ("MembersAligned", "False", "ClusterIDMismatch" | "QuorumLost") => (Area::Volume, true),
        ("MembersAligned", "False", _) => (Area::Membership, true),
        ("QuorumHealthy", "False", _) | (_, _, "MajorityAnswers") => (Area::Quorum, true),
        ("Reverted", "True", _) | (_, _, "NoWayBack") => (Area::Rollout, true),
        ("Upgrading" | "Paused", "True", _) => (Area::Rollout, false),
        ("Available", "False", _) => (Area::Readiness, true),
        ("PolicyInSync", "False", _) => (Area::Policy, true),
        ("SourcesAnswer" | "RevocationCurrent", "False", _) => (Area::Source, false),
        (DISKS_RESPONSIVE | DISK_SPACE_AVAILABLE | DATA_INTACT | CLOCKS_IN_SYNC, "False", _) => {
            (Area::Host, true)
        }
        (DATA_INTACT, _, "Repaired") => (Area::Host, false),
        ("LinksStable", "False", _) => (Area::Membership, true),
        ("CertificatesRenewed", "False", _) => (Area::Certificate, false),
        (ROUTES_ACCEPTED | LOAD_BALANCER_READY, "False", _) => (Area::Spec, false),
        ("QueuesFit", "False", _) => (Area::Capacity, false),
        _ => return None,
    })
}

pub(super) fn condition_symptom(area: Area, object: &str, condition: &Condition) -> Symptom {
    let Condition { type_, reason, message, .. } = condition;
    // A restore uses the backup reasons. Users and ACLs also use `UnknownCluster`.
    let is_of_restore = area == Area::Spec
        && reason != "Unreadable"
        && type_ != ROUTES_ACCEPTED
        && serde_json::from_value::<backup::Reason>(reason.as_str().into()).is_ok();
    let advice = match area == Area::Backup || is_of_restore {
        true => format!("see {reason} under Conditions in docs/reference/backups.md"),
        false => format!("see {type_}: {reason} in the runbook (docs/reference/runbook.md)"),
    };
    Symptom::problem(area, object, format!("{reason}: {message}"), &advice)
}
