//! Reconciles queues, streams and integration threads with the records, on the main thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::{IntegrationKind, IntegrationState};
use broker_core::feed::FeedError;
use broker_policy::Policy;
use broker_process::blocking::spawn_blocking;
use broker_records::Opaque;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::bridge::BridgeWork;
use super::deferred_reload::{Connected, Deferred};
use super::health::Health;
use super::plan::{Definition, Key, Plan, Planned};
use super::queue_warnings::Warnings;
use super::rule::RuleWork;
use super::sink::{SinkHandle, SinkWork};
use super::thread::Thread;
use super::{Entry, FileChange, IntegrationEnv, Integrations};
use broker_cluster::inter_thread::ReadinessGate;

/// The retry interval for failed declarations and thread starts.
const TICK: Duration = Duration::from_secs(1);

/// One version of an integration on this broker.
struct Unit {
    planned: Planned,
    health: Arc<Health>,
    thread: Thread,
    /// Whether its feeds or stream have been declared.
    is_declared: bool,
    sink: Option<(SinkWork, SinkHandle)>,
}

/// Reconciles the running integrations with their records.
pub(crate) struct Supervisor {
    shared: Integrations,
    changes: mpsc::Receiver<FileChange>,
    /// The records of the plan, and the serial of the latest policy with the same ones.
    records: Vec<Opaque>,
    serial: u64,
    plan: Plan,
    deferred: Deferred,
    is_declared: bool,
    /// Each process sets the retention of orphans once, so the last broker of a rollout decides.
    is_retention_set: bool,
    units: BTreeMap<Key, Unit>,
    /// Stopping threads. Their replacements wait, because a feed has one member per broker.
    stopping: BTreeMap<Key, Thread>,
    warnings: Warnings,
}

impl Supervisor {
    pub(super) fn new(shared: Integrations, changes: mpsc::Receiver<FileChange>) -> Self {
        Self {
            shared,
            changes,
            records: Vec::new(),
            serial: 0,
            plan: Plan::default(),
            deferred: Deferred::default(),
            is_declared: true,
            is_retention_set: false,
            units: BTreeMap::new(),
            stopping: BTreeMap::new(),
            warnings: Warnings::default(),
        }
    }

