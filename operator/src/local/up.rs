//! `mqtt-operator local up`: reads the manifests, runs a task per cluster, applies edits, and shuts
//! down gracefully. IO.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use jiff::Timestamp;
use operator_core::policy::Teams;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::address::ClientAddress;
use super::cluster::desired_state::{Desired, Edit, Statuses};
use super::cluster::{ClusterTask, Platform, Shutdown};
use super::manifest::{
    BELIEVED_AFTER, Diagnostic, Identity, Inputs, Kind, Loader, ManifestObject, Objects,
    scoped_name,
};
use super::manifest_diff::{edits, statuses_of, without_statuses};
use super::process;
use super::state_directory::{Session, StateDir, write_private};
use super::store::Store;
use super::terminal::{Progress, Terminal};
use super::watch::ManifestWatch;
use crate::args::UpArgs;
use crate::health::{self, Readiness};
use crate::metrics::Metrics;

/// Capacity of a cluster task's update channel.
const WISHES_MAX: usize = 8;
/// Polling interval for `local down` requests.
const LOOK_FOR_STOP: Duration = Duration::from_millis(100);

/// Runs until a signal or `local down`, then stops the brokers.
///
/// # Errors
/// The manifests or the broker binary are unusable, or the state directory is in use.
pub(crate) async fn up(args: &UpArgs) -> anyhow::Result<()> {
    let (mut inputs, piped) = Inputs::open(&args.manifests)?;
    let client_address = ClientAddress::new(args.client_address).map_err(anyhow::Error::msg)?;
    let console = Terminal::new();
    let state = StateDir::new(&args.state.state)?;
    let lock = state.lock()?;
    let binary = find_broker_binary(args.broker_binary.as_deref())?;
    let version = process::version(&binary).await.map_err(anyhow::Error::msg)?;
    let metrics = Metrics::new().context("cannot register the metrics")?;
    let readiness = Readiness::default();
    if let Some(listen) = args.http_listen {
        tokio::spawn(health::serve(listen, metrics.clone(), readiness.clone()));
    }
    let copy = state.path("piped/manifests.yaml");
    if piped.is_empty() {
        let _ = std::fs::remove_file(copy);
    } else {
        write_private(&copy, piped.join("\n---\n").as_bytes())?;
        inputs.piped = Some(copy);
    }
    let shown = crate::manifest_files::format_paths(&inputs.paths());
    let text = format!("manifests {shown}, state {state}, broker {version}");
    console.print_step("local up", &text);
    let store = Store::new(&state);
    super::cluster_metrics::register(&metrics, Store::new(&state));
    let platform = Platform {
        state,
        store,
        console,
        binary,
        version,
        listener_port_base: args.listener_port_base,
        client_address,
        metrics,
        manifests: shown,
        inputs: inputs.clone(),
    };
    let mut dir = Loader::new(inputs);
    if lock.manifests_before.as_ref() == Some(&platform.manifests) {
        dir = dir.mark_previously_read();
    }
    Up::new(platform, dir).run(readiness).await
}

/// The specified broker binary, or the one next to this executable.
fn find_broker_binary(named: Option<&Path>) -> anyhow::Result<PathBuf> {
    if let Some(named) = named {
        anyhow::ensure!(named.is_file(), "--broker-binary {} is not a file", named.display());
        return Ok(std::path::absolute(named)?);
    }
    let own = std::env::current_exe().context("cannot determine the path of this executable")?;
    let beside = own.with_file_name("mqtt-broker");
    anyhow::ensure!(
        beside.is_file(),
        "mqtt-broker not found next to this binary ({}): build it, or specify its path with --broker-binary",
        beside.display()
    );
    Ok(beside)
}

