//! Reads objects and Secrets from an API server or a state directory.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{GetParams, ListParams};
use kube::core::{ApiResource, DynamicObject, Request};
use kube::{Client, Resource};
use operator_api::kinds;
use operator_core::cluster::names::{MANAGED_BY_LABEL, MANAGER, WATCH_LABEL};
use operator_core::diagnosis::Dependent;
use operator_core::lenient_decode::{self, decode};
use operator_core::user::SecretData;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::args;
use crate::kubernetes::{RawObject, data_of};
use crate::local::StateReader;

/// Timeout for API server requests.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// Page size of list requests.
const PAGE: u32 = 1_000;

/// A kind of object.
pub(super) trait Kind: Resource<DynamicType = ()> + DeserializeOwned {}

impl<K: Resource<DynamicType = ()> + DeserializeOwned> Kind for K {}

/// The names of `K` in the API.
pub(super) fn api_resource<K: Kind>() -> ApiResource {
    ApiResource::erase::<K>(&())
}

/// The place where the cluster runs.
#[derive(Clone)]
pub(super) enum Platform {
    Kubernetes(Client),
    /// Local mode, which has no built-in Kubernetes kinds.
    Local(StateReader),
}

impl Platform {
    /// Lists raw objects by kind and labels. Empty if the CRD is not installed.
    pub(super) async fn list_raw(
        &self,
        kind: &ApiResource,
        namespace: Option<&str>,
        labels: &str,
    ) -> Result<Vec<Value>> {
        match self {
            Self::Local(dir) => Ok(dir.objects(namespace, &kind.plural)),
            Self::Kubernetes(client) => {
                list(client, DynamicObject::url_path(kind, namespace), labels).await
            }
        }
    }

    pub(super) async fn list<K: Kind>(
        &self,
        namespace: Option<&str>,
        labels: &str,
    ) -> Result<Vec<K>> {
        self.list_raw(&api_resource::<K>(), namespace, labels)
            .await?
            .into_iter()
            .map(typed)
            .collect()
    }

    pub(super) async fn dependents(
        &self,
        kind: &'static kinds::Kind,
        namespace: Option<&str>,
    ) -> Result<Vec<Dependent>> {
        let all = self.list_raw(&kind.resource, namespace, "").await?;
        all.iter().map(|object| parse_dependent(kind, object)).collect()
    }

    /// One object. `name` may be any text.
    pub(super) async fn get<K: Kind>(&self, namespace: &str, name: &str) -> Result<Option<K>> {
        let kind = api_resource::<K>();
        let found = self.get_raw(&kind, namespace, name).await?.map(typed::<K>).transpose()?;
        // Commands test the spec of declared objects, but need little more than names otherwise.
        if operator_core::kinds::Kind::named(&kind.kind).is_some()
            && let Some(problem) =
                found.as_ref().and_then(|it| lenient_decode::unreadable(it.meta()))
        {
            return Err(anyhow!("{} {name}: {problem}", kind.kind));
        }
        Ok(found)
    }

    /// Like [`Self::get`], but returns raw JSON.
    pub(super) async fn get_raw(
        &self,
        kind: &ApiResource,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Value>> {
        Ok(match self {
            _ if args::parse_object_name(name).is_err() => None,
            Self::Local(dir) => {
                let all = dir.objects(Some(namespace), &kind.plural);
                all.into_iter().find(|object| object["metadata"]["name"] == name)
            }
            Self::Kubernetes(client) => {
                let objects = Request::new(DynamicObject::url_path(kind, Some(namespace)));
                read(client, objects.get(name, &GetParams::default())?).await?
            }
        })
    }

    pub(super) async fn secret(&self, namespace: &str, name: &str) -> Result<SecretData> {
        let found = match self {
            Self::Local(dir) => dir.secret(namespace, name),
            Self::Kubernetes(_) => self.get::<Secret>(namespace, name).await?.as_ref().map(data_of),
        };
        found.with_context(|| format!("the operator has not created the Secret {name} yet"))
    }

    /// The Secrets that the operator creates or reads.
    pub(super) async fn secrets(&self, namespace: &str) -> Result<Vec<SecretData>> {
        if let Self::Local(dir) = self {
            return Ok(dir.secrets());
        }
        let mut all = Vec::new();
        for labels in [format!("{MANAGED_BY_LABEL}={MANAGER}"), format!("{WATCH_LABEL}=true")] {
            all.extend(self.list::<Secret>(Some(namespace), &labels).await?.iter().map(data_of));
        }
        Ok(all)
    }
}

fn typed<K: Kind>(object: Value) -> Result<K> {
    decode(&object).with_context(|| unreadable_message(&K::kind(&())))
}

pub(super) fn parse_dependent(kind: &'static kinds::Kind, object: &Value) -> Result<Dependent> {
    Dependent::parse(kind, object).with_context(|| unreadable_message(kind.name()))
}

/// Whether a command can continue without this kind. RBAC may deny all declared kinds.
pub(super) fn is_optional(kind: &kinds::Kind) -> bool {
    operator_core::kinds::Kind::named(kind.name()).is_some()
}

fn unreadable_message(kind: &str) -> String {
    format!("cannot parse a {kind}; use the plugin version that matches the operator")
}

async fn list(client: &Client, path: String, labels: &str) -> Result<Vec<Value>> {
    let (objects, mut all) = (Request::new(path), Vec::new());
    let mut params = ListParams::default().limit(PAGE);
    params.label_selector = (!labels.is_empty()).then(|| labels.to_owned());
    while let Some(mut page) = read(client, objects.list(&params)?).await? {
        if let Some(Value::Array(items)) = page.get_mut("items") {
            all.append(items);
        }
        match page["metadata"]["continue"].as_str() {
            None | Some("") => break,
            Some(token) => params = params.continue_token(token),
        }
    }
    Ok(all)
}

async fn read(client: &Client, request: http::Request<Vec<u8>>) -> Result<Option<Value>> {
    with_timeout(async {
        match client.request::<RawObject>(request).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
            answer => answer.map(|stored| Some(stored.json)),
        }
    })
    .await
}

/// Applies the timeout to an API server call, and makes its errors readable.
pub(super) async fn with_timeout<T>(call: impl Future<Output = kube::Result<T>>) -> Result<T> {
    let answer = tokio::time::timeout(ANSWER_WITHIN, call).await;
    let silent = |_| anyhow!("the API server did not respond within {} s", ANSWER_WITHIN.as_secs());
    answer.map_err(silent)?.map_err(|error| match error {
        kube::Error::Api(status) if status.code == 403 => {
            anyhow!(
                "{} (docs/reference/plugin.md lists the permissions that each command needs)",
                status.message
            )
        }
        kube::Error::Api(status) => anyhow!("{}", status.message),
        error => {
            anyhow!("cannot query the API server: {}", crate::error_chain::with_causes(&error))
        }
    })
}
