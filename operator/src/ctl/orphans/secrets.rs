//! Reads and writes orphaned credentials and users' Secrets, with the caller's permissions.

use std::collections::{BTreeSet, HashMap};

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt as _};
use operator_api::{MqttCluster, MqttUser};
use operator_core::cluster::names::{INSTANCE_LABEL, MANAGER, NAME_LABEL, USER_APP};
use operator_core::user::SecretData;
use operator_core::user::credentials::to_api_entries;
use operator_core::user::orphaned::{APP, Orphan, Orphans};
use serde_json::json;

use crate::ctl::command_context::Session;
use crate::ctl::object_source::{Platform, with_timeout};
use crate::kubernetes::{NO_VERSION, data_of, ensure_controlled_by, user_secret};

/// How many Secrets are written at the same time.
pub(super) const WRITES_AT_ONCE: usize = 16;

/// The Secrets of one cluster.
#[derive(Clone, Copy)]
pub(in crate::ctl) struct Secrets<'a> {
    pub(in crate::ctl) session: &'a Session,
    pub(in crate::ctl) cluster: &'a MqttCluster,
}

impl Secrets<'_> {
    async fn list(self, namespace: &str, app: &str) -> Result<Vec<Secret>> {
        let labels = format!("{NAME_LABEL}={app},{INSTANCE_LABEL}={}", self.cluster.name_any());
        self.session.platform.list(Some(namespace), &labels).await
    }

    /// The caller's Kubernetes username, or its login name in local mode.
    pub(super) async fn caller_name(self) -> Result<String> {
        let Platform::Kubernetes(client) = &self.session.platform else {
            return Ok(std::env::var("USER").unwrap_or_else(|_| "local".to_owned()));
        };
        let (api, review) = (Api::all(client.clone()), SelfSubjectReview::default());
        let review = with_timeout(api.create(&PostParams::default(), &review)).await?;
        Ok(review.status.and_then(|it| it.user_info?.username).unwrap_or_default())
    }

    pub(super) async fn orphans(self) -> Result<Orphans> {
        let namespace = &self.session.namespace;
        if let Platform::Local(dir) = &self.session.platform {
            return Ok(dir.store().orphans(namespace, &self.cluster.name_any()));
        }
        let (all, uid) = (self.list(namespace, APP).await?, self.cluster.uid().unwrap_or_default());
        let own = all.iter().filter(|secret| ensure_controlled_by(*secret, &uid).is_ok());
        Ok(Orphans(
            own.filter_map(|it| Some((it.name_any(), Orphan::read(&data_of(it))?))).collect(),
        ))
    }

    /// The Secret of each user, if it has one.
    pub(super) async fn user_secrets(self, users: &[&MqttUser]) -> Result<Vec<Option<Secret>>> {
        if let Platform::Local(dir) = &self.session.platform {
            let store = dir.store();
            let read = |user: &&MqttUser| Some(user_secret(user, &store.secret_of(user)?));
            return Ok(users.iter().map(read).collect());
        }
        let mut all = HashMap::new();
        for namespace in BTreeSet::from_iter(users.iter().flat_map(|it| &it.metadata.namespace)) {
            let listed = self.list(namespace, USER_APP).await?.into_iter();
            all.extend(listed.map(|secret| ((secret.namespace(), secret.name_any()), secret)));
        }
        Ok(users.iter().map(|user| all.remove(&(user.namespace(), user.secret_name()))).collect())
    }

    /// Writes a user's Secret, unless that has changed since `version`.
    pub(super) async fn write(
        self,
        user: &MqttUser,
        version: Option<&str>,
        data: &SecretData,
    ) -> Result<()> {
        let (namespace, name) = (user.namespace().unwrap_or_default(), user.secret_name());
        let client = match &self.session.platform {
            Platform::Kubernetes(client) => client.clone(),
            Platform::Local(dir) => {
                return Ok(dir.store().write_secret(&namespace, &name, data).map(drop)?);
            }
        };
        let mut secret = user_secret(user, data);
        secret.metadata.resource_version = Some(version.unwrap_or(NO_VERSION).to_owned());
        // The operator can remove only the entries of its own field manager.
        let (api, params) =
            (Api::<Secret>::namespaced(client, &namespace), PatchParams::apply(MANAGER));
        with_timeout(api.patch_metadata(&name, &params.force(), &Patch::Apply(&secret)))
            .await
            .map(drop)
    }

    /// Replaces the orphans with these names, or deletes those without a replacement.
    pub(super) async fn replace_orphans(
        self,
        orphans: Vec<(&String, Option<Orphan>)>,
    ) -> Result<()> {
        let namespace = &self.session.namespace;
        let api = match &self.session.platform {
            Platform::Kubernetes(client) => &Api::<Secret>::namespaced(client.clone(), namespace),
            Platform::Local(dir) => {
                for (name, orphan) in orphans {
                    match orphan {
                        Some(it) => {
                            dir.store().write_secret(namespace, name, &it.secret_data())?;
                        }
                        None => dir.store().remove_secret(namespace, name),
                    }
                }
                return self.notify_operator();
            }
        };
        let write = async |name: &str, orphan: Option<Orphan>| {
            let written = match orphan {
                Some(orphan) => {
                    let patch = Patch::Merge(json!({"data": to_api_entries(orphan.secret_data())}));
                    api.patch_metadata(name, &PatchParams::default(), &patch).await.map(drop)
                }
                None => api.delete(name, &DeleteParams::default()).await.map(drop),
            };
            match written {
                Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
                other => other,
            }
        };
        let writes = futures::stream::iter(orphans).map(|(name, it)| with_timeout(write(name, it)));
        writes.buffer_unordered(WRITES_AT_ONCE).try_collect().await
    }

    /// Makes a local operator read the Secrets again. On Kubernetes it watches them.
    pub(super) fn notify_operator(self) -> Result<()> {
        let Platform::Local(dir) = &self.session.platform else { return Ok(()) };
        Ok(dir.request_reread(&self.session.namespace, &self.cluster.name_any())?)
    }

    /// Purges a username's orphaned credentials, unless `is_dry_run`. Returns their number.
    pub(in crate::ctl) async fn purge(self, username: &str, is_dry_run: bool) -> Result<usize> {
        let Orphans(all) = self.orphans().await?;
        let own = all.iter().filter(|(_, orphan)| orphan.username == username);
        let purged = Vec::from_iter(own.map(|(name, orphan)| (name, Some(orphan.purged()))));
        let count = purged.len();
        if count > 0 && !is_dry_run {
            self.replace_orphans(purged).await?;
        }
        Ok(count)
    }
}
