//! Supervises a local cluster's brokers: start, restart after a crash, and status polling. IO.

use std::path::Path;
use std::time::{Duration, Instant};

use broker_admin_api::{BrokerStatus, Role};
use broker_backoff::Backoff;
use futures::future::join_all;
use jiff::Timestamp;
use operator_core::access_control::{BrokerStatuses, is_serving};
use operator_core::rollout::{Instance, Observed, Readiness};
use tokio::sync::{mpsc, watch};

use super::super::address::ClientAddress;
use super::super::process::{BrokerProcess, Exited, Launch, log_tail};
use super::super::state_directory::StateDir;
use super::super::terminal::Terminal;
use super::configuration::Configured;
use crate::broker_admin::{BrokerAdmin, BrokerEndpoint};
use crate::error_chain::with_causes;

/// Restart backoff for a broker that keeps crashing without becoming ready.
const AFTER_CRASHES: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of log lines shown after a crash.
const LOG_LINES: usize = 3;

/// The brokers of one cluster, by ordinal.
#[derive(Debug)]
pub(super) struct Brokers {
    all: Vec<Broker>,
    exits: mpsc::Sender<Exited>,
}

#[derive(Debug)]
struct Broker {
    configured: Configured,
    endpoint: BrokerEndpoint,
    process: Option<BrokerProcess>,
    /// Digest of the configuration that it was started with.
    config_digest: String,
    readiness: Readiness,
    status: Result<BrokerStatus, String>,
    /// Whether this process was serving at its last response.
    has_served: bool,
    is_stopping: bool,
    /// Whether the broker is being removed.
    is_leaving: bool,
    crashes: Backoff,
    retry_at: Option<Instant>,
    failure: Option<String>,
}

/// The settings for launching brokers.
#[derive(Debug, Clone)]
pub(super) struct LaunchOptions<'a> {
    pub(super) binary: &'a Path,
    pub(super) state: &'a StateDir,
    pub(super) console: &'a Terminal,
    /// The log subdirectory: the namespace, unless it is `default`.
    pub(super) scope: &'a str,
    /// Where clients connect.
    pub(super) client_address: ClientAddress,
}

impl Brokers {
    pub(super) fn new(exits: mpsc::Sender<Exited>) -> Self {
        Self { all: Vec::new(), exits }
    }

    /// Stores new configurations. Running brokers keep their current one until restarted, and
    /// brokers without a configuration are stopped.
    pub(super) fn configure(&mut self, configured: Vec<Configured>) {
        for broker in &mut self.all {
            let leaves = configured.iter().all(|next| next.name != broker.configured.name);
            if std::mem::replace(&mut broker.is_leaving, leaves) == leaves {
                continue;
            }
            // A broker that is re-added while stopping is restarted after it exits.
            broker.is_stopping |= broker.process.is_some();
            if let Some(process) = broker.process.as_mut().filter(|_| leaves) {
                process.request_stop();
            }
        }
        self.drop_removed();
        for next in configured {
            let endpoint = BrokerEndpoint {
                name: next.name.clone(),
                host: "127.0.0.1".to_owned(),
                port: next.ports.admin,
                server_name: "localhost".to_owned(),
            };
            match self.all.iter_mut().find(|broker| broker.configured.name == next.name) {
                Some(broker) => (broker.configured, broker.endpoint) = (next, endpoint),
                None => self.all.push(Broker::new(next, endpoint)),
            }
        }
    }

    /// Starts the desired brokers that are not running.
    pub(super) fn start(&mut self, program: &LaunchOptions<'_>) {
        for broker in &mut self.all {
            let is_due = broker.retry_at.is_none_or(|at| Instant::now() >= at);
            if broker.process.is_none() && is_due && !broker.is_leaving {
                broker.start(program, &self.exits);
            }
        }
    }

    /// Handles a broker's exit.
    pub(super) fn on_exit(&mut self, exited: &Exited, program: &LaunchOptions<'_>) {
        let found = self.all.iter_mut().find(|broker| {
            broker.process.as_ref().is_some_and(|process| process.pid == exited.pid)
        });
        if let Some(broker) = found {
            broker.on_exit(exited, program);
        }
        self.drop_removed();
    }

