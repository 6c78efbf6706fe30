//! Kubernetes API calls for a manual backup or restore, with the caller's permissions. IO.

use std::collections::HashMap;

use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Client, Resource as _, ResourceExt as _};
use operator_api::backup::RUN_ANNOTATION;
use operator_api::kinds::Namespaced;
use operator_api::{AccessObject as _, MqttBackup, MqttCluster, MqttUser};
use operator_core::backup::{Failure, IdentityImport};
use operator_core::cluster::names::INSTANCE_LABEL;
use operator_core::lenient_decode::decode;
use operator_core::user::SecretData;
use serde_json::json;

use super::super::RawObject;
use super::super::apply::ensure_controlled_by;
use super::super::cluster::data_of;
use super::super::error::{Error, api_error};
use super::job_secret_transfer;

pub(crate) async fn get<K: Namespaced>(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<Option<K>, Error> {
    let found = RawObject::api::<K>(client, Some(namespace)).get_opt(name).await;
    let found = found.and_then(|found| found.as_ref().map(decode_object).transpose());
    found.map_err(api_error::<K>("read", namespace, name))
}

async fn list<K: Namespaced>(
    client: &Client,
    namespace: &str,
    params: &ListParams,
) -> Result<Vec<K>, Error> {
    let found = RawObject::api::<K>(client, Some(namespace)).list(params).await;
    let found = found.and_then(|found| found.iter().map(decode_object).collect());
    found.map_err(api_error::<K>("list", namespace, "*"))
}

fn decode_object<K: Namespaced>(object: &RawObject) -> kube::Result<K> {
    decode(&object.json).map_err(kube::Error::SerdeError)
}

pub(crate) async fn secret(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<Option<SecretData>, Error> {
    Ok(get(client, namespace, name).await?.as_ref().map(data_of))
}

/// A cluster's users in one namespace, with their Secrets.
pub(crate) async fn users(
    client: &Client,
    namespace: &str,
    (home, cluster): (&str, &str),
) -> Result<Vec<(MqttUser, SecretData)>, Error> {
    let all = ListParams::default();
    let users: Vec<MqttUser> = list(client, namespace, &all).await?;
    let of_cluster = all.labels(&format!("{INSTANCE_LABEL}={cluster}"));
    let secrets: Vec<Secret> = list(client, namespace, &of_cluster).await?;
    let secrets: HashMap<_, _> = secrets.iter().map(|secret| (secret.name_any(), secret)).collect();
    let users = users.into_iter().filter(|user| user.refers_to(home, cluster)).filter_map(|user| {
        let secret = *secrets.get(&user.secret_name())?;
        ensure_controlled_by(secret, &user.uid()?).ok()?;
        Some((user, data_of(secret)))
    });
    Ok(users.collect())
}

/// Asks the operator for one run of an MqttBackup.
pub(crate) async fn request_run(
    client: &Client,
    namespace: &str,
    name: &str,
    request: &str,
) -> Result<(), Error> {
    let patch = Patch::Merge(json!({"metadata": {"annotations": {RUN_ANNOTATION: request}}}));
    let api = RawObject::api::<MqttBackup>(client, Some(namespace));
    let patched = api.patch(name, &PatchParams::default(), &patch).await;
    patched.map(drop).map_err(api_error::<MqttBackup>("annotate", namespace, name))
}

pub(crate) async fn submit_import(
    client: &Client,
    cluster: &MqttCluster,
    handover: &IdentityImport,
) -> Result<(), Failure> {
    let owner = cluster.controller_owner_ref(&()).unwrap_or_default();
    job_secret_transfer::write(client, &cluster.namespace().unwrap_or_default(), &owner, handover)
        .await
}
