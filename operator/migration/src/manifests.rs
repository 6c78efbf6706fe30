//! The manifests of one cluster, with its users, ACLs and Secrets.

use std::collections::BTreeMap;

use broker_policy::PasswordHash;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_api::{MqttAcl, MqttCluster, MqttUser};
use operator_core::cluster::{ClusterFacts, ValidatedCluster, validate};
use operator_core::kinds::Object;
use operator_core::policy::{
    CompiledPolicy, Compiler, PolicyInput, UserCredential, UserInput, provided_hash, salt_of_user,
};
use operator_core::user::SecretData;
use operator_core::user::credentials::stored_password;

use crate::Error;

/// The only length of a salt that Mosquitto 2.0 reads.
const SALT_BYTES: usize = 12;
/// The iterations of `mosquitto_passwd` 2.0.
const ITERATIONS: u32 = 101;

/// One cluster, and objects of its namespace.
#[derive(Clone)]
pub struct Manifests {
    /// The cluster.
    pub cluster: MqttCluster,
    /// Users; those of other clusters are ignored.
    pub users: Vec<MqttUser>,
    /// ACLs; those of other clusters are ignored.
    pub acls: Vec<MqttAcl>,
    /// Sinks, rules and bridges; those of other clusters are ignored.
    pub integrations: Vec<Object>,
    /// Secrets by name.
    pub secrets: BTreeMap<String, SecretData>,
}

/// An object's name, or nothing.
#[must_use]
pub fn name(metadata: &ObjectMeta) -> &str {
    metadata.name.as_deref().unwrap_or_default()
}

impl Manifests {
    /// The cluster's name.
    #[must_use]
    pub fn name(&self) -> &str {
        name(&self.cluster.metadata)
    }

    /// The cluster's namespace.
    #[must_use]
    pub fn namespace(&self) -> &str {
        self.cluster.metadata.namespace.as_deref().unwrap_or("default")
    }

    /// Compiles the policy as the operator would. Known passwords get Mosquitto-compatible hashes.
    #[must_use]
    pub fn compile(&self) -> CompiledPolicy {
        self.compile_with(Compiler::default())
    }

    /// As [`Self::compile`], with another compiler.
    #[must_use]
    pub fn compile_with(&self, mut compiler: Compiler) -> CompiledPolicy {
        let input = |user| UserInput { user, credential: self.credential(user) };
        compiler.compile(&PolicyInput {
            namespace: self.namespace(),
            cluster: self.name(),
            settings: &self.cluster.spec.policy,
            users: self.users.iter().map(input).collect(),
            acls: self.acls.iter().collect(),
        })
    }

    fn credential(&self, user: &MqttUser) -> UserCredential {
        if user.spec.authentication.x509.is_some() {
            return UserCredential::Certificate;
        }
        self.password_hash(user)
            .map_or(UserCredential::Missing, |hash| UserCredential::Password(hash, None))
    }

    fn password_hash(&self, user: &MqttUser) -> Option<PasswordHash> {
        let own = self.secrets.get(&user.secret_name());
        let given = user.spec.authentication.password.as_ref()?.given().and_then(|given| {
            self.secrets.get(&given.name)?.get(given.key.as_deref().unwrap_or("password"))
        });
        match provided_hash(user, given.map(Vec::as_slice)) {
            Ok(Some(hash)) => Some(hash),
            Ok(None) => {
                let password =
                    given.or_else(|| own?.get("password")).filter(|own| !own.is_empty())?;
                let cluster = self.cluster.metadata.uid.as_deref().unwrap_or(self.name());
                let salt = salt_of_user(cluster, &user.username());
                PasswordHash::pbkdf2_sha512(password, &salt[..SALT_BYTES], ITERATIONS).ok()
            }
            Err(_) => stored_password(own?).map(|(hash, _)| hash),
        }
    }

    /// The cluster as the operator would run it.
    ///
    /// # Errors
    /// The operator would reject it.
    pub fn validated_cluster(&self) -> Result<ValidatedCluster, Error> {
        let mut cluster = self.cluster.clone();
        cluster.metadata.namespace = Some(self.namespace().to_owned());
        let cluster_id = broker_backup::IMPORTED_CLUSTER_ID.to_owned();
        let facts =
            ClusterFacts { cluster_id, has_authority_secret: true, ..ClusterFacts::default() };
        validate(&cluster, &facts)
            .map_err(|problems| Error::invalid_object("MqttCluster", self.name(), &problems))
    }
}
