//! The MQTT protocol engine of one worker: its connections, sessions and routing.
//!
//! Pure: it takes bytes, outcomes and the time as arguments, and produces bytes, batches and
//! effects. The driver owns sockets and clocks. After each call or series of calls, it drains
//! [`Engine::take_effects`], [`Engine::take_pending_writers`] and [`Engine::take_forward`].
//!
//! A component keeps its state private, and runs on a view (`split_borrows`) with only the fields that
//! it needs. To close a connection, resume input or route a message, it returns to an `Engine` method.
//!
//! | modules | purpose | views |
//! |---|---|---|
//! | `receive` | splits input into packets, and pauses and resumes connections | |
//! | `connect`, `enhanced_auth`, `assigned_id` | handle CONNECT and authentication | `AuthExchanges`, `ClientIds` |
//! | `http_callers` | represents HTTP connections as MQTT clients | |
//! | `attach`, `connack`, `close` | attach a session to a connection, and detach it | `Registry` |
//! | `handover`, `redirect`, `rebalance` | move sessions between engines, and clients to other servers | |
//! | `publish`, `delayed`, `ack` | handle incoming messages and acknowledgements | `Routing`, `Acknowledgements`, `Delays` |
//! | `validation`, `hooks` | apply schemas and extension hooks | `Validation` |
//! | `deliver`, `resend`, `publish_frame_cache` | send messages to clients | `Deliveries`, `Outputs` |
//! | `external_acl` | authorises topics through an identity provider | |
//! | `shared_subscriptions`, `redispatch`, `dormant` | select members of shared subscriptions | `Sharing`, `Balancing`, `Membership` |
//! | `subscribe`, `retained` | add subscriptions and send retained messages | `Registry`, `Lookups` |
//! | `durable` | serves the sessions in the replicated state | `Proposals`, `Feeds`, `DiskChecks` |
//! | `streams` | serves stream subscriptions | `Streams` |
//! | `order` | keeps a client's packets in order across brokers and the Raft log | `Sequencing` |
//! | `rate_limit`, `backpressure` | throttle publishers | `RateLimits`, `Backpressure` |
//! | `timeout`, `policy_update`, `ack_after_commit` | react to timers, policy changes and commits | |
//! | `reason`, `sys` | provide Reason Strings and `$SYS` topics | |
//! | `events` | emits connection, subscription and drop events for rules | `Emitter` |
//! | `devices` | reports connections and refusals to the device registry | `Devices` |
//! | `timeline`, `bans` | record connection history; reject banned clients | `Emitter`, `BanChecks` |
//! | `inspector`, `admin` | serve the admin API: read-only queries, and commands | |
//! | `trace` | records packets, messages and drops for live traces | |
//! | `rewrite_auto_subscribe`, `listener_restrictions` | apply topic rewrites, automatic subscriptions and listener options | `Listeners` |

mod ack;
mod ack_after_commit;
mod admin;
mod assigned_id;
mod attach;
mod backpressure;
mod bans;
mod budgets;
mod close;
mod config;
mod config_from_file;
mod connack;
mod connect;
mod counters;
mod delayed;
mod deliver;
mod devices;
mod dormant;
mod durable;
mod effect;
mod enhanced_auth;
mod events;
mod external_acl;
mod forwarding;
mod handover;
mod hooks;
mod http_callers;
mod inspector;
mod listener_restrictions;
mod losses;
mod order;
mod outgoing;
mod output_buffers;
mod policy_update;
mod publish;
mod publish_frame_cache;
mod queue_prefix;
pub(crate) mod random;
mod rate_limit;
mod reason;
mod rebalance;
mod receive;
mod redirect;
mod redispatch;
mod rejection_log;
mod resend;
mod retained;
mod rewrite_auto_subscribe;
mod shared_subscriptions;
mod split_borrows;
mod streams;
mod subscribe;
mod subscribe_response;
mod subscription_limit;
mod sys;
mod take_over;
mod timeline;
mod timeout;
mod timers;
mod trace;
mod validation;

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;

use broker_policy::Policy;

