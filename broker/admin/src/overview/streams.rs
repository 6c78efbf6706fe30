//! The problems of streams and their groups. Pure.

use broker_admin_api::ProblemSeverity::{Critical, Warning};
use broker_admin_api::{
    IntegrationKind, IntegrationStatus, Problem, ProblemSubject, StreamGroupStatus, StreamStatus,
};

use broker_problems::{cause, problem};

/// Streams that take no messages.
pub(super) fn failures(all: &[IntegrationStatus]) -> Vec<Problem> {
    let one = |status: &IntegrationStatus| {
        let (what, detail, next_step) = match (&status.problem, &status.stream) {
            (Some(why), _) => {
                ("is not in force", cause(why), "Remove the cause, or undo the edit.")
            }
            (None, Some(StreamStatus { refusing: true, refused, .. })) => (
                "is full",
                format!("It refuses the publishers of its topics. Refused messages: {refused}."),
                "Give it more bytes or a shorter age, or let it drop the oldest messages.",
            ),
            _ => return None,
        };
        let texts = [&format!("Stream {} {what}", status.name), &detail, next_step];
        Some(problem(Critical, ProblemSubject::Stream, Some(&status.name), texts))
    };
    all.iter().filter(|status| status.kind == IntegrationKind::Stream).filter_map(one).collect()
}

/// One problem for each stream whose retention is about to overtake a group. `now` is in Unix seconds.
pub(super) fn late_groups(all: &[IntegrationStatus], now: i64) -> Vec<Problem> {
    let one = |status: &IntegrationStatus| {
        let stream = status.stream.as_ref()?;
        let late = stream.groups.iter().filter(|group| is_late(stream, group, now));
        let StreamGroupStatus { name, members, lag, missed, .. } = late.max_by_key(|it| it.lag)?;
        let texts = [
            &format!("A group of the stream {} is far behind", status.name),
            &format!(
                "Retention will soon remove messages that {name:?} has not had. Lag: {lag}. \
                 Members: {members}. Missed so far: {missed}."
            ),
            "Add members, or raise the retention. Delete the group if nobody needs it.",
        ];
        Some(problem(Warning, ProblemSubject::Stream, Some(&status.name), texts))
    };
    all.iter().filter_map(one).collect()
}

/// Whether the group's backlog takes 80 % of a limit at which messages are removed.
fn is_late(stream: &StreamStatus, group: &StreamGroupStatus, now: i64) -> bool {
    let is_near = |used: u64, max: u64| used >= max - max / 5;
    let bytes = (stream.bytes / stream.messages.max(1)).saturating_mul(group.lag);
    let age = group.oldest_at.map_or(0, |at| (now - at).max(0).cast_unsigned());
    !stream.refuses_when_full && is_near(bytes, stream.bytes_max)
        || stream.age_seconds_max.is_some_and(|max| is_near(age, max))
}
