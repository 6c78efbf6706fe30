//! The `MqttUser` resource: a client's identity, credentials and quotas. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::{AccessObject, ClusterRef, IssuerRef, SecretKeyRef};
use crate::{meta_schema, schema};

/// An MQTT client identity.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "mqtt.dunlin.io",
    version = "v1alpha1",
    kind = "MqttUser",
    plural = "mqttusers",
    singular = "mqttuser",
    shortname = "mqu",
    category = "mqtt",
    category = "dunlin",
    namespaced,
    status = "MqttUserStatus",
    derive = "PartialEq",
    doc = "An MQTT client identity, with its credentials, groups and quotas.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#
    ),
    printcolumn(name = "Revision", type_ = "string", json_path = ".status.revision"),
    printcolumn(name = "Secret", type_ = "string", json_path = ".status.secretName"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        priority = 1,
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = (
        "self.metadata.name.size() <= 63",
        "metadata.name must have at most 63 characters: a Secret is named after it; set \
         spec.username for a longer username"
    )
)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.username) || !has(self.authentication.x509) || self.username.size() <= 64",
     "message": "username must have at most 64 characters with x509: it is the certificate's common name"},
    {"rule": "!has(self.passwordRotation) || !has(self.authentication.x509)",
     "message": "passwordRotation is for users with a password: remove it"},
]))]
#[serde(rename_all = "camelCase")]
pub struct MqttUserSpec {
    /// The cluster that this user belongs to.
    pub cluster_ref: ClusterRef,
    /// The MQTT username; default: the object's name. Outside the cluster's namespace it gets the
    /// prefix `<namespace>.`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::username")]
    pub username: Option<String>,
    /// The authentication method; default: a generated password.
    #[serde(default)]
    pub authentication: Authentication,
    /// Allowed client IDs, each literal or with one trailing `*`; default: any. Outside the
    /// cluster's namespace they must start with `<namespace>.`.
    #[serde(default, rename = "clientIDs", skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::client_ids")]
    pub client_ids: Vec<String>,
    /// The user's groups. Each namespace has its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::groups")]
    pub groups: Vec<String>,
    /// Connection and rate limits.
    #[serde(default)]
    pub quotas: Quotas,
    /// Disconnects and rejects the user's clients, and queues no new messages for them. Durable
    /// sessions, credentials and ACLs are kept.
    #[serde(default)]
    pub suspended: bool,
    /// Replaces the password, and keeps the previous one valid for a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_rotation: Option<PasswordRotation>,
}

/// A password rotation. Removing it changes neither the passwords nor the deadline.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PasswordRotation {
    /// Increase it to start a rotation. The current password becomes the previous one, and a
    /// generated password is replaced.
    #[schemars(range(min = 1))]
    pub revision: u32,
    /// When the previous password stops working, such as `2030-01-31T00:00:00Z`. A time in the past
    /// ends the overlap at once.
    #[schemars(extend("maxLength" = 64))]
    #[serde(deserialize_with = "saturating_time")]
    #[schemars(with = "meta_schema::Time")]
    pub overlap_until: Time,
}

/// The last day of the year 9999 is a usual way to write "never", but `Time` cannot hold it.
fn saturating_time<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Time, D::Error> {
    let text = String::deserialize(deserializer)?;
    let text = if text.starts_with("9999-12-3") { "9999-12-30T00:00:00Z" } else { &text };
    text.parse().map(Time).map_err(serde::de::Error::custom)
}

impl MqttUserSpec {
    /// A user with a generated password.
    #[must_use]
    pub fn new(cluster_ref: ClusterRef) -> Self {
        Self { cluster_ref, ..Self::default() }
    }
}

impl AccessObject for MqttUser {
    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }
}

impl MqttUser {
    /// Returns the MQTT username.
    #[must_use]
    pub fn username(&self) -> String {
        let name = self.spec.username.clone().unwrap_or_else(|| self.name_any());
        match self.team() {
            Some(namespace) => format!("{namespace}.{name}"),
            None => name,
        }
    }

    /// Returns the user-provided Secret key with a password, hash or CSR, if any.
    #[must_use]
    pub fn given_secret(&self) -> Option<&SecretKeyRef> {
        let Authentication { password, x509 } = &self.spec.authentication;
        match x509 {
            Some(x509) => x509.csr_secret_ref.as_ref(),
            None => password.as_ref()?.given(),
        }
    }

    /// Returns the name of the user's credentials Secret.
    #[must_use]
    pub fn secret_name(&self) -> String {
        Self::secret_name_of(&self.name_any())
    }

    /// Returns the name of the credentials Secret for an MqttUser name.
    #[must_use]
    pub fn secret_name_of(name: &str) -> String {
        format!("{name}-mqtt")
    }
}

