//! The problems of rules, sinks, bridges, schemas and extensions. Pure.

use broker_admin_api::IntegrationKind::{Bridge, Extension, Rule, Schema, Sink};
use broker_admin_api::ProblemSeverity::{Critical, Warning};
use broker_admin_api::{IntegrationState, IntegrationStatus, Problem, ProblemSubject, QueueStatus};

use broker_problems::{cause, problem};

/// A schema's failure is a problem for so long.
const FAILURE_FRESH_SECONDS: i64 = 300;

/// Sinks and bridges come before the rules that wait for them.
pub(super) fn failures(all: &[IntegrationStatus]) -> Vec<Problem> {
    let of_kind = |kind| all.iter().filter(move |status| status.kind == kind);
    [Sink, Bridge, Rule].into_iter().flat_map(of_kind).filter_map(failure).collect()
}

fn failure(status: &IntegrationStatus) -> Option<Problem> {
    let is_full = status.queue.is_some_and(is_full);
    let (what, next_step) = match (status.state, status.connected) {
        (IntegrationState::Failed, _) => ("can't run", "Correct its definition or its secrets."),
        (_, Some(false)) if status.kind == Rule => {
            ("waits for a target", "Repair the sink or bridge that it writes to.")
        }
        (_, Some(false)) => {
            ("is not connected", "Check that its target runs, and the address and the credentials.")
        }
        _ if is_full => ("can't keep up", "Make its target faster, or enlarge its queue."),
        _ => return None,
    };
    let queue = status.queue.filter(|queue| queue.messages > 0).map(|queue| match is_full {
        true => "Its queue is full, so messages are lost.".to_owned(),
        false => format!("Messages in its queue: {}.", queue.messages),
    });
    let detail = Vec::from_iter(status.problem.as_deref().map(cause).into_iter().chain(queue));
    let (subject, name) = subject(status);
    let texts = [&format!("{name} {what}"), &detail.join(" "), next_step];
    Some(problem(if is_full { Critical } else { Warning }, subject, Some(&status.name), texts))
}

/// A queue that drops by its bytes stays a little below their limit.
fn is_full(queue: QueueStatus) -> bool {
    let is_near = |used: u64, max: u64| max > 0 && used >= max - max / 20;
    queue.dropped > 0
        && (is_near(queue.messages, queue.messages_max) || is_near(queue.bytes, queue.bytes_max))
}

pub(super) fn dead_letters(all: &[IntegrationStatus]) -> Vec<Problem> {
    let one = |status: &IntegrationStatus| {
        let letters = status.dead_letters.filter(|letters| letters.messages > 0)?.messages;
        let (subject, name) = subject(status);
        let texts = [
            &format!("{name} has dead letters"),
            &format!("Messages that it could not deliver: {letters}."),
            "Read their reasons, and remove the cause. Then replay or discard them.",
        ];
        Some(problem(Warning, subject, Some(&status.name), texts))
    };
    all.iter().filter_map(one).collect()
}

/// Schemas that a broker can't compile.
pub(super) fn broken_schemas(all: &[IntegrationStatus]) -> Vec<Problem> {
    let one = |status: &IntegrationStatus| {
        let (subject, name) = subject(status);
        let texts = [
            &format!("{name} can't be compiled"),
            &cause(status.problem.as_ref()?),
            "Correct its definition, or upgrade the brokers.",
        ];
        Some(problem(Critical, subject, Some(&status.name), texts))
    };
    all.iter().filter(|status| status.kind == Schema).filter_map(one).collect()
}

/// Extensions that a broker has paused or can't load, or whose events are lost.
pub(super) fn broken_extensions(all: &[IntegrationStatus]) -> Vec<Problem> {
    let one = |status: &IntegrationStatus| {
        let is_paused = status.extension.as_ref().is_some_and(|tally| tally.is_paused);
        let (what, next_step) = match status.state {
            IntegrationState::Failed if is_paused => (
                "is paused",
                "Read its last failure and its log. Then correct its module, or raise its limits.",
            ),
            IntegrationState::Failed => {
                ("can't be loaded", "Correct its module, settings or secrets, or undo the edit.")
            }
            _ => return failure(status),
        };
        let (subject, name) = subject(status);
        let detail = status.problem.as_deref().map(cause).unwrap_or_default();
        let texts = [&format!("{name} {what}"), &detail, next_step];
        Some(problem(Critical, subject, Some(&status.name), texts))
    };
    all.iter().filter(|status| status.kind == Extension).filter_map(one).collect()
}

/// Schemas that have just failed a message. `now` is in Unix seconds.
pub(super) fn failed_messages(all: &[IntegrationStatus], now: i64) -> Vec<Problem> {
    let one = |status: &IntegrationStatus| {
        let tally = status.schema.as_ref().filter(|_| status.problem.is_none())?;
        let newest = tally.last_failures.first();
        let last = newest.filter(|last| now - last.at_ms / 1_000 <= FAILURE_FRESH_SECONDS)?;
        let (subject, name) = subject(status);
        let detail = format!(
            "Failures since the brokers started: {}. The last came from the client {:?}. {}",
            tally.failed,
            last.client_id,
            cause(&last.reason),
        );
        let texts = [
            &format!("{name} has failures"),
            &detail,
            "Read its last failures. Then correct the devices, or add a version that fits them.",
        ];
        Some(problem(Warning, subject, Some(&status.name), texts))
    };
    all.iter().filter_map(one).collect()
}

fn subject(IntegrationStatus { kind, name, .. }: &IntegrationStatus) -> (ProblemSubject, String) {
    match kind {
        Sink => (ProblemSubject::Sink, format!("Sink {name}")),
        Bridge => (ProblemSubject::Bridge, format!("Bridge {name}")),
        Schema => (ProblemSubject::Schema, format!("Schema {name}")),
        Extension => (ProblemSubject::Extension, format!("Extension {name}")),
        _ => (ProblemSubject::Rule, format!("Rule {name}")),
    }
}
