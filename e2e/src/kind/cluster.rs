//! The kind cluster under test, driven through kubectl, docker and helm.

use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use test_kit::Process;
use test_servers::secret_value;

use crate::device::{Device, Identity};
use crate::subprocess::{eventually, run, run_with_input};
use crate::tunnel::Credentials;

/// The namespace of the operator.
pub(super) const OPERATOR_NAMESPACE: &str = "dunlin-system";
/// The MqttCluster of the quickstart.
pub(super) const NAME: &str = "fleet";

/// A namespace with the quickstart's objects.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The namespace of the MqttCluster.
    pub namespace: String,
}

/// A `kubectl port-forward` to one broker; it ends when dropped.
#[derive(Debug)]
pub struct Forward {
    _process: Process,
    address: SocketAddr,
    /// Kept open: kubectl prints a line per connection and ends when it can't.
    _stdout: BufReader<ChildStdout>,
}

/// A device with its port-forward.
pub struct Connected {
    /// The client.
    pub device: Device,
    _forward: Option<Forward>,
}

impl Forward {
    /// The local address of the port-forward.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Cluster {
    /// The cluster whose objects live in `namespace`.
    #[must_use]
    pub fn new(namespace: &str) -> Self {
        Self { namespace: namespace.to_owned() }
    }

