//! Peer discovery through etcd with mutual TLS.

use std::path::{Path, PathBuf};

use broker_cluster::{Discovery, NodeId};
use broker_config::{EtcdPeers, Server};
use test_kit::soon;

use super::certificates::PeerCa;
use super::discovery::{Etcd, peer, problem, registered};
use super::links::End;

fn file(dir: &Path, name: &str, content: &str) -> PathBuf {
    let path = dir.join(name);
    std::fs::write(&path, content).unwrap();
    path
}

#[tokio::test]
async fn etcd_over_tls_uses_a_client_certificate_and_errors_on_either_side_are_reported() {
    let Some(program) = test_kit::program("etcd") else { return };
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let (etcd_ca, foreign_ca) = (PeerCa::new(), PeerCa::new());
    let trusted = file(dir, "ca.crt", &etcd_ca.0.pem);
    let foreign = file(dir, "foreign-ca.crt", &foreign_ca.0.pem);
    let [etcd, mine, other] = [("etcd", &etcd_ca), ("mine", &etcd_ca), ("other", &foreign_ca)]
        .map(|(name, ca)| ca.issue(name, "127.0.0.1").write(dir, name));
    let [address, peers] = [(); 2].map(|()| test_kit::free_address());
    let options =
        [("--cert-file", &etcd.0), ("--key-file", &etcd.1), ("--trusted-ca-file", &trusted)];
    let mut options: Vec<&str> =
        options.iter().flat_map(|(option, path)| [*option, path.to_str().unwrap()]).collect();
    options.push("--client-cert-auth");
    let _etcd = Etcd::spawn(&program, address, peers, &options);

    let ca = PeerCa::new();
    let (a, b) = (peer(&ca, 1, "a").await, peer(&ca, 2, "b").await);
    let asked_by = |end: &End, ca_file: &Path, identity: Option<&(PathBuf, PathBuf)>| EtcdPeers {
        endpoints: vec![Server {
            is_tls: true,
            host: address.ip().to_string(),
            port: address.port(),
        }],
        ca_file: Some(ca_file.to_owned()),
        identity: identity.cloned(),
        ..registered(address, end)
    };
    let untrusted = "cannot verify etcd's certificate: set peers.discovery.etcd.ca_file";
    let distrusted = "set peers.discovery.etcd.certificate_file and key_file";
    for (ca_file, identity, says) in [
        (&foreign, Some(&mine), untrusted),
        (&trusted, None, distrusted),
        (&trusted, Some(&other), distrusted),
    ] {
        let discovery = Discovery::etcd(asked_by(&a, ca_file, identity), "a");
        soon("what is wrong is named", || problem(&discovery).contains(says)).await;
        assert!(problem(&discovery).contains(&address.to_string()), "{}", problem(&discovery));
    }
    for (end, name) in [(&a, "a"), (&b, "b")] {
        let discovery = Discovery::etcd(asked_by(end, &trusted, Some(&mine)), name);
        end.links.set_discovery(discovery);
    }
    soon("links", || a.links.is_live(NodeId(2)) && b.links.is_live(NodeId(1))).await;
}
