//! Compares the brokers' clocks, and applies the decisions of [`broker_core::time`].

use std::sync::{Arc, Once};
use std::time::Duration;

use broker_core::cluster_state::{Command, FEATURE_LEVEL_FLOOR};
use broker_core::state::ReplicatedState;
use broker_core::time::{Adjustment, Interval, Reading, Round, TimeMark, difference};
use broker_core::types::{Millis, NodeId};
use broker_process::wall_clock::{self, DateSource};
use futures::future::join_all;
use openraft::AsyncRuntime;
use tokio::sync::SetOnce;

use super::proposals::ProposalQueue;
use super::read_lease::parse_u64s;
use super::rpc_client::kind;
use super::state_machine::StateMachine;
use super::status::StatusReader;
use super::{GroupStatus, PROPOSE_TIMEOUT, ProposeError, RaftGroup, RaftRole};
use crate::replier::Replier;
use crate::runtime_traits::{Environment, PeerLinks, WallClock};
use crate::storage_health::Health;

/// Interval between rounds.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// The interval without peers, which keeps an idle stand-alone broker asleep for longer.
const ROUND_PAUSE_ALONE: Duration = Duration::from_secs(2);

/// The interval while the time is unknown.
const START_PAUSE: Duration = Duration::from_millis(20);

/// Timeout for a peer's response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// A system clock that differs from the cluster's date by more than this is reported.
const SKEW_MILLIS_MAX: u64 = 3_000;

/// A broker's clocks, read between two readings of the local monotonic clock.
struct ClockSample {
    node: NodeId,
    requested_at: Millis,
    responded_at: Millis,
    system: Millis,
    /// [`Millis::NEVER`] if the broker does not know the cluster time.
    time: Millis,
}

impl<E: Environment> RaftGroup<E> {
    /// The cluster time, for deadlines. Until the broker first serves, it is only an estimate.
    #[must_use]
    pub fn now(&self) -> Millis {
        self.time.now()
    }

    /// The date on which the cluster agrees.
    #[must_use]
    pub fn date(&self) -> Millis {
        self.time.date()
    }

    /// Makes [`broker_process::wall_clock`] follow this cluster.
    pub fn install_wall_clock(&self) {
        wall_clock::set_source(self.time.clone());
    }

    /// Waits until [`Self::now`] is the cluster time.
    ///
    /// # Errors
    /// `Unavailable` after [`PROPOSE_TIMEOUT`].
    pub async fn wait_time_known(&self) -> Result<(), ProposeError> {
        self.time.wait_known_or_time_out().await
    }
}

/// The task that keeps this node's cluster time in step with its peers'.
pub(super) struct ClockSync<E: Environment> {
    time: NodeTime<E>,
    links: E::Links,
    status: Arc<StatusReader<E>>,
    machine: StateMachine<E>,
    proposals: ProposalQueue<E>,
    health: Health,
}

impl<E: Environment> ClockSync<E> {
    pub(super) fn new(
        time: NodeTime<E>,
        links: E::Links,
        status: Arc<StatusReader<E>>,
        machine: StateMachine<E>,
        proposals: ProposalQueue<E>,
        health: Health,
    ) -> Self {
        Self { time, links, status, machine, proposals, health }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self) {
        // No broker serves until it knows the time, so none serves below the floor.
        let mut level = self.machine.watch_feature_level();
        let _ = level.wait_for(|level| *level >= FEATURE_LEVEL_FLOOR).await;
        while !self.time.is_known() {
            if !(self.has_current_calendar().await && self.compare_clocks().await) {
                E::Runtime::sleep(START_PAUSE).await;
            }
        }
        loop {
            let pause = if self.links.live().is_empty() { ROUND_PAUSE_ALONE } else { ROUND_PAUSE };
            E::Runtime::sleep(pause).await;
            self.compare_clocks().await;
        }
    }

    async fn has_current_calendar(&self) -> bool {
        if !self.status.wait_for(ROUND_PAUSE, |status| status.is_caught_up).await {
            return false;
        }
        // A restarted leader's commit index may lag its log.
        let status = self.status.get();
        let last = status.last_log_index.filter(|_| status.role == RaftRole::Leader);
        let Some(last) = last else { return true };
        E::Runtime::timeout(ROUND_PAUSE, self.machine.wait_applied(last)).await.is_ok()
    }

    /// Runs one round. Returns false if it did not set the time.
    async fn compare_clocks(&self) -> bool {
        let responses = join_all(self.links.live().into_iter().map(|node| self.query_time(node)));
        let responses: Vec<_> = responses.await.into_iter().flatten().collect();
        let Some((monotonic, mut adjustment)) = self.decide_time(&self.status.get(), &responses)
        else {
            return false;
        };
        // After a restart, no message may get its ID or timestamp from an outdated offset, and
        // retention must not count an unconfirmed downtime.
        let is_first = !self.time.is_known();
        let is_urgent = |mark: &TimeMark| mark.is_unconfirmed || self.date_jump_millis(mark) != 0;
        if let Some(mark) = adjustment.mark.take_if(|mark| is_first && is_urgent(mark))
            && !self.commit_mark(mark).await
        {
            return false;
        }
        self.time.adjust(monotonic, &adjustment);
        if let Some(mark) = adjustment.mark {
            self.commit_mark(mark).await;
        }
        let skew = difference(self.time.clock.system(), self.time.date());
        self.health.set_clock(skew, skew.unsigned_abs() > SKEW_MILLIS_MAX);
        true
    }

