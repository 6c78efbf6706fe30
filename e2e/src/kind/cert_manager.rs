//! Scenarios for a real cert-manager's CA and ACME issuers, in their own cluster and namespace.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rumqttc::v5::mqttbytes::v5::{ConnectReturnCode, PubAckReason};
use serde_json::{Value, json};

use super::cluster::{Cluster, Forward, NAME};
use super::diagnostics;
use crate::device::{Device, Identity, refusal};
use crate::subprocess::{eventually, run};
use crate::tunnel::{Credentials, Tunnel};

const NAMESPACE: &str = "pki";
const BROKER: &str = "fleet-0";
/// The name that the ACME server checks: that of a Service in front of cert-manager's solver.
const PUBLIC_NAME: &str = "public.pki.svc.cluster.local";
/// The step-ca URL, unless `E2E_ACME_DIRECTORY` overrides it.
const ACME_DIRECTORY: &str = "https://step-ca.step-ca.svc/acme/acme/directory";
const WITHIN: Duration = Duration::from_secs(240);

/// The cluster's CA, a server chain and users' certificates come from cert-manager. Renewals restart no broker.
pub(super) async fn issues_everything(version: &str) -> Result<()> {
    let cluster = Cluster::new(NAMESPACE);
    let outcome = check(&cluster, version).await;
    if outcome.is_err() {
        diagnostics::print(&cluster);
        let theirs = cluster.kubectl(&["describe", "issuers,certificates,certificaterequests"]);
        println!("{}", theirs.unwrap_or_else(|error| format!("{error:#}")));
    }
    outcome.and(cluster.remove(NAME))
}

async fn check(cluster: &Cluster, version: &str) -> Result<()> {
    run("kubectl", &["create", "namespace", NAMESPACE])?;
    let root = create_issuers(cluster).await.context("the issuers")?;
    create_cluster(cluster, version).await.context("the cluster")?;
    let broker = Broker { cluster, root };
    users(&broker).await.context("the users")?;
    renewals(&broker).await.context("the renewals")
}

fn object(group: &str, kind: &str, name: &str, spec: Value) -> String {
    json!({"apiVersion": group, "kind": kind, "metadata": {"name": name}, "spec": spec}).to_string()
}

fn theirs(kind: &str, name: &str, spec: Value) -> String {
    object("cert-manager.io/v1", kind, name, spec)
}

fn ours(kind: &str, name: &str, spec: Value) -> String {
    object("mqtt.dunlin.io/v1alpha1", kind, name, spec)
}

fn give(cluster: &Cluster, name: &str, key: &str, content: &str) -> Result<()> {
    cluster.apply(&test_servers::watched_secret(name, json!({key: content})).to_string()).map(drop)
}

/// Creates the issuers `company` and `acme`. Returns the company's root.
async fn create_issuers(cluster: &Cluster) -> Result<Vec<u8>> {
    cluster.apply(&theirs("Issuer", "self", json!({"selfSigned": {}})))?;
    let root = json!({"isCA": true, "commonName": "Company root", "duration": "87600h",
        "secretName": "company", "issuerRef": {"name": "self"}});
    cluster.apply(&theirs("Certificate", "company", root))?;
    cluster.wait("certificate", "company", "Ready", WITHIN).await?;
    cluster.apply(&theirs("Issuer", "company", json!({"ca": {"secretName": "company"}})))?;
    let server = std::env::var("E2E_ACME_DIRECTORY").unwrap_or_else(|_| ACME_DIRECTORY.into());
    let acme = json!({"server": server, "skipTLSVerify": true, "privateKeySecretRef": {"name": "acme"},
        "solvers": [{"http01": {"ingress": {}}}]});
    cluster.apply(&theirs("Issuer", "acme", json!({"acme": acme})))?;
    let solver = json!({"selector": {"acme.cert-manager.io/http01-solver": "true"},
        "ports": [{"port": 80, "targetPort": 8089}]});
    cluster.apply(&object("v1", "Service", "public", solver))?;
    let root = cluster.secret("company", "tls.crt")?;
    give(cluster, "company-root", "ca.crt", std::str::from_utf8(&root)?)?;
    Ok(root)
}

