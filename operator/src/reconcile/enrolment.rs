//! Reconciles the Secret of the operator-managed enrolment CA.

use operator_api::measure;
use operator_pki::{
    EnrolmentCa, EnrolmentCaSpec, ReconciledCa, SecretData, reconcile_enrolment_ca,
};

use super::ca_rotation::counter;
use super::certificates::contains_entries;
use super::{Backend, Content, Freshness, Reconcile};

impl<B: Backend> Reconcile<'_, B> {
    /// Creates, restores or renews the enrolment CA; `None` if the operator need not provide one.
    /// An archived CA is always stored, because devices still use its certificates.
    pub(super) async fn reconcile_enrolment_ca(&self) -> Result<Option<EnrolmentCa>, B::Error> {
        let is_wanted = self.cluster.managed_enrolment_ca().is_some();
        let archived = self.archive().and_then(|archive| archive.identities.enrolment_ca(None));
        if !is_wanted && archived.is_none() {
            return Ok(None);
        }
        let name = self.cluster.names.enrolment_ca_secret();
        let found = self.backend.read(&name, Freshness::Cached).await?;
        let mut kept = self.decide_enrolment_ca(&name, found.clone());
        let is_at_rest = |found: &SecretData| {
            let ca = kept.as_ref().map(|kept| &kept.authority);
            ca.is_ok_and(|ca| !ca.is_rotating() && contains_entries(found, &ca.secret_data()))
        };
        // The cache may be behind the last step.
        if found.is_some_and(|found| !is_at_rest(&found)) {
            kept =
                self.decide_enrolment_ca(&name, self.backend.read(&name, Freshness::Fresh).await?);
        }
        let kept = kept?;
        self.backend.write(&name, Content::EnrolmentCa(&kept.authority.secret_data())).await?;
        self.emit_ca_events(&name, kept.issued.as_ref(), &kept.events).await;
        Ok(is_wanted.then_some(kept.authority))
    }

    fn decide_enrolment_ca(
        &self,
        name: &str,
        mut found: Option<SecretData>,
    ) -> Result<ReconciledCa<EnrolmentCa>, B::Error> {
        if let Some(archive) = self.archive() {
            found = archive.identities.enrolment_ca(found);
        }
        let (cluster, remembered) = (self.cluster, self.recorded_enrolment_ca());
        let lifetime =
            cluster.enrolment.as_ref().and_then(|spec| measure::duration(&spec.lifetime));
        let desired = EnrolmentCaSpec {
            cluster_name: &cluster.name,
            counter: counter(cluster.rotation.enrolment),
            lifetime: lifetime.unwrap_or_default(),
            retire: &cluster.rotation.retire,
            is_bootstrapped: self.is_bootstrapped,
            in_use: remembered.in_use(),
        };
        reconcile_enrolment_ca(found.as_ref(), &desired, self.now)
            .map_err(|source| remembered.error(&self.backend, name, source))
    }
}
