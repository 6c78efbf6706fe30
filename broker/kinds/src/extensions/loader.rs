//! Loads extensions from their records. A new version becomes active only once it has started.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_backoff::delay;
use broker_config::{ExtensionSpec, OnHookFailure};
use broker_extension::{ExtensionRecord, Hook, Hooks, Program, Setup, SharedState};
use broker_policy::{Policy, Record};
use broker_process::blocking::spawn_blocking;
use broker_records::{Digest, Opaque, RecordKey};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::chain::Chain;
use super::extension::Extension;
use super::memory_budget::fixed_bytes;
use super::shared_runtime::{Instances, Platform, instance_limits};
use super::{ActiveExtensions, ExtensionEnv, files, timer_event_hooks};

/// The interval for rereading secrets, and the initial backoff after a load failure.
const TICK: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The extensions of one policy.
#[derive(Default)]
pub struct Loaded {
    /// That policy's serial.
    serial: u64,
    /// Ordered by name.
    pub(super) entries: Vec<Entry>,
    /// `None` while no extension is active.
    pub(super) chain: Option<Chain>,
}

/// An extension record and its running version.
#[derive(Clone)]
pub(super) struct Entry {
    record: Arc<Record>,
    pub(super) name: String,
    /// The digest of the record's body.
    pub(super) version: String,
    /// The serial of the policy that introduced this version.
    pub(super) since: u64,
    pub(super) shared_state: Arc<SharedState>,
    /// With a `problem`: the previous version, a failing placeholder, or none while files are
    /// missing.
    pub(super) running: Option<Running>,
    pub(super) problem: Option<String>,
}

#[derive(Clone)]
pub(super) struct Running {
    pub(super) extension: Arc<Extension>,
    _background: Arc<JoinSet<()>>,
}

/// Why a version does not run.
enum LoadError {
    /// A file is missing. Kubernetes may mount it some time after the record arrives.
    Files(String),
    Module(String),
}

/// Keeps the loaded extensions in sync with their records.
struct Loader {
    platform: Arc<Platform>,
    /// The failure count and next retry time of each failed version.
    retries: BTreeMap<String, (u32, Instant)>,
    /// The memory for the code and store of each running extension, by name.
    fixed_bytes: BTreeMap<String, usize>,
}

fn records_in(policy: &Policy) -> impl Iterator<Item = &Record> {
    policy.records().of_kind(RecordKey::of::<ExtensionRecord>(""))
}

impl Loaded {
    /// Whether the policy has the same records. Cheap enough for a worker: it compares no bodies.
    fn matches_policy(&self, policy: &Policy) -> bool {
        let known = self.entries.iter().map(|entry| Arc::as_ptr(&entry.record));
        records_in(policy).map(std::ptr::from_ref).eq(known)
    }

    /// Whether these are the extensions of the policy, or of a later one.
    pub fn is_current_for(&self, policy: &Policy) -> bool {
        self.serial > policy.serial() || self.matches_policy(policy)
    }
}

impl Entry {
    fn extension(&self) -> Option<&Arc<Extension>> {
        self.running.as_ref().map(|running| &running.extension)
    }

    fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.record, &other.record)
            && self.problem == other.problem
            && self.extension().map(Arc::as_ptr) == other.extension().map(Arc::as_ptr)
    }
}

impl ActiveExtensions {
    /// Loads the records whenever they change, until it is dropped. A task of the main thread.
    pub async fn load_on_change(self, site: ExtensionEnv) {
        let mut policies = site.raft.policy();
        if policies.wait_for(|it| records_in(&it.policy).next().is_some()).await.is_err() {
            return std::future::pending().await;
        }
        let platform = match Platform::start(site, self.disconnects.clone()) {
            Ok(platform) => Arc::new(platform),
            // Returning stops the broker, which could not enforce its extensions.
            Err(error) => return tracing::error!(%error, "cannot start the extension threads"),
        };
        let mut loader =
            Loader { platform, retries: BTreeMap::new(), fixed_bytes: BTreeMap::new() };
        loop {
            let (policy, before) =
                (Arc::clone(&policies.borrow_and_update().policy), self.current());
            if let Some(next) = loader.reload(&before, &policy).await {
                self.loaded.send_replace(Arc::new(next));
            }
            drop((policy, before));
            let changed = policies.wait_for(|it| !self.current().matches_policy(&it.policy));
            if timeout(TICK, changed).await.is_ok_and(|result| result.is_err()) {
                return std::future::pending().await;
            }
        }
    }
}

