//! The runtime state of one identity provider: listeners, connected users and statistics.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use broker_logins::{LoginResult, SchedulerStats};
use broker_policy::realm::login_name;

use super::provider_requests::Remote;
use broker_cluster::inter_thread::{Clock, ListenerId};
use broker_process::poison_free_lock::lock;

/// The statistics of one identity provider.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProviderStats {
    /// Accepted logins.
    pub accepted: u64,
    /// Refused logins.
    pub refused: u64,
    /// Logins for which the provider was unavailable.
    pub unavailable: u64,
    /// Clients that were disconnected after their login.
    pub disconnects: u64,
    /// The current load on the provider.
    pub load: SchedulerStats,
}

pub(super) struct Provider {
    pub(super) config: Arc<broker_config::ProviderConfig>,
    pub(super) clock: Clock,
    /// `None` for certificates, which TLS verifies.
    pub(super) remote: Option<Arc<Remote>>,
    /// The HTTP authoriser of its users.
    pub(super) service: Option<Arc<Remote>>,
    /// Whether each listener uses this provider.
    listeners: Vec<bool>,
    /// The number of connections by stored user name.
    connections: Mutex<HashMap<Arc<str>, u32>>,
    counts: Mutex<ProviderStats>,
}

impl Provider {
    pub(super) fn new(
        config: Arc<broker_config::ProviderConfig>,
        clock: Clock,
        listeners: Vec<bool>,
        remote: Option<Arc<Remote>>,
        service: Option<Arc<Remote>>,
    ) -> Self {
        Self {
            config,
            clock,
            remote,
            service,
            listeners,
            connections: Mutex::default(),
            counts: Mutex::default(),
        }
    }

    pub(super) fn remote_for(&self, listener: ListenerId) -> Option<&Arc<Remote>> {
        self.remote.as_ref().filter(|_| self.listeners.get(usize::from(listener.0)) == Some(&true))
    }

    pub(super) fn remotes(&self) -> impl Iterator<Item = &Arc<Remote>> {
        self.remote.iter().chain(&self.service)
    }

    pub(super) fn add_connection(&self, stored_name: &Arc<str>) {
        *lock(&self.connections).entry(Arc::clone(stored_name)).or_default() += 1;
    }

    pub(super) fn remove_connection(&self, stored_name: &str) {
        let mut connections = lock(&self.connections);
        match connections.get_mut(stored_name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                connections.remove(stored_name);
            }
        }
    }

    /// The stored names under which this user is connected. It reads all connected users.
    pub(super) fn connected_names(&self, name: &str) -> Vec<Arc<str>> {
        let connections = lock(&self.connections);
        connections
            .keys()
            .filter(|stored| login_name(Some(stored)) == Some(name))
            .cloned()
            .collect()
    }

    pub(super) fn count_result(&self, finding: &LoginResult) {
        match finding {
            LoginResult::User(_) => self.count_accepted(),
            LoginResult::Refused(_) => lock(&self.counts).refused += 1,
            LoginResult::Unavailable => lock(&self.counts).unavailable += 1,
            LoginResult::NotMine => {}
        }
    }

    pub(super) fn count_accepted(&self) {
        lock(&self.counts).accepted += 1;
    }

    pub(super) fn count_disconnect(&self) {
        lock(&self.counts).disconnects += 1;
    }

    pub(super) fn stats(&self) -> ProviderStats {
        let load =
            self.remotes().fold(SchedulerStats::default(), |sum, remote| sum + remote.stats());
        ProviderStats { load, ..*lock(&self.counts) }
    }
}
