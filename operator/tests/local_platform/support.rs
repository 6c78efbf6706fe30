//! Test fixture: runs the operator on a manifest directory and a state directory.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use test_kit::{DEADLINE, Process, within};
use test_servers::condition;

pub(crate) const OPERATOR: &str = env!("CARGO_BIN_EXE_mqtt-operator");

/// The broker binary next to the operator's, if it is built.
pub(crate) fn broker() -> Option<PathBuf> {
    let named = std::env::var_os("DUNLIN_BROKER_BINARY").map(PathBuf::from);
    let beside = Path::new(OPERATOR).with_file_name("mqtt-broker");
    named.or_else(|| beside.is_file().then_some(beside))
}

/// Manifest and state directories. Their processes are stopped on drop.
pub(crate) struct LocalFixture {
    up: Option<Process>,
    dir: tempfile::TempDir,
    broker: PathBuf,
}

impl LocalFixture {
    /// Uses real brokers. Returns `None`, to skip the test, if they are not built.
    pub(crate) fn with_brokers() -> Option<Self> {
        let Some(broker) = broker() else {
            test_kit::left_out("cargo build --workspace");
            return None;
        };
        Some(Self::with_program(broker))
    }

    /// The same with a cluster of one, which costs less and holds no elections.
    pub(crate) fn with_one_broker() -> Option<Self> {
        let env = Self::with_brokers()?;
        env.edit("cluster.yaml", "replicas: 3", "replicas: 1");
        Some(env)
    }

    /// With real brokers, each started after a line of shell.
    pub(crate) fn with_brokers_after(line: &str) -> Option<Self> {
        let broker = Self::with_brokers()?.broker.clone();
        Some(Self::with_script(&format!("#!/bin/sh\n{line}\nexec {broker:?} \"$@\"\n")))
    }

    /// Uses a script instead of the broker.
    pub(crate) fn with_script(script: &str) -> Self {
        use std::os::unix::fs::PermissionsExt as _;
        let mut env = Self::with_program(PathBuf::new());
        let path = env.dir.path().join("mqtt-broker");
        std::fs::write(&path, script).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        env.broker = path;
        env
    }

