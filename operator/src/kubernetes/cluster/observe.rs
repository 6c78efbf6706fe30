//! Collects the status of each broker and its pod. IO.

use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::names::{REPLICAS_MAX, VERSION_ANNOTATION};
use operator_core::rollout::{Instance, Observed, PULL_FAILURES, Readiness};

use super::super::scope::{ClusterKey, Scope};
use super::admin_client_registry::{PreparedCluster, endpoint};

/// The label that identifies a pod's StatefulSet revision.
const REVISION_LABEL: &str = "controller-revision-hash";
/// The kubelet's reasons for a container that has its image and doesn't start.
const FAILURES: [&str; 3] = [CRASH_LOOP, "CreateContainerConfigError", "CreateContainerError"];
const CRASH_LOOP: &str = "CrashLoopBackOff";
/// The start of the line with which a broker exits.
const FATAL: &str = "mqtt-broker: ";

/// Every broker that runs or should run, by ordinal.
pub(super) async fn observe(
    scope: &Scope,
    key: &ClusterKey,
    prepared: &PreparedCluster,
) -> Vec<Observed> {
    let cluster = &prepared.cluster;
    let pod = |ordinal: u16| {
        let name = cluster.names.broker(ordinal);
        scope.caches.pods.get(&ObjectRef::<Pod>::new(&name).within(&key.namespace))
    };
    let ordinals =
        (0..REPLICAS_MAX).filter(|ordinal| *ordinal < cluster.replicas || pod(*ordinal).is_some());
    let requests = ordinals.map(|ordinal| {
        let instance = pod(ordinal).map(|pod| instance(&pod));
        async move {
            let name = cluster.names.broker(ordinal);
            let status = match endpoint(scope, cluster, ordinal) {
                None if instance.is_none() => Err("its pod does not exist".to_owned()),
                None => Err("its pod has no address yet".to_owned()),
                Some(endpoint) => {
                    prepared.admin.status(&endpoint).await.map_err(|error| error.with_causes())
                }
            };
            Observed { name, instance, status }
        }
    });
    join_all(requests).await
}

/// The desired pod template revision; `None` while the StatefulSet lags behind its spec.
pub(super) fn wanted_template(scope: &Scope, cluster: &ValidatedCluster) -> Option<String> {
    let at = ObjectRef::new(&cluster.names.stateful_set()).within(&cluster.namespace);
    let stateful_set = scope.caches.stateful_sets.get(&at)?;
    let status = stateful_set.status.as_ref()?;
    let is_current = status.observed_generation >= stateful_set.metadata.generation;
    status.update_revision.clone().filter(|_| is_current)
}

fn instance(pod: &Pod) -> Instance {
    let status = pod.status.as_ref();
    let conditions = status.and_then(|status| status.conditions.as_ref());
    let ready = conditions.into_iter().flatten().find(|condition| condition.type_ == "Ready");
    let created = pod.metadata.creation_timestamp.as_ref().map_or(Timestamp::UNIX_EPOCH, |t| t.0);
    let since =
        ready.and_then(|ready| ready.last_transition_time.as_ref()).map_or(created, |t| t.0);
    Instance {
        version: pod.annotations().get(VERSION_ANNOTATION).cloned().unwrap_or_default(),
        template: pod.labels().get(REVISION_LABEL).cloned().unwrap_or_default(),
        readiness: if ready.is_some_and(|ready| ready.status == "True") {
            Readiness::Ready(since)
        } else {
            Readiness::Unready(since)
        },
        is_terminating: pod.metadata.deletion_timestamp.is_some(),
        failure: start_failure(pod),
    }
}

/// Why a pod cannot start, if Kubernetes reports a reason.
pub(crate) fn start_failure(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let containers: &[ContainerStatus] = status.container_statuses.as_deref().unwrap_or_default();
    let waiting = containers.iter().find_map(|container| {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let reason = waiting.reason.as_deref()?;
        let is_failure = FAILURES.contains(&reason) || PULL_FAILURES.contains(&reason);
        let last = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
        let error =
            last.filter(|_| reason == CRASH_LOOP).map(|last| describe_exit(container, last));
        is_failure.then(|| match error.as_ref().or(waiting.message.as_ref()) {
            Some(message) => format!("{reason}: {message}"),
            None => reason.to_owned(),
        })
    });
    let unscheduled = || {
        let conditions = status.conditions.as_ref()?;
        let scheduled = conditions.iter().find(|condition| condition.type_ == "PodScheduled")?;
        (scheduled.status == "False").then(|| {
            let message = scheduled.message.as_deref().unwrap_or_default();
            format!("{}: {message}", scheduled.reason.as_deref().unwrap_or("Unschedulable"))
        })
    };
    waiting.or_else(|| containers.iter().find_map(crash_reason)).or_else(unscheduled)
}

/// The kubelet shows a crashing container as terminated for much of its back-off.
fn crash_reason(container: &ContainerStatus) -> Option<String> {
    let ended = container.state.as_ref()?.terminated.as_ref()?;
    (container.restart_count > 1 && ended.exit_code != 0)
        .then(|| format!("{CRASH_LOOP}: {}", describe_exit(container, ended)))
}

/// Describes an exit, with the broker's error if the termination message has one.
fn describe_exit(container: &ContainerStatus, ended: &ContainerStateTerminated) -> String {
    let exit = format!("{} exited with code {}", container.name, ended.exit_code);
    let log = ended.message.as_deref().unwrap_or_default();
    let error = log
        .lines()
        .skip_while(|line| !line.starts_with(FATAL))
        .take_while(|line| !line.starts_with('{'));
    let error = Vec::from_iter(error.map(str::trim)).join(" ").replace(char::is_control, " ");
    match error.strip_prefix(FATAL) {
        Some(error) => format!("{exit}: {error:.1000}"),
        None if ended.reason.as_deref() == Some("OOMKilled") => {
            format!("{exit}: out of memory; raise resources.limits.memory")
        }
        None => exit,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_crash_is_reported_with_the_brokers_last_error_and_without_its_log() {
        let log = "{\"message\":\"starting\"}\nmqtt-broker: cannot open the log:\n  bad sector\n";
        let ended = json!({"terminated": {"exitCode": 1, "message": log}});
        let waiting = json!({"waiting": {"reason": CRASH_LOOP, "message": "back-off 20s"}});
        for (state, last) in [(&waiting, &ended), (&ended, &json!({}))] {
            let container = json!({"name": "broker", "image": "", "imageID": "", "ready": false,
                "restartCount": 2, "state": state, "lastState": last});
            let pod = serde_json::from_value(json!({"status": {"containerStatuses": [container]}}));
            let expected =
                "CrashLoopBackOff: broker exited with code 1: cannot open the log: bad sector";
            assert_eq!(start_failure(&pod.unwrap()).unwrap(), expected);
        }
    }
}
