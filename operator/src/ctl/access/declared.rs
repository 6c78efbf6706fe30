//! Reads manifests, and compiles them into the policy that brokers would enforce. IO: reads files.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Result, anyhow, bail, ensure};
use broker_admin_api::{AccessDecision, AccessRequest, OutsideIdentity};
use broker_core::engine::EngineConfig;
use broker_policy::external_user::ExternalUser;
use broker_policy::{Explanation, Policy};
use kube::ResourceExt as _;
use operator_api::{AccessObject as _, MqttAcl, MqttCluster, MqttClusterSpec, MqttUser};
use operator_core::cluster::configuration::{Placement, render};
use operator_core::cluster::{ClusterFacts, ValidatedCluster, validate};
use operator_core::policy::{CompiledPolicy, Compiler, PolicyInput, UserCredential, UserInput};
use serde::Deserialize as _;
use serde_json::json;

use crate::local::manifest::{Diagnostic, Identity, Kind, Loader, ManifestObject, Objects};

/// The valid objects of some manifests, and the errors of the others.
pub(super) struct Declared {
    pub(super) objects: Objects,
    pub(super) errors: Vec<Diagnostic>,
}

/// The objects that a cluster's policy is compiled from.
#[derive(Clone)]
pub(super) struct AccessObjects {
    pub(super) cluster: Arc<MqttCluster>,
    pub(super) users: Vec<Arc<MqttUser>>,
    pub(super) acls: Vec<Arc<MqttAcl>>,
}

/// A cluster's policy, and the settings that affect its decisions.
pub(super) struct DeclaredPolicy {
    pub(super) objects: AccessObjects,
    pub(super) validated: ValidatedCluster,
    pub(super) compiled: CompiledPolicy,
    policy: Policy,
    engine: EngineConfig,
    has_streams: bool,
}

impl Declared {
    /// Objects in the default namespace are moved to `namespace`.
    pub(super) fn read(files: &[PathBuf], namespace: Option<&str>) -> Result<Self> {
        let mut read = Loader::read_once(files)?;
        read.diagnostics.retain(|it| it.is_refusal);
        ensure!(
            !read.objects.is_empty() || !read.diagnostics.is_empty(),
            "found no manifests: -f takes files and directories, and does not search subdirectories"
        );
        let objects = read.objects.into_iter().map(|(mut identity, mut stored)| {
            if let Some(namespace) = namespace.filter(|_| identity.namespace == "default") {
                namespace.clone_into(&mut identity.namespace);
                stored.object.metadata_mut().namespace = Some(namespace.to_owned());
            }
            (identity, stored)
        });
        Ok(Self { objects: objects.collect(), errors: read.diagnostics })
    }

    pub(super) fn ensure_valid(self) -> Result<Self> {
        ensure!(
            self.errors.is_empty(),
            Vec::from_iter(self.errors.iter().map(ToString::to_string)).join("\n")
        );
        Ok(self)
    }

    /// The clusters that the objects define or refer to.
    pub(super) fn clusters(&self) -> BTreeSet<Identity> {
        self.objects.values().filter_map(|it| it.object.cluster()).collect()
    }

    /// The cluster with this name, or else the only one.
    pub(super) fn only_cluster(&self, name: Option<&str>) -> Result<Identity> {
        let mut all = Vec::from_iter(self.clusters());
        all.retain(|it| name.is_none_or(|name| it.name == name));
        match (all.pop(), all.first()) {
            (Some(only), None) => Ok(only),
            (Some(one), Some(other)) => {
                bail!("the manifests refer to {other} and {one}: choose one with -c")
            }
            (None, _) => bail!(
                "no manifest refers to {}",
                name.map_or("an MqttCluster".into(), |it| format!("the MqttCluster {it}"))
            ),
        }
    }

    /// The objects that belong to a cluster, including the cluster itself.
    pub(super) fn of_cluster(&self, cluster: &Identity) -> impl Iterator<Item = &ManifestObject> {
        self.objects
            .values()
            .map(|it| &it.object)
            .filter(move |it| it.cluster().as_ref() == Some(cluster))
    }

    pub(super) fn get(&self, kind: Kind, namespace: &str, name: &str) -> Option<&ManifestObject> {
        Some(
            &self
                .objects
                .get(&Identity { kind, namespace: namespace.into(), name: name.into() })?
                .object,
        )
    }