async fn create_cluster(cluster: &Cluster, version: &str) -> Result<()> {
    let (company, acme) = (json!({"name": "company"}), json!({"name": "acme"}));
    let source = json!({"caSecretRef": {"name": "company-root"}, "issuerRef": company});
    let spec = json!({"version": version, "replicas": 1,
        "authentication": [{"name": "company", "certificates": source}],
        "tls": {"authority": {"issuerRef": acme},
            "serverCertificates": [{"issuerRef": acme, "serverNames": [PUBLIC_NAME]}]}});
    cluster.apply(&ours("MqttCluster", NAME, spec))?;
    eventually("ACME is refused as a CA", WITHIN, async || {
        let object = cluster.get("mqttcluster", NAME)?;
        let status = object["status"].to_string();
        ensure!(
            status.contains("uses ACME, which issues no CA"),
            "{}",
            test_servers::summary(&object)
        );
        Ok(())
    })
    .await?;
    cluster.patch(
        "mqttcluster",
        NAME,
        &json!({"spec": {"tls": {"authority": {"issuerRef": company}}}}),
    )?;
    let rule = json!({"effect": "Allow", "actions": ["Publish"], "topics": ["state"]});
    let acl = json!({"clusterRef": {"name": NAME}, "subjects": [{"users": {}}], "rules": [rule]});
    cluster.apply(&ours("MqttAcl", "all", acl))?;
    cluster.wait("mqttcluster", NAME, "Ready", WITHIN).await
}

/// Access to the only broker.
struct Broker<'a> {
    cluster: &'a Cluster,
    /// The company's root.
    root: Vec<u8>,
}

/// A device with its own tunnel and port-forward, since a connection reset ends a port-forward.
type Connected = (Device, Tunnel, Forward);

impl Broker<'_> {
    /// The chain and the key in a Secret.
    fn pair(&self, secret: &str) -> Result<(Vec<u8>, Vec<u8>)> {
        Ok((self.cluster.secret(secret, "tls.crt")?, self.cluster.secret(secret, "tls.key")?))
    }

    /// Connects and publishes as a device that trusts only the company's root.
    async fn connect(&self, pair: (Vec<u8>, Vec<u8>)) -> Result<Connected> {
        self.connect_by("localhost", self.root.clone(), pair).await
    }

    async fn connect_by(
        &self,
        name: &str,
        ca: Vec<u8>,
        pair: (Vec<u8>, Vec<u8>),
    ) -> Result<Connected> {
        let credentials = Credentials { ca, certificate: Some(pair) };
        let forward = self.cluster.forward(BROKER)?;
        let tunnel = Tunnel::open(forward.address(), name, &credentials).await?;
        let client_id = format!("device-{}", tunnel.port);
        let identity = Identity { client_id: &client_id, login: None, session_expiry_seconds: 0 };
        let mut device = Device::connect(tunnel.port, identity).await?;
        publish(&mut device).await?;
        Ok((device, tunnel, forward))
    }

    /// Checks that the chain for a server name has the first certificate of a Secret.
    fn shows(&self, name: &str, secret: &str) -> Result<()> {
        // The kubelet refreshes a pod's files when the pod changes.
        let now = format!("refreshed={:?}", std::time::SystemTime::now());
        self.cluster.kubectl(&["annotate", "--overwrite", "pod", BROKER, &now])?;
        let chain = String::from_utf8(self.cluster.secret(secret, "tls.crt")?)?;
        let first = chain.split("-----END").next().unwrap_or_default().trim();
        let forward = self.cluster.forward(BROKER)?;
        let address = forward.address().to_string();
        let shown =
            run("openssl", &["s_client", "-showcerts", "-connect", &address, "-servername", name])?;
        ensure!(
            !first.is_empty() && shown.contains(first),
            "{name} gets another chain than {secret}"
        );
        Ok(())
    }
}

