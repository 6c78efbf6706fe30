//! The task that owns a local cluster's brokers and reconciles them with the manifests. IO.
//!
//! Each reconcile updates certificates, configurations, processes and the access policy, then polls
//! the brokers and takes the one step that the planners choose. Persistent state is in the state
//! directory.

mod access_control;
mod backend;
mod backups;
mod brokers;
mod certificates;
mod configuration;
mod credentials;
mod declared_kinds;
pub(crate) mod desired_state;
pub(crate) mod metadata_file;
mod orphaned_credentials;
mod reconcile;
mod report;
mod restore;
mod revocations;
mod rollout;
mod summary;
#[cfg(test)]
mod summary_test;
mod web_console;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::ResourceExt as _;
use operator_core::certificate_expiry::Forecast;
use operator_core::cluster::{Problem, ValidatedCluster};
use operator_core::kinds::Copies;
use operator_core::user::orphaned::Orphans;
use tokio::sync::{mpsc, watch};

use self::access_control::AccessControl;
use self::brokers::{Brokers, LaunchOptions};
use self::desired_state::{Desired, Edit, Statuses};
use self::metadata_file::ClusterRecord;
use super::address::ClientAddress;
use super::manifest::{Inputs, scoped_name};
use super::process::Exited;
use super::state_directory::StateDir;
use super::store::Store;
use super::terminal::Terminal;
use crate::broker_admin::HttpsAdmin;
use crate::metrics::Metrics;
use crate::reconcile::Certificates;
use crate::reconcile::push_diagnosis::DiagnosisState;
use crate::reconcile::revocation::Revocations;
use crate::reconcile::wasm_modules::Modules;

/// Capacity of the broker exit channel.
const EXITS_MAX: usize = 16;
/// Reconcile interval in the steady state.
const AT_REST: Duration = Duration::from_secs(1);
/// Reconcile interval while a change is in progress.
const UNDER_WAY: Duration = Duration::from_millis(50);
/// Reconcile interval while an access policy change propagates.
const EDIT_UNDER_WAY: Duration = Duration::from_millis(10);
/// How long the fast interval applies after an access policy change.
const EDIT_FRESH: Duration = Duration::from_secs(3);
/// Interval between certificate checks when nothing has changed.
const CERTIFICATES_EVERY: Duration = Duration::from_secs(60);

/// State shared by all cluster tasks.
#[derive(Debug, Clone)]
pub(crate) struct Platform {
    pub(crate) state: StateDir,
    pub(crate) store: Store,
    pub(crate) console: Terminal,
    pub(crate) binary: PathBuf,
    /// The version of `binary`.
    pub(crate) version: String,
    pub(crate) listener_port_base: Option<u16>,
    /// Where clients connect.
    pub(crate) client_address: ClientAddress,
    pub(crate) metrics: Metrics,
    /// The manifest paths, for display.
    pub(crate) manifests: String,
    pub(crate) inputs: Inputs,
}

/// The shutdown signals of a cluster's task.
#[derive(Debug, Clone)]
pub(crate) struct Shutdown {
    /// Stop the brokers gracefully.
    pub(crate) stop: watch::Receiver<bool>,
    /// Kill the brokers immediately.
    pub(crate) kill: watch::Receiver<bool>,
}

/// Why a task wakes up.
enum Event {
    Wish(Box<Desired>),
    Exit(Exited),
    Stop,
    Time,
}

/// Waits until `told` is true or its sender is dropped.
async fn wait_for_signal(told: &mut watch::Receiver<bool>) {
    let _ = told.wait_for(|told| *told).await;
}

/// The reconciler of one local cluster.
pub(crate) struct ClusterTask {
    platform: Platform,
    updates: mpsc::Receiver<Desired>,
    shutdown: Shutdown,
    /// Signalled once, after the first reconcile.
    started: Option<mpsc::Sender<()>>,
    desired: Desired,
    namespace: String,
    /// The cluster name as used in paths.
    scoped_name: String,
    record: Option<ClusterRecord>,
    /// The active spec: the last valid one.
    cluster: Option<ValidatedCluster>,
    /// Why the latest spec is not fully applied.
    problems: Vec<Problem>,
    certificates: Certificates<String>,
    certificates_at: Option<Instant>,
    /// Whether a CA is lost, which requires manual repair.
    is_ca_lost: bool,
    /// The cached certificate expiry status, and when it was computed.
    cached_forecast: Option<(Instant, Forecast)>,
    admin: Option<Arc<HttpsAdmin>>,
    brokers: Brokers,
    exits: mpsc::Receiver<Exited>,
    access_control: AccessControl,
    modules: Modules,
    revocations: Revocations,
    /// The credentials of deleted users.
    orphans: Orphans,
    /// The deleted users that still have their Secrets.
    deleted_users: Vec<orphaned_credentials::Leaving>,
    /// The last written Secret copies for sinks and bridges.
    integration_copies: Option<Copies>,
    backups: backups::Backups,
    bootstrap: restore::RestoreState,
    statuses: Statuses,
    /// Whether the manifests have changed since the last reconcile.
    is_desired_new: bool,
    /// Edits whose result has not been reported yet.
    edits: Vec<Edit>,
    edits_detected_at: Instant,
    reported: report::Reported,
    diagnosed: DiagnosisState,
}

