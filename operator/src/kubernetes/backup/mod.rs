//! Backups and restores on Kubernetes. Jobs do the work, so the operator mounts no volume and never
//! reads bucket credentials. IO.
//!
//! Nothing else waits for these caches: their CRD or RBAC rules may not be installed yet.

pub(super) mod bootstrap;
mod controller;
pub(crate) mod job_secret_transfer;
mod jobs;
pub(crate) mod manual;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use k8s_openapi::api::batch::v1::Job;
use kube::runtime::reflector::Store;
use operator_api::MqttBackup;
use operator_core::backup::{Failure, Reason};

use super::cache::{Change, Watches};
use super::error::Error;
use super::scope::ClusterKey;
pub(super) use controller::run;

/// The caches of backups and restores.
#[derive(Clone)]
pub(crate) struct Backups {
    objects: Store<MqttBackup>,
    jobs: Store<Job>,
    are_jobs_listed: Arc<AtomicBool>,
    imports: job_secret_transfer::Unpacked,
}

impl Backups {
    /// Starts the watches. `own` selects the operator's objects.
    pub(super) fn watch(watches: &mut Watches, own: Option<&str>) -> Self {
        let are_jobs_listed = Arc::new(AtomicBool::new(false));
        let listed = Arc::clone(&are_jobs_listed);
        Self {
            objects: watches.cache(None, |_| {}),
            jobs: watches.cache(own, move |change| {
                listed.fetch_or(matches!(change, Change::Relisted), Ordering::Relaxed);
            }),
            are_jobs_listed,
            imports: job_secret_transfer::Unpacked::default(),
        }
    }

    /// The MqttBackups of a cluster.
    pub(super) fn of(&self, key: &ClusterKey) -> Vec<Arc<MqttBackup>> {
        self.objects.state_filter(|backup| {
            backup.spec.cluster_ref.name == key.name
                && backup.metadata.namespace.as_ref() == Some(&key.namespace)
        })
    }

    /// Why Jobs cannot be tracked, if so.
    fn job_watch_failure(&self) -> Option<Failure> {
        let message =
            "the operator can't list Jobs: upgrade its chart, which grants the permission";
        (!self.are_jobs_listed.load(Ordering::Relaxed))
            .then(|| Reason::JobFailed.with_message(message))
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Reason::JobFailed.with_message(error.causes())
    }
}
