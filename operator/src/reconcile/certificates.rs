//! Reconciles a cluster's certificates, and reissues them when needed.

use std::sync::Arc;

use operator_core::cluster::ValidatedCluster;
use operator_core::rollout::Observed;
use operator_pki::{
    Authority, CaSecrets, CertificateFacts, EnrolmentCa, IssueReason, LeafRequest, PkiError,
    ReconciledCa, RotationEvent, SecretData, ensure_leaf, reconcile_authority, share_external_ca,
};

use super::ca_rotation::desired_ca_state;
use super::{Backend, Content, Event, Freshness, Reconcile};

/// The certificates of a cluster.
pub(crate) struct Certificates<E> {
    /// The CAs, possibly without keys; `None` if unknown.
    pub(crate) authority: Option<Arc<Authority>>,
    /// Whether the CAs came from their Secret, rather than from the `recall` fallback.
    pub(crate) is_stored: bool,
    /// The operator-managed enrolment CA; also `None` if its Secret is unusable.
    pub(crate) enrolment: Option<EnrolmentCa>,
    /// The operator's own certificate for the admin API; `None` when there is none.
    pub(crate) admin: Option<SecretData>,
    /// The certificates of the brokers and the operator, PEM; `None` unless every Secret is up to
    /// date, and the authority can be written.
    pub(crate) leaves: Option<Vec<String>>,
    /// Errors. Existing certificates stay in use.
    pub(crate) problems: Vec<E>,
}

impl<E> Default for Certificates<E> {
    fn default() -> Self {
        Self {
            authority: None,
            is_stored: false,
            enrolment: None,
            admin: None,
            leaves: None,
            problems: Vec::new(),
        }
    }
}

/// The name of a cluster's CA Secret.
pub(crate) fn authority_secret(cluster: &ValidatedCluster) -> String {
    match cluster.authority_secret {
        None => cluster.names.ca_secret(),
        Some(_) => cluster.names.active_ca_secret(),
    }
}

