//! A broker that stands alone, killed and started again.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use test_kit::free_address;

use super::client::{CONNACK, Client, connect};
use super::durable::{Places, Role};
use super::launcher::{Launcher, launched};
use super::process::program;

/// A broker on its own, for everybody.
pub(crate) struct Alone {
    launcher: Launcher,
    pub(crate) folder: tempfile::TempDir,
    pub(crate) address: SocketAddr,
    /// Where it tells its numbers.
    pub(crate) metrics: SocketAddr,
}

launched!(Alone);

impl Alone {
    /// Begins its configuration with these lines.
    pub(crate) fn new(lines: &str) -> Self {
        let address = free_address();
        let folder = tempfile::tempdir().unwrap();
        let config = format!(
            "data_dir = {:?}\nworkers = 2\n{lines}\n\n[policy]\n\n\
             [[listeners]]\nname = \"plain\"\nprotocol = \"mqtt\"\naddress = \"127.0.0.1\"\n\
             port = {}\nanonymous = true\nacknowledge_plaintext = true\n",
            folder.path().join("data"),
            address.port(),
        );
        std::fs::write(folder.path().join("broker.toml"), config).unwrap();
        let metrics = free_address();
        Self { launcher: Launcher::default(), folder, address, metrics }
    }

    pub(crate) fn start(&mut self) {
        let mut command = program();
        command.args(["run", "--name", "alone-0", "--config"]);
        command.arg(self.folder.path().join("broker.toml"));
        self.launcher.launch(command.env("DUNLIN_METRICS_ADDRESS", self.metrics.to_string()));
    }

    /// Waits until the process has ended by itself, having said this.
    pub(crate) fn wait_for_end(&mut self, said: &str) {
        let status = self.wait();
        assert!(!status.success(), "{status}");
        self.log(said);
    }

    /// A client whose session outlives its connection, once the broker lets it in.
    pub(crate) fn resume(&self, client_id: &str) -> Client {
        super::eventually("the broker lets a client in", || {
            let mut client = Client::try_plain(self.address).ok()?;
            client.try_send(&connect(client_id, None, b"", false)).ok()?;
            let answer = client.receive()?;
            (answer.kind() == CONNACK && answer.body[1] == 0).then_some(client)
        })
    }

    pub(crate) fn role(&self, client_id: &'static str, stop: &Arc<AtomicBool>) -> Role {
        let places = Places::new(Mutex::new(vec![self.address]));
        Role { client_id, username: None, places, stop: Arc::clone(stop) }
    }
}
