//! Streams as a declared kind.

use broker_admin_api::{StreamGroupStatus, StreamStatus};

use super::*;
use crate::integrations::streams::spec_of;

impl DeclaredKind for StreamRecord {
    const ID: (IntegrationKind, Subject) = (IntegrationKind::Stream, Subject::Stream);

    fn records(file: &File) -> Records {
        file.streams.iter().map(|spec| Opaque::of(&Self(spec.clone()))).collect()
    }

    fn apply(plan: &mut Plan, key: Key, record: &Opaque, _: &File) {
        let spec = record.read().map(|Self(spec)| Arc::new(spec_of(spec)));
        plan.add(key, record, spec.map(Definition::Stream));
    }

    fn status(kinds: &DeclaredKinds, _: Option<&str>) -> Vec<Status> {
        kinds.integrations.stream_status()
    }

    fn failure(status: &Status) -> Option<Problem> {
        let (what, detail, next_step) = match (&status.problem, &status.stream) {
            (Some(why), _) => {
                ("is not active", as_sentence(why), "Fix the cause, or undo the edit.")
            }
            (None, Some(StreamStatus { refusing: true, refused, .. })) => (
                "is full",
                format!("Publishes to its topics are rejected. Rejected messages: {refused}."),
                "Raise its size limit, lower its maximum age, or let it drop the oldest messages.",
            ),
            _ => return None,
        };
        Some(Self::problem(Critical, status, [what, &detail, next_step]))
    }

    /// Warns when retention is about to overtake a consumer group.
    fn warning(status: &Status, now: i64) -> Option<Problem> {
        let stream = status.stream.as_ref()?;
        let late = stream.groups.iter().filter(|group| is_lagging(stream, group, now));
        let StreamGroupStatus { name, members, lag, missed, .. } = late.max_by_key(|it| it.lag)?;
        let texts = [
            &format!("A consumer group of stream {} is far behind", status.name),
            &format!(
                "Retention will soon remove messages that {name:?} has not consumed. Lag: {lag}. \
                 Members: {members}. Missed so far: {missed}."
            ),
            "Add members, or raise the retention. Delete the group if it is unused.",
        ];
        Some(problem(Warning, Subject::Stream, Some(&status.name), texts))
    }
}

/// Whether the group's backlog takes 80 % of a limit at which messages are removed.
fn is_lagging(stream: &StreamStatus, group: &StreamGroupStatus, now: i64) -> bool {
    let is_near = |used: u64, max: u64| used >= max - max / 5;
    let bytes = (stream.bytes / stream.messages.max(1)).saturating_mul(group.lag);
    let age = group.oldest_at.map_or(0, |at| (now - at).max(0).cast_unsigned());
    !stream.refuses_when_full && is_near(bytes, stream.bytes_max)
        || stream.age_seconds_max.is_some_and(|max| is_near(age, max))
}