    /// Drops removed brokers that have exited.
    fn drop_removed(&mut self) {
        self.all.retain(|broker| !broker.is_leaving || broker.process.is_some());
    }

    /// Polls the status of all brokers concurrently.
    pub(super) async fn poll_statuses(&mut self, admin: &dyn BrokerAdmin) {
        let answers = join_all(self.all.iter().map(|broker| async {
            if broker.process.is_none() {
                return Err("it is not running".to_owned());
            }
            match tokio::time::timeout(STATUS_TIMEOUT, admin.status(&broker.endpoint)).await {
                Ok(answer) => answer.map_err(|error| error.with_causes()),
                Err(_) => Err("no response within 1 s".to_owned()),
            }
        }))
        .await;
        let now = Timestamp::now();
        for (broker, answer) in self.all.iter_mut().zip(answers) {
            broker.record_status(answer, now);
        }
    }

    /// The input of the rollout planner.
    pub(super) fn observed(&self, version: &str, template: &str) -> Vec<Observed> {
        self.all.iter().map(|broker| broker.observed(version, template)).collect()
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = &BrokerStatus> {
        self.all.iter().filter_map(|broker| broker.status.as_ref().ok())
    }

    /// The latest statuses. A running broker without one is unreachable if it was last seen
    /// serving.
    pub(super) fn latest_statuses(&self) -> BrokerStatuses {
        let name = |broker: &Broker| broker.configured.name.clone();
        let answer = |broker: &Broker| Some((name(broker), broker.status.clone().ok()?));
        BrokerStatuses {
            by_broker: self.all.iter().filter_map(answer).collect(),
            unreachable: self
                .all
                .iter()
                .filter(|broker| broker.is_unreachable())
                .map(name)
                .collect(),
        }
    }

    pub(super) fn leader(&self) -> Option<&BrokerStatus> {
        self.statuses()
            .filter(|status| status.raft.role == Role::Leader)
            .max_by_key(|status| status.raft.term)
    }

    /// The brokers' admin API endpoints.
    pub(super) fn endpoints(&self) -> Vec<BrokerEndpoint> {
        self.all.iter().map(|broker| broker.endpoint.clone()).collect()
    }

    pub(super) fn endpoint(&self, name: &str) -> Option<&BrokerEndpoint> {
        self.all.iter().find(|broker| broker.configured.name == name).map(|b| &b.endpoint)
    }

    pub(super) fn configured(&self) -> impl Iterator<Item = &Configured> {
        self.all.iter().map(|broker| &broker.configured)
    }

    pub(super) fn is_any_running(&self) -> bool {
        self.all.iter().any(|broker| broker.process.is_some())
    }

    /// Stops a broker gracefully. It is restarted after it exits.
    pub(super) fn restart(&mut self, name: &str) {
        let broker = self.all.iter_mut().find(|broker| broker.configured.name == name);
        let Some(broker) = broker else { return };
        // Skip the crash backoff, because the settings have changed.
        broker.retry_at = None;
        if let Some(process) = &mut broker.process {
            broker.is_stopping = true;
            process.request_stop();
        }
    }

    /// Stops all brokers, one after the other, the leader last.
    pub(super) async fn stop(&mut self, console: &Terminal, hurry: &mut watch::Receiver<bool>) {
        let leader = self.leader().map(|status| status.name.clone());
        let mut order: Vec<&mut Broker> = self.all.iter_mut().rev().collect();
        order.sort_by_key(|broker| Some(&broker.configured.name) == leader.as_ref());
        for broker in order {
            let Some(mut process) = broker.process.take() else { continue };
            let started = Instant::now();
            process.stop(hurry).await;
            let took = super::super::terminal::format_duration(started.elapsed());
            console.print_step(&broker.configured.name, &format!("stopped in {took}"));
        }
    }
}

impl Broker {
    fn new(configured: Configured, endpoint: BrokerEndpoint) -> Self {
        Self {
            configured,
            endpoint,
            process: None,
            config_digest: String::new(),
            readiness: Readiness::Unready(Timestamp::now()),
            status: Err("it has not been started yet".to_owned()),
            has_served: false,
            is_stopping: false,
            is_leaving: false,
            crashes: AFTER_CRASHES,
            retry_at: None,
            failure: None,
        }
    }

