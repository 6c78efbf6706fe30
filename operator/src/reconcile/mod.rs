//! The cluster reconcile steps shared by Kubernetes and local mode. IO, through a [`Backend`].
//!
//! A platform determines the effective spec, and then runs these steps in order:
//!
//! 1. [`Reconcile::issue_certificates`] reconciles the CAs, and issues the certificates that are due.
//! 2. [`Reconcile::copy`] copies the entries that brokers need from user-provided Secrets.
//! 3. The platform runs its brokers, as pods or processes, and queries their status.
//! 4. [`Reconcile::rotate_ca`] advances a CA rotation if the brokers are ready.
//! 5. The platform executes the planned step, with [`membership_change`] or [`balance`].
//! 6. [`Reconcile::write_status_with_expiry`] writes the status, and warns about expiring certificates.
//! 7. The brokers receive the [`push_diagnosis`] for their console.
//!
//! No step is repeated: certificates that step 4 requires are issued by the next reconcile.
//!
//! [`credentials`] and [`revocation`] handle users. There may be ten thousand, so each platform
//! schedules that work itself.

pub(crate) mod balance;
mod ca_loss;
pub(crate) mod ca_rotation;
pub(crate) mod certificate_expiry;
mod certificates;
pub(crate) mod credentials;
mod enrolment;
mod external_certificates;
pub(crate) mod membership_change;
pub(crate) mod push_diagnosis;
pub(crate) mod revocation;
mod secret_copies;
pub(crate) mod wasm_modules;

use std::borrow::Cow;
use std::sync::Arc;

use jiff::Timestamp;
use operator_api::{MqttCluster, MqttClusterStatus};
use operator_core::backup::IdentityImport;
use operator_core::certificate_expiry::Warning;
use operator_core::cluster::ValidatedCluster;
use operator_pki::{Authority, IssueReason, PkiError, RotationEvent, SecretData};

pub(crate) use ca_loss::describe_loss;
pub(crate) use certificates::{Certificates, authority_secret};

/// A platform's storage for one cluster's Secrets and status, and its event output.
pub(crate) trait Backend: Sync {
    /// The platform's error type.
    type Error: Send + Sync;

    /// A user-provided Secret.
    fn given(&self, name: &str) -> Option<SecretData>;

    /// A Secret of the cluster as it was last seen. This costs no request.
    fn seen(&self, name: &str) -> Option<SecretData>;

    /// Reads a Secret of the cluster. `None` is authoritative, so the caller may create it. A
    /// Secret with another owner is an error, because every broker would trust its creator.
    fn read(
        &self,
        name: &str,
        age: Freshness,
    ) -> impl Future<Output = Result<Option<SecretData>, Self::Error>> + Send;

    /// Writes a Secret of the cluster, unless it is unchanged.
    fn write(
        &self,
        name: &str,
        content: Content<'_>,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Removes a Secret of the cluster, if it was seen. One that still owns another may take a second call.
    fn remove(&self, name: &str) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Writes the cluster's status.
    fn write_status(
        &self,
        status: &MqttClusterStatus,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Publishes an event, on a best-effort basis.
    fn tell(&self, event: Event<'_>) -> impl Future<Output = ()> + Send;

    /// The error for a Secret whose certificate can't be read or issued.
    fn unusable(&self, secret: &str, source: PkiError) -> Self::Error;

    /// The error for a Secret that has lost a CA, with remedies. `id` is the `replaceLost` value.
    fn lost(&self, secret: &str, source: &PkiError, id: &str) -> Self::Error;

    /// The CAs that a deleted cluster with an external CA has left with this cluster's volumes.
    fn retained_external_ca(&self) -> Option<SecretData> {
        None
    }

    /// Whether the cluster has volumes that were used with a CA, such as retained ones.
    fn has_volumes_of_a_ca(&self) -> bool;

    /// Whether it has volumes that were used with an operator-managed enrolment CA.
    fn has_volumes_of_an_enrolment_ca(&self) -> bool;
}

/// The required freshness of a Secret read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// It may lack the last write.
    Cached,
    /// It has every write.
    Fresh,
}

/// The content of a Secret, which determines its type and owners.
#[derive(Clone, Copy)]
pub(crate) enum Content<'a> {
    /// The cluster's CAs. All entries change at once.
    Authority(&'a Authority),
    /// The CA that enrols devices.
    EnrolmentCa(&'a SecretData),
    /// A certificate with its key.
    Leaf(&'a SecretData),
    /// Copies of other Secrets' entries.
    Copies(&'a SecretData),
}

/// An event that a reconcile publishes.
#[derive(Clone, Copy)]
pub(crate) enum Event<'a> {
    /// The Secret of this name got a new certificate.
    Issued(&'a str, &'a IssueReason),
    /// A CA rotation advanced.
    Rotated(&'a RotationEvent),
    /// A certificate crossed an expiry threshold.
    Expiring(&'a Warning),
}

/// One reconcile of one cluster.
pub(crate) struct Reconcile<'a, B> {
    pub(crate) backend: B,
    /// The resource, with the status that was written last.
    pub(crate) object: Cow<'a, MqttCluster>,
    /// The effective spec.
    pub(crate) cluster: &'a ValidatedCluster,
    pub(crate) is_bootstrapped: bool,
    /// The identities from an archive, or their receipt.
    pub(crate) identity_import: Option<Arc<IdentityImport>>,
    pub(crate) now: Timestamp,
}

impl<B> Reconcile<'_, B> {
    /// The archive that the cluster is bootstrapping from. Its CAs replace any existing ones.
    fn archive(&self) -> Option<&IdentityImport> {
        let is_awaited = self.cluster.awaits_backup && !self.is_bootstrapped;
        self.identity_import.as_deref().filter(|handover| is_awaited && handover.is_unfinished())
    }
}
