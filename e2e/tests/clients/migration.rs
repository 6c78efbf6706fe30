//! Tests migration from a real Mosquitto to a cluster and back. Devices keep their passwords,
//! certificates, trusted CA, queues and retained messages.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::local::LocalUp;
use e2e::subprocess::run;
use test_kit::Process;
use tokio::runtime::Runtime;

use crate::backup::wait_for_backup;
use crate::cluster::{binaries, turn, wait_until_ready};

/// Creates OpenSSL certificates, passwords and ACLs.
const SET_UP: &str = r"
mkdir old; cd old
openssl req -new -x509 -nodes -newkey rsa:2048 -keyout ../ca.key -out ../ca.crt -subj /O=Works/CN=Root/emailAddress=a@example.org
cp ../ca.crt .
for name in localhost room; do
  openssl req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout $name.key -subj /CN=$name |
    openssl x509 -req -CA ca.crt -CAkey ../ca.key -CAcreateserial -out $name.crt -extfile <(echo basicConstraints=CA:FALSE)
done
mv room.* ..
mosquitto_passwd -c -b passwords Pump_17 old-secret
printf 'user room\ntopic fleet/#\npattern read fleet/%%u/#\n' > acl";

/// The port for passwords, and that for certificates.
type Ports = [u16; 2];

struct Site<'a> {
    dir: &'a Path,
    mosquitto: PathBuf,
    runtime: Runtime,
}

impl Site<'_> {
    fn shell(&self, script: &str) -> Result<String> {
        let (dir, binaries) = (self.dir.display(), binaries());
        run("bash", &["-ec", &format!("cd {dir}; PATH={}:$PATH\n{script}", binaries.display())])
    }

    /// Runs Mosquitto with the configuration of a directory, at free ports of loopback. It writes
    /// `mosquitto.db` when it is dropped.
    fn start(&self, name: &str) -> Result<(Process, Ports)> {
        let ports = [(); 2].map(|()| test_kit::free_port());
        let mut conf = fs::read_to_string(self.dir.join(name).join("mosquitto.conf"))?;
        for (old, new) in [8883, 8884].into_iter().zip(ports) {
            conf =
                conf.replace(&format!("listener {old}\n"), &format!("listener {new} 127.0.0.1\n"));
        }
        let path = self.dir.join("running.conf");
        fs::write(&path, format!("user root\nlog_type error\n{conf}"))?;
        let mut running = Process::spawn(Command::new(&self.mosquitto).arg("-c").arg(path))?;
        running.until_listening(([127, 0, 0, 1], ports[1]).into())?;
        Ok((running.ending_in_order(), ports))
    }

    fn pump(&self, ports: Ports, program: &str, more: &str) -> Result<String> {
        self.shell(&format!(
            "{program} -V 5 -h localhost -p {} --cafile ca.crt -u Pump_17 {more} 2>&1",
            ports[0]
        ))
    }

    /// The control room queues two commands and retains a value.
    fn send(&self, ports: Ports, word: &str) -> Result<()> {
        let login = format!(
            "-V 5 -h localhost -p {} --cafile ca.crt --cert room.crt --key room.key",
            ports[1]
        );
        for rest in ["do -q 1", "do -q 2", "value -q 1 -r"] {
            self.shell(&format!("mosquitto_pub {login} -m {word} -D publish user-property k v -t fleet/Pump_17/{rest}"))?;
        }
        Ok(())
    }

    /// Checks that the pump receives these messages, and has gained no permissions.
    fn receive(&self, ports: Ports, client: &str, words: &[&str]) -> Result<()> {
        let count = 2 * words.len();
        let more = format!(
            "-P old-secret -i {client} -c -t fleet/Pump_17/none -C {count} -W 30 -F '%q %p %P'"
        );
        let queued = self.pump(ports, "mosquitto_sub", &more)?;
        for qos in ['1', '2'] {
            let expected = words.iter().map(|word| format!("{qos} {word} k:v"));
            ensure!(queued.lines().filter(|line| line.starts_with(qos)).eq(expected), "{queued}");
        }
        let retained =
            self.pump(ports, "mosquitto_sub", "-P old-secret -t fleet/Pump_17/value -C 1 -W 30")?;
        ensure!(words.ends_with(&[retained.trim()]), "{retained}");
        let publish = |password| {
            self.pump(ports, "mosquitto_pub", &format!("-P {password} -q 1 -t fleet/x -m x"))
        };
        ensure!(publish("old-secret")?.contains("Not authorized"), "the pump may publish");
        ensure!(publish("wrong").is_err(), "any password is accepted");
        Ok(())
    }

    fn run_mosquitto(&self) -> Result<()> {
        self.shell(SET_UP)?;
        let tls = "cafile @/ca.crt\ncertfile @/localhost.crt\nkeyfile @/localhost.key";
        let conf = format!(
            "persistence true\npersistence_location @/\npassword_file @/passwords\nacl_file @/acl\n\
             listener 8883\n{tls}\nlistener 8884\n{tls}\nrequire_certificate true\nuse_identity_as_username true\n"
        );
        let old = self.dir.join("old");
        fs::write(old.join("mosquitto.conf"), conf.replace('@', &old.to_string_lossy()))?;
        let (_running, ports) = self.start("old")?;
        for client in ["first", "second"] {
            self.pump(
                ports,
                "mosquitto_sub",
                &format!("-P old-secret -i {client} -c -q 2 -t fleet/Pump_17/do -E"),
            )?;
        }
        self.send(ports, "before")
    }

    fn run_cluster(&self) -> Result<()> {
        self.shell("mv old copy; mqtt-operator import copy --name fleet --ca-key ca.key")?;
        let (manifests, state) = (self.dir.join("imported"), self.dir.join("state"));
        let up = LocalUp::start(&binaries().join("mqtt-operator"), &manifests, &state)?;
        wait_for_backup(&up, &self.runtime)?;
        self.shell("mqtt-operator ctl --state state restore fleet -f imported/state.backup")?;
        wait_until_ready(&up)?;
        let cluster = up.get("mqttcluster", "fleet")?;
        let port = |name: &str| {
            let endpoint = cluster["status"]["endpoints"]
                .as_array()?
                .iter()
                .rfind(|own| own["listener"] == name)?;
            endpoint["address"].as_str()?.rsplit(':').next()?.parse().ok()
        };
        let ports = port("mqtts-8883").zip(port("mqtts-8884")).context("no endpoints")?.into();
        self.receive(ports, "first", &["before"])?;
        self.send(ports, "after")?;
        self.shell("mqtt-operator ctl --state state backup fleet -f fleet.backup").map(drop)
    }
}

