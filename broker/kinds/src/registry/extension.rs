//! Extensions as a declared kind.

use std::collections::BTreeMap;

use broker_config::ModuleFile;
use broker_core::feed::WhenFull;
use broker_extension::ModuleMetadata;

use super::*;

/// The limits of an extension's events, and of its dead letters.
const EVENTS_MAX: u64 = 100_000;
const EVENT_BYTES_MAX: u64 = 64 << 20;

impl DeclaredKind for ExtensionRecord {
    const ID: (IntegrationKind, Subject) = (IntegrationKind::Extension, Subject::Extension);

    /// Extensions with the same module share its chunks.
    fn records(file: &File) -> Records {
        let mut records = BTreeMap::new();
        for (spec, module) in &file.extensions {
            let Some(ModuleFile { bytes, hooks }) = module else { continue };
            let facts = ModuleMetadata::of(bytes, hooks.clone());
            let all = facts
                .chunk_records(bytes)?
                .into_iter()
                .chain([Opaque::of(&Self::new(spec, facts))?]);
            records.extend(all.map(|record| (record.key(), record)));
        }
        Ok(records.into_values().collect())
    }

    fn apply(plan: &mut Plan, key: Key, record: &Opaque, _: &File) {
        let (name, messages_max, bytes_max) = (key.feed(), EVENTS_MAX, EVENT_BYTES_MAX);
        let dead = FeedSpec {
            name: key.dead_letter_feed(),
            messages_max,
            bytes_max,
            when_full: WhenFull::Refuse,
            ..FeedSpec::default()
        };
        plan.feeds.push(dead);
        let Some(record) = record.read::<Self>() else { return plan.preserved.extend([name]) };
        let filters = record.event_topics();
        let feed = FeedSpec { name, filters, messages_max, bytes_max, ..FeedSpec::default() };
        plan.feeds.extend((!feed.filters.is_empty()).then_some(feed));
    }

    fn status(kinds: &DeclaredKinds, only: Option<&str>) -> Vec<Status> {
        kinds.extensions.status(&kinds.integrations.env.raft, only)
    }

    fn failure(status: &Status) -> Option<Problem> {
        let is_paused = status.extension.as_ref().is_some_and(|tally| tally.is_paused);
        let (what, next_step) = match status.state {
            IntegrationState::Failed if is_paused => (
                "is paused",
                "Read its last failure and its log. Then correct its module, or raise its limits.",
            ),
            IntegrationState::Failed => {
                ("cannot be loaded", "Correct its module, settings or secrets, or undo the edit.")
            }
            _ => return integrations::failure::<Self>(status),
        };
        let detail = status.problem.as_deref().map(as_sentence).unwrap_or_default();
        Some(Self::problem(Critical, status, [what, &detail, next_step]))
    }
}
