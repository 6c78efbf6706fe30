//! A cluster's cert-manager `Certificate`s: its intermediate CA and SNI server certificates. Pure.

use data_encoding::HEXLOWER;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use operator_api::cluster::ServerCertificate;
use operator_api::{IssuerRef, KeyAlgorithm, MqttCluster};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{PATIENCE, find_condition, issuer_ref, message_or_reason, transition_time};
use crate::cluster::names::WATCH_LABEL;
use crate::cluster::{ClusterNames, Problem, ProblemReason};

/// The label of a Secret that cert-manager keeps for a cluster. Its value is the cluster's name.
pub const ORDERED_BY_LABEL: &str = "mqtt.dunlin.io/ordered-by";
/// The annotation by which cert-manager names the `Certificate` of a Secret.
pub const CERTIFICATE_ANNOTATION: &str = "cert-manager.io/certificate-name";
/// The spec field that requests the CA.
pub(crate) const AUTHORITY_FIELD: &str = "tls.authority.issuerRef";
/// The intermediate CA's lifetime: five years, like the operator-managed ones.
const AUTHORITY_DURATION: &str = "43800h0m0s";
const NO_CA_ADVICE: &str = "use an issuer that cannot sign a CA in tls.serverCertificates instead";

/// The name of the `Certificate` and the Secret with a cluster's intermediate CA.
#[must_use]
pub fn authority_secret(cluster: &str) -> String {
    format!("{cluster}-issued-ca")
}

/// The Secret of an externally managed CA, from `secretName` or `issuerRef`.
#[must_use]
pub fn external_ca_secret(cluster: &MqttCluster) -> Option<String> {
    let (name, authority) = (cluster.metadata.name.as_deref(), &cluster.spec.tls.authority);
    let ordered = authority.issuer_ref.as_ref().and(name).map(authority_secret);
    authority.secret_name.clone().or(ordered)
}

/// The name of the `Certificate` and the Secret with a server certificate. Other names give another Secret, so old brokers keep theirs during a rollout.
#[must_use]
pub fn server_secret(cluster: &str, spec: &ServerCertificate) -> String {
    let digest = Sha256::digest(dns_names(spec).join(" "));
    let digest = HEXLOWER.encode(&digest[..4]);
    format!("{cluster}-server-{digest}")
}

/// The server names in lower case, sorted, without the empty one.
pub(crate) fn dns_names(spec: &ServerCertificate) -> Vec<String> {
    let mut names: Vec<_> = spec.server_names.iter().map(|n| n.to_ascii_lowercase()).collect();
    names.retain(|name| !name.is_empty());
    names.sort();
    names.dedup();
    names
}

/// A `Certificate` that a cluster requires.
#[derive(Clone, Debug, PartialEq)]
pub struct Order {
    /// The name of the `Certificate` and of its Secret.
    pub name: String,
    /// The spec field that requests it.
    pub field: String,
    /// The issuer that signs it.
    pub issuer: IssuerRef,
    /// The metadata of the `Certificate`.
    pub metadata: ObjectMeta,
    /// Its spec.
    pub spec: Value,
}

/// The `Certificate`s that a spec requires.
#[must_use]
pub fn required_certificates(cluster: &MqttCluster) -> Vec<Order> {
    let (name, tls) = (cluster.metadata.name.as_deref().unwrap_or_default(), &cluster.spec.tls);
    let authority = tls.authority.issuer_ref.iter().map(|issuer| {
        let spec = json!({
            "isCA": true,
            "commonName": format!("{name:.50} issuing CA"),
            "subject": {"organizations": ["Dunlin"]},
            "duration": AUTHORITY_DURATION,
            "usages": ["digital signature", "cert sign", "crl sign"],
            "privateKey": private_key(tls.authority.key_algorithm),
        });
        Order::new(cluster, authority_secret(name), AUTHORITY_FIELD.into(), issuer, spec)
    });
    let mut orders: Vec<Order> = authority.collect();
    for (at, server) in tls.server_certificates.iter().enumerate() {
        let Some(issuer) = &server.issuer_ref else { continue };
        let secret = server_secret(name, server);
        if orders.iter().all(|order| order.name != secret) {
            let spec = json!({
                "dnsNames": dns_names(server),
                "usages": ["digital signature", "server auth"],
                "privateKey": private_key(server.key_algorithm),
            });
            let field = format!("tls.serverCertificates[{at}]");
            orders.push(Order::new(cluster, secret, field, issuer, spec));
        }
    }
    orders
}

/// `privateKey` of a `Certificate`. Each renewal gets a new key.
fn private_key(algorithm: Option<KeyAlgorithm>) -> Value {
    let mut key = match algorithm.unwrap_or_default() {
        KeyAlgorithm::EcdsaP256 => json!({"algorithm": "ECDSA", "size": 256}),
        KeyAlgorithm::EcdsaP384 => json!({"algorithm": "ECDSA", "size": 384}),
        KeyAlgorithm::Ed25519 => json!({"algorithm": "Ed25519"}),
        KeyAlgorithm::Rsa2048 => json!({"algorithm": "RSA", "size": 2048}),
        KeyAlgorithm::Rsa3072 => json!({"algorithm": "RSA", "size": 3072}),
        KeyAlgorithm::Rsa4096 => json!({"algorithm": "RSA", "size": 4096}),
    };
    key["encoding"] = json!("PKCS8");
    key["rotationPolicy"] = json!("Always");
    key
}