impl ClusterTask {
    pub(crate) fn new(
        platform: Platform,
        desired: Desired,
        updates: mpsc::Receiver<Desired>,
        shutdown: Shutdown,
        started: mpsc::Sender<()>,
        statuses: Statuses,
    ) -> Self {
        let (exit, exits) = mpsc::channel(EXITS_MAX);
        let namespace = desired.cluster.namespace().unwrap_or_default();
        let scoped_name = scoped_name(&namespace, &desired.cluster.name_any());
        Self {
            modules: Modules::new(Arc::default()),
            platform,
            updates,
            shutdown,
            started: Some(started),
            edits_detected_at: desired.detected_at,
            desired,
            namespace,
            scoped_name,
            record: None,
            cluster: None,
            problems: Vec::new(),
            certificates: Certificates::default(),
            certificates_at: None,
            is_ca_lost: false,
            cached_forecast: None,
            admin: None,
            brokers: Brokers::new(exit),
            exits,
            access_control: AccessControl::new(),
            revocations: Revocations::default(),
            orphans: Orphans::default(),
            deleted_users: Vec::new(),
            integration_copies: None,
            backups: backups::Backups::new(),
            bootstrap: restore::RestoreState::default(),
            statuses,
            is_desired_new: true,
            edits: Vec::new(),
            reported: report::Reported::default(),
            diagnosed: DiagnosisState::default(),
        }
    }

    /// Runs until shutdown or until the update channel closes, then stops the brokers.
    pub(crate) async fn run(mut self) {
        let mut stop = self.shutdown.stop.clone();
        let seconds = self.platform.metrics.reconcile_seconds.with_label_values(&["cluster"]);
        self.read_orphans();
        loop {
            let timer = seconds.start_timer();
            let pause = tokio::select! {
                pause = self.reconcile() => pause,
                () = wait_for_signal(&mut stop) => break,
            };
            // After the reconcile, which has revoked their access.
            let pause =
                if self.orphan_users(orphaned_credentials::BATCH) { Duration::ZERO } else { pause };
            self.platform.store.empty_trash();
            timer.observe_duration();
            if let Some(started) = self.started.take() {
                let _ = started.send(()).await;
            }
            match self.next_event(&mut stop, pause).await {
                Event::Wish(wish) => self.set_desired(*wish),
                Event::Exit(exited) => self.on_broker_exit(&exited),
                Event::Stop => break,
                Event::Time => {}
            }
            while let Ok(exited) = self.exits.try_recv() {
                self.on_broker_exit(&exited);
            }
        }
        self.orphan_users(usize::MAX);
        let console = self.platform.console.clone();
        self.brokers.stop(&console, &mut self.shutdown.kill).await;
    }

    async fn next_event(&mut self, stop: &mut watch::Receiver<bool>, pause: Duration) -> Event {
        tokio::select! {
            wish = self.updates.recv() => wish.map_or(Event::Stop, |wish| Event::Wish(Box::new(wish))),
            Some(exited) = self.exits.recv() => Event::Exit(exited),
            () = wait_for_signal(stop) => Event::Stop,
            () = self.modules.wake.notified() => Event::Time,
            () = tokio::time::sleep(pause) => Event::Time,
        }
    }

    fn set_desired(&mut self, wish: Desired) {
        let mut newest = wish;
        let mut edits = std::mem::take(&mut newest.edits);
        while let Ok(mut newer) = self.updates.try_recv() {
            edits.append(&mut newer.edits);
            newest = Desired { detected_at: newest.detected_at, ..newer };
        }
        if self.edits.is_empty() {
            self.edits_detected_at = newest.detected_at;
        }
        self.forget_integrations(&edits);
        self.queue_deleted_users(&edits, &newest);
        self.statuses.forget_deleted(&edits);
        self.edits.append(&mut edits);
        self.desired = newest;
        self.is_desired_new = true;
    }

    fn on_broker_exit(&mut self, exited: &Exited) {
        tracing::debug!(
            broker = exited.name,
            pid = exited.pid,
            how = exited.description,
            "broker exited"
        );
        let program = launch_options(&self.platform, &self.namespace);
        self.brokers.on_exit(exited, &program);
    }

    fn is_bootstrapped(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.founded)
    }

    /// Prints a cluster-level message.
    fn print(&self, text: &str) {
        self.platform.console.print_step(&self.scoped_name, text);
    }
}

fn launch_options<'a>(platform: &'a Platform, namespace: &'a str) -> LaunchOptions<'a> {
    LaunchOptions {
        binary: &platform.binary,
        state: &platform.state,
        console: &platform.console,
        scope: namespace,
        client_address: platform.client_address,
    }
}

fn now() -> Timestamp {
    Timestamp::now()
}
