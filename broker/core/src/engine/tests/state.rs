//! A replicated state for tests: a single-node log that commits immediately or on demand.

use std::sync::{Arc, Mutex};

use broker_policy::Policy;

use super::rig::{Rig, open_policy};
use crate::cluster_state::FEATURE_LEVEL_MAX;
use crate::engine::*;
use crate::router::Message;
use crate::state::{
    ApplyContext, BatchOrigin, Operation, OperationOutcome, Ready, ReplicatedState, SessionBatch,
    SessionBatchResult, SessionLimits,
};
use crate::types::*;

/// A node's handle on the replicated state.
pub(super) struct StateRig {
    pub(super) store: Arc<ReplicatedState>,
    pub(super) node: NodeId,
    /// The start counter of its process.
    pub(super) start: u64,
    pub(super) limits: SessionLimits,
    log: Arc<Mutex<u64>>,
    seq: u64,
    pub(super) policy: Policy,
    /// The engine's policy when the state last adopted it.
    followed: Arc<Policy>,
    pub(super) is_retained_full: bool,
    /// Pending session notifications for other nodes' workers.
    pub(super) elsewhere: Vec<Ready>,
}

impl StateRig {
    /// Adopts a new policy. In a broker, the state has each one before the engines do.
    fn follow(&mut self, policy: &Arc<Policy>) {
        if !Arc::ptr_eq(&std::mem::replace(&mut self.followed, Arc::clone(policy)), policy) {
            let earlier = std::mem::replace(&mut self.policy, Policy::clone(policy));
            self.policy.set_serial(earlier.serial() + 1);
            self.store.update_orphaned_users(&earlier, policy);
            self.store.update_quotas(policy.team_quotas());
        }
    }
}

impl Rig {
    /// An engine with durable sessions.
    pub(super) fn durable() -> Self {
        Self::durable_with(EngineConfig::default())
    }

    pub(super) fn durable_with(config: EngineConfig) -> Self {
        let node = NodeId(1);
        let mut rig = Self::with(EngineConfig { node, ..config }, open_policy());
        rig.join(node, Arc::default(), Arc::default());
        rig
    }

    /// Another node with the same state.
    pub(super) fn peer(&self, node: u64) -> Self {
        self.peer_with(node, EngineConfig::default())
    }

    pub(super) fn peer_with(&self, node: u64, config: EngineConfig) -> Self {
        let state = self.state.as_ref().unwrap();
        let node = NodeId(node);
        let mut rig = Self::with(EngineConfig { node, ..config }, open_policy());
        rig.now = self.now;
        rig.claims = Arc::clone(&self.claims);
        rig.join(node, Arc::clone(&state.store), Arc::clone(&state.log));
        rig
    }

    pub(super) fn join(&mut self, node: NodeId, store: Arc<ReplicatedState>, log: Arc<Mutex<u64>>) {
        let config = EngineConfig { node, ..EngineConfig::default() };
        let fresh = Engine::new(config, Arc::new(open_policy()), self.retained.clone());
        let engine = std::mem::replace(&mut self.engine, fresh);
        self.engine = engine.with_durable_sessions(Arc::clone(&store));
        store.set_feature_level(FEATURE_LEVEL_MAX);
        let limits = SessionLimits::default();
        let (seq, policy, elsewhere) = (0, Policy::clone(&self.engine.policy), Vec::new());
        self.state = Some(StateRig {
            store,
            node,
            start: 1,
            limits,
            log,
            seq,
            policy,
            followed: Arc::clone(&self.engine.policy),
            elsewhere,
            is_retained_full: false,
        });
    }

    /// Commits operations, then notifies the engine and the sessions with new messages.
    pub(super) fn commit_sessions(&mut self, proposal: ProposalId, operations: Vec<u8>) {
        let applied = self.apply(operations);
        let (now, node) = (self.now, self.state.as_ref().map(|state| state.node));
        let is_here = |ready: &Ready| Some(ready.holder.node) == node;
        let (here, elsewhere): (Vec<_>, Vec<_>) = applied.ready.into_iter().partition(is_here);
        self.state.as_mut().unwrap().elsewhere.extend(elsewhere);
        self.engine.on_batch_committed(now, proposal, SessionsOutcome::Applied(applied.outcomes));
        let here: Vec<ClientId> = here.into_iter().map(|ready| ready.client_id).collect();
        self.engine.wake_sessions(now, Some(&here));
        self.engine.record_drops(now, &applied.drops);
        self.engine.publish_local(now, &applied.live);
        for live in applied.live {
            self.engine.publish_live(now, &live);
        }
    }