/// The authentication method. Exactly one field must be set.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.password) != has(self.x509)",
     "message": "authentication requires exactly one of password and x509"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Authentication {
    /// Password authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<PasswordAuthentication>,
    /// Client certificate authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub x509: Option<X509Authentication>,
}

impl Default for Authentication {
    fn default() -> Self {
        Self { password: Some(PasswordAuthentication::default()), x509: None }
    }
}

/// A password, generated unless a Secret is referenced.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.hashSecretRef) || !has(self.secretRef)",
     "message": "password accepts secretRef or hashSecretRef, not both: remove one"},
    {"rule": "!has(self.hashSecretRef) || !has(self.scram) || !self.scram",
     "message": "scram needs the password itself: use secretRef in place of hashSecretRef"},
]))]
#[serde(rename_all = "camelCase", default)]
pub struct PasswordAuthentication {
    /// A Secret with the password; default key: `password`. It needs the label
    /// `mqtt.dunlin.io/watch=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<SecretKeyRef>,
    /// Like `secretRef`, for a password hash: bcrypt, Argon2, PBKDF2, Mosquitto's `$7$` and `$6$`, or
    /// `$emqx$`. The user's Secret then contains no password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hash_secret_ref: Option<SecretKeyRef>,
    /// Also allows SCRAM-SHA-256 (MQTT 5.0), which does not transmit the password. Weak passwords
    /// are faster to crack from the stored SCRAM credential than from a hash.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub scram: bool,
}

impl PasswordAuthentication {
    /// Returns the referenced password or hash Secret, if any.
    #[must_use]
    pub fn given(&self) -> Option<&SecretKeyRef> {
        self.hash_secret_ref.as_ref().or(self.secret_ref.as_ref())
    }
}

/// A client certificate. The operator generates the key pair unless a CSR is provided.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.keyAlgorithm) || has(self.issuerRef) && !has(self.csrSecretRef)",
     "message": "keyAlgorithm needs issuerRef and no csrSecretRef: change those, or remove keyAlgorithm"},
    {"rule": "!has(self.keyAlgorithm) || !(self.keyAlgorithm in ['Rsa2048', 'Rsa3072', 'Rsa4096'])",
     "message": "the operator does not generate RSA keys: generate the key yourself, and provide \
         its CSR in csrSecretRef"},
]))]
#[serde(rename_all = "camelCase", default)]
pub struct X509Authentication {
    /// The certificate lifetime. Renewal is at two thirds of it.
    #[schemars(schema_with = "schema::lifetime")]
    pub lifetime: String,
    /// A Secret with a certificate signing request; default key: `tls.csr`. It needs the label
    /// `mqtt.dunlin.io/watch=true`. The private key stays on the device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub csr_secret_ref: Option<SecretKeyRef>,
    /// The cert-manager issuer that signs the certificate; default: the cluster's own CA. The cluster
    /// must offer it in `spec.authentication[].certificates.issuerRef`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// The algorithm of the key generated for the issuer: EcdsaP256 (default), EcdsaP384 or
    /// Ed25519. An already certified key is kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_algorithm: Option<crate::KeyAlgorithm>,
}

impl Default for X509Authentication {
    fn default() -> Self {
        Self {
            lifetime: "2160h".into(),
            csr_secret_ref: None,
            issuer_ref: None,
            key_algorithm: None,
        }
    }
}

/// Per-user quotas. Unset fields are unlimited.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Quotas {
    /// Maximum connections with distinct client IDs per broker; more are rejected with 0x97 (Quota
    /// exceeded). Counts only connections opened since it was set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000_000))]
    pub connections: Option<u32>,
    /// Message rate limit per client ID; excess messages are delayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000_000))]
    pub publishes_per_second: Option<u32>,
    /// Byte rate limit per client ID; excess data is delayed. A packet that would wait over 30
    /// seconds is rejected with 0x95 (Packet too large).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bytes")]
    pub bytes_per_second: Option<String>,
}

/// The observed state of an MqttUser.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct MqttUserStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The Secret with the client's connection details and credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,
    /// The abbreviated policy revision that first included this generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The certificate in the Secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateReport>,
    /// Ready, CredentialsIssued and Enforced. CertificateRenewed is a warning, present only while it
    /// is False. PasswordOverlap is present while a previous password is valid.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "meta_schema::conditions")]
    pub conditions: Vec<Condition>,
}

/// Details of an issued certificate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificateReport {
    /// The serial number in hex.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serial_number: Option<String>,
    /// The start of the validity period.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<meta_schema::Time>")]
    pub not_before: Option<Time>,
    /// The expiry time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<meta_schema::Time>")]
    pub not_after: Option<Time>,
}
