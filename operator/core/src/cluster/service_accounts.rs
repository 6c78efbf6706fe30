//! Renders `spec.serviceAccounts` as an identity provider. Pure.

use broker_config::{JwtSource, RawProvider, SERVICE_ACCOUNT_PROVIDER};
use operator_api::MqttCluster;

use super::secret_files::{Content, SecretFiles};
use super::{Platform, ValidatedCluster};

/// The name under which the platform supplies the API server's signing keys, as if it were a Secret.
/// No real Secret has a slash in its name.
pub const KEYS_SECRET: &str = "kubernetes.io/service-accounts";
/// The entry with the JSON Web Key Set.
pub const KEYS_ENTRY: &str = "jwks.json";

/// The default names the cluster, so that one cluster's brokers cannot use a token with another.
pub(super) fn audience(cluster: &MqttCluster, platform: &Platform) -> Option<String> {
    let spec = cluster.spec.service_accounts.as_ref().filter(|_| *platform != Platform::Local)?;
    let [namespace, name] = [&cluster.metadata.namespace, &cluster.metadata.name]
        .map(|part| part.as_deref().unwrap_or_default());
    Some(spec.audience.clone().unwrap_or_else(|| format!("mqtt.dunlin.io/{namespace}/{name}")))
}

/// The issuer is not checked: the keys identify it, and it can have several names.
pub(super) fn provider(cluster: &ValidatedCluster, files: &mut SecretFiles) -> Option<RawProvider> {
    let audience = cluster.token_audience.clone()?;
    files.field = "serviceAccounts".into();
    let jwt = JwtSource {
        audience: Some(audience),
        keys_file: Some(files.register(KEYS_SECRET, KEYS_ENTRY, Content::Checked)),
        groups_claim: Some(String::new()),
        ..JwtSource::default()
    };
    Some(RawProvider {
        name: SERVICE_ACCOUNT_PROVIDER.into(),
        continue_on_refusal: true,
        jwt: Some(jwt),
        ..RawProvider::default()
    })
}
