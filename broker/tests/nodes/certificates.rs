//! Peer certificates for tests.

use broker_tls::{PeerTls, peer_server_name};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use test_kit::certificates::{ALWAYS, Ca, Leaf, der, named};

/// A certificate authority for peers.
pub(crate) struct PeerCa(pub(crate) Ca);

impl PeerCa {
    pub(crate) fn new() -> Self {
        Self(Ca::root("peers"))
    }

    /// A client and server certificate for a host.
    pub(crate) fn issue(&self, name: &str, host: &str) -> Leaf {
        let mut params = named(name, &[host], ALWAYS);
        params.extended_key_usages = vec![ServerAuth, ClientAuth];
        self.0.issue(&params)
    }

    /// The TLS configuration of this broker and cluster, trusting this CA.
    pub(crate) fn tls(&self, cluster_id: &str, name: &str) -> PeerTls {
        let leaf = self.issue(name, &peer_server_name(cluster_id));
        PeerTls::new(vec![der(&leaf.alone)], leaf.key_der(), &[der(&self.0.pem)]).unwrap()
    }
}
