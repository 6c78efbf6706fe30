//! Sinks, bridges and rules as declared kinds.

use broker_admin_api::QueueStatus;
use broker_config::{BridgeSpec, Secret, SinkSpec};

use super::*;
use crate::integrations::plan::RuleDefinition;

impl DeclaredKind for SinkRecord {
    const ID: (IntegrationKind, Subject) = (IntegrationKind::Sink, Subject::Sink);

    fn records(file: &File) -> Records {
        let record = |mut spec: SinkSpec| {
            spec.secrets_mut().into_iter().for_each(redact);
            Opaque::of(&Self(spec))
        };
        file.sinks.iter().cloned().map(record).collect()
    }

    fn apply(plan: &mut Plan, key: Key, record: &Opaque, file: &File) {
        let table = file.sinks.iter().find(|it| it.name == key.name).cloned();
        let spec = record.read().map(|Self(spec)| Arc::new(table.unwrap_or(spec)));
        plan.add(key, record, spec.map(Definition::Sink));
    }
}

impl DeclaredKind for BridgeRecord {
    const ID: (IntegrationKind, Subject) = (IntegrationKind::Bridge, Subject::Bridge);

    fn records(file: &File) -> Records {
        let record = |mut spec: BridgeSpec| {
            spec.secrets_mut().into_iter().for_each(redact);
            Opaque::of(&Self(spec))
        };
        file.bridges.iter().cloned().map(record).collect()
    }

    fn apply(plan: &mut Plan, key: Key, record: &Opaque, file: &File) {
        let table = file.bridges.iter().find(|it| it.name == key.name).cloned();
        let spec = record.read().map(|Self(spec)| Arc::new(table.unwrap_or(spec)));
        plan.add(key, record, spec.map(Definition::Bridge));
    }
}

impl DeclaredKind for RuleRecord {
    const ID: (IntegrationKind, Subject) = (IntegrationKind::Rule, Subject::Rule);

    fn records(file: &File) -> Records {
        file.rules.iter().map(|spec| Opaque::of(&Self(spec.clone()))).collect()
    }

    fn apply(plan: &mut Plan, key: Key, record: &Opaque, _: &File) {
        let rule = record.read().map(|Self(spec)| RuleDefinition::new(spec, &plan.integrations));
        plan.add(key, record, rule.map(Arc::new).map(Definition::Rule));
    }
}

fn redact(secret: &mut Secret) {
    if let Secret::Text(text) = secret {
        *text = "redacted".to_owned();
    }
}

/// The problem of an object that has failed, is disconnected, or has a full queue.
pub(super) fn failure<K: DeclaredKind>(status: &Status) -> Option<Problem> {
    let is_full = status.queue.is_some_and(is_full);
    let (what, next_step) = match (status.state, status.connected) {
        (IntegrationState::Failed, _) => ("cannot run", "Correct its definition or its secrets."),
        (_, Some(false)) if status.kind == IntegrationKind::Rule => {
            ("is waiting for a target", "Repair the sink or bridge that it writes to.")
        }
        (_, Some(false)) => (
            "is not connected",
            "Check that its target is running, and verify the address and credentials.",
        ),
        _ if is_full => ("cannot keep up", "Make its target faster, or enlarge its queue."),
        _ => return None,
    };
    let queue = status.queue.filter(|queue| queue.messages > 0).map(|queue| match is_full {
        true => "Its queue is full, so messages are lost.".to_owned(),
        false => format!("Queued messages: {}.", queue.messages),
    });
    let detail =
        Vec::from_iter(status.problem.as_deref().map(as_sentence).into_iter().chain(queue));
    let severity = if is_full { Critical } else { Warning };
    Some(K::problem(severity, status, [what, &detail.join(" "), next_step]))
}

/// Whether a rule only waits for a sink or bridge that has its own failure, and loses nothing yet.
pub(super) fn is_blocked_by_target(rule: &Status, all: &[Status]) -> bool {
    let mut failed =
        all.iter().filter(|it| it.kind != IntegrationKind::Rule && it.connected == Some(false));
    let Some(why) = rule.problem.as_ref().filter(|_| rule.kind == IntegrationKind::Rule) else {
        return false;
    };
    !rule.queue.is_some_and(is_full)
        && failed.any(|it| why.starts_with(&format!("{} {}:", it.kind.as_str(), it.name)))
}

/// A queue limited by bytes starts dropping slightly below its limit.
fn is_full(queue: QueueStatus) -> bool {
    let is_near = |used: u64, max: u64| max > 0 && used >= max - max / 20;
    queue.dropped > 0
        && (is_near(queue.messages, queue.messages_max) || is_near(queue.bytes, queue.bytes_max))
}