    async fn query_time(&self, node: NodeId) -> Option<ClockSample> {
        let requested_at = self.time.clock.now();
        let request = self.links.request(node, kind::TIME, &[]);
        let body = E::Runtime::timeout(REQUEST_TIMEOUT, request).await.ok()?.ok()?;
        let [system, time] = parse_u64s::<2>(&body)?.map(Millis);
        Some(ClockSample { node, requested_at, responded_at: self.time.clock.now(), system, time })
    }

    /// Returns the decision, with the reading of the monotonic clock at which it applies.
    fn decide_time(
        &self,
        status: &GroupStatus,
        responses: &[ClockSample],
    ) -> Option<(Millis, Adjustment)> {
        let NodeTime { clock, state, .. } = &self.time;
        let (before, system, uptime) = (clock.now(), clock.system(), clock.uptime());
        let (monotonic, calendar) = (clock.now(), state.time().calendar());
        let reading = |it: &ClockSample| {
            let interval =
                |value| Interval::measured(value, it.requested_at, it.responded_at, monotonic);
            let has_time = it.time != Millis::NEVER && status.member(it.node).is_some();
            Reading { system: interval(it.system), time: has_time.then(|| interval(it.time)) }
        };
        let peers: Vec<_> = responses.iter().map(reading).collect();
        let voters =
            status.members.iter().filter(|it| it.is_voter && it.node != self.links.node_id());
        let round = Round {
            now: state.time().at(monotonic),
            is_known: self.time.is_known(),
            system: Interval::measured(system, before, monotonic, monotonic),
            uptime,
            peers: &peers,
            unresponsive: voters
                .filter(|voter| responses.iter().all(|it| it.node != voter.node))
                .count(),
            is_leader: status.role == RaftRole::Leader && status.has_leader_contact,
            has_deadlines: !self.time.is_known() && self.has_deadlines(),
            calendar: &calendar,
        };
        if round.awaits_time_sync() {
            static LOGGED: Once = Once::new();
            LOGGED.call_once(|| {
                tracing::warn!("waiting up to a minute for clock synchronisation after the boot");
            });
        }
        Some((monotonic, round.decide()?))
    }

    fn has_deadlines(&self) -> bool {
        let state = &self.time.state;
        state.next_due().or(self.machine.retained().next_expiry()).is_some()
            || state.queued_messages() > 0
            || state.feeds().totals() != (0, 0)
            || !state.streams().is_empty()
    }

    /// How far a mark moves the date, in milliseconds.
    fn date_jump_millis(&self, mark: &TimeMark) -> i64 {
        mark.offset.saturating_sub(self.time.state.time().calendar().offset())
    }

    async fn commit_mark(&self, mark: TimeMark) -> bool {
        let jump_millis = self.date_jump_millis(&mark);
        let Ok(proposed) = self.proposals.propose(&Command::MarkTime(mark)).await else {
            return false;
        };
        if jump_millis != 0 {
            tracing::warn!(jump_millis, "the date has jumped: timestamps follow, deadlines do not");
        }
        E::Runtime::timeout(PROPOSE_TIMEOUT, self.machine.wait_applied(proposed.log_index))
            .await
            .is_ok()
    }
}

/// Reads cluster time on this node. Clones share state.
#[derive(Clone)]
pub(super) struct NodeTime<E: Environment> {
    clock: E::Clock,
    state: Arc<ReplicatedState>,
    /// Not a watch channel, which would wake waiting proposals in random order.
    known: Arc<SetOnce<()>>,
}

impl<E: Environment> NodeTime<E> {
    pub(super) fn new(clock: E::Clock, state: Arc<ReplicatedState>) -> Self {
        Self { clock, state, known: Arc::default() }
    }

    pub(super) fn now(&self) -> Millis {
        self.state.time().at(self.clock.now())
    }

    fn date(&self) -> Millis {
        self.state.time().date(self.now())
    }

    pub(super) fn is_known(&self) -> bool {
        self.known.initialized()
    }

    /// Waits until the time is known.
    pub(super) async fn wait_known(&self) {
        self.known.wait().await;
    }

    /// Like [`Self::wait_known`], for at most [`PROPOSE_TIMEOUT`].
    pub(super) async fn wait_known_or_time_out(&self) -> Result<(), ProposeError> {
        let known = E::Runtime::timeout(PROPOSE_TIMEOUT, self.wait_known());
        known.await.map_err(|_| ProposeError::Unavailable)
    }

    /// Handles [`kind::TIME`].
    pub(super) fn handle_time_request(&self, replier: Replier) {
        let time = if self.is_known() { self.now() } else { Millis::NEVER };
        replier.reply(&[self.clock.system().0.to_le_bytes(), time.0.to_le_bytes()].concat());
    }

    fn adjust(&self, monotonic: Millis, adjustment: &Adjustment) {
        let step_millis = difference(adjustment.time, self.state.time().at(monotonic));
        if adjustment.is_step && step_millis < 0 && !self.state.is_only_replica() {
            // The step would extend the read lease.
            self.state.require_confirmation();
        }
        self.state.time().adjust(monotonic, adjustment);
        if !self.is_known() {
            self.state.set_started_at(adjustment.time);
            let _ = self.known.set(());
        } else if adjustment.is_step {
            tracing::warn!(step_millis, "this broker has resynchronised with the cluster time");
        }
    }
}

impl<E: Environment> DateSource for NodeTime<E> {
    fn is_known(&self) -> bool {
        Self::is_known(self)
    }

    fn now(&self) -> Option<u64> {
        self.is_known().then(|| self.date().0)
    }

    fn date_of(&self, time: u64) -> u64 {
        self.state.time().date_of(Millis(time)).0
    }

    fn time_of(&self, date: u64) -> u64 {
        self.state.time().time_of(Millis(date)).0
    }
}
