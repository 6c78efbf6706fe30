//! Diagnoses one broker: volume, pod, process, peer links and certificates. Pure.

use broker_admin_api::{BrokerStatus, IntegrationStatus, ProblemSeverity};
use broker_problems::{BrokerProblem, HostFault, HostReport, limit_problems};
use jiff::{SignedDuration, Timestamp};

use super::objects::overdue_renewal;
use super::{Area, BrokerEvidence, Evidence, PodEvidence, Symptom};
use crate::cluster::disk_clock_conditions::describe_fault;

/// A crash is mentioned for this long.
const CRASH_REMEMBERED: SignedDuration = SignedDuration::from_hours(1);

pub(super) fn symptoms(evidence: &Evidence, broker: &BrokerEvidence) -> Vec<Symptom> {
    let mut symptoms = Vec::new();
    if let Some(pod) = &broker.pod {
        // A reachable broker reports a more precise reason itself.
        if !pod.is_ready() && broker.status().is_none() {
            symptoms.push(pod_symptom(evidence, broker, pod));
        }
        symptoms.extend(crash_symptom(evidence, broker, pod));
    }
    let silent =
        |error, advice: &str| Symptom::problem(Area::Broker, &broker.object_name(), error, advice);
    match (&broker.response, &broker.pod) {
        (Some(Ok(status)), _) => symptoms.extend(status_symptoms(evidence, broker, status)),
        (Some(Err(error)), _) if error.contains(HostReport::DATES_REJECTED) => {
            symptoms.push(silent(error, HostFault::ClockSkew.advice()));
        }
        (Some(Err(error)), None) => symptoms.push(silent(error, &logs_command(evidence, broker))),
        (Some(Err(error)), Some(pod)) if pod.is_ready() => {
            let advice = "its pod is ready: check that kubectl port-forward works for you";
            symptoms.push(silent(error, advice).into_warning());
        }
        _ => {}
    }
    symptoms
}

/// The capacity limits that any broker has reached or nearly reached, as the console reports them.
pub(super) fn reached_limits(evidence: &Evidence) -> impl Iterator<Item = Symptom> {
    let responding = Vec::from_iter(evidence.brokers.iter().filter_map(BrokerEvidence::status));
    let severities = [ProblemSeverity::Critical, ProblemSeverity::Warning];
    severities.map(|it| limit_problems(&responding, it)).into_iter().flatten().map(|it| {
        let message = format!("{}. {}", it.title, it.detail);
        let symptom =
            Symptom::problem(Area::Capacity, &evidence.object_name(), message, &it.next_step);
        if it.severity == ProblemSeverity::Critical { symptom } else { symptom.into_warning() }
    })
}

/// The dead-letter queues that are not empty. No condition reports them.
pub(super) fn dead_letters(evidence: &Evidence) -> impl Iterator<Item = Symptom> {
    let statuses = evidence.brokers.iter().filter_map(BrokerEvidence::status);
    let all = IntegrationStatus::merge(statuses.flat_map(|status| &status.integrations));
    all.into_iter().filter_map(|it| {
        let letters = it.dead_letters.filter(|letters| letters.messages > 0)?.messages;
        let object = format!("{}/{}", it.kind.as_str(), it.name);
        let advice = format!("{} dead-letters list {object}", evidence.command);
        let message = format!("it has dead letters: {letters}");
        Some(
            Symptom::problem(Area::Integration, &format!("mqtt{object}"), message, &advice)
                .into_warning(),
        )
    })
}

fn logs_command(evidence: &Evidence, broker: &BrokerEvidence) -> String {
    format!("{} logs {}", evidence.command, broker.name)
}