    /// Commits operations without notifying the engine.
    pub(super) fn apply_sessions(&mut self, operations: Vec<u8>) -> Vec<OperationOutcome> {
        self.apply(operations).outcomes
    }

    fn apply(&mut self, operations: Vec<u8>) -> SessionBatchResult {
        let now = self.now;
        let Some(state) = &mut self.state else { panic!("the rig has no state") };
        state.follow(&self.engine.policy);
        state.seq += 1;
        let mut log_index = state.log.lock().unwrap();
        *log_index += 1;
        let (node, seq) = (state.node, state.seq);
        let origin = BatchOrigin { node, start: state.start, seq, settled: seq };
        let limits = SessionLimits {
            messages_total_max: self.engine.config.sessions.queued_messages_total_max,
            payload_bytes: Some(state.store.queued_bytes()),
            ..state.limits
        };
        let teams = state.store.team_uses();
        let batch = SessionBatch { origin, now, limits, teams, operations: operations.into() };
        let retained = &self.retained;
        let mut retain = |change: crate::retained::RetainedChange| {
            (!state.is_retained_full).then(|| retained.commit(change)).is_some()
        };
        let (log_index, policy) = (*log_index, &state.policy);
        let is_retained = |message: &Message| {
            let store = retained.0.lock().unwrap();
            store.get(message.topic()).is_some_and(|kept| kept == message)
        };
        let is_retained: Option<&dyn Fn(&Message) -> bool> = Some(&is_retained);
        let context = ApplyContext { log_index, policy, retain: &mut retain, is_retained };
        state.store.apply(&batch, context)
    }

    /// Commits a policy, and lets the engine enforce it.
    pub(super) fn commit_policy(&mut self, policy: Policy) {
        let policy = Arc::new(policy);
        self.state.iter_mut().for_each(|it| it.follow(&policy));
        self.engine.set_policy(self.now, policy);
        self.settle();
    }

    /// Runs expiry on the replicated state, as the leader does.
    pub(super) fn expire(&mut self) {
        self.commit(&Operation::Expire { sessions_max: 1000 });
    }

    /// Commits an operation that the engine did not propose.
    pub(super) fn commit(&mut self, operation: &Operation<'_>) {
        let mut operations = Vec::new();
        assert!(operation.encode(&mut operations));
        self.commit_sessions(ProposalId(u64::MAX), operations);
        self.settle();
    }

    /// Commits the held proposals in order.
    pub(super) fn commit_held(&mut self) {
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::ProposeSessions { proposal, operations, .. } => {
                    self.commit_sessions(proposal, operations);
                }
                other => self.effects.push(other),
            }
        }
        self.settle();
    }

    /// Completes the held proposals with this outcome, without committing them.
    pub(super) fn answer_held(&mut self, outcome: &SessionsOutcome) {
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::ProposeSessions { proposal, .. } => {
                    self.engine.on_batch_committed(self.now, proposal, outcome.clone());
                }
                other => self.effects.push(other),
            }
        }
        self.settle();
    }

    /// Commits the held proposals in order, without notifying the engine.
    pub(super) fn commit_held_unheard(&mut self) {
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::ProposeSessions { proposal, operations, .. } => {
                    self.commit_sessions(ProposalId(u64::MAX), operations);
                    let unknown = SessionsOutcome::Unknown;
                    self.engine.on_batch_committed(self.now, proposal, unknown);
                }
                other => self.effects.push(other),
            }
        }
        self.settle();
    }

    /// Notifies this engine of sessions that other nodes' operations made ready.
    pub(super) fn hear_from(&mut self, other: &mut Self) {
        let ready = std::mem::take(&mut other.state.as_mut().unwrap().elsewhere);
        let node = self.state.as_ref().unwrap().node;
        let ready = ready.into_iter().filter(|ready| ready.holder.node == node);
        let ready: Vec<ClientId> = ready.map(|ready| ready.client_id).collect();
        self.engine.wake_sessions(self.now, Some(&ready));
        self.settle();
    }

    pub(super) fn store(&self) -> &ReplicatedState {
        &self.state.as_ref().unwrap().store
    }

    pub(super) fn has_held(&self) -> bool {
        self.effects.iter().any(|effect| matches!(effect, Effect::ProposeSessions { .. }))
    }
}