    fn relative_log_path(&self, program: &LaunchOptions<'_>) -> String {
        let name = super::super::manifest::scoped_name(program.scope, &self.configured.name);
        format!("logs/{name}.log")
    }

    fn start(&mut self, program: &LaunchOptions<'_>, exits: &mpsc::Sender<Exited>) {
        let log = self.relative_log_path(program);
        let launch = Launch {
            binary: program.binary.to_owned(),
            config: self.configured.file.clone(),
            name: self.configured.name.clone(),
            log: program.state.path(&log),
        };
        self.has_served = false;
        self.config_digest.clone_from(&self.configured.digest);
        self.readiness = Readiness::Unready(Timestamp::now());
        if let Some(port) = self.configured.ports.find_port_in_use(program.client_address.ip()) {
            return self.on_crash(format!("port {port} is in use by another process"), program);
        }
        match launch.start(exits.clone()) {
            Ok(process) => {
                let ports: Vec<String> = self
                    .configured
                    .ports
                    .listeners
                    .iter()
                    .map(|(listener, port)| {
                        format!("{listener} {}", program.client_address.with_port(*port))
                    })
                    .collect();
                let (pid, ports) = (process.pid, ports.join(", "));
                let log = program.state.display_path(&log);
                let text = format!("started, process {pid}, {ports}, log {log}");
                program.console.print_step(&self.configured.name, &text);
                self.process = Some(process);
            }
            Err(error) => self.on_crash(with_causes(&error), program),
        }
    }

    fn on_exit(&mut self, exited: &Exited, program: &LaunchOptions<'_>) {
        self.process = None;
        self.status = Err(format!("it {}", exited.description));
        if self.is_leaving {
            program.console.print_step(&self.configured.name, "stopped: removed from the cluster");
        }
        if std::mem::take(&mut self.is_stopping) || self.is_leaving {
            self.retry_at = None;
            return;
        }
        self.on_crash(exited.description.clone(), program);
    }

    fn on_crash(&mut self, how: String, program: &LaunchOptions<'_>) {
        let backoff = self.crashes.next_delay();
        self.retry_at = Some(Instant::now() + backoff);
        self.readiness = Readiness::Unready(Timestamp::now());
        let log = self.relative_log_path(program);
        let (again, shown) =
            (super::super::terminal::format_duration(backoff), program.state.display_path(&log));
        let text = format!("{how}; restarting in {again}; its log {shown} ends with:");
        program.console.print_step(&self.configured.name, &text);
        for line in log_tail(&program.state.path(&log), LOG_LINES) {
            program.console.print_text(&format!("             {line}"));
        }
        // Report a failure only after repeated crashes.
        self.failure =
            (self.crashes.failures > 1).then(|| format!("{how}, {} times", self.crashes.failures));
    }

    fn is_unreachable(&self) -> bool {
        self.process.is_some() && self.has_served && self.status.is_err()
    }

    fn record_status(&mut self, answer: Result<BrokerStatus, String>, now: Timestamp) {
        if let Ok(status) = &answer {
            self.has_served = is_serving(status);
            if self.has_served {
                self.crashes.failures = 0;
            }
        }
        let is_ready = answer.as_ref().is_ok_and(|status| status.ready);
        self.readiness = match (self.readiness, is_ready) {
            (Readiness::Unready(_), true) => Readiness::Ready(now),
            (Readiness::Ready(_), false) => Readiness::Unready(now),
            (unchanged, _) => unchanged,
        };
        if is_ready {
            self.failure = None;
        }
        self.status = answer;
    }

    fn observed(&self, version: &str, template: &str) -> Observed {
        let is_current = self.config_digest == self.configured.digest;
        let runs = self.process.is_some() || self.failure.is_some();
        let instance = runs.then(|| Instance {
            version: version.to_owned(),
            template: if is_current { template.to_owned() } else { self.config_digest.clone() },
            readiness: self.readiness,
            is_terminating: self.is_stopping,
            failure: self.failure.clone(),
        });
        Observed { name: self.configured.name.clone(), instance, status: self.status.clone() }
    }
}
