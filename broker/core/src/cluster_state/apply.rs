//! Applies log entries to the replicated state. Pure and deterministic.

use std::cell::RefCell;
use std::sync::Arc;

use broker_policy::Policy;
use broker_policy::records::audit::{AuditEntry, Trail};

use super::command::{Command, CommandBatch, CommandError, Outcome, RetainedLimits};
use super::feature_level::{FEATURE_LEVEL_FIRST, Feature};
use super::records::{EditId, RecordsState};
use super::retained_store::{RetainedStore, RetainedWriter};
use super::secret::SharedSecret;
use crate::message_store::MessageStore;
use crate::router::Message;
use crate::state::{
    self, ApplyContext, BatchOrigin, Drops, LiveMessage, Ready, ReplicatedState, SessionBatch,
};
use crate::types::NodeId;

/// A side effect for the node to perform after applying a batch.
#[derive(Debug, Clone)]
pub enum Effect {
    /// Enforce [`ClusterState::policy`] from now on.
    PolicyChanged,
    /// A command on records took effect: log its audit entries.
    Audited {
        /// The command.
        id: EditId,
        /// The new audit entries, with dates in place of cluster time.
        entries: Vec<Arc<AuditEntry>>,
    },
    /// An edit was planned on an outdated policy: let its next attempt go first.
    EditOvertaken {
        /// The edit.
        id: EditId,
    },
    /// Notify the local workers of these sessions that there are messages to send.
    SessionsReady {
        /// The sessions, each once.
        sessions: Vec<Ready>,
    },
    /// Deliver a message to non-durable subscribers, if it is assigned to this node.
    Live {
        /// The message, and the node.
        message: LiveMessage,
    },
    /// Count dropped messages, if this node proposed the batch.
    Dropped {
        /// The proposing node.
        node: NodeId,
        /// Its process start time.
        start: u64,
        /// The drop counts.
        drops: Drops,
    },
    /// A log with lost entries was replayed: report the losses, and replace it with a snapshot.
    Replayed {
        /// Descriptions of the losses.
        losses: Vec<String>,
    },
    /// The cluster's feature level was raised.
    FeatureLevelRaised {
        /// The level.
        level: u16,
    },
}

/// The most far-reaching change in a batch, which determines the cost of losing it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Only messages, and their progress.
    #[default]
    Messages,
    /// Sessions, subscriptions, streams, feeds, time marks, audit entries or deletions.
    Structure,
    /// Records, the cluster secret or the feature level.
    Configuration,
}

/// The result of applying a batch.
#[derive(Debug, Clone, Default)]
pub struct BatchResult {
    /// One for each command, in order.
    pub outcomes: Vec<Outcome>,
    /// Side effects. Only the last policy change of a batch is listed.
    pub effects: Vec<Effect>,
    /// What the batch may have changed.
    pub scope: Scope,
}

/// The Raft state machine of one node.
#[derive(Debug)]
pub struct ClusterState {
    pub(super) records: RecordsState,
    retained: Arc<RetainedStore>,
    replicated: Arc<ReplicatedState>,
    secret: SharedSecret,
    feature_level: u16,
}

impl Default for ClusterState {
    fn default() -> Self {
        Self {
            records: RecordsState::default(),
            retained: Arc::default(),
            replicated: Arc::default(),
            secret: SharedSecret::default(),
            feature_level: FEATURE_LEVEL_FIRST,
        }
    }
}

impl ClusterState {
    /// Creates the initial state. See [`ReplicatedState::new`] for the arguments.
    #[must_use]
    pub fn new(seed: u64, messages: Arc<dyn MessageStore>) -> Self {
        Self::with_batch_size(seed, messages, state::SESSIONS_AT_ONCE)
    }

    /// Like `new`, with `at_once` sessions per batch: at least one, and equal on all nodes.
    #[must_use]
    pub fn with_batch_size(seed: u64, messages: Arc<dyn MessageStore>, at_once: u64) -> Self {
        let mut replicated = ReplicatedState::new(seed, messages);
        replicated.batch_size = at_once;
        Self { replicated: Arc::new(replicated), ..Self::default() }
    }

    /// Replaces the feature level, as when installing a snapshot.
    pub(super) fn set_feature_level(&mut self, level: u16) {
        self.feature_level = level;
        self.replicated.set_feature_level(level);
    }

    /// The cluster's feature level, at least [`FEATURE_LEVEL_FIRST`].
    #[must_use]
    pub const fn feature_level(&self) -> u16 {
        self.feature_level
    }

    /// The policy as of the last applied entry.
    #[must_use]
    pub const fn policy(&self) -> &Policy {
        &self.records.policy
    }

    /// The audit trail as of the last applied entry.
    #[must_use]
    pub const fn audit_trail(&self) -> &Trail {
        &self.records.audit_trail
    }

    /// The retained messages; other threads may read them while this one applies.
    #[must_use]
    pub const fn retained(&self) -> &Arc<RetainedStore> {
        &self.retained
    }

    /// Sessions, feeds, streams and wills; other threads may read them while this one applies.
    #[must_use]
    pub const fn replicated(&self) -> &Arc<ReplicatedState> {
        &self.replicated
    }

    /// The cluster's secret, once it has one; other threads may read it while this one applies.
    #[must_use]
    pub const fn secret(&self) -> &SharedSecret {
        &self.secret
    }

