//! Configuration reload on HUP. IO.

use std::path::PathBuf;
use std::sync::Arc;

use broker_config::{Config, Integrations, Listener, PolicyPaths};

use super::policy_files::PolicyFiles;
use super::{Broker, load_for, schema_files};
use crate::args::RunArgs;
use broker_cluster::inter_thread::ToWorker;
use broker_kinds::STACK_BYTES;
use broker_process::blocking::run_on_new_thread;
use broker_process::logging::{self, ErrorChain};

/// The configuration's source and its content at start-up.
pub(super) struct Reload<'a> {
    args: &'a RunArgs,
    config: Config,
}

impl<'a> Reload<'a> {
    pub(super) fn new(args: &'a RunArgs, config: &Config) -> Self {
        Self { args, config: config.clone() }
    }

    /// Reloads certificates and, when stand-alone, users, ACLs and integrations. Reopens the log
    /// file.
    pub(super) async fn reload_all(&self, broker: &Broker) {
        logging::reopen();
        broker.tls.reload(true);
        let Some(policy) = &broker.policy else { return };
        // Clients that connect after the signal must get the new policy.
        let _hold = broker.admission.pause_admission();
        let config = match self.load(broker).await {
            Ok(config) => config,
            Err(error) => {
                tracing::error!(error, "invalid configuration; keeping the previous one");
                return;
            }
        };
        let new = PolicyFiles::of(&config).filter(|_| has_same_listeners(&self.config, &config));
        let is_new = new.is_some();
        if policy.reload(new).await && is_new {
            let listeners: Arc<[Listener]> = config.listeners.clone().into();
            broker.http_api.set_listeners(Arc::clone(&listeners));
            for worker in &*broker.workers.handles() {
                // A worker exit stops the process anyway.
                let _ = worker.inbox.send(ToWorker::Listeners(Arc::clone(&listeners))).await;
            }
        }
        if restart_only_settings(&config) != restart_only_settings(&self.config) {
            tracing::warn!(
                "configuration changes other than passwords and ACLs take effect at the next start"
            );
        }
    }

    /// Compiling schemas would block the main thread, which feeds the watchdog and validates wills.
    async fn load(&self, broker: &Broker) -> Result<Config, String> {
        let (args, in_effect) = (self.args.clone(), broker.workers.schemas.current());
        let load = move || {
            let config = load_for(&args).map_err(|error| ErrorChain(&error).to_string())?.config;
            let compared = schema_files::check_compat(&config.integrations.schemas, &in_effect);
            compared.map(|()| config).map_err(|error| error.to_string())
        };
        run_on_new_thread("reload", STACK_BYTES, load).await.map_err(|error| error.to_string())?
    }
}

/// Whether each listener still uses the same user set, per-listener or shared.
fn has_same_listeners(old: &Config, new: &Config) -> bool {
    let users = |listener: &Listener| {
        let realm = listener.policy.as_ref().map(|policy| Arc::clone(&policy.realm));
        (listener.name.clone(), realm)
    };
    old.listeners.iter().map(users).eq(new.listeners.iter().map(users))
}

/// The settings that require a restart.
fn restart_only_settings(config: &Config) -> Config {
    let mut rest = config.clone();
    rest.policy = None;
    rest.integrations = Integrations::default();
    // The user resolves differently once root privileges are dropped.
    rest.user = None;
    // Without persistence, each load generates a different directory.
    rest.data_dir = PathBuf::new();
    for listener in &mut rest.listeners {
        listener.anonymous = false;
        listener.authentication.clear();
        if let Some(policy) = &mut listener.policy {
            policy.paths = PolicyPaths::default();
        }
    }
    rest
}