    /// Runs kubectl in the cluster's namespace.
    ///
    /// # Errors
    /// kubectl fails.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        let mut all = vec!["--namespace", &self.namespace];
        all.extend(arguments);
        run("kubectl", &all)
    }

    /// Runs `kubectl apply -f -` with a manifest.
    ///
    /// # Errors
    /// The API server rejects it.
    pub fn apply(&self, manifest: &str) -> Result<String> {
        run_with_input("kubectl", &["--namespace", &self.namespace, "apply", "-f", "-"], manifest)
    }

    /// Fetches an object as JSON.
    ///
    /// # Errors
    /// The object does not exist.
    pub fn get(&self, kind: &str, name: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.kubectl(&["get", kind, name, "-o", "json"])?)?)
    }

    /// Applies a merge patch to an object.
    ///
    /// # Errors
    /// The API server rejects it.
    pub fn patch(&self, kind: &str, name: &str, patch: &Value) -> Result<()> {
        self.kubectl(&["patch", kind, name, "--type=merge", "-p", &patch.to_string()]).map(drop)
    }

    /// Waits until a condition is `True` for the object's latest generation.
    ///
    /// # Errors
    /// The wait times out. The error includes the last conditions.
    pub async fn wait(
        &self,
        kind: &str,
        name: &str,
        condition: &str,
        within: Duration,
    ) -> Result<()> {
        self.wait_for(kind, name, condition, "True", within).await
    }

    /// Waits until a condition has `status` for the object's newest generation.
    ///
    /// # Errors
    /// As [`Cluster::wait`].
    pub async fn wait_for(
        &self,
        kind: &str,
        name: &str,
        condition: &str,
        status: &str,
        within: Duration,
    ) -> Result<()> {
        eventually(&format!("{kind}/{name} {condition}={status}"), within, async || {
            let object = self.get(kind, name)?;
            let generation = object["metadata"]["generation"].as_i64();
            let found = test_servers::condition(&object, condition);
            let is_current = found["observedGeneration"].as_i64() == generation;
            ensure!(found["status"] == status && is_current, "{}", test_servers::summary(&object));
            Ok(())
        })
        .await
    }

    /// Waits until every object of the quickstart is Ready.
    ///
    /// # Errors
    /// As [`Cluster::wait`].
    pub async fn wait_all_ready(&self, within: Duration) -> Result<()> {
        self.wait("mqttcluster", NAME, "Ready", within).await?;
        for (kind, name) in [
            ("mqttuser", "pump-17"),
            ("mqttuser", "control-room"),
            ("mqttacl", "pumps"),
            ("mqttacl", "control-room"),
        ] {
            self.wait(kind, name, "Ready", within).await?;
        }
        Ok(())
    }

    /// One decoded entry of a Secret.
    ///
    /// # Errors
    /// No such Secret or entry.
    pub fn secret(&self, name: &str, key: &str) -> Result<Vec<u8>> {
        secret_value(&self.get("secret", name)?, key)
            .with_context(|| format!("{name} has no {key}"))
    }

    /// The brokers' names.
    #[must_use]
    pub fn brokers(&self) -> [String; 3] {
        [0, 1, 2].map(|ordinal| format!("{NAME}-{ordinal}"))
    }

    /// The entries of `status.brokers` of the MqttCluster.
    pub(super) fn broker_statuses(&self) -> Result<Vec<Value>> {
        let object = self.get("mqttcluster", NAME)?;
        Ok(object["status"]["brokers"].as_array().cloned().unwrap_or_default())
    }

    /// The UID and the restart count of each broker's pod.
    pub(super) fn pods_and_restarts(&self) -> Result<Vec<[Value; 2]>> {
        let of_broker = |broker: &String| {
            let pod = self.get("pod", broker)?;
            let restarts = &pod["status"]["containerStatuses"][0]["restartCount"];
            Ok([pod["metadata"]["uid"].clone(), restarts.clone()])
        };
        self.brokers().iter().map(of_broker).collect()
    }

    /// The DNS name of the TLS listener's Service.
    pub(super) fn server_name(&self) -> String {
        format!("{NAME}-tls.{}.svc", self.namespace)
    }

    /// Deletes the MqttCluster before the namespace, because the operator cannot write to a
    /// terminating namespace during its cleanup.
    pub(super) fn remove(&self, name: &str) -> Result<()> {
        self.kubectl(&["delete", "mqttcluster", name, "--ignore-not-found", "--timeout=60s"])?;
        run("kubectl", &["delete", "namespace", &self.namespace, "--timeout=120s"]).map(drop)
    }

    /// Forwards a loopback port to a broker's pod.
    ///
    /// # Errors
    /// kubectl fails.
    pub fn forward(&self, pod: &str) -> Result<Forward> {
        self.forward_to(&format!("pod/{pod}"), 8883)
    }

    /// Forwards to any port of a pod, or of a Service given as `service/NAME`.
    pub(super) fn forward_to(&self, target: &str, port: u16) -> Result<Forward> {
        let mut command = Command::new("kubectl");
        command.args(["--namespace", &self.namespace, "port-forward", target, &format!(":{port}")]);
        let mut child = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::null()))?;
        let mut line = String::new();
        let mut stdout = BufReader::new(child.stdout.take().context("stdout")?);
        stdout.read_line(&mut line)?;
        let port = line.split("127.0.0.1:").nth(1).and_then(|rest| rest.split(' ').next());
        let Some(port) = port.and_then(|p| p.parse::<u16>().ok()) else {
            bail!("kubectl port-forward {target} printed {line:?}");
        };
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        Ok(Forward { _process: child, address, _stdout: stdout })
    }

    /// Reads the CA and the credentials from `user`'s Secret.
    ///
    /// # Errors
    /// The Secret is missing or incomplete.
    pub fn credentials(&self, user: &str) -> Result<(Credentials, Option<(String, String)>)> {
        let ca = self.secret(&format!("{NAME}-ca-bundle"), "ca.crt")?;
        let name = format!("{user}-mqtt");
        if let Ok(certificate) = self.secret(&name, "tls.crt") {
            let certificate = Some((certificate, self.secret(&name, "tls.key")?));
            return Ok((Credentials { ca, certificate }, None));
        }
        let text = |key| -> Result<String> { Ok(String::from_utf8(self.secret(&name, key)?)?) };
        Ok((Credentials { ca, certificate: None }, Some((text("username")?, text("password")?))))
    }

    /// Connects as `user` to one broker's pod.
    ///
    /// # Errors
    /// The broker is unreachable or rejects the connection.
    pub async fn device(&self, user: &str, client_id: &str, broker: &str) -> Result<Connected> {
        self.device_for(user, client_id, broker, 0).await
    }

    /// As [`Cluster::device`], with a session expiry in seconds.
    ///
    /// # Errors
    /// As [`Cluster::device`].
    pub async fn device_for(
        &self,
        user: &str,
        client_id: &str,
        broker: &str,
        session_expiry_seconds: u32,
    ) -> Result<Connected> {
        let forward = self.forward(broker)?;
        let address = forward.address;
        let connected = self.device_at(user, client_id, address, session_expiry_seconds).await?;
        Ok(Connected { _forward: Some(forward), ..connected })
    }

    /// Connects as `user` to a cluster address, with a session expiry in seconds.
    ///
    /// # Errors
    /// As [`Cluster::device`].
    pub async fn device_at(
        &self,
        user: &str,
        client_id: &str,
        address: SocketAddr,
        session_expiry_seconds: u32,
    ) -> Result<Connected> {
        let (credentials, login) = self.credentials(user)?;
        let login = login.as_ref().map(|(name, password)| (name.as_str(), password.as_str()));
        let identity = Identity { client_id, login, session_expiry_seconds };
        let device = Device::secure(address, &self.server_name(), &credentials, identity).await?;
        Ok(Connected { device, _forward: None })
    }

    /// Whether a node other than its own can connect to a port of the first broker.
    pub(super) fn is_reachable(&self, port: u16) -> Result<bool> {
        let pod = self.get("pod", &format!("{NAME}-0"))?;
        let address = pod["status"]["podIP"].as_str().context("the pod has no address")?;
        let connect =
            format!("timeout 5 bash -c '</dev/tcp/{address}/{port}' && echo open || true");
        Ok(run("docker", &["exec", "dunlin-control-plane", "bash", "-c", &connect])?
            .contains("open"))
    }

    /// The address of the listener's NodePort on a node that runs.
    ///
    /// # Errors
    /// The Service has no NodePort yet.
    pub fn node_port(&self, node: &str) -> Result<SocketAddr> {
        let service = self.get("service", &format!("{NAME}-tls"))?;
        let port = service["spec"]["ports"][0]["nodePort"].as_u64().context("no nodePort")?;
        let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        let address: Ipv4Addr = run("docker", &["inspect", "-f", format, node])?.trim().parse()?;
        Ok(SocketAddr::from((address, u16::try_from(port)?)))
    }
}