impl<B: Backend> Reconcile<'_, B> {
    /// Reconciles the certificates for this number of brokers, as far as possible. `recall` returns
    /// the CAs that the brokers trust, in case the CA Secret is unusable.
    pub(crate) async fn issue_certificates(
        &self,
        brokers: u16,
        recall: impl FnOnce() -> Option<Arc<Authority>>,
    ) -> Certificates<B::Error> {
        let (names, lifetime) = (&self.cluster.names, self.cluster.leaf_lifetime);
        let (authority, of_given, mut problems) = match self.reconcile_ca().await {
            Ok(kept) => (Some(Arc::new(kept.authority)), kept.problem, Vec::new()),
            Err(problem) => (recall(), None, vec![problem]),
        };
        let (secret, is_stored) = (names.admin_secret(), problems.is_empty());
        let Some(authority) = authority else {
            let admin = self.backend.seen(&secret);
            return Certificates { admin, problems, ..Certificates::default() };
        };
        let mut leaves = Vec::new();
        for (secret, request) in broker_leaf_requests(self.cluster, brokers) {
            match self.reconcile_leaf(&authority, &secret, &request).await {
                Ok(data) => leaves.push(certificate_in(&data)),
                Err(problem) => problems.push(problem),
            }
        }
        let request = LeafRequest::admin("mqtt-operator", lifetime);
        let admin = match self.reconcile_leaf(&authority, &secret, &request).await {
            Ok(admin) => Some(admin),
            Err(problem) => {
                problems.push(problem);
                self.backend.read(&secret, Freshness::Cached).await.ok().flatten()
            }
        };
        leaves.extend(admin.as_ref().map(certificate_in));
        let roots = SecretData::from([("ca.crt".into(), authority.root_bundle_pem().into_bytes())]);
        let written = self.backend.write(&names.ca_bundle_secret(), Content::Copies(&roots)).await;
        problems.extend(written.err());
        let enrolment = self.reconcile_enrolment_ca().await;
        // A restore must not go on without the archive's enrolment CA, or its devices are locked out.
        let is_whole = problems.is_empty() && (self.is_bootstrapped || enrolment.is_ok());
        let enrolment = enrolment.map_err(|problem| problems.push(problem)).ok().flatten();
        let leaves = is_whole.then_some(leaves);
        problems.splice(0..0, of_given.map(|problem| self.authority_error(problem)));
        Certificates { authority: Some(authority), is_stored, enrolment, admin, leaves, problems }
    }

    /// The brokers that serve an earlier server certificate than the one in its Secret.
    pub(crate) fn outdated_brokers(
        &self,
        certificates: &Certificates<B::Error>,
        brokers: &[Observed],
    ) -> Vec<String> {
        let Some(leaves) = &certificates.leaves else { return Vec::new() };
        let fingerprint = |pem: &[u8]| Some(CertificateFacts::from_pem(pem).ok()?.fingerprint);
        let issued = Vec::from_iter(leaves.iter().filter_map(|pem| fingerprint(pem.as_bytes())));
        let is_outdated = |broker: &&Observed| {
            let Ok(status) = &broker.status else { return false };
            status.certificates.server.as_ref().is_some_and(|it| !issued.contains(&it.fingerprint))
        };
        brokers.iter().filter(is_outdated).map(|it| it.name.clone()).collect()
    }

    /// Reconciles the CA Secret.
    async fn reconcile_ca(&self) -> Result<ReconciledCa, B::Error> {
        let (backend, name) = (&self.backend, authority_secret(self.cluster));
        let found = backend.read(&name, Freshness::Cached).await?;
        let mut kept = self.decide_ca(found.as_ref()).await;
        let is_at_rest = |found: &SecretData| {
            let authority = kept.as_ref().map(|kept| &kept.authority);
            authority
                .is_ok_and(|it| !it.is_rotating() && contains_entries(found, &it.secret_data()))
        };
        // The cache may lack the last step, and acting on stale data would undo it.
        if found.is_some_and(|found| !is_at_rest(&found)) {
            kept = self.decide_ca(backend.read(&name, Freshness::Fresh).await?.as_ref()).await;
        }
        let kept = kept?;
        backend.write(&name, Content::Authority(&kept.authority)).await?;
        self.emit_ca_events(&name, kept.issued.as_ref(), &kept.events).await;
        if self.cluster.authority_secret.is_none() {
            backend.remove(&self.cluster.names.active_ca_secret()).await?;
        }
        Ok(kept)
    }

    /// Emits events for changes to a CA Secret.
    pub(super) async fn emit_ca_events(
        &self,
        name: &str,
        issued: Option<&IssueReason>,
        changes: &[RotationEvent],
    ) {
        if let Some(reason) = issued {
            self.backend.tell(Event::Issued(name, reason)).await;
        }
        for changes in changes {
            self.backend.tell(Event::Rotated(changes)).await;
        }
    }

    /// Determines the active CAs, given that their Secret contains `found`.
    async fn decide_ca(&self, found: Option<&SecretData>) -> Result<ReconciledCa, B::Error> {
        let (backend, names) = (&self.backend, &self.cluster.names);
        let found = found.filter(|found| !found.is_empty());
        let given = self.cluster.authority_secret.as_ref().and_then(|name| backend.given(name));
        let archived = self.archive().map(|archive| &archive.identities);
        let archived = archived.filter(|it| found.is_none_or(|found| !it.has_authority(found)));
        let archived = archived.map(|identities| identities.authority());
        let may_inherit = self.cluster.authority_secret.is_none() && self.archive().is_none();
        let retained = may_inherit.then(|| backend.retained_external_ca()).flatten();
        // Devices depend on a predecessor's CAs, so only a rotation may replace them.
        let is_in_use = self.is_bootstrapped || retained.is_some();
        let (other, mut admin) = (self.previous_ca_secret().or(retained), None);
        let (managed, active_external) = if self.cluster.authority_secret.is_none() {
            (archived.as_ref().or(found), other.as_ref())
        } else {
            if found.is_none() {
                admin = backend.read(&names.admin_secret(), Freshness::Cached).await?;
            }
            // An archive restores the intermediates under the same CA, and replaces no other CA.
            let both = archived.as_ref().zip(given.as_ref());
            let fitting = both.filter(|(archived, given)| share_external_ca(archived, given));
            (other.as_ref(), fitting.map(|(archived, _)| archived).or(found))
        };
        let stored = CaSecrets { managed, active_external, admin: admin.as_ref() };
        let remembered = self.recorded_authority();
        let desired =
            desired_ca_state(self.cluster, given.as_ref(), is_in_use, remembered.in_use());
        reconcile_authority(stored, &desired, self.now)
            .map_err(|source| self.authority_error(source))
    }

    /// The CA Secret left over from before the spec switched to or from an external CA.
    fn previous_ca_secret(&self) -> Option<SecretData> {
        self.backend.seen(&match self.cluster.authority_secret {
            None => self.cluster.names.active_ca_secret(),
            Some(_) => self.cluster.names.ca_secret(),
        })
    }

    /// Attributes a CA error to the Secret that caused it.
    pub(super) fn authority_error(&self, source: PkiError) -> B::Error {
        let given = self.cluster.authority_secret.clone().filter(|_| source.is_external_ca_error());
        let secret = given.unwrap_or_else(|| authority_secret(self.cluster));
        self.recorded_authority().error(&self.backend, &secret, source)
    }

    async fn reconcile_leaf(
        &self,
        authority: &Authority,
        secret: &str,
        request: &LeafRequest,
    ) -> Result<SecretData, B::Error> {
        let existing = self.backend.read(secret, Freshness::Cached).await?;
        let ensured = ensure_leaf(existing.as_ref(), authority, request, self.now)
            .map_err(|source| self.backend.unusable(secret, source))?;
        let data = ensured.value().secret_data();
        if let Some(reason) = ensured.reason() {
            self.backend.write(secret, Content::Leaf(&data)).await?;
            self.backend.tell(Event::Issued(secret, reason)).await;
        }
        Ok(data)
    }
}

/// Whether a Secret contains these entries. Extra entries are ignored.
pub(super) fn contains_entries(found: &SecretData, entries: &SecretData) -> bool {
    entries.iter().all(|(entry, content)| found.get(entry) == Some(content))
}

/// The certificates that brokers present, with the names of their Secrets.
fn broker_leaf_requests(cluster: &ValidatedCluster, brokers: u16) -> Vec<(String, LeafRequest)> {
    let (names, lifetime) = (&cluster.names, cluster.leaf_lifetime);
    let server = LeafRequest::server(&cluster.name, cluster.server_names.clone(), lifetime);
    let peers = (0..brokers).map(|ordinal| {
        let broker = names.broker(ordinal);
        let request = LeafRequest::peer(&broker, &cluster.cluster_id, Vec::new(), lifetime);
        (names.peer_secret(ordinal), request)
    });
    std::iter::once((names.server_secret(), server)).chain(peers).collect()
}

fn certificate_in(leaf: &SecretData) -> String {
    leaf.get("tls.crt").map(|pem| String::from_utf8_lossy(pem).into_owned()).unwrap_or_default()
}
