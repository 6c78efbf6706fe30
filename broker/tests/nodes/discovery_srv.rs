//! Peer discovery by the SRV records of a real DNS server.

use std::process::Command;

use broker_cluster::{Discovery, NodeId};
use broker_config::SrvPeers;
use test_kit::{Process, soon};

use super::certificates::PeerCa;
use super::discovery::{peer, problem};

const NAME: &str = "_peers._tcp.fleet.test";

#[tokio::test]
async fn srv_records_give_each_peer_its_port_and_a_bad_record_hides_no_other() {
    let Some(program) = test_kit::program("dnsmasq") else { return };
    let (directory, address) = (tempfile::tempdir().unwrap(), test_kit::free_address());
    let serve = |targets: &[(&str, u16)]| {
        let mut command = Command::new(&program);
        command.args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts"]);
        command.args(["--bind-interfaces", "--local=/test/", "--host-record=node.test,127.0.0.1"]);
        command.arg(format!("--listen-address={}", address.ip()));
        command.arg(format!("--port={}", address.port()));
        command.args(targets.iter().map(|(host, port)| format!("--srv-host={NAME},{host},{port}")));
        let mut server = Process::logged(&mut command, &directory.path().join("log")).unwrap();
        server.until_listening(address).unwrap();
        server
    };
    let ca = PeerCa::new();
    let (a, b, c) = (peer(&ca, 1, "a").await, peer(&ca, 2, "b").await, peer(&ca, 3, "c").await);
    let records = [&a, &b, &c].map(|end| ("node.test", end.address.port()));
    let mut server = serve(&[records[0], records[1], ("gone.test", 1)]);
    let srv =
        |name: &str| Discovery::srv(SrvPeers { name: name.into(), nameservers: vec![address] });

    let (discovery, mistyped) = (srv(NAME), srv("typo.test"));
    for end in [&a, &b] {
        end.links.set_discovery(discovery.clone());
    }
    soon("the link", || a.links.is_live(NodeId(2))).await;
    assert!(problem(&discovery).contains("target gone.test"), "{}", problem(&discovery));
    soon("the error", || problem(&mistyped).contains("typo.test: no such DNS record")).await;

    server.kill();
    let _server = serve(&records);
    soon("the new broker", || a.links.is_live(NodeId(3)) && problem(&discovery).is_empty()).await;
}
