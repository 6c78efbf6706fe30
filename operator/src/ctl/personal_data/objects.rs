//! Finds and deletes the resources that define or reference a user.

use std::time::Duration;

use anyhow::{Context as _, Result};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, Preconditions};
use operator_api::{AccessObject as _, MqttAcl, MqttUser};
use operator_core::policy::{SOURCE_ANNOTATION, Teams};
use tokio::time::{sleep, timeout};

use super::Session;
use crate::ctl::object_source::{Platform, with_timeout};
use crate::kubernetes::RawObject;

/// Timeout for the operator to revoke a deleted user.
const GONE_WITHIN: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(250);

/// The objects of one username in one cluster.
pub(super) struct Objects {
    /// Several only if they are in conflict.
    pub(super) users: Vec<MqttUser>,
    /// Descriptions of objects that may be shared with other users.
    pub(super) untouched: Vec<String>,
    /// The actual username of an MqttUser that matches only by object name.
    pub(super) other_username: Option<String>,
}

impl Objects {
    pub(super) async fn for_username(
        session: &Session,
        cluster: &str,
        username: &str,
    ) -> Result<Self> {
        let mut users = session.list::<MqttUser>("").await?;
        users.retain(|user| user.refers_to(&session.namespace, cluster));
        let named = users.iter().find(|user| user.name_any() == username).map(MqttUser::username);
        users.retain(|user| user.username() == username);
        users.iter_mut().for_each(|user| user.metadata.managed_fields = None);

        let is_name =
            |name: &String| name == username || users.iter().any(|user| user.name_any() == *name);
        let mut acls = session.list::<MqttAcl>("").await?;
        acls.retain(|acl| {
            acl.refers_to(&session.namespace, cluster)
                && acl
                    .spec
                    .subjects
                    .iter()
                    .any(|subject| subject.user.as_ref().is_some_and(is_name))
        });
        let acls = acls
            .iter()
            .map(|acl| format!("MqttAcl {} has the user as a subject: edit it", acl.name_any()));
        let secrets = users.iter().filter_map(|user| {
            let name = &user.spec.authentication.password.as_ref()?.given()?.name;
            Some(format!("your Secret {name} contains the password: remove it there"))
        });
        let teams = session.get(cluster).await?.as_ref().map(Teams::of).unwrap_or_default();
        let team = teams.of_username(username).filter(|_| users.is_empty()).map(|namespace| {
            format!("an MqttUser in namespace {namespace} may define the user: delete it and retry")
        });
        let untouched = acls.chain(secrets).chain(team).collect();
        Ok(Self { other_username: named.filter(|_| users.is_empty()), users, untouched })
    }

    /// Describes the MqttUsers that [`Self::delete`] removes and those that it leaves.
    pub(super) fn deleted_and_kept(&self, session: &Session) -> (Vec<String>, Vec<String>) {
        let (mut removed, mut left) = (Vec::new(), Vec::new());
        for user in &self.users {
            let both =
                format!("MqttUser {} with its Secret {}", user.name_any(), user.secret_name());
            let file = user.annotations().get(SOURCE_ANNOTATION).map_or("its file", |file| file);
            match session.platform {
                Platform::Kubernetes(_) => removed.push(both),
                Platform::Local(_) => left.push(format!("{both}: remove it from {file}")),
            }
        }
        (removed, left)
    }

    /// Deletes the MqttUsers and waits until all brokers drop them. Manifest files are kept.
    pub(super) async fn delete(&self, session: &Session) -> Result<()> {
        let Platform::Kubernetes(client) = &session.platform else { return Ok(()) };
        let api = RawObject::api::<MqttUser>(client, Some(&session.namespace));
        for user in &self.users {
            let name = user.name_any();
            session.progress.set_message(&format!("waiting until the brokers have revoked {name}"));
            let same = Preconditions { uid: user.uid(), resource_version: None };
            with_timeout(api.delete(&name, &DeleteParams::background().preconditions(same)))
                .await?;
            let gone = timeout(GONE_WITHIN, async {
                while session
                    .get::<MqttUser>(&name)
                    .await?
                    .is_some_and(|now| now.uid() == user.uid())
                {
                    sleep(POLL).await;
                }
                anyhow::Ok(())
            });
            gone.await.ok().with_context(|| {
                format!(
                    "MqttUser {name} still exists: see `{} why user/{name}`",
                    session.command_prefix()
                )
            })??;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use mock_api::MockApi;
    use serde_json::json;

    use super::*;
    use crate::ctl::progress::Progress;

    #[tokio::test]
    async fn only_the_object_with_the_username_in_this_cluster_is_deleted() {
        let api = MockApi::new();
        let path = |name| format!("/apis/mqtt.dunlin.io/v1alpha1/namespaces/iot/mqttusers/{name}");
        let users = [("smith", "ann", "fleet"), ("ann", "bob", "fleet"), ("far", "ann", "other")];
        for (name, username, cluster) in users {
            let spec = json!({"clusterRef": {"name": cluster}, "username": username,
                "authentication": {"password": {"secretRef": {"name": "passwords"}}}});
            api.put(&path(name), |object| *object = json!({"spec": spec}));
        }
        let session = Session {
            platform: Platform::Kubernetes(api.client()),
            namespace: "iot".into(),
            cluster_flag: None,
            program: "kubectl mqtt".into(),
            is_json: false,
            progress: Progress::start(),
        };
        session.progress.stop();
        let by_object = Objects::for_username(&session, "fleet", "smith").await.unwrap();
        assert_eq!(by_object.other_username.as_deref(), Some("ann"));

        let objects = Objects::for_username(&session, "fleet", "ann").await.unwrap();
        assert_eq!(
            objects.deleted_and_kept(&session).0,
            ["MqttUser smith with its Secret smith-mqtt"]
        );
        assert!(objects.untouched[0].contains("Secret passwords"));
        objects.delete(&session).await.unwrap();
        assert_eq!(users.map(|(name, ..)| api.object(&path(name)).is_some()), [false, true, true]);
    }
}