async fn publish(device: &mut Device) -> Result<()> {
    let reason = device.publish("state", b"on", false).await?;
    ensure!(
        matches!(reason, PubAckReason::Success | PubAckReason::NoMatchingSubscribers),
        "{reason:?}"
    );
    Ok(())
}

/// Users of the cluster CA and of the issuer connect. The issuer's other certificates are rejected.
async fn users(broker: &Broker<'_>) -> Result<()> {
    let (cluster, company) = (broker.cluster, json!({"name": "company"}));
    let arguments = "req -new -nodes -newkey rsa:2048 -subj /CN=gate -keyout /dev/stdout";
    let made = run("openssl", &arguments.split(' ').collect::<Vec<_>>())?;
    let (key, request) =
        made.split_at(made.find("-----BEGIN CERTIFICATE REQUEST").context("no request")?);
    give(cluster, "gate", "tls.csr", request)?;
    for (name, x509) in [
        ("pump", json!({})),
        ("valve", json!({"issuerRef": company})),
        ("gate", json!({"issuerRef": company, "csrSecretRef": {"name": "gate"}})),
    ] {
        let spec = json!({"clusterRef": {"name": NAME}, "authentication": {"x509": x509}});
        cluster.apply(&ours("MqttUser", name, spec))?;
        cluster.wait("mqttuser", name, "Ready", WITHIN).await?;
    }
    cluster.wait("mqttacl", "all", "Ready", WITHIN).await?;
    ensure!(cluster.secret("gate-mqtt", "tls.key").is_err(), "the device keeps its key");
    let gate = (cluster.secret("gate-mqtt", "tls.crt")?, key.into());
    for pair in [broker.pair("pump-mqtt")?, broker.pair("valve-mqtt")?, gate] {
        broker.connect(pair).await?.0.leave().await;
    }
    for name in ["pump", "valve", "stranger"] {
        let secret = format!("another-{name}");
        let spec = json!({"commonName": name, "usages": ["digital signature", "client auth"],
            "secretName": secret, "issuerRef": company});
        cluster.apply(&theirs("Certificate", &secret, spec))?;
        cluster.wait("certificate", &secret, "Ready", WITHIN).await?;
        let error = broker.connect(broker.pair(&secret)?).await.err();
        let error = error.with_context(|| format!("another certificate for {name} is accepted"))?;
        ensure!(
            refusal(&error) == Some(ConnectReturnCode::BadUserNamePassword),
            "{name}: {error:#}"
        );
    }
    Ok(())
}

/// cert-manager renews the ACME chain and the CA while a device stays connected.
async fn renewals(broker: &Broker<'_>) -> Result<()> {
    let cluster = broker.cluster;
    let ordered =
        cluster.kubectl(&["get", "certificates", "-o", "jsonpath={.items[*].metadata.name}"])?;
    let acme =
        ordered.split(' ').find(|name| name.starts_with("fleet-server-")).context("no order")?;
    // ACME provides no root, so this device trusts the intermediate.
    let trusted = cluster.secret(acme, "tls.crt")?;
    let (mut device, _tunnel, _forward) =
        broker.connect_by(PUBLIC_NAME, trusted, broker.pair("valve-mqtt")?).await?;
    let pump = broker.pair("pump-mqtt")?;
    for (name, secret) in [(PUBLIC_NAME, acme), ("localhost", "fleet-issued-ca")] {
        cluster.kubectl(&["delete", "secret", secret])?;
        let what = format!("{secret} is renewed");
        let shown = eventually(&what, WITHIN, async || {
            if let Err(lost) = publish(&mut device).await {
                return Ok(Err(lost));
            }
            broker.shows(name, secret).map(Ok)
        });
        shown.await?.context("the connected device")?;
    }
    broker.connect(pump).await.context("a certificate from below the old CA")?;
    cluster.wait("mqttcluster", NAME, "Ready", WITHIN).await
}
