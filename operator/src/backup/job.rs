//! `mqtt-operator backup-job`: one task in a Kubernetes Job. IO.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use operator_api::backup::{ArchiveReport, Destination, Encryption, MqttBackupSpec};
use operator_api::cluster::BackupSource;
use operator_core::backup::job::{
    ADMIN_MOUNT, DESTINATION_MOUNT, IDENTITIES_MOUNT, KEYS_MOUNT, MOUNTS, ORDER_VARIABLE,
};
use operator_core::backup::{Failure, Reason, Series};
use serde::{Deserialize, Serialize};

use super::archive::unpack;
use super::keys::{PrivateKeys, Seal};
use super::role::Role;
use super::store::ArchiveStore;
use super::tasks::{self, BackUp};
use crate::broker_admin::{AdminIdentity, BrokerEndpoint, HttpsAdmin};
use crate::error_chain::chain;
use crate::kubernetes::backup::handover;
use crate::local::backup::read_secret;

/// `mqtt-operator backup-job`.
#[derive(Debug, Clone, clap::Args)]
pub struct JobArgs {
    /// The task, as the operator writes it.
    #[arg(long, value_name = "JSON", env = ORDER_VARIABLE)]
    order: String,
    /// Refuse an order without encryption. A version that can't encrypt refuses this argument.
    #[arg(long)]
    encrypted: bool,
    /// The folder with the Job's mounts.
    #[arg(long, value_name = "DIR", default_value = MOUNTS)]
    mounts: PathBuf,
    /// The file that takes the result.
    #[arg(long, value_name = "FILE", default_value = "/dev/termination-log")]
    result: PathBuf,
}

/// The operator's instructions for a Job. They hold no secret.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Order {
    destination: Destination,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encryption: Option<Encryption>,
    task: Task,
}

impl Order {
    pub(crate) fn new(spec: &MqttBackupSpec, task: Task) -> Self {
        Self { destination: spec.destination.clone(), encryption: spec.encryption.clone(), task }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Task {
    BackUp(BackUp),
    Fetch { series: Series, source: BackupSource, namespace: String, cluster: OwnerReference },
    Restore { archive: String, broker: BrokerEndpoint },
}

/// Runs the task and writes its result for the operator.
///
/// # Errors
/// The task failed, or its result could not be written.
pub fn main(args: &JobArgs) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(run(args, |key| std::env::var(key).ok()));
    let written = std::fs::write(&args.result, serde_json::to_vec(&result)?);
    result?;
    written.context("write the result")
}

/// `variable` reads the variables of the pod.
pub(super) async fn run(
    args: &JobArgs,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<ArchiveReport>, Failure> {
    let failed = |cause: String| Reason::JobFailed.because(cause);
    let order: Order = serde_json::from_str(&args.order).map_err(|error| {
        failed(format!("could not read the order ({error}): give Jobs the operator's own image"))
    })?;
    if args.encrypted && order.encryption.is_none() {
        return Err(failed("--encrypted needs an order with encryption".into()));
    }
    let mounted = |name: &str| read_secret(&args.mounts.join(name)).unwrap_or_default();
    let admin = || {
        let identity = AdminIdentity::from_secret_data(&mounted(ADMIN_MOUNT));
        identity.map(HttpsAdmin::new).map_err(|error| failed(chain(&error)))
    };
    let folder = args.mounts.join(DESTINATION_MOUNT);
    let account = order.destination.service_account();
    let role = account.map(|name| Role::of_pod(name, variable)).transpose()?;
    let store =
        ArchiveStore::open(&order.destination, folder, |_| Some(mounted(DESTINATION_MOUNT)), role)?;
    let (encryption, key_files) = (order.encryption.as_ref(), |_: &str| Some(mounted(KEYS_MOUNT)));
    match order.task {
        Task::BackUp(backup) => {
            let packed: Vec<u8> = mounted(IDENTITIES_MOUNT).into_values().flatten().collect();
            let identities = unpack(&packed);
            let identities =
                identities.ok_or_else(|| failed("the identities are unreadable".into()))?;
            let seal = Seal::of(encryption, key_files)?;
            backup.run(&store, seal.as_ref(), &admin()?, &identities).await.map(Some)
        }
        Task::Fetch { series, source, namespace, cluster } => {
            let keys = PrivateKeys::of(encryption, key_files);
            let fetched = tasks::fetch(&store, &keys, &series, &source).await?;
            let client =
                kube::Client::try_default().await.map_err(|error| failed(chain(&error)))?;
            handover::write(&client, &namespace, &cluster, &fetched).await.map(|()| None)
        }
        Task::Restore { archive, broker } => {
            let keys = PrivateKeys::of(encryption, key_files);
            tasks::restore(&store, &keys, &archive, &admin()?, &broker, Arc::new(drop))
                .await
                .map(|_| None)
        }
    }
}
