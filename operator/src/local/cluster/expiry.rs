//! How near the certificates of a cluster are to their end: status, terminal and metrics. IO.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::ResourceExt as _;
use operator_api::MqttClusterStatus;
use operator_core::cluster::ValidatedCluster;
use operator_core::expiry::Outlook;
use operator_core::user::SecretData;

use super::ClusterTask;
use crate::pass::inventory::{Holders, add_revocation_lists, gather};

/// How often the files are read. Passes come far more often.
const LOOK_EVERY: Duration = Duration::from_secs(2);

impl ClusterTask {
    /// Adds the certificates to the status, and tells of each threshold that was passed since `before`.
    pub(super) fn report_expiry(
        &mut self,
        cluster: &ValidatedCluster,
        before: &MqttClusterStatus,
        status: &mut MqttClusterStatus,
        now: Timestamp,
    ) {
        let (at, outlook) = match self.outlook.take() {
            Some((at, outlook)) if at.elapsed() < LOOK_EVERY => (at, outlook),
            last => {
                let outlook = self.find_outlook(cluster, now);
                if last.is_some_and(|(_, last)| last.warnings != outlook.warnings) {
                    self.rights.forget_written();
                }
                self.platform.metrics.note_certificates(&self.namespace, &cluster.name, &outlook);
                (Instant::now(), outlook)
            }
        };
        for warning in outlook.news(before) {
            self.say(&format!("warning: {}", warning.message));
        }
        outlook.report(status, self.desired.cluster.metadata.generation, now);
        self.outlook = Some((at, outlook));
    }

    fn find_outlook(&self, cluster: &ValidatedCluster, now: Timestamp) -> Outlook {
        let own = |name: &str| self.platform.store.secret(&self.namespace, name);
        let given = |name: &str| self.given_secret(name);
        let holders = Holders { own: &own, given: &given, config_map: SecretData::new() };
        let mut inventory = gather(cluster, &holders);
        for user in &self.desired.users {
            inventory.add_user(user, self.statuses.users.get(&user.name_any()));
        }
        add_revocation_lists(&mut inventory, &self.published_crl());
        inventory.outlook(now)
    }
}
