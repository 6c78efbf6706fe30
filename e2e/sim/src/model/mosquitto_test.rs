//! Validates the model against Mosquitto.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use openraft::AsyncRuntime;
use test_kit::{Process, free_address, program};

use super::clients::Network;
use super::generator::generate;
use crate::runtime::SimRuntime;

struct Sockets(SocketAddr, BTreeMap<usize, TcpStream>);

impl Network for Sockets {
    // The pings have already flushed this single-threaded broker.
    const QUIET_TICKS: u64 = 5;
    const IS_MOSQUITTO: bool = true;

    fn open(&mut self, connection: usize, _worker: usize) {
        let socket = TcpStream::connect(self.0).unwrap();
        socket.set_nodelay(true).and_then(|()| socket.set_nonblocking(true)).unwrap();
        self.1.insert(connection, socket);
    }

    fn send(&mut self, connection: usize, bytes: Vec<u8>) {
        let mut socket = &self.1[&connection];
        if bytes.is_empty() { socket.shutdown(Shutdown::Write) } else { socket.write_all(&bytes) }
            .unwrap();
    }

    fn receive(&mut self, connection: usize) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        let is_open = (&self.1[&connection])
            .read_to_end(&mut bytes)
            .is_err_and(|it| it.kind() == ErrorKind::WouldBlock);
        (is_open || !bytes.is_empty()).then_some(bytes)
    }

    /// The polling interval.
    async fn tick(&mut self) {
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn mosquitto_agrees_with_the_model() {
    let Some(mosquitto) = program("mosquitto") else { return };
    let (directory, address) = (tempfile::tempdir().unwrap(), free_address());
    let config = directory.path().join("mosquitto.conf");
    let settings = "allow_anonymous true\nset_tcp_nodelay true\nmax_inflight_messages 1000";
    std::fs::write(&config, format!("listener {} {}\n{settings}\n", address.port(), address.ip()))
        .unwrap();
    let log = directory.path().join("log");
    let mut broker = Process::logged(Command::new(mosquitto).arg("-c").arg(config), &log).unwrap();
    broker.until_listening(address).unwrap();
    let scripts = std::env::var("DUNLIN_MODEL_SCRIPTS").map_or(50, |it| it.parse().unwrap());
    let errors = (1..=scripts).filter_map(|seed| {
        let script = generate(seed);
        let run = super::compare(Sockets(address, BTreeMap::new()), &script, seed);
        SimRuntime::with_seed(seed)
            .block_on(run)
            .err()
            .map(|it| format!("script {seed}: {it}\n{script}"))
    });
    let errors = String::from_iter(errors);
    assert!(errors.is_empty(), "{errors}");
}
