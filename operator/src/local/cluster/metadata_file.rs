//! A local cluster's persistent metadata: cluster ID, bootstrap state and ports. IO: one file.

use std::collections::BTreeMap;

use operator_core::cluster::new_cluster_id;
use operator_core::rollout::History;
use serde::{Deserialize, Serialize};

use super::super::ports::BrokerPorts;
use super::super::state_directory::{StateDir, StateError, write_private};
use crate::random;

/// The record of one cluster, in `clusters/<cluster>/cluster.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClusterRecord {
    /// Issued once.
    #[serde(rename = "clusterID")]
    pub(crate) cluster_id: String,
    /// Whether the Raft group has been bootstrapped.
    pub(crate) founded: bool,
    /// The current number of brokers, preserved across operator restarts.
    pub(crate) replicas: u16,
    /// By broker.
    #[serde(default)]
    pub(crate) ports: BTreeMap<String, BrokerPorts>,
    /// The rollout history.
    #[serde(default)]
    pub(crate) history: History,
}

impl ClusterRecord {
    /// Loads the record of `cluster`, or creates one with a new cluster ID.
    ///
    /// # Errors
    /// The record exists but is unreadable. A new ID would orphan the brokers' data.
    pub(crate) fn open(state: &StateDir, cluster: &str, replicas: u16) -> Result<Self, String> {
        let path = state.path(Self::relative_path(cluster));
        let text = match std::fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                let cluster_id =
                    new_cluster_id(jiff::Timestamp::now().as_millisecond(), random::secure_bytes());
                return Ok(Self {
                    cluster_id,
                    founded: false,
                    replicas,
                    ports: BTreeMap::new(),
                    history: History::default(),
                });
            }
            Err(error) => return Err(format!("cannot read {}: {error}", path.display())),
        };
        serde_json::from_slice(&text).map_err(|error| {
            format!(
                "{} is invalid: {error}; repair it, or remove the state directory to start over",
                path.display()
            )
        })
    }

    /// Saves the record.
    ///
    /// # Errors
    /// [`StateError::Io`].
    pub(crate) fn save(&self, state: &StateDir, cluster: &str) -> Result<(), StateError> {
        let text = serde_json::to_vec_pretty(self).unwrap_or_default();
        write_private(&state.path(Self::relative_path(cluster)), &text)
    }

    fn relative_path(cluster: &str) -> String {
        format!("clusters/{cluster}/cluster.json")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identity_is_issued_once() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::new(dir.path()).unwrap();
        let record = ClusterRecord::open(&state, "fleet", 3).unwrap();
        assert_eq!(record.cluster_id.len(), 26);
        record.save(&state, "fleet").unwrap();
        assert_eq!(ClusterRecord::open(&state, "fleet", 5).unwrap(), record);
    }

    #[test]
    fn a_damaged_record_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::new(dir.path()).unwrap();
        write_private(&dir.path().join("clusters/fleet/cluster.json"), b"{").unwrap();
        let problem = ClusterRecord::open(&state, "fleet", 3).unwrap_err();
        assert!(problem.contains("cluster.json is invalid"), "{problem}");
    }
}
