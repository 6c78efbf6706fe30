//! The brokers under comparison. They run on loopback and stop when dropped.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use test_kit::{DEADLINE, Process, within};

use crate::mosquitto;
use crate::target::{Login, Target, Tls, Version};

/// One broker, one user and one ACL rule that is checked on every message, with no feature
/// disabled. Connection limits are raised because the connection rate is measured.
const MANIFESTS: &str = r#"
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttCluster
metadata: {name: bench}
spec:
  version: VERSION
  replicas: 1
  listeners:
  - name: plain
    protocol: mqtt
    port: PLAIN
    acknowledgePlaintext: true
    authentication: [password]
    limits: {connections: 1000000, connectionsPerSecond: 1000000}
  - {name: tls, protocol: mqtts, port: TLS, authentication: [password]}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttUser
metadata: {name: bench}
spec: {clusterRef: {name: bench}, authentication: {password: {}}}
---
apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttAcl
metadata: {name: bench}
spec:
  clusterRef: {name: bench}
  subjects: [{user: bench}]
  rules: [{effect: Allow, actions: [Publish, Subscribe, Receive], topics: ["bench/#"]}]
"#;

pub(super) struct Broker {
    pub(super) name: &'static str,
    pub(super) plain: Target,
    pub(super) tls: Target,
    pub(super) pid: u32,
    /// Stops the process when dropped.
    _process: Box<dyn Send + Sync>,
}

/// The broker binaries and the protocol version.
#[derive(Clone, Debug)]
pub(super) struct Programs {
    /// The directory with mqtt-operator and mqtt-broker.
    pub(super) binaries: PathBuf,
    pub(super) mosquitto: PathBuf,
    pub(super) mqtt: Version,
}

/// PEM files that both brokers and their clients use.
struct Pem {
    ca: PathBuf,
    certificate: PathBuf,
    key: PathBuf,
}

/// Starts Dunlin and, if it is installed, Mosquitto with the same server certificate.
///
/// # Errors
/// Dunlin did not start; or Mosquitto did not, though it is installed.
pub(super) fn start(programs: &Programs) -> Result<Vec<Broker>> {
    let (dunlin, pem) = start_dunlin(programs)?;
    let mut brokers = vec![dunlin];
    if mosquitto::version(&programs.mosquitto).is_ok() {
        brokers.push(start_mosquitto(programs, &pem)?);
    }
    Ok(brokers)
}

/// The state directory of `mqtt-operator local up`, accessed through its CLI.
struct Local<'a> {
    operator: PathBuf,
    state: &'a Path,
}

impl Local<'_> {
    fn run(&self, arguments: &[&str]) -> Result<String> {
        let output = Command::new(&self.operator)
            .arg("local")
            .args(arguments)
            .arg("--state")
            .arg(self.state)
            .output()
            .with_context(|| format!("cannot start {}", self.operator.display()))?;
        if !output.status.success() {
            let printed = String::from_utf8_lossy(&output.stderr);
            bail!("mqtt-operator local {}: {printed}", arguments.join(" "));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn secret(&self, name: &str, key: &str) -> Result<Vec<u8>> {
        let text = self.run(&["get", "secret", name, "-o", "json"])?;
        let secret: Value = serde_json::from_str(&text)?;
        let value = secret["data"][key].as_str();
        let value = value.with_context(|| format!("secret {name} has no {key}"))?;
        STANDARD.decode(value).with_context(|| format!("secret {name}, {key}"))
    }
}

fn start_dunlin(programs: &Programs) -> Result<(Broker, Pem)> {
    let temporary = tempfile::tempdir().context("cannot create a temporary directory")?;
    let dir = temporary.path();
    let (manifests, state) = (dir.join("manifests"), dir.join("state"));
    std::fs::create_dir(&manifests)?;
    let (plain, tls) = (test_kit::free_port(), test_kit::free_port());
    let text = MANIFESTS
        .replace("VERSION", env!("CARGO_PKG_VERSION"))
        .replace("PLAIN", &plain.to_string())
        .replace("TLS", &tls.to_string());
    std::fs::write(manifests.join("bench.yaml"), text)?;
    let local = Local { operator: programs.binaries.join("mqtt-operator"), state: &state };
    let mut up = Command::new(&local.operator);
    up.args(["local", "up", "-f"]).arg(&manifests).arg("--state").arg(&state);
    let process = Process::logged(&mut up, &dir.join("dunlin.log"));
    let mut process = process.context("check the --binaries directory")?.ending_in_order();
    process
        .until(within(DEADLINE), "Dunlin is ready", |_| local.run(&["status", "--wait", "5s"]))?;
    let pid = child_of(process.id())?;
    let pem = Pem {
        ca: dir.join("ca.crt"),
        certificate: dir.join("server.crt"),
        key: dir.join("server.key"),
    };
    std::fs::write(&pem.ca, local.secret("bench-ca-bundle", "ca.crt")?)?;
    std::fs::write(&pem.certificate, local.secret("bench-server", "tls.crt")?)?;
    std::fs::write(&pem.key, local.secret("bench-server", "tls.key")?)?;
    let password = String::from_utf8(local.secret("bench-mqtt", "password")?)?;
    let login = Some(Login { username: "bench".to_owned(), password: Some(password) });
    let (plain, tls) = targets(programs, &pem, [plain, tls], login)?;
    Ok((Broker { name: "Dunlin", plain, tls, pid, _process: Box::new((process, temporary)) }, pem))
}

fn start_mosquitto(programs: &Programs, pem: &Pem) -> Result<Broker> {
    let tls = test_kit::free_port();
    let text = format!(
        "allow_anonymous true\nmax_inflight_messages 0\nmax_queued_messages 0\nset_tcp_nodelay true\n\
         persistence true\npersistence_location $DIR/\nlog_type none\nlistener {tls} 127.0.0.1\ncertfile {}\nkeyfile {}\nlistener PORT 127.0.0.1\n",
        pem.certificate.display(),
        pem.key.display()
    );
    // Mosquitto opens its listeners in order, so both are open after this.
    let broker = mosquitto::start_with_conf(&programs.mosquitto, &text)?;
    let (plain, tls) = targets(programs, pem, [broker.address.port(), tls], None)?;
    Ok(Broker { name: "Mosquitto", plain, tls, pid: broker.id(), _process: Box::new(broker) })
}

fn targets(
    programs: &Programs,
    pem: &Pem,
    [plain, tls]: [u16; 2],
    login: Option<Login>,
) -> Result<(Target, Target)> {
    let target = |port, tls| Target {
        address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
        tls,
        login: login.clone(),
        version: programs.mqtt,
    };
    Ok((target(plain, None), target(tls, Some(Tls::read(&pem.ca, None, "localhost")?))))
}

/// The broker that the operator started: its only child.
fn child_of(operator: u32) -> Result<u32> {
    let mut children = Vec::new();
    for thread in std::fs::read_dir(format!("/proc/{operator}/task"))?.flatten() {
        let text = std::fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(text.split_whitespace().filter_map(|pid| pid.parse::<u32>().ok()));
    }
    ensure!(children.len() == 1, "expected one child process of the operator, found {children:?}");
    Ok(children[0])
}
