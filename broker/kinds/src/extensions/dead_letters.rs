//! Finds the acknowledged messages on which a hook keeps failing, and dead-letters them.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use broker_core::feed::{EXTENSION_DEAD_PREFIX, Publication, PublishOutcome, Stamp};
use broker_core::hook_retry::{FailureKind, Passes, Suspect};
use broker_core::types::Millis;
use broker_extension::{Event, Field, RetriedBy};
use broker_process::poison_free_lock::lock;
use broker_redact::Sensitive;

use super::extension::{Extension, Outcome};
use super::hook_result::message_of;

/// Further failing messages are retried without being tracked.
const SUSPECTS_MAX: usize = 50_000;
/// A message is forgotten after this time without a failure.
const MEMORY_MILLIS: u64 = 600_000;

/// The failing messages of one hook.
#[derive(Default)]
pub(super) struct PoisonTracker {
    by_hash: Mutex<BTreeMap<u64, Suspect>>,
    is_tracking: AtomicBool,
    successes: AtomicU64,
    responses: AtomicU64,
    /// Whether the last call succeeded. Further successes then write no shared memory.
    last_succeeded: AtomicBool,
}

/// Identifies a message across retries.
fn hash(event: &Event) -> u64 {
    let mut hasher = DefaultHasher::new();
    let message = [Field::Topic, Field::Payload].map(|field| event.input_field(field));
    (event.get(Field::ClientId), message).hash(&mut hasher);
    hasher.finish()
}

impl PoisonTracker {
    /// The event's key for [`Self::record_success`], if it may have failed before.
    #[inline]
    pub(super) fn key(&self, event: &Event) -> Option<u64> {
        (event.retried_by != RetriedBy::Client && self.is_tracking.load(Relaxed))
            .then(|| hash(event))
    }

    #[inline]
    pub(super) fn record_success(&self, key: Option<u64>) {
        if !self.last_succeeded.load(Relaxed) && !self.last_succeeded.swap(true, Relaxed) {
            self.successes.fetch_add(1, Relaxed);
        }
        if let Some(key) = key {
            lock(&self.by_hash).remove(&key);
        }
    }

    pub(super) fn record_response(&self) {
        self.responses.fetch_add(1, Relaxed);
    }

    /// Records a failure, and returns whether the message is poison.
    fn record_failure(&self, now: Millis, event: &Event, kind: FailureKind) -> bool {
        let (key, mut all) = (hash(event), lock(&self.by_hash));
        self.last_succeeded.store(false, Relaxed);
        self.is_tracking.store(true, Relaxed);
        let passes = Passes {
            any: self.successes.load(Relaxed),
            with_service: self.responses.load(Relaxed),
        };
        (all.len() < SUSPECTS_MAX || all.contains_key(&key))
            && all.entry(key).or_insert(Suspect::new(now, passes)).record_failure(now, passes, kind)
    }

    pub(super) fn expire(&self, now: Millis) {
        let mut all = lock(&self.by_hash);
        all.retain(|_, suspect| now.since(suspect.failed_at) < MEMORY_MILLIS);
        self.is_tracking.store(!all.is_empty(), Relaxed);
    }
}

impl Extension {
    /// The outcome of a failed call that is retried until it has a verdict.
    pub(super) async fn retry_or_dead_letter(
        &self,
        event: &Event,
        kind: FailureKind,
        why: &Sensitive,
    ) -> Outcome {
        let suspects = &self.suspects[event.hook() as usize];
        let is_poison = suspects.record_failure(self.platform.env.raft.now(), event, kind);
        if is_poison
            && (event.retried_by == RetriedBy::Integration || self.dead_letter(event, why).await)
        {
            lock(&suspects.by_hash).remove(&hash(event));
            return Outcome::Poison;
        }
        Outcome::Failed(kind)
    }

    /// Stores the message as it was before any transformation, and returns false if it must wait.
    /// It is not announced on a topic, which would bypass the hook.
    pub(super) async fn dead_letter(&self, event: &Event, why: &Sensitive) -> bool {
        let (site, client_id) =
            (&self.platform.env, event.text(Field::ClientId).unwrap_or_default());
        let Some(message) = message_of(&event.to_input(), site.raft.now()) else { return false };
        let hook = event.hook().to_string();
        let note =
            serde_json::json!({"reason": why.reveal(), "note": hook, "is_shared": event.is_shared})
                .to_string();
        let stamp = Stamp {
            note: Some(note),
            ..Stamp::of(site.raft.now(), client_id, event.text(Field::Username))
        };
        let letter = Publication {
            feed: Some(format!("{EXTENSION_DEAD_PREFIX}{}", self.name())),
            stamp,
            message,
        };
        let Ok(outcomes) = site.feeds.publish([&letter]).await else { return false };
        let is_stored = outcomes == [PublishOutcome::Yes];
        // Waiting messages would fill the recipients' in-flight windows, and block every topic.
        let is_dropped = !is_stored && !site.raft.session_limits().refuses;
        self.setup.log_hint(if is_stored {
            "a message on which a hook keeps failing became a dead letter"
        } else if is_dropped {
            "dropped a failing message: discard older dead letters"
        } else {
            "a failing message waits for room: discard older dead letters"
        });
        is_stored || is_dropped
    }
}