/// Sleeps until `at`, or forever if it is `None`.
async fn sleep_until_or_forever(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

struct Up {
    platform: Platform,
    loader: Loader,
    objects: Objects,
    diagnostics: Vec<Diagnostic>,
    tasks: JoinSet<Identity>,
    clusters: HashMap<Identity, Running>,
    started: (mpsc::Sender<()>, mpsc::Receiver<()>),
    /// The number of tasks that have completed their first reconcile.
    tasks_reconciled: usize,
    tasks_spawned: usize,
    kill: watch::Sender<bool>,
    session: Session,
    statuses: BTreeMap<Identity, Statuses>,
    /// When to reload the manifests to confirm a deletion.
    reload_at: Option<Instant>,
    /// Shared with each desired state that is not enforced yet.
    receipts: Arc<()>,
    /// Whether a task has exited unexpectedly.
    is_faulty: bool,
}

/// A cluster's task.
struct Running {
    updates: mpsc::Sender<Desired>,
    stop: watch::Sender<bool>,
}

impl Up {
    fn new(platform: Platform, loader: Loader) -> Self {
        let objects = platform.store.load();
        let statuses = statuses_of(&objects);
        Self {
            loader,
            objects: without_statuses(objects),
            diagnostics: Vec::new(),
            tasks: JoinSet::new(),
            clusters: HashMap::new(),
            started: mpsc::channel(WISHES_MAX),
            tasks_reconciled: 0,
            tasks_spawned: 0,
            kill: watch::channel(false).0,
            session: Session {
                pid: std::process::id(),
                manifests: platform.manifests.clone(),
                // JSON cannot hold a path that is not UTF-8.
                inputs: Some(platform.inputs.clone()).filter(|it| serde_json::to_vec(it).is_ok()),
                ..Session::default()
            },
            statuses,
            reload_at: None,
            receipts: Arc::default(),
            is_faulty: false,
            platform,
        }
    }

    /// Reloads the manifests and sends the changes to the tasks.
    fn reload_manifests(&mut self) {
        let noticed = Instant::now();
        self.session.files = Some(self.platform.inputs.version());
        self.loader.progress = Some(Progress::start(&self.platform.console, "manifests"));
        let reading = self.loader.read(&self.objects, Timestamp::now());
        self.reload_at =
            reading.is_deleting.then(|| Instant::now() + BELIEVED_AFTER.unsigned_abs());
        for complaint in &reading.diagnostics {
            if !self.diagnostics.contains(complaint) {
                self.platform.console.print_step("manifests", &complaint.to_string());
            }
        }
        let is_repaired = !self.diagnostics.is_empty() && reading.diagnostics.is_empty();
        if is_repaired {
            self.platform.console.print_step("manifests", "all errors are resolved");
        }
        let is_first = self.tasks_spawned == 0 && self.diagnostics.is_empty();
        self.diagnostics = reading.diagnostics;
        let edits = edits(&self.objects, &reading.objects);
        self.objects = reading.objects;
        self.update_object_metrics();
        if !edits.is_empty() || is_first {
            self.apply(edits, noticed);
        }
        self.write_session();
    }

    fn update_object_metrics(&self) {
        for kind in Kind::all() {
            let count = self.objects.keys().filter(|identity| identity.kind == kind).count();
            let gauge = self.platform.metrics.objects.with_label_values(&[kind.as_str()]);
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }

    /// Starts, updates and stops cluster tasks.
    fn apply(&mut self, edits: Vec<(Identity, Option<Identity>, Edit)>, noticed: Instant) {
        // Any cluster may be restored from an MqttBackup, and brokers do not enforce MqttBackups.
        let (of_backups, edits): (Vec<_>, Vec<_>) =
            edits.into_iter().partition(|(identity, ..)| identity.kind == Kind::Backup);
        for (identity, _, edit) in &edits {
            if edit.verb == "deleted" {
                self.platform.store.remove(identity);
                // A recreated object must not inherit the status.
                self.statuses.remove(identity);
            }
        }
        let wanted: Vec<Identity> =
            self.objects.keys().filter(|id| id.kind == Kind::Cluster).cloned().collect();
        self.clusters.retain(|identity, running| {
            let stays = wanted.contains(identity);
            if !stays {
                let _ = running.stop.send(true);
                let text = "deleted: stopping its brokers; data, keys and passwords remain in the state directory";
                self.platform.console.print_step(&scoped_name(&identity.namespace, &identity.name), text);
            }
            stays
        });
        for cluster in &wanted {
            let teams = self.teams(cluster);
            let is_near =
                |id: &Identity| id.namespace == cluster.namespace || teams.admits(&id.namespace);
            let own = edits
                .iter()
                .filter(|(id, of, _)| is_near(id) && of.as_ref().is_none_or(|of| of == cluster));
            let own = Vec::from_iter(
                own.map(|(id, _, edit)| Edit { name: id.key_in(cluster), ..edit.clone() }),
            );
            let is_running = self.clusters.contains_key(cluster);
            if is_running && own.is_empty() && of_backups.is_empty() {
                continue;
            }
            let Some(desired) = self.desired(cluster, own, noticed) else { continue };
            self.send_desired(cluster, desired);
        }
        // After notifying the tasks, which would otherwise run a backup without a status as new.
        for (identity, ..) in of_backups.iter().filter(|(_, _, edit)| edit.verb == "deleted") {
            self.platform.store.remove(identity);
        }
        self.report_rejected_objects();
    }

    fn send_desired(&mut self, cluster: &Identity, desired: Desired) {
        if let Some(running) = self.clusters.get(cluster) {
            if let Err(error) = running.updates.try_send(desired) {
                // Nothing is lost: the next update contains the full desired state.
                tracing::warn!(%cluster, %error, "the cluster's task is behind");
            }
            return;
        }
        let (updates, received) = mpsc::channel(WISHES_MAX);
        let (stop, stopped) = watch::channel(false);
        let ending = Shutdown { stop: stopped, kill: self.kill.subscribe() };
        let statuses = self.statuses.remove(cluster).unwrap_or_default();
        let task = ClusterTask::new(
            self.platform.clone(),
            desired,
            received,
            ending,
            self.started.0.clone(),
            statuses,
        );
        let identity = cluster.clone();
        self.tasks_spawned += 1;
        self.tasks.spawn(async move {
            task.run().await;
            identity
        });
        self.clusters.insert(cluster.clone(), Running { updates, stop });
    }

    fn desired(
        &self,
        cluster: &Identity,
        edits: Vec<Edit>,
        detected_at: Instant,
    ) -> Option<Desired> {
        let ManifestObject::Cluster(object) = &self.objects.get(cluster)?.object else {
            return None;
        };
        let mut desired = Desired {
            cluster: object.clone(),
            users: Vec::new(),
            acls: Vec::new(),
            backups: Vec::new(),
            integrations: Vec::new(),
            secrets: BTreeMap::new(),
            config_maps: BTreeMap::new(),
            edits,
            detected_at,
            receipt: Some(Arc::clone(&self.receipts)),
        };
        for (identity, stored) in &self.objects {
            let is_ours = stored.object.cluster().as_ref() == Some(cluster);
            let is_here = identity.namespace == cluster.namespace;
            match &stored.object {
                ManifestObject::User(user) if is_ours => desired.users.push(user.clone()),
                ManifestObject::Acl(acl) if is_ours => desired.acls.push(acl.clone()),
                ManifestObject::Backup(backup) if is_here => desired.backups.push(backup.clone()),
                ManifestObject::Declared(object) if is_ours => {
                    desired.integrations.push(object.clone())
                }
                ManifestObject::ConfigMap(map) if is_here => {
                    desired.config_maps.insert(identity.name.clone(), map.clone());
                }
                ManifestObject::Secret(secret) => {
                    desired.secrets.insert(identity.key_in(cluster), secret.clone());
                }
                _ => {}
            }
        }
        self.teams(cluster).retain_admitted(&mut desired.users, &mut desired.acls);
        Some(desired)
    }

    fn teams(&self, cluster: &Identity) -> Teams {
        match self.objects.get(cluster).map(|stored| &stored.object) {
            Some(ManifestObject::Cluster(object)) => Teams::of(object),
            _ => Teams::default(),
        }
    }

    /// Reports the objects that no cluster accepts.
    fn report_rejected_objects(&self) {
        for (identity, object, problem) in super::unknown_cluster::rejected_objects(&self.objects) {
            if super::unknown_cluster::write(&self.platform.store, identity, object, &problem) {
                self.platform
                    .console
                    .print_step("manifests", &format!("{identity} is not applied: {problem}"));
            }
        }
    }

    /// Whether a deletion is in its grace period, or the brokers do not enforce an edit yet.
    fn is_applying(&self) -> bool {
        self.reload_at.is_some() || Arc::strong_count(&self.receipts) > 1
    }

    fn write_session(&mut self) {
        self.session.is_applying = self.is_applying();
        self.session.complaints.clone_from(&self.diagnostics);
        self.session.is_started = self.tasks_reconciled >= self.tasks_spawned;
        if let Err(error) = self.platform.state.set_session(&self.session) {
            tracing::error!(%error, "cannot write session.json");
        }
    }

    async fn run(&mut self, readiness: Readiness) -> anyhow::Result<()> {
        let mut signals = crate::os::StopSignals::listen()?;
        let mut watch = ManifestWatch::new(self.platform.inputs.paths());
        // This starts brokers, so signal handlers and the watcher must already be in place.
        self.reload_manifests();
        let mut look = tokio::time::interval(LOOK_FOR_STOP);
        loop {
            tokio::select! {
                () = signals.next() => break,
                () = watch.changed() => self.reload_manifests(),
                () = sleep_until_or_forever(self.reload_at) => self.reload_manifests(),
                Some(()) = self.started.1.recv() => {
                    self.tasks_reconciled += 1;
                    self.write_session();
                    readiness.set_ready();
                }
                Some(ended) = self.tasks.join_next() => self.on_task_ended(ended),
                _ = look.tick() => {
                    if self.platform.state.is_stop_requested() {
                        break;
                    }
                    if self.session.is_applying != self.is_applying() {
                        self.write_session();
                    }
                }
            }
            if self.is_faulty {
                break;
            }
        }
        self.platform
            .console
            .print_step("local up", "stopping the brokers; press Ctrl-C again to force");
        for running in self.clusters.values() {
            let _ = running.stop.send(true);
        }
        loop {
            tokio::select! {
                () = signals.next() => drop(self.kill.send(true)),
                ended = self.tasks.join_next() => match ended {
                    Some(ended) => self.on_task_ended(ended),
                    None => break,
                },
            }
        }
        let text = format!("stopped; everything is kept in {}", self.platform.state);
        self.platform.console.print_step("local up", &text);
        anyhow::ensure!(!self.is_faulty, "a cluster's task exited unexpectedly");
        Ok(())
    }

    fn on_task_ended(&mut self, ended: Result<Identity, tokio::task::JoinError>) {
        match ended {
            // A cluster that was deleted and recreated in the meantime has a new task.
            Ok(identity) => {
                let is_over = self.clusters.get(&identity).is_none_or(|r| r.updates.is_closed());
                if is_over {
                    self.clusters.remove(&identity);
                }
            }
            Err(error) => {
                self.platform.console.print_step("local up", &format!("internal error: {error}"));
                self.is_faulty = true;
            }
        }
    }
}
