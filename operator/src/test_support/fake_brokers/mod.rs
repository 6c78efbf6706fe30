//! In-memory fake brokers, for testing code that uses
//! [`BrokerAdmin`](crate::broker_admin::BrokerAdmin).

mod admin;
mod revoked;
mod state;

use broker_admin_api::{
    DrainStatus, ErrorBody, IntegrationState, IntegrationStatus, Member, MembershipChanged, NodeId,
    Reason,
};
use broker_policy::records::Provenance;
use broker_policy::{RecordKey, RecordSet};
use parking_lot::{Mutex, MutexGuard};

use self::state::{Broker, State};
use crate::broker_admin::{AdminError, AdminFuture, BrokerEndpoint};

/// A cluster of brokers in memory; the lowest voter that is up leads unless leadership was transferred.
#[derive(Debug)]
pub struct FakeBrokers {
    state: Mutex<State>,
}

impl FakeBrokers {
    /// Brokers of these names, up, with empty disks.
    #[must_use]
    pub fn new(cluster_id: &str, names: &[&str]) -> Self {
        let broker = |at: usize| Broker {
            node_id: NodeId(at as u64 + 1),
            is_up: true,
            version: "0.4.0".to_owned(),
            applied: RecordSet::default(),
            lag: 0,
            lag_after_change: 0,
            enforced: RecordSet::default(),
            connections: 0,
            drain: DrainStatus::default(),
            moves: Default::default(),
            certificates: Default::default(),
        };
        let brokers =
            names.iter().enumerate().map(|(at, name)| ((*name).to_owned(), broker(at))).collect();
        Self {
            state: Mutex::new(State {
                cluster_id: cluster_id.to_owned(),
                brokers,
                members: Vec::new(),
                log_index: 0,
                leader: None,
                policy: RecordSet::default(),
                revoked: revoked::RevokedList::default(),
                foreign: Vec::new(),
                provenance: Default::default(),
                changes: Vec::new(),
                diagnoses: Vec::new(),
                is_policy_refused: false,
                spreads_clients: false,
                orphans: Vec::new(),
                dormant_subscriptions: 0,
                health: Default::default(),
                feature_level: 10,
                integration: IntegrationStatus {
                    state: IntegrationState::Running,
                    connected: Some(true),
                    ..IntegrationStatus::default()
                },
            }),
        }
    }

    /// As [`FakeBrokers::new`], with every broker a voter already.
    #[must_use]
    pub fn formed(cluster_id: &str, names: &[&str]) -> Self {
        let fake = Self::new(cluster_id, names);
        let mut state = fake.lock();
        let members = state.brokers.iter().map(|(name, broker)| Member {
            node_id: broker.node_id,
            name: name.clone(),
            voter: true,
            matched_index: None,
        });
        state.members = members.collect();
        state.elect();
        drop(state);
        fake
    }