impl Loader {
    /// `None` if nothing has changed.
    async fn reload(&mut self, before: &Loaded, policy: &Arc<Policy>) -> Option<Loaded> {
        self.fixed_bytes.retain(|name, _| {
            policy.records().get(&RecordKey::of::<ExtensionRecord>(name)).is_some()
        });
        let mut entries = Vec::new();
        for record in records_in(policy) {
            let Record::Other(opaque) = record else { continue };
            let earlier = before.entries.iter().find(|entry| entry.name == opaque.name);
            let record = Arc::clone(policy.records().get(&opaque.key())?);
            let mut entry = match earlier {
                Some(same) if same.record == record => Entry { record, ..same.clone() },
                _ => Entry {
                    record,
                    name: opaque.name.clone(),
                    version: Digest::of(opaque.body.as_bytes()).to_string(),
                    since: policy.serial(),
                    shared_state: earlier
                        .map(|it| Arc::clone(&it.shared_state))
                        .unwrap_or_default(),
                    running: earlier.and_then(|it| it.running.clone()),
                    problem: Some("not started yet".to_owned()),
                },
            };
            let is_new = earlier.is_none_or(|earlier| earlier.record != entry.record);
            self.refresh_entry(&mut entry, is_new, opaque, policy).await;
            entries.push(entry);
        }
        self.retries.retain(|version, _| entries.iter().any(|entry| entry.version == *version));
        self.platform.memory.set_fixed_bytes(self.fixed_bytes.values().sum());
        let mut pairs = entries.iter().zip(&before.entries);
        if entries.len() == before.entries.len() && pairs.all(|(new, old)| new.is_same(old)) {
            return None;
        }
        let mut extensions: Vec<_> = entries.iter().filter_map(Entry::extension).cloned().collect();
        extensions.sort_by_key(|extension| extension.setup.spec.order);
        let platform = Arc::clone(&self.platform);
        let chain =
            (!extensions.is_empty()).then(|| Chain { extensions: extensions.into(), platform });
        Some(Loaded { serial: policy.serial(), entries, chain })
    }

    /// Starts the entry's version if it does not run, or if its secrets have changed.
    async fn refresh_entry(
        &mut self,
        entry: &mut Entry,
        is_new: bool,
        opaque: &Opaque,
        policy: &Arc<Policy>,
    ) {
        entry.extension().inspect(|it| it.clean_up());
        let runs = entry.extension().filter(|_| entry.problem.is_none());
        let (failures, due) = self.retries.get(&entry.version).copied().unzip();
        if runs.is_some_and(|it| it.setup.spec.secrets.is_empty()) || due > Some(Instant::now()) {
            return;
        }
        let record = opaque.read::<ExtensionRecord>();
        let (why, may_wait) = match self.start(entry, record.as_ref(), policy).await {
            Ok(None) => return,
            Ok(Some(extension)) => {
                tracing::info!(extension = entry.name, "extension started");
                self.retries.remove(&entry.version);
                self.fixed_bytes.extend(record.map(|it| (entry.name.clone(), fixed_bytes(&it))));
                Hook::ALL.iter().for_each(|hook| entry.shared_state.reset_breaker(*hook));
                return (entry.running, entry.problem) = (Some(start_background(extension)), None);
            }
            Err(LoadError::Files(why)) => (why, true),
            Err(LoadError::Module(why)) => {
                let due = Instant::now() + delay(TICK, RETRY_PAUSE_MAX, failures.unwrap_or(0));
                self.retries.insert(entry.version.clone(), (failures.unwrap_or(0) + 1, due));
                (why, false)
            }
        };
        // A serving broker keeps its state. A starting one cannot know what was active before.
        let site = &self.platform.env;
        let is_awaited = may_wait && site.config.cluster.is_some() && site.gate.is_open();
        let effect = match entry.extension().map(|it| it.program.is_some()) {
            Some(true) => "the previous version stays active",
            None if is_awaited => "it is not active yet",
            _ => {
                if is_new || entry.running.is_none() {
                    entry.running = Some(start_background(self.placeholder(entry, record)));
                }
                "its hooks fail until it loads"
            }
        };
        let problem = Some(format!("{why}; {effect}"));
        if std::mem::replace(&mut entry.problem, problem) != entry.problem {
            tracing::error!(
                extension = entry.name,
                error = why,
                "cannot load an extension, so {effect}"
            );
        }
    }