pub use budgets::Budgets;
pub use config::*;
pub(crate) use connect::recheck_login;
pub use counters::{Counters, Dropped, Limits};
pub use delayed::DelayedLimits;
pub use durable::CommitLevel;
use effect::ProposalIds;
pub use effect::*;
pub(crate) use events::failure_event;
pub use events::{LOOP_GUARD_PROPERTY, needs_loop_guard};
pub use forwarding::FORWARD_BATCH_BYTES_MAX;
pub use http_callers::{HttpCaller, PublishOptions, REPEATED};
pub use inspector::{Admission, AdmissionError, Inspector};
pub use order::{Barrier, BarrierKind};
pub use policy_update::DriverCause;
pub use rate_limit::ListenerRates;
pub use rebalance::RebalanceStep;
pub use rewrite_auto_subscribe::AutoSubscription;
pub use sys::SysValue;
pub use timeline::RejectedClient;

use crate::connection::Connections;
pub use crate::connection::{
    AuthMethod, ConnectionOrigin, RateLimit, TopicAuthRequest, TopicDecision,
};
use crate::incremental_scan::Scan;
use crate::interest::{Destination, FilterTable, InterestChange, InterestSeq, RemoteInterest};
use crate::retained::RetainedSource;
pub use crate::router::{AcknowledgeWhen, DurabilityRule};
use crate::router::{DurabilityRules, MemberHolder, Router};
use crate::session::Sessions;
use crate::state::WillStorage;
use crate::types::{Claim, ClientId, ConnectionId, Millis, ProposalId};

/// The protocol engine of one worker.
pub struct Engine {
    config: EngineConfig,
    policy: Arc<Policy>,
    retained: Arc<dyn RetainedSource>,
    connections: Connections,
    callers: http_callers::Callers,
    details: events::ConnectionDetails,
    sessions: Sessions,
    router: Router,
    validation: validation::ValidationState,
    timers: timers::Timers,
    retained_lookups: retained::Searches,
    frames: publish_frame_cache::Frames,
    forwards: forwarding::Forwards,
    delayed: delayed::Delayed,
    handovers: handover::Handovers,
    full_queues: backpressure::FullQueues,
    waiting: subscribe::InterestWaiters,
    /// Connections with acknowledgements that wait for a proposal.
    proposals: HashMap<ProposalId, ConnectionId, foldhash::fast::FixedState>,
    proposal_ids: ProposalIds,
    /// Pending claims whose connection has closed.
    orphaned_claims: HashMap<ConnectionId, ClientId>,
    assigned_ids: u64,
    random: random::Random,
    /// Rate limits shared by a listener's clients, indexed by listener.
    listener_limits: rate_limit::ListenerLimits,
    pressure: backpressure::PressureState,
    /// Sessions that still need a check against the latest policy.
    unchecked: policy_update::Unchecked,
    bans: bans::BanEnforcer,
    timeline: crate::connection_history::Timeline,
    /// The connection that awaits a command response, and whether to disconnect it afterwards.
    command_connection: Option<(ConnectionId, bool)>,
    redirect: redirect::Redirect,
    /// Selects clients to move to other brokers.
    move_scan: Scan,
    /// Access to the durable sessions in the replicated state.
    durable: durable::RaftAccess,
    readers: streams::Readers,
    order: order::Order,
    balancer: shared_subscriptions::Balancer,
    effects: Vec<Effect>,
    counters: Counters,
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine").field("counters", self.counters()).finish_non_exhaustive()
    }
}

impl Engine {
    /// An engine without connections.
    #[must_use]
    pub fn new(
        config: EngineConfig,
        policy: Arc<Policy>,
        retained: Arc<dyn RetainedSource>,
    ) -> Self {
        let rules = DurabilityRules::new(&config.durability_rules, config.seed);
        let here = MemberHolder { node: config.node, worker: config.worker };
        let router = Router::new(config.seed, here).with_durability(rules);
        let mut sessions = Sessions::new(&config.budgets.queues, &config.budgets.subscriptions);
        sessions.set_teams(config.budgets.apply_team_quotas(policy.team_quotas()));
        let connections = Connections::new(config.budgets.blocked_output.clone());
        Self {
            random: random::Random::new(config.seed),
            details: events::ConnectionDetails::default(),
            sessions,
            listener_limits: config
                .budgets
                .listeners
                .get_or_init(|| rate_limit::ListenerLimits::new(&config.listener_rates))
                .clone(),
            pressure: backpressure::PressureState::default(),
            unchecked: policy_update::Unchecked::new(),
            bans: bans::BanEnforcer::new(&policy),
            timeline: crate::connection_history::Timeline::new(config.seed, config.worker),
            command_connection: None,
            redirect: redirect::Redirect::default(),
            move_scan: Scan::default(),
            handovers: handover::Handovers::new(&config),
            durable: durable::RaftAccess::new(config.uncommitted_bytes_max),
            full_queues: backpressure::FullQueues::default(),
            config,
            policy,
            retained,
            connections,
            callers: HashMap::default(),

            router,
            validation: validation::ValidationState::default(),
            timers: timers::Timers::default(),
            retained_lookups: retained::Searches::default(),
            frames: publish_frame_cache::Frames::default(),
            forwards: forwarding::Forwards::default(),
            delayed: delayed::Delayed::default(),
            waiting: subscribe::InterestWaiters::default(),
            proposals: HashMap::default(),
            proposal_ids: ProposalIds::default(),
            orphaned_claims: HashMap::new(),
            assigned_ids: 0,
            order: order::Order::default(),
            balancer: shared_subscriptions::Balancer::default(),
            readers: streams::Readers::default(),
            effects: Vec::new(),
            counters: Counters::default(),
        }
    }