#[test]
fn devices_move_from_mosquitto_into_a_cluster_and_back() -> Result<()> {
    let has_tools = test_kit::has(&["mosquitto_sub", "openssl"]);
    let Some(mosquitto) = test_kit::program("mosquitto").filter(|_| has_tools) else {
        return Ok(());
    };
    let _turn = turn();
    let dir = tempfile::tempdir()?;
    let site = Site { dir: dir.path(), mosquitto, runtime: Runtime::new()? };
    site.run_mosquitto()?;
    site.run_cluster()?;
    // The backup also contains the hashes and the CA.
    site.shell("rm imported/secrets.yaml")?;
    for (flag, file) in [("", "acl"), ("--dynamic-security", "dynamic-security.json")] {
        site.shell(&format!("rm -rf exported; mqtt-operator export imported --backup fleet.backup {flag}; test -s exported/{file}"))?;
        let (_running, ports) = site.start("exported")?;
        site.receive(ports, "second", &["before", "after"]).context(file)?;
        site.send(ports, "last").context(file)?;
    }
    Ok(())
}

#[test]
fn identity_providers_and_bridges_reach_the_imported_files() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let conf = "listener 1883\nplugin go-auth.so\nauth_opt_backends redis\n\
                connection up\naddress far.example\ntopic # both 1\n";
    fs::write(dir.path().join("mosquitto.conf"), conf)?;
    for arguments in [["import", "mosquitto.conf"], ["export", "imported"]] {
        let mut command = Command::new(binaries().join("mqtt-operator"));
        let output = command.args(arguments).current_dir(&dir).output()?;
        ensure!(output.status.success(), "{output:?}");
    }
    let report = fs::read_to_string(dir.path().join("exported/report.md"))?;
    ensure!(report.contains("`redis`") && report.contains("MqttBridge up"), "{report}");
    Ok(())
}
