//! Schemas as a declared kind.

use broker_config::FailureAction;

use super::*;

/// The newest flagged messages of each schema are kept, within both limits.
const MESSAGES_MAX: u64 = 10_000;
const BYTES_MAX: u64 = 16 << 20;
/// How long a validation failure is reported as a problem.
const FAILURE_FRESH_SECONDS: i64 = 300;

impl DeclaredKind for SchemaRecord {
    const ID: (IntegrationKind, Subject) = (IntegrationKind::Schema, Subject::Schema);

    fn records(file: &File) -> Records {
        file.schemas.iter().map(|spec| Opaque::of(&Self(spec.clone()))).collect()
    }

    fn apply(plan: &mut Plan, key: Key, record: &Opaque, _: &File) {
        let (name, messages_max, bytes_max) = (key.dead_letter_feed(), MESSAGES_MAX, BYTES_MAX);
        let feed = FeedSpec { name, messages_max, bytes_max, ..FeedSpec::default() };
        let (spec, births) = (record.read().map(|Self(spec)| spec), crate::schemas::births_feed());
        let has_births = spec.iter().flat_map(|it| &it.versions).any(|it| it.sparkplug_b.is_some());
        if has_births && !plan.feeds.contains(&births) {
            plan.feeds.push(births);
        }
        match spec.map(|spec| spec.on_failure.action) {
            Some(FailureAction::Flag) => plan.feeds.push(feed),
            _ => plan.preserved.extend([feed.name]),
        }
    }

    fn status(kinds: &DeclaredKinds, only: Option<&str>) -> Vec<Status> {
        kinds.schemas.status(&kinds.integrations.env.raft, &kinds.integrations.env.feeds, only)
    }

    fn failure(status: &Status) -> Option<Problem> {
        let next_step = "Correct its definition, or upgrade the brokers.";
        let texts = ["cannot be compiled", &as_sentence(status.problem.as_ref()?), next_step];
        Some(Self::problem(Critical, status, texts))
    }

    fn warning(status: &Status, now: i64) -> Option<Problem> {
        let tally = status.schema.as_ref().filter(|_| status.problem.is_none())?;
        let newest = tally.last_failures.first();
        let last = newest.filter(|last| now - last.at_ms / 1_000 <= FAILURE_FRESH_SECONDS)?;
        let detail = format!(
            "Failures since the brokers started: {}. The last came from the client {:?}. {}",
            tally.failed,
            last.client_id,
            as_sentence(&last.reason),
        );
        let next_step = "Check its recent failures. Then fix the devices, or add a schema version that accepts \
             their messages.";
        Some(Self::problem(Warning, status, ["has failures", &detail, next_step]))
    }
}
