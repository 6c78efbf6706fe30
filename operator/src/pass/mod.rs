//! The pass over a cluster, written once for Kubernetes and the laptop. IO, through a [`Backend`].
//!
//! A platform finds the spec in force, and then takes these steps in order:
//!
//! 1. [`Pass::issue`] keeps the CAs, and issues the certificates that are due.
//! 2. [`Pass::copy`] gives the brokers what they need of users' Secrets.
//! 3. The platform runs its brokers, as pods or as processes, and asks them how they are.
//! 4. [`Pass::rotate`] takes a step of a rotation if their answers allow it.
//! 5. The platform takes the planners' step, with [`membership_change`], or one of [`balance`].
//! 6. [`Pass::report`] writes the status, and warns of certificates that end soon.
//! 7. The brokers get the [`diagnosis`] for their console.
//!
//! No step goes back. What follows from step 4 is issued by step 1 of the next pass.
//!
//! Users have [`credentials`] and [`revocation`]. There may be ten thousand of them, so each platform
//! chooses when it looks at whom.

pub(crate) mod balance;
mod certificates;
mod copies;
pub(crate) mod credentials;
pub(crate) mod diagnosis;
mod enrolment;
pub(crate) mod expiry;
mod given_certificates;
mod in_use;
pub(crate) mod membership_change;
pub(crate) mod modules;
pub(crate) mod revocation;
pub(crate) mod rotation;

use std::borrow::Cow;
use std::sync::Arc;

use jiff::Timestamp;
use operator_api::MqttClusterStatus;
use operator_api::latest::MqttCluster;
use operator_core::backup::Handover;
use operator_core::cluster::ValidatedCluster;
use operator_core::expiry::Warning;
use operator_pki::{Authority, IssueReason, News, PkiError, SecretData};

pub(crate) use certificates::{Certificates, authority_secret};
pub(crate) use in_use::loss_told;

/// Where a platform keeps the Secrets and the status of one cluster, and tells its events.
pub(crate) trait Backend: Sync {
    /// Why something failed, as the platform tells it.
    type Error: Send + Sync;

    /// A Secret that a person made.
    fn given(&self, name: &str) -> Option<SecretData>;

    /// A Secret of the cluster as it was last seen. This costs no request.
    fn seen(&self, name: &str) -> Option<SecretData>;

    /// A Secret of the cluster. `None` is certain, so a new one may be made. Somebody else's Secret
    /// of that name is an error, because every broker would trust its maker.
    fn read(
        &self,
        name: &str,
        age: Age,
    ) -> impl Future<Output = Result<Option<SecretData>, Self::Error>> + Send;

    /// Writes a Secret of the cluster, unless it holds that already.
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

    /// Tells people of an event. A failure stops nothing.
    fn tell(&self, event: Event<'_>) -> impl Future<Output = ()> + Send;

    /// The error for a Secret whose certificate can't be read or issued.
    fn unusable(&self, secret: &str, source: PkiError) -> Self::Error;

    /// The error for a Secret that has lost a CA, with the ways back. `id` is the value for `replaceLost`.
    fn lost(&self, secret: &str, source: &PkiError, id: &str) -> Self::Error;

    /// The CAs that a deleted cluster with an external CA has left with this cluster's volumes.
    fn retained_external_ca(&self) -> Option<SecretData> {
        None
    }

    /// Whether the cluster has volumes that went with a CA, as those of an earlier cluster do.
    fn has_volumes_of_a_ca(&self) -> bool;

    /// The same of an enrolment CA that the operator made.
    fn has_volumes_of_an_enrolment_ca(&self) -> bool;
}

/// How old a Secret that is read may be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Age {
    /// It may lack the last write.
    Cached,
    /// It has every write.
    Fresh,
}

/// What a Secret holds. Its type and its owners depend on that.
#[derive(Clone, Copy)]
pub(crate) enum Content<'a> {
    /// The cluster's CAs. All entries change at once.
    Authority(&'a Authority),
    /// The CA that enrols devices.
    EnrolmentCa(&'a SecretData),
    /// A certificate with its key.
    Leaf(&'a SecretData),
    /// Copies of what other Secrets hold.
    Copies(&'a SecretData),
}

/// What a pass tells people.
#[derive(Clone, Copy)]
pub(crate) enum Event<'a> {
    /// The Secret of this name got a new certificate.
    Issued(&'a str, &'a IssueReason),
    /// A rotation took a step.
    Rotated(&'a News),
    /// A certificate has passed a threshold.
    Expiring(&'a Warning),
}

/// One pass over one cluster.
pub(crate) struct Pass<'a, B> {
    pub(crate) backend: B,
    /// The resource, with the status that was written last.
    pub(crate) object: Cow<'a, MqttCluster>,
    /// The spec in force.
    pub(crate) cluster: &'a ValidatedCluster,
    pub(crate) is_founded: bool,
    /// The identities from an archive, or their receipt.
    pub(crate) handover: Option<Arc<Handover>>,
    pub(crate) now: Timestamp,
}

impl<B> Pass<'_, B> {
    /// The archive that the cluster is being founded from. Its CAs replace those that are there.
    fn archive(&self) -> Option<&Handover> {
        let is_awaited = self.cluster.awaits_backup && !self.is_founded;
        self.handover.as_deref().filter(|handover| is_awaited && handover.is_open())
    }
}