    /// `None`: this version is already running with these secrets.
    async fn start(
        &self,
        entry: &Entry,
        record: Option<&ExtensionRecord>,
        policy: &Arc<Policy>,
    ) -> Result<Option<Arc<Extension>>, LoadError> {
        let unreadable =
            || LoadError::Module("cannot decode the record: upgrade the broker".into());
        let record @ ExtensionRecord { spec, module } = record.ok_or_else(unreadable)?;
        if module.bytes == 0 {
            return Err(LoadError::Module(
                "the operator has no valid module yet: see the MqttExtension's status".into(),
            ));
        }
        let others = self
            .fixed_bytes
            .iter()
            .filter(|(name, _)| **name != entry.name)
            .map(|(_, bytes)| bytes);
        self.platform
            .memory
            .check_fixed_bytes(others.sum::<usize>() + fixed_bytes(record))
            .map_err(LoadError::Module)?;
        let (threads, site, asked) = (&self.platform.threads, &self.platform.env, spec.clone());
        let lost = |error: tokio::task::JoinError| LoadError::Module(error.to_string());
        let secrets = spawn_blocking(move || files::read_secrets(&asked)).await.map_err(lost)?;
        let secrets = secrets.map_err(LoadError::Files)?;
        let before = entry.extension();
        if entry.problem.is_none() && before.is_some_and(|it| it.setup.secrets == secrets) {
            return Ok(None);
        }
        let count =
            instance_limits(&spec.limits, site.workers, site.budget).map_err(LoadError::Module)?;
        let known = before.and_then(|it| it.program.clone()).filter(|(_, it)| *it == module.sha256);
        let program: Arc<dyn Program> = match known {
            Some((program, _)) => program,
            None => {
                let (module, policy) = (module.clone(), Arc::clone(policy));
                let compile = move || super::compile(&module.assemble(|name| policy.get(name))?);
                threads.spawn_blocking(compile).await.map_err(lost)?.map_err(LoadError::Module)?
            }
        };
        let (hooks, program) = (program.hooks(), Some((program, module.sha256.clone())));
        let setup = Setup { secrets, ..self.setup(entry, spec.clone()) };
        let extension = Extension::new(setup, hooks, program, &self.platform, count);
        threads.spawn(extension.start()).await.map_err(lost)?.map(Some).map_err(LoadError::Module)
    }

    /// A placeholder whose hooks all fail. If the record is unreadable, it rejects all messages.
    fn placeholder(&self, entry: &Entry, record: Option<ExtensionRecord>) -> Arc<Extension> {
        let (spec, hooks) = match record {
            Some(record) => (record.spec, record.module.known_hooks()),
            None => {
                let (name, on_failure) = (entry.name.clone(), OnHookFailure::Refuse);
                let spec = ExtensionSpec { name, on_failure, ..ExtensionSpec::default() };
                (spec, Hooks::from_iter([Hook::Publish]))
            }
        };
        Extension::new(self.setup(entry, spec), hooks, None, &self.platform, Instances::default())
    }

    fn setup(&self, entry: &Entry, spec: ExtensionSpec) -> Setup {
        Setup {
            spec,
            secrets: BTreeMap::new(),
            shared_state: Arc::clone(&entry.shared_state),
            env: Arc::clone(&self.platform) as _,
            limits: self.platform.limits(),
        }
    }
}

fn start_background(extension: Arc<Extension>) -> Running {
    // If it failed to load, its events stay queued or go to another broker.
    let background = extension
        .program
        .as_ref()
        .map(|_| timer_event_hooks::start(&extension))
        .unwrap_or_default();
    Running { extension, _background: Arc::new(background) }
}