/// Why a `Certificate` has not been issued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delay {
    /// The problem to report.
    pub problem: Problem,
    /// Whether to warn even while an earlier certificate is in use.
    pub needs_warning: bool,
}

impl Order {
    fn new(
        cluster: &MqttCluster,
        name: String,
        field: String,
        issuer: &IssuerRef,
        mut spec: Value,
    ) -> Self {
        let owner = cluster.metadata.name.clone().unwrap_or_default();
        spec["secretName"] = json!(name);
        spec["secretTemplate"] = json!({"labels": {WATCH_LABEL: "true", ORDERED_BY_LABEL: owner}});
        spec["issuerRef"] = issuer_ref(issuer);
        let metadata = ObjectMeta {
            name: Some(name.clone()),
            namespace: cluster.metadata.namespace.clone(),
            labels: Some(ClusterNames::new(&*owner).labels()),
            owner_references: Some(vec![OwnerReference {
                api_version: format!("{}/{}", operator_api::GROUP, operator_api::VERSION),
                kind: "MqttCluster".into(),
                name: owner,
                uid: cluster.metadata.uid.clone().unwrap_or_default(),
                controller: Some(true),
                block_owner_deletion: Some(true),
            }]),
            ..ObjectMeta::default()
        };
        Self { name, field, issuer: issuer.clone(), metadata, spec }
    }

    fn is_authority(&self) -> bool {
        self.spec["isCA"] == true
    }

    /// A failure of this order.
    #[must_use]
    pub fn failure(&self, message: &str) -> Delay {
        let message = format!("{}: {message}", self.field);
        Delay {
            problem: Problem::new(ProblemReason::CertificateNotIssued, message),
            needs_warning: true,
        }
    }

    /// Why the issuer (as JSON) can never issue this `Certificate`, which is then not created.
    #[must_use]
    pub fn issuer_rejection(&self, issuer: &Value) -> Option<Delay> {
        (self.is_authority() && issuer["spec"]["acme"].is_object()).then(|| {
            let issuer = &self.issuer;
            self.failure(&format!("the {issuer} uses ACME, which issues no CA: {NO_CA_ADVICE}"))
        })
    }

    /// Why the issuer cannot sign now. `issuer` is its JSON, or `null` if it does not exist.
    #[must_use]
    pub fn issuer_blocker(&self, issuer: &Value) -> Option<Delay> {
        let name = &self.issuer;
        if issuer.is_null() {
            return Some(self.failure(&format!(
                "there is no {name}: create it, or correct the name and the kind (Issuer or ClusterIssuer)"
            )));
        }
        let why = message_or_reason(find_condition(&issuer["status"], "Ready", false)?);
        Some(self.failure(&format!("the {name} is not ready: {why}. Repair the issuer")))
    }

    /// Why the `Certificate` with this generation and status is pending; `None` if issued.
    #[must_use]
    pub fn pending_reason(
        &self,
        generation: Option<i64>,
        status: &Value,
        now: Timestamp,
    ) -> Option<Delay> {
        let Self { name, issuer, field, .. } = self;
        let current = |type_, is_true| {
            find_condition(status, type_, is_true).filter(|found| {
                found["observedGeneration"].as_i64().is_none_or(|seen| Some(seen) == generation)
            })
        };
        if let Some(failed) = current("Issuing", false) {
            let more =
                if self.is_authority() { format!(", or {NO_CA_ADVICE}") } else { String::new() };
            return Some(self.failure(&format!(
                "the {issuer} did not issue the Certificate {name}: {}. Remove the cause and delete \
                 the Certificate to try again at once{more}",
                message_or_reason(failed)
            )));
        }
        let issuing = find_condition(status, "Issuing", true);
        if issuing.is_none() && current("Ready", true).is_some() {
            return None;
        }
        let message = format!(
            "{field}: the {issuer} has not issued the Certificate {name} yet. If this persists, \
             check that cert-manager is running and has approved the request: kubectl describe \
             certificate {name}"
        );
        let needs_warning =
            issuing.and_then(transition_time).is_some_and(|at| now.duration_since(at) > PATIENCE);
        Some(Delay {
            problem: Problem::new(ProblemReason::CertificatePending, message),
            needs_warning,
        })
    }
}

/// The problem of a field whose Secret cert-manager has not written yet.
#[must_use]
pub fn pending_problem(field: &str, secret: &str) -> Problem {
    let message = format!("{field}: cert-manager has not written the Secret {secret} yet");
    Problem::new(ProblemReason::CertificatePending, message)
}

/// Replaces each problem of [`pending_problem`] by the delay that explains it. Returns the alarming delays of other fields: their
/// earlier certificates are in use.
pub fn explain_pending(problems: &mut [Problem], mut delays: Vec<Delay>) -> Vec<Problem> {
    let field = |problem: &Problem| problem.message.split(": ").next().map(str::to_owned);
    for problem in problems.iter_mut().filter(|p| p.reason == ProblemReason::CertificatePending) {
        if let Some(at) = delays.iter().position(|delay| field(&delay.problem) == field(problem)) {
            *problem = delays.remove(at).problem;
        }
    }
    delays.into_iter().filter(|delay| delay.needs_warning).map(|delay| delay.problem).collect()
}