fn pod_symptom(evidence: &Evidence, broker: &BrokerEvidence, seen: &PodEvidence) -> Symptom {
    let metadata = &evidence.cluster.metadata;
    let namespace = metadata.namespace.as_deref().unwrap_or_default();
    let describe =
        |kind: &str, name: &str| format!("kubectl -n {namespace} describe {kind} {name}");
    let symptom = |area, fact: &str, cause: &Option<String>, advice: String| {
        let message = cause.as_ref().map_or(fact.to_owned(), |cause| format!("{fact}: {cause}"));
        Symptom::problem(area, &broker.object_name(), message, &advice)
    };
    let Some(pod) = &seen.pod else {
        let advice = describe("statefulset", metadata.name.as_deref().unwrap_or_default());
        return symptom(Area::Pod, "its pod does not exist", &seen.failure, advice);
    };
    if let Some((claim, event)) = &seen.unbound_claim {
        // Many claims are bound only once their pod has a node.
        let cause = event.clone().or_else(|| seen.failure.clone());
        return symptom(Area::Volume, "its volume is not bound", &cause, describe("pvc", claim));
    }
    let advice = describe("pod", &broker.name);
    match &seen.failure {
        _ if pod.metadata.deletion_timestamp.is_some() => {
            symptom(Area::Pod, "its pod is terminating", &None, advice)
        }
        Some(failure) if failure.starts_with("CrashLoopBackOff") => {
            let advice = format!("{} --previous", logs_command(evidence, broker));
            symptom(Area::Pod, "it keeps crashing", &seen.failure, advice)
        }
        Some(_) => symptom(Area::Pod, "its pod does not start", &seen.failure, advice),
        None => symptom(Area::Readiness, "its pod is not ready", &None, advice),
    }
}

fn crash_symptom(
    evidence: &Evidence,
    broker: &BrokerEvidence,
    seen: &PodEvidence,
) -> Option<Symptom> {
    let containers = seen.pod.as_ref()?.status.as_ref()?.container_statuses.as_ref()?;
    containers.iter().find_map(|container| {
        let end = container.last_state.as_ref()?.terminated.as_ref()?;
        let (at, reason) = (end.finished_at.as_ref()?.0, end.reason.as_deref()?);
        let message = format!("container {} terminated at {at}: {reason}", container.name);
        let advice = match reason {
            "OOMKilled" => "raise spec.resources.limits.memory".to_owned(),
            _ => format!("{} --previous", logs_command(evidence, broker)),
        };
        (evidence.now.duration_since(at) < CRASH_REMEMBERED).then(|| {
            Symptom::problem(Area::Pod, &broker.object_name(), message, &advice).into_warning()
        })
    })
}

fn status_symptoms(
    evidence: &Evidence,
    broker: &BrokerEvidence,
    status: &BrokerStatus,
) -> Vec<Symptom> {
    let object = broker.object_name();
    let responding = Vec::from_iter(evidence.brokers.iter().filter_map(BrokerEvidence::status));
    let symptom = |problem| match problem {
        BrokerProblem::ManuallyDrained => {
            let message = "it was drained manually: it accepts no clients and blocks rollouts";
            let advice = format!("{} drain {} --undo", evidence.command, broker.name);
            Some(Symptom::problem(Area::Broker, &object, message, &advice))
        }
        BrokerProblem::NotReady => {
            let message = format!("it accepts no clients: {}", status.ready_message);
            Some(Symptom::problem(
                Area::Readiness,
                &object,
                message,
                &logs_command(evidence, broker),
            ))
        }
        BrokerProblem::Link(peer, error) => {
            let message = format!("it has no link to {peer}: {}", error?);
            let advice = "check the network between the brokers";
            Some(Symptom::problem(Area::Broker, &object, message, advice))
        }
    };
    let problems = BrokerProblem::of(status, &responding);
    let mut symptoms = Vec::from_iter(problems.into_iter().filter_map(symptom));
    symptoms.extend(HostReport::of(status).iter().map(|report| {
        let message = format!("{:?}: {}", report.fault, describe_fault(report));
        let symptom = Symptom::problem(Area::Host, &object, message, report.fault.advice());
        if report.fault == HostFault::Repaired { symptom.into_warning() } else { symptom }
    }));
    let served = [&status.certificates.server, &status.certificates.peer];
    let end = served.into_iter().flatten().map(|served| served.not_after).min();
    let end = end.and_then(|end| Timestamp::from_second(end).ok());
    let lifetime = &evidence.cluster.spec.tls.leaf_lifetime;
    symptoms.extend(end.and_then(|end| overdue_renewal(&object, end, lifetime, evidence.now)));
    symptoms
}
