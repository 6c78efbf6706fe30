//! Certificate reconciliation in local mode. Results are cached, because reconciles are far more
//! frequent than file changes. IO.

use std::sync::Arc;
use std::time::{Duration, Instant};

use operator_api::{AccessObject as _, MqttUser};
use operator_core::certificate_expiry::Forecast;
use operator_core::cluster::ValidatedCluster;
use operator_core::rollout::Observed;
use operator_pki::{Authority, Purpose, SecretData};

use super::super::address::ClientAddress;
use super::super::state_directory::{StateError, write_private};
use super::{ClusterTask, now};
use crate::broker_admin::{AdminIdentity, HttpsAdmin};
use crate::error_chain::with_causes;
use crate::reconcile::ca_rotation::{Rotation, is_waiting};
use crate::reconcile::certificate_expiry::CertificateSources;

/// Host names of local brokers.
const LOCAL_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
/// Interval between certificate expiry checks.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// The names in the brokers' certificate for clients. `further` is `tls.subjectAltNames`.
pub(super) fn server_names(clients: ClientAddress, further: &[String]) -> Vec<String> {
    let mut names = LOCAL_NAMES.map(str::to_owned).to_vec();
    names.extend(Some(clients.host()).filter(|host| !LOCAL_NAMES.contains(&host.as_str())));
    names.extend_from_slice(further);
    names
}

/// The directory of a cluster's trust anchors, relative to the state directory.
pub(super) fn trust_dir(scoped_name: &str) -> String {
    format!("clusters/{scoped_name}/trust")
}

impl ClusterTask {
    /// Updates certificates and Secret copies. Brokers reload the files automatically.
    pub(super) async fn sync_certificates(&mut self, cluster: &ValidatedCluster) {
        let (pass, before) = (self.begin_reconcile(cluster), &self.certificates);
        let brokers = self.record.as_ref().map_or(0, |record| record.replicas);
        let mut made = pass.issue_certificates(brokers, || before.authority.clone()).await;
        self.print_issued(&pass.backend.take_issued());
        if let Some(Err(error)) = made.authority.as_ref().map(|it| self.write_trust_anchors(it)) {
            made.problems.push(with_causes(&error));
            made.leaves = None;
        }
        self.print_copy_result(pass.copy(made.enrolment.as_ref()).await);
        made.problems.extend(pass.copy_problems());
        let is_ca_lost = pass.backend.is_ca_lost.into_inner();
        if let Some(admin) = &made.admin
            && (self.admin.is_none() || made.admin != before.admin)
        {
            match AdminIdentity::from_secret_data(admin) {
                Ok(identity) => self.admin = Some(Arc::new(HttpsAdmin::new(identity))),
                Err(error) => made.problems.push(with_causes(&error)),
            }
        }
        let new = made.problems.iter().filter(|new| !self.certificates.problems.contains(new));
        new.for_each(|problem| self.print(&format!("certificates: {problem}")));
        (self.certificates, self.is_ca_lost) = (made, is_ca_lost);
    }

    pub(super) fn print_copy_result(&self, copied: Result<(), String>) {
        if let Err(problem) = copied {
            self.print(&format!("cannot copy Secrets for the brokers: {problem}"));
        }
    }

    /// Writes the trust anchors next to the brokers' configuration.
    fn write_trust_anchors(&self, authority: &Authority) -> Result<(), StateError> {
        let dir = self.platform.state.path(trust_dir(&self.scoped_name));
        for (file, purpose) in
            [("client-ca.crt", Purpose::Client), ("admin-ca.crt", Purpose::Admin)]
        {
            let path = dir.join(file);
            let content = authority.trust_bundle_pem(purpose).into_bytes();
            if std::fs::read(&path).ok().as_ref() != Some(&content) {
                write_private(&path, &content)?;
            }
        }
        Ok(())
    }

    /// Advances a CA rotation and records its progress. Returns whether a step was taken.
    pub(super) async fn rotate_ca(
        &mut self,
        cluster: &ValidatedCluster,
        brokers: &[Observed],
    ) -> bool {
        let (pass, users) = (self.begin_reconcile(cluster), || self.desired.users.clone());
        let issued = |user: &MqttUser, reason| self.certificates_of_user(&user.key(), reason);
        let rotation = pass.rotate_ca(&self.certificates, brokers, users, issued).await;
        let Rotation { report, is_taken, problem, .. } = rotation;
        let problem = problem.filter(|new| !self.certificates.problems.contains(new));
        self.certificates.problems.extend(problem);
        if is_taken {
            self.certificates_at = None;
        }
        let status = self.statuses.cluster.get_or_insert_default();
        let before = std::mem::replace(&mut status.authority, report.clone());
        // A rotation that is not waiting for a broker needs user action.
        if let Some(after) =
            report.filter(|it| !is_taken && is_waiting(it) && it.waiting_for.is_empty())
            && before.is_none_or(|before| before.message != after.message)
        {
            self.print(&format!("certificates: {}", after.message));
        }
        is_taken
    }

    /// Returns the certificates' expiry status.
    pub(super) fn expiry_forecast(&mut self, cluster: &ValidatedCluster) -> Forecast {
        if let Some((_, known)) =
            self.cached_forecast.as_ref().filter(|(at, _)| at.elapsed() < LOOK_EVERY)
        {
            return known.clone();
        }
        let (crl, users) = (self.published_crl(), self.desired.users.iter());
        let forecast = CertificateSources {
            own: &|name| self.platform.store.secret(&self.namespace, name),
            given: &|name| self.given_secret(name),
            config_map: SecretData::new(),
            users: users.map(|user| (&**user, self.statuses.users.get(&*user.key()))).collect(),
            crl: vec![&crl],
        }
        .forecast(cluster, now());
        let last = self.cached_forecast.replace((Instant::now(), forecast.clone()));
        if last.is_some_and(|(_, last)| last.warnings != forecast.warnings) {
            self.access_control.invalidate_statuses();
        }
        self.platform.metrics.record_certificates(&self.namespace, &cluster.name, &forecast);
        forecast
    }
}