    /// Runs until dropped. A cluster member starts when `gate` opens, because its records may be
    /// stale until then. A stand-alone broker has no `gate`, and follows its configuration file.
    pub(crate) async fn run(mut self, mut gate: Option<ReadinessGate>) {
        if let Some(gate) = &mut gate {
            gate.wait_for(true).await;
        }
        let mut policies = self.shared.env.raft.policy();
        policies.mark_changed();
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let change = tokio::select! {
                change = self.changes.recv() => change,
                Ok(()) = policies.changed(), if gate.is_some() => None,
                _ = tick.tick(), if self.needs_ticks() => {
                    if let Some(file) = self.deferred.ready_config(|name| connected_bridge(&self.units, name)) {
                        let policy = Arc::clone(&policies.borrow().policy);
                        self.replan(policy, file).await;
                    }
                    self.reconcile().await;
                    continue;
                }
            };
            let policy = Arc::clone(&policies.borrow_and_update().policy);
            // The sender waits until `_done` is dropped.
            let (file, _done) = change.unzip();
            let records = (self.shared.env.records_in)(&policy);
            if file.is_some() || !records.iter().map(|it| it.1).eq(&self.records) {
                self.replan(policy, file.unwrap_or_default()).await;
            } else {
                self.serial = policy.serial();
            }
            self.reconcile().await;
        }
    }

    fn needs_ticks(&self) -> bool {
        !self.records.is_empty()
            || !self.is_declared
            || !self.shared.logged_orphans.borrow().is_empty()
    }

    /// Computes a new plan, and stops the threads that no longer match it.
    async fn replan(&mut self, policy: Arc<Policy>, file: broker_config::Integrations) {
        let IntegrationEnv { records_in, plan, .. } = *self.shared.env;
        let records: Vec<_> = records_in(&policy).iter().map(|it| it.1.clone()).collect();
        let serial = policy.serial();
        if records.is_empty() && self.records.is_empty() {
            self.serial = serial;
            return;
        }
        let file = self.deferred.defer_changes(file, |name| connected_bridge(&self.units, name));
        // Parsing many rules would hold up the acceptors, which share this thread.
        let plan = spawn_blocking(move || plan(&policy, &file));
        self.plan = match plan.await {
            Ok(plan) => plan,
            Err(error) => return tracing::error!(%error, "the previous integrations stay active"),
        };
        (self.records, self.serial) = (records, serial);
        let mut old = std::mem::take(&mut self.units);
        for (key, planned) in &self.plan.integrations {
            let is_same =
                old.get(key).is_some_and(|unit| unit.planned.definition == planned.definition);
            let same = if is_same { old.remove(key) } else { None };
            let mut unit = same.unwrap_or_else(|| Unit::new(key, planned, old.get(key)));
            unit.planned.clone_from(planned);
            self.units.insert(key.clone(), unit);
        }
        for (key, Unit { thread, .. }) in old {
            thread.stop();
            self.stopping.extend(thread.is_running().then_some((key, thread)));
        }
        let entries = self.units.values().map(|unit| Entry {
            version: unit.planned.version.clone(),
            health: Arc::clone(&unit.health),
            thread: unit.thread.clone(),
        });
        self.shared.entries.send_replace(entries.collect());
    }

    /// Declares the streams and the feeds, and starts the threads that are missing.
    async fn reconcile(&mut self) {
        self.is_retention_set = self.is_retention_set || self.shared.set_orphan_retention().await;
        // Always redeclare, because an older declaration may have been committed late.
        let streams = self.shared.declare_streams(self.serial, &self.plan).await;
        let feeds = self.declare_feeds().await;
        self.is_declared = streams.is_ok() && feeds.is_ok();
        for unit in self.units.values_mut().filter(|unit| !unit.is_declared) {
            match (&unit.planned.definition, &streams, feeds) {
                (Definition::Stream(spec), Ok(in_effect), _) => {
                    unit.is_declared = in_effect.contains(spec);
                    if unit.is_declared {
                        unit.health.set_state(IntegrationState::Running);
                    }
                }
                (Definition::Stream(_), Err(reason), _) => unit.health.set_failed(reason.clone()),
                (.., Ok(())) => unit.is_declared = true,
                (.., Err(error)) => unit.health.set_failed(error.to_string()),
            }
        }
        self.stopping.retain(|_, thread| thread.is_running());
        for unit in self.units.values().filter(|unit| unit.is_declared && !unit.thread.is_running())
        {
            if let Err(reason) = self.start(unit) {
                unit.health.set_failed(reason);
            }
        }
        self.shared.log_orphans();
        self.warnings.log(&self.shared);
    }

    /// Declares the plan's feeds, and logs the messages lost with deleted feeds.
    async fn declare_feeds(&self) -> Result<(), FeedError> {
        let feeds = &self.shared.env.feeds;
        let before = feeds.specs();
        let lengths =
            before.iter().filter_map(|it| Some((&it.name, feeds.lag(&it.name)?.messages)));
        let lengths: Vec<_> = lengths.collect();
        feeds.declare(self.serial, self.plan.feeds(&before)).await?;
        for (queue, messages) in lengths {
            if messages > 0 && feeds.lag(queue).is_none() {
                tracing::warn!(
                    queue,
                    messages,
                    "deleted a queue because its rule, bridge or schema was removed"
                );
            }
        }
        Ok(())
    }

    fn start(&self, unit: &Unit) -> Result<(), String> {
        let (site, health) = (Arc::clone(&self.shared.env), Arc::clone(&unit.health));
        let previous = self.stopping.get(&health.key).cloned();
        let started = match (&unit.planned.definition, &unit.sink) {
            (_, Some((work, _))) => unit.thread.start(site, health, previous, work.clone()),
            (Definition::Bridge(spec), _) => {
                unit.thread.start(site, health, previous, BridgeWork(spec.clone()))
            }
            (Definition::Rule(rule), _) => {
                let sinks = rule.sinks.iter().filter_map(|sink| {
                    let unit = self.units.get(&Key::new(IntegrationKind::Sink, &sink.name))?;
                    Some((sink.name.clone(), unit.sink.as_ref()?.1.clone()))
                });
                let work = RuleWork { definition: rule.clone(), sinks: sinks.collect() };
                unit.thread.start(site, health, previous, work)
            }
            (Definition::Stream(_), _) => Ok(()),
            _ => return Err("cannot decode the record: upgrade the broker".to_owned()),
        };
        started.map_err(|error| format!("cannot start its thread: {error}"))
    }
}

fn connected_bridge<'a>(units: &'a BTreeMap<Key, Unit>, bridge: &str) -> Option<Connected<'a>> {
    let unit = units.get(&Key::new(IntegrationKind::Bridge, bridge))?;
    let Definition::Bridge(spec) = &unit.planned.definition else { return None };
    Some((spec, unit.health.connection_number()?))
}

impl Unit {
    fn new(key: &Key, planned: &Planned, previous: Option<&Self>) -> Self {
        Self {
            planned: planned.clone(),
            health: Arc::new(Health::new(key.clone(), previous.map(|unit| &*unit.health))),
            thread: Thread::default(),
            is_declared: false,
            sink: match &planned.definition {
                Definition::Sink(spec) => Some(SinkWork::new(Arc::clone(spec))),
                _ => None,
            },
        }
    }
}