    /// Independent brokers with a copy of this state.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self { state: Mutex::new(self.lock().clone()) }
    }

    /// Endpoints of all brokers, by name.
    #[must_use]
    pub fn endpoints(&self) -> Vec<BrokerEndpoint> {
        let endpoint = |name: &String| BrokerEndpoint {
            name: name.clone(),
            host: "fake".to_owned(),
            port: 0,
            server_name: name.clone(),
        };
        self.lock().brokers.keys().map(endpoint).collect()
    }

    /// Sets the cluster ID of all brokers, as their configuration does.
    pub fn set_cluster_id(&self, cluster_id: &str) {
        cluster_id.clone_into(&mut self.lock().cluster_id);
    }

    /// Sets the cluster's feature level, which is initially 10.
    pub fn set_feature_level(&self, level: u32) {
        self.lock().feature_level = level;
    }

    /// Edits the status reported for every integration: initially running and connected.
    pub fn report_integrations(&self, change: impl FnOnce(&mut IntegrationStatus)) {
        change(&mut self.lock().integration);
    }

    /// Sets the health in every status.
    pub fn report_health(&self, health: broker_admin_api::BrokerHealth) {
        self.lock().health = health;
    }

    /// Sets the number of dormant subscriptions in every status.
    pub fn report_dormant(&self, count: u64) {
        self.lock().dormant_subscriptions = count;
    }

    /// Sets the orphans in every status.
    pub fn report_orphans(&self, orphans: Vec<broker_admin_api::Orphan>) {
        self.lock().orphans = orphans;
    }

    /// Crashes or restarts a broker.
    pub fn set_up(&self, name: &str, is_up: bool) {
        let mut state = self.lock();
        let policy = state.policy.clone();
        if let Some(broker) = state.brokers.get_mut(name) {
            broker.is_up = is_up;
            broker.applied = policy;
            if !is_up {
                broker.moves.absences += 1;
                broker.connections = 0;
                broker.drain = DrainStatus::default();
            }
        }
        state.elect();
    }

    /// Wipes a broker's disk, so that it restarts empty with a new identity.
    pub fn lose_disk(&self, name: &str) {
        let mut state = self.lock();
        let fresh = NodeId(state.log_index + 1_000);
        if let Some(broker) = state.brokers.get_mut(name) {
            broker.node_id = fresh;
            broker.applied = RecordSet::default();
            broker.enforced = RecordSet::default();
        }
        state.elect();
    }

    /// Sets a broker's connection count, until clients are moved or it restarts.
    pub fn set_connections(&self, name: &str, connections: u64) {
        if let Some(broker) = self.lock().brokers.get_mut(name) {
            broker.connections = connections;
        }
    }

    /// Spreads moved clients evenly across brokers from now on, as a Service does.
    pub fn spread_moved_clients(&self) {
        self.lock().spreads_clients = true;
    }

    /// The number of clients moved by rebalancing.
    #[must_use]
    pub fn moved(&self) -> u64 {
        self.lock().brokers.values().map(|broker| broker.moves.moved).sum()
    }

    /// Sets a broker's reported certificate status.
    pub fn set_certificates(&self, name: &str, certificates: broker_admin_api::CertificateStatus) {
        if let Some(broker) = self.lock().brokers.get_mut(name) {
            broker.certificates = certificates;
        }
    }

    /// Bootstraps the cluster from a backup, as a manual restore does.
    pub fn restore(&self, name: &str) {
        let mut state = self.lock();
        if let Some(node_id) = state.brokers.get(name).map(|broker| broker.node_id) {
            state.set_member(node_id, true);
            state.membership();
        }
    }

    /// Restarts a broker with this version.
    pub fn set_version(&self, name: &str, version: &str) {
        if let Some(broker) = self.lock().brokers.get_mut(name) {
            version.clone_into(&mut broker.version);
            broker.connections = 0;
            broker.drain = DrainStatus::default();
        }
    }

    /// Delays a broker's enforcement of changes by this many status calls. Also caps the delay of a
    /// pending change.
    pub fn set_lag(&self, name: &str, status_calls: usize) {
        if let Some(broker) = self.lock().brokers.get_mut(name) {
            broker.lag_after_change = status_calls;
            broker.lag = broker.lag.min(status_calls);
        }
    }

    /// Sets whether the brokers reject policy changes as invalid.
    pub fn refuse_policy(&self, is_refused: bool) {
        self.lock().is_policy_refused = is_refused;
    }

    /// Applies a policy out of band.
    pub fn set_policy(&self, records: &RecordSet) {
        let mut state = self.lock();
        state.commit(records.clone());
    }

    /// Sets the keys that dynamic security owns.
    pub fn set_foreign(&self, keys: &[RecordKey]) {
        self.lock().foreign = keys.to_vec();
    }

    /// The last provenance of a record.
    #[must_use]
    pub fn provenance(&self, key: &RecordKey) -> Option<Provenance> {
        self.lock().provenance.get(key).cloned()
    }

    /// The policy that is committed.
    #[must_use]
    pub fn policy(&self) -> RecordSet {
        self.lock().policy.clone()
    }

    /// What was changed, in order, each as `policy +2 -1`, `learner b`, `voter b`, `remove b`, `transfer b`, `bootstrap b`.
    #[must_use]
    pub fn changes(&self) -> Vec<String> {
        self.lock().changes.clone()
    }

    /// The diagnoses that were sent to any broker, in order.
    #[must_use]
    pub fn diagnoses(&self) -> Vec<broker_admin_api::DiagnosisReport> {
        self.lock().diagnoses.clone()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn answer<'a, T: Send + 'a>(
        &self,
        broker: &BrokerEndpoint,
        act: impl FnOnce(&mut State) -> Result<T, ErrorBody>,
    ) -> AdminFuture<'a, T> {
        let mut state = self.lock();
        let outcome = match state.brokers.get(&broker.name) {
            Some(found) if found.is_up => act(&mut state).map_err(|body| AdminError::Refused {
                broker: broker.name.clone(),
                path: "/v1".to_owned(),
                body: Box::new(body),
            }),
            _ => Err(AdminError::Connect {
                broker: broker.name.clone(),
                source: std::io::ErrorKind::ConnectionRefused.into(),
            }),
        };
        Box::pin(std::future::ready(outcome))
    }

    fn change_members(
        &self,
        broker: &BrokerEndpoint,
        log: String,
        act: impl FnOnce(&mut State),
    ) -> AdminFuture<'static, MembershipChanged> {
        let name = broker.name.clone();
        self.answer(broker, |state| {
            if state.brokers.get(&name).map(|b| b.node_id) != state.leader {
                return Err(ErrorBody::new(Reason::NotLeader, "ask the leader"));
            }
            act(state);
            state.changes.push(log);
            Ok(state.membership())
        })
    }
}