    /// Compiles a cluster's policy. A cluster without a manifest has the default settings.
    pub(super) fn policy(&self, cluster: &Identity) -> Result<DeclaredPolicy> {
        let spec = MqttClusterSpec::deserialize(&json!({"version": env!("CARGO_PKG_VERSION")}))?;
        let mut assumed = MqttCluster::new(&cluster.name, spec);
        assumed.metadata.namespace = Some(cluster.namespace.clone());
        let mut objects =
            AccessObjects { cluster: assumed.into(), users: Vec::new(), acls: Vec::new() };
        let mut has_streams = false;
        for object in self.of_cluster(cluster) {
            match object {
                ManifestObject::Cluster(it) => objects.cluster = Arc::clone(it),
                ManifestObject::User(it) => objects.users.push(Arc::clone(it)),
                ManifestObject::Acl(it) => objects.acls.push(Arc::clone(it)),
                other => has_streams |= other.kind().as_str() == "MqttStream",
            }
        }
        let facts = ClusterFacts {
            cluster_id: "offline".into(),
            has_authority_secret: true,
            ..ClusterFacts::default()
        };
        let validated = validate(&objects.cluster, &facts).map_err(|problems| {
            anyhow!(
                "{cluster}: {}",
                Vec::from_iter(problems.iter().map(ToString::to_string)).join("; ")
            )
        })?;
        let file = render(&validated, &Placement::kubernetes(&validated))
            .map_err(|it| anyhow!("{cluster}: {it}"))?;
        let engine = EngineConfig::of(&broker_config::Config::parse(&file.text)?, 1);
        let compiled = objects.compile(|_| UserCredential::Certificate);
        let policy = compiled.records.clone().into();
        Ok(DeclaredPolicy { objects, validated, compiled, policy, engine, has_streams })
    }
}

impl AccessObjects {
    pub(super) fn namespace(&self) -> &str {
        self.cluster.metadata.namespace.as_deref().unwrap_or_default()
    }

    pub(super) fn compile(
        &self,
        credential: impl Fn(&MqttUser) -> UserCredential,
    ) -> CompiledPolicy {
        Compiler::for_cluster(&self.cluster).compile(&PolicyInput {
            namespace: self.namespace(),
            cluster: &self.cluster.name_any(),
            settings: &self.cluster.spec.policy,
            users: self
                .users
                .iter()
                .map(|user| UserInput { user, credential: credential(user) })
                .collect(),
            acls: self.acls.iter().map(|acl| &**acl).collect(),
        })
    }
}

impl DeclaredPolicy {
    /// The MqttUser with this name, or else with this username.
    pub(super) fn user(&self, name: &str) -> Option<&MqttUser> {
        let mut users = self.objects.users.iter().map(|it| &**it);
        users.clone().find(|it| it.key() == name).or_else(|| users.find(|it| it.username() == name))
    }

    pub(super) fn acl(&self, namespace: &str, name: &str) -> Option<&MqttAcl> {
        let mut acls = self.objects.acls.iter().map(|it| &**it);
        acls.find(|it| it.name_any() == name && it.namespace().as_deref() == Some(namespace))
    }

    /// Decides as a broker would, for a client of the first listener.
    pub(super) fn decide(&self, request: &AccessRequest) -> Result<AccessDecision<Explanation>> {
        let username = match &request.assume {
            Some(OutsideIdentity { source, groups }) => {
                let known = Vec::from_iter(
                    self.objects.cluster.spec.authentication.iter().map(|it| &it.name),
                );
                ensure!(
                    known.contains(&source),
                    "unknown identity provider {source:?}: the providers are {known:?}"
                );
                let user = ExternalUser {
                    source: source.clone(),
                    groups: groups.clone(),
                    ..ExternalUser::default()
                };
                Some(user.stored_name(request.username.as_deref().unwrap_or_default()))
            }
            None => request.username.as_deref().map(Arc::from),
        };
        let refusal = self
            .policy
            .admits(username.as_deref(), &request.client_id)
            .err()
            .map(|it| it.to_string());
        let client = self.policy.authorizer(username.as_deref(), &request.client_id);
        let (_, explanation) = self.engine.explain_access(&client, 0, self.has_streams, request)?;
        let (sentence, identity) = (explanation.to_string(), request.assume.clone());
        Ok(AccessDecision {
            revision: String::new(),
            refusal,
            explanation,
            identity,
            sentence,
            source: None,
        })
    }
}