    /// Registers a Network Connection after its TLS or WebSocket handshake. CONNECT must arrive and be
    /// answered within the connect timeout, counted from `accepted`.
    ///
    /// The engine issues the identifier: its lower 32 bits are a small index that is used again,
    /// so the driver may keep its sockets in a vector by it. The upper bits never repeat.
    pub fn on_connection_opened(
        &mut self,
        accepted: Millis,
        origin: ConnectionOrigin,
    ) -> ConnectionId {
        let id = self.connections.open(accepted, origin);
        self.counters.connections = self.connections.len() as u64;
        let at = accepted.plus(self.config.connect_timeout_millis());
        self.arm_connection_timer(id, at);
        id
    }

    /// Appends the effects since the last call to `into`.
    pub fn take_effects(&mut self, into: &mut Vec<Effect>) {
        if !self.order.held.is_empty() {
            let storage = self.durable.store().map(|it| it.wills().storage());
            let position = self.durable.backlog.ordered(storage == Some(WillStorage::Replicated));
            let now = self.order.held.last_held_at();
            self.routing().route_held(now, position, storage != Some(WillStorage::CutOff));
        }
        self.process_held_deliveries();
        if !self.connections.declined.is_empty() {
            self.sharing().redispatch_declined();
        }
        if !self.sessions.changed_queues.is_empty() {
            self.backpressure().update_changed_markers();
        }
        while let Some((seq, changes)) = self.router.issue_interest() {
            self.effects.push(Effect::Interest { seq, changes });
        }
        self.feeds().propose_events();
        self.propose_batches();
        self.sequencing().issue_barriers();
        self.durable.backlog.mark_submitted();
        into.append(&mut self.effects);
    }

    /// Applies filter changes advertised by other workers and nodes. `table` already contains them,
    /// and must be the same in every call.
    pub fn set_remote_interest(&mut self, table: &Arc<FilterTable>, changes: &[RemoteInterest]) {
        self.router.set_table(table);
        self.full_queues.set_remote(table.has_markers());
        if let Some(store) = self.durable.store() {
            store.markers.peers.get_or_init(|| Arc::clone(table));
        }
        for change in changes {
            self.router.apply_remote_interest(change.clone());
        }
    }

    /// The current filters of this engine's sessions, including changes not issued yet. A new peer or
    /// worker gets this list first. Costs a pass over all filters.
    #[must_use]
    pub fn local_filters(&self) -> Vec<Arc<str>> {
        self.router.local_filters()
    }

    /// The number of the latest interest change issued.
    #[must_use]
    pub const fn interest_seq(&self) -> InterestSeq {
        self.router.issued_seq()
    }

    /// The claims of this engine's sessions, for the report to a new arbiter.
    pub fn claims(&self) -> impl Iterator<Item = (&ClientId, Claim)> {
        let held = self.sessions.iter().filter(|(_, session)| session.has_claim());
        held.map(|(_, session)| (&session.client_id, session.claim))
    }

    /// The active access policy.
    #[must_use]
    pub const fn policy(&self) -> &Arc<Policy> {
        &self.policy
    }

    /// A read-only view for admin queries.
    #[must_use]
    pub const fn inspect(&self) -> Inspector<'_> {
        Inspector(self)
    }

    /// The engine's counters and gauges.
    #[must_use]
    pub const fn counters(&self) -> &Counters {
        &self.counters
    }
}