    /// Applies one log entry. The outcome depends only on this and earlier entries.
    ///
    /// # Errors
    /// This version cannot decode the batch. Nothing was applied, and the node must stop.
    pub fn apply(
        &mut self,
        log_index: u64,
        batch: &CommandBatch,
    ) -> Result<BatchResult, CommandError> {
        let (limits, commands) = batch.decode()?;
        self.fingerprint_term(batch);
        let mut outcomes = Vec::with_capacity(commands.len());
        let serial = self.policy().serial();
        let (mut effects, mut is_structural) = (Vec::new(), false);
        let is_configuration = commands.iter().any(Command::changes_configuration);
        let mut retained = self.retained.begin();
        for command in commands {
            is_structural |= command.is_structural();
            outcomes.push(match command {
                Command::ApplyPolicy(change) => {
                    self.records.apply_change(log_index, &change, &self.replicated)
                }
                Command::Records(command) => {
                    self.records.apply(log_index, *command, &self.replicated, &mut effects)
                }
                Command::Checksum => Outcome::Checksum,
                Command::Retain(change) => apply_retained(
                    &mut retained,
                    change,
                    limits,
                    self.feature_level,
                    &self.records.policy,
                ),
                Command::DeleteRetained(topic) => retained.delete(&topic),
                Command::ExpireRetained { now, messages_max } => {
                    Outcome::Expired { messages: retained.expire(now, messages_max) }
                }
                Command::Sessions(batch) => {
                    let (policy, feature_level) = (&self.records.policy, self.feature_level);
                    let entry = EntryRules { log_index, feature_level, policy, limits };
                    let applied = apply_sessions(&self.replicated, &mut retained, entry, &batch);
                    is_structural |= applied.is_structural;
                    split_effects(applied, &batch, &mut effects)
                }
                Command::MarkTime(mark) => {
                    self.replicated.time().apply_mark(mark);
                    Outcome::TimeMarked
                }
                Command::LogGap(gap) => {
                    let losses = self.replicated.apply_gap(&gap);
                    effects.extend(losses.map(|losses| Effect::Replayed { losses }));
                    Outcome::Sessions { outcomes: Vec::new() }
                }
                Command::SetSecret(secret) => {
                    self.secret.get_or_init(|| secret);
                    Outcome::SecretSet
                }
                Command::RaiseFeatureLevel { level } => {
                    if level > self.feature_level {
                        if Feature::OwnedRecords.is_enabled_at(level) {
                            // Snapshots of lower levels omit the serial, so it may differ between
                            // nodes.
                            self.records.policy.set_serial(log_index);
                        }
                        self.feature_level = level;
                        self.replicated.raise_feature_level(level);
                        effects.push(Effect::FeatureLevelRaised { level });
                    }
                    Outcome::FeatureLevel { level: self.feature_level }
                }
            });
        }
        drop(retained);
        if self.policy().serial() != serial {
            self.replicated.update_quotas(self.policy().team_quotas());
            effects.push(Effect::PolicyChanged);
        }
        let scope = if is_structural { Scope::Structure } else { Scope::Messages };
        let scope = if is_configuration { Scope::Configuration } else { scope };
        Ok(BatchResult { outcomes, effects, scope })
    }
}

/// The rules in effect for one log entry.
struct EntryRules<'a> {
    log_index: u64,
    feature_level: u16,
    policy: &'a Policy,
    limits: RetainedLimits,
}

fn apply_sessions(
    replicated: &ReplicatedState,
    retained: &mut RetainedWriter<'_>,
    entry: EntryRules<'_>,
    batch: &SessionBatch,
) -> state::SessionBatchResult {
    let EntryRules { log_index, feature_level, policy, limits } = entry;
    let retained = RefCell::new(retained);

    let mut retain = |change| {
        matches!(
            apply_retained(&mut retained.borrow_mut(), change, limits, feature_level, policy),
            Outcome::Retained
        )
    };
    let is_retained = |message: &Message| retained.borrow().is_current(message);
    let is_retained: Option<&dyn Fn(&Message) -> bool> =
        Feature::CurrentRetainedOnly.is_enabled_at(feature_level).then_some(&is_retained);
    let context = ApplyContext { log_index, policy, retain: &mut retain, is_retained };
    if Feature::ClusterTime.is_enabled_at(feature_level) {
        replicated.time().record_applied(batch.now);
    }
    replicated.apply(batch, context)
}

fn split_effects(
    applied: state::SessionBatchResult,
    batch: &SessionBatch,
    effects: &mut Vec<Effect>,
) -> Outcome {
    if !applied.ready.is_empty() {
        effects.push(Effect::SessionsReady { sessions: applied.ready });
    }
    if applied.drops != Drops::default() {
        let (BatchOrigin { node, start, .. }, drops) = (batch.origin, applied.drops);
        effects.push(Effect::Dropped { node, start, drops });
    }
    let live = applied.live.into_iter();
    effects.extend(live.map(|message| Effect::Live { message }));
    Outcome::Sessions { outcomes: applied.outcomes }
}

/// A Sparkplug birth that does not fit still removes the one that it supersedes.
fn apply_retained(
    retained: &mut RetainedWriter<'_>,
    change: crate::retained::RetainedChange,
    limits: RetainedLimits,
    feature_level: u16,
    policy: &Policy,
) -> Outcome {
    let has_births = Feature::BirthHistory.is_enabled_at(feature_level);
    let quotas = Feature::Reserves.is_enabled_at(feature_level).then(|| policy.team_quotas());
    let is_birth = has_births && change.topic.starts_with("$sparkplug/certificates/");
    let superseded = is_birth.then(|| change.topic.clone());
    let Err(refusal) = retained.apply(change, limits, quotas) else {
        return Outcome::Retained;
    };
    if let Some(topic) = superseded {
        retained.delete(&topic);
    }
    Outcome::RetainRefused { reason: refusal.to_string() }
}

#[cfg(test)]
#[path = "apply_test.rs"]
mod tests;