    fn with_program(broker: PathBuf) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("m")).unwrap();
        let env = Self { dir, up: None, broker };
        let quickstart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/quickstart");
        for name in ["cluster.yaml", "users.yaml", "acl.yaml"] {
            let text = std::fs::read_to_string(quickstart.join(name)).unwrap();
            env.write(name, &text);
        }
        env
    }

    /// The path of a manifest.
    pub(crate) fn manifest(&self, name: &str) -> PathBuf {
        self.dir.path().join("m").join(name)
    }

    /// Writes a manifest by replacing the file, as editors do.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.manifest(name);
        std::fs::write(path.with_extension("tmp"), text).unwrap();
        std::fs::rename(path.with_extension("tmp"), path).unwrap();
    }

    pub(crate) fn edit(&self, name: &str, from: &str, to: &str) {
        let text = std::fs::read_to_string(self.manifest(name)).unwrap();
        assert!(text.contains(from), "{name} does not contain {from:?}");
        self.write(name, &text.replace(from, to));
    }

    pub(crate) fn remove(&self, name: &str) {
        std::fs::remove_file(self.manifest(name)).unwrap();
    }

    pub(crate) fn state(&self, below: &str) -> PathBuf {
        self.dir.path().join("state").join(below)
    }

    pub(crate) fn read(&self, below: &str) -> String {
        std::fs::read_to_string(self.state(below)).unwrap_or_default()
    }

    /// `local up`, in the background.
    pub(crate) fn up(&mut self) {
        let manifests = self.dir.path().join("m");
        let command = self.command("up");
        self.start(command, &manifests);
    }

    /// The same, and waits until everything is Ready.
    pub(crate) fn up_until_ready(&mut self) {
        self.up();
        self.is_ready_within("60s");
    }

    /// `local up` with one more option.
    pub(crate) fn up_with(&mut self, option: &str) {
        let manifests = self.dir.path().join("m");
        let mut command = self.command("up");
        command.arg(option);
        self.start(command, &manifests);
    }

    /// Starts the operator from the parent directory, with relative paths.
    pub(crate) fn up_with_relative_paths(&mut self) {
        let mut command = Command::new(OPERATOR);
        command.args(["local", "up", "--state", "state"]).current_dir(self.dir.path());
        self.start(command, Path::new("m"));
    }

    pub(crate) fn start(&mut self, mut command: Command, manifests: &Path) {
        command.arg("-f").arg(manifests).arg("--broker-binary").arg(&self.broker);
        command.arg(format!("--listener-port-base={}", test_kit::free_ports(8)));
        let up = Process::logged(&mut command, &self.dir.path().join("out")).unwrap();
        self.up = Some(up.ending_in_order());
    }

    pub(crate) fn command(&self, what: &str) -> Command {
        let mut command = Command::new(OPERATOR);
        command.args(["local", what, "--state"]).arg(self.dir.path().join("state"));
        command.stdin(Stdio::null());
        command
    }

    /// A command's output, once it has ended.
    pub(crate) fn run(&self, what: &str, arguments: &[&str]) -> Output {
        self.command(what).args(arguments).output().unwrap()
    }

    /// `mqtt-operator ctl`. The line is split at its blanks.
    pub(crate) fn ctl(&self, line: &str) -> Command {
        let mut command = Command::new(OPERATOR);
        command.arg("ctl").args(line.split(' ')).env("DUNLIN_STATE", self.state(""));
        command.current_dir(self.dir.path());
        command
    }

    /// All that `mqtt-operator ctl` prints, whatever its exit code.
    pub(crate) fn said(&self, line: &str) -> String {
        test_kit::printed(&self.ctl(line).output().unwrap())
    }

    /// Runs a command in another directory, without specifying the state directory.
    pub(crate) fn run_in(&self, dir: &Path, what: &str) -> Output {
        let mut command = Command::new(OPERATOR);
        command.args(["local", what]).current_dir(dir).env_remove("DUNLIN_STATE");
        command.output().unwrap()
    }

    pub(crate) fn is_ready_within(&self, time: &str) {
        let output = self.run("status", &["--wait", time]);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{text}\nup printed:\n{}", self.printed());
    }

    pub(crate) fn object(&self, kind: &str, name: &str) -> Value {
        let output = self.run("get", &[kind, name, "-o", "json"]);
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    /// The cluster at a moment when it is Ready. An election or a slow broker may end that at once.
    pub(crate) fn ready_cluster(&self) -> Value {
        let is_ready = |cluster: &Value| condition(cluster, "Ready")["status"] == "True";
        let ready = || Some(self.object("mqc", "fleet")).filter(is_ready);
        let found = within(DEADLINE).until("the cluster to be Ready", ready);
        found.unwrap_or_else(|error| panic!("{error}\nup printed:\n{}", self.printed()))
    }

    /// Status and message of a condition.
    pub(crate) fn condition(&self, kind: &str, name: &str, type_: &str) -> (String, String) {
        let object = self.object(kind, name);
        let text = |field| condition(&object, type_)[field].as_str().unwrap_or_default().to_owned();
        (text("status"), text("message"))
    }

    pub(crate) fn printed(&self) -> String {
        self.up.as_ref().map(Process::printed).unwrap_or_default()
    }

    pub(crate) fn until_printed(&self, text: &str) {
        self.until(&format!("{text:?} to be printed"), || self.printed().contains(text));
    }

    pub(crate) fn until(&self, what: &str, is_so: impl Fn() -> bool) {
        if let Err(error) = within(DEADLINE).until(what, is_so) {
            panic!("{error}\nup printed:\n{}", self.printed());
        }
    }

    /// Process ids of the brokers, as `local up` printed them last for each.
    pub(crate) fn broker_pids(&self) -> Vec<u32> {
        let mut pids = std::collections::BTreeMap::new();
        for line in self.printed().lines() {
            let Some((before, after)) = line.split_once(": started, process ") else { continue };
            let name = before.rsplit(' ').next().unwrap_or_default().to_owned();
            let pid = after.split(',').next().and_then(|pid| pid.parse().ok());
            pids.insert(name, pid.unwrap());
        }
        pids.into_values().collect()
    }

    pub(crate) fn operator_pid(&self) -> u32 {
        self.up.as_ref().unwrap().id()
    }

    /// Waits for `local up` to exit, and returns its exit code.
    pub(crate) fn ended(&mut self) -> Option<i32> {
        let status = self.up.as_mut().unwrap().ended_within(DEADLINE);
        status.unwrap_or_else(|error| panic!("{error}; it printed:\n{}", self.printed())).code()
    }

    pub(crate) fn stop(&mut self) {
        test_kit::signal("TERM", self.operator_pid());
        assert_eq!(self.ended(), Some(0), "{}", self.printed());
    }
}

pub(crate) fn is_alive(pid: u32) -> bool {
    // A zombie process does not count as alive.
    std::fs::read_to_string(format!("/proc/{pid}/stat"))
        .is_ok_and(|stat| !stat.rsplit(')').next().unwrap_or_default().starts_with(" Z"))
}
