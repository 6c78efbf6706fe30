//! Certificates of a cluster called `fleet`, issued by the operator's own code.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker_config::{ClusterTlsPaths, PeerTlsPaths, TlsPaths};
use jiff::Timestamp;
use operator_pki::{
    Authority, AuthorityRequest, Leaf, LeafRequest, Purpose, ensure_authority, ensure_leaf,
};
use rustls::ClientConfig;
use test_kit::certificates::tls_client;

/// The cluster's id in every test.
pub const CLUSTER_ID: &str = "01KTEST";

/// The files of a listener that asks for no client certificates.
pub fn tls_paths(server_certificate: PathBuf, server_key: PathBuf) -> TlsPaths {
    TlsPaths {
        server_certificate,
        server_key,
        client_ca: None,
        client_ca_folder: None,
        client_crl: None,
        client_revocation: Default::default(),
        ocsp_stapling: None,
        server_issuers: Vec::new(),
        tls13_only: false,
        client_dates_ignored: false,
        named_certificates: Vec::new(),
    }
}

/// A CA, and a directory with the brokers' certificate files.
#[derive(Clone)]
pub struct Pki {
    /// The directory. Its `ca.crt` is the root.
    pub dir: PathBuf,
    /// The CA.
    pub authority: Authority,
    hosts: Vec<String>,
    lifetime: Duration,
}

impl Pki {
    /// Issues what brokers `fleet-0` to `fleet-<brokers - 1>` need on 127.0.0.1, for a day.
    pub fn new(dir: &Path, brokers: usize) -> Self {
        let hosts = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        Self::for_hosts(dir, brokers, hosts, Duration::from_hours(24))
    }

    /// The same for brokers that clients know by other names.
    pub fn for_hosts(dir: &Path, brokers: usize, hosts: Vec<String>, lifetime: Duration) -> Self {
        let wanted = AuthorityRequest { cluster_name: "fleet".to_owned() };
        let authority =
            ensure_authority(None, &wanted, Timestamp::now()).expect("a CA").into_value();
        Self { dir: dir.to_owned(), authority, hosts, lifetime }.with_files(brokers)
    }

    /// The same CA in another directory, without any broker files yet.
    pub fn same_authority(&self, dir: &Path) -> Self {
        Self { dir: dir.to_owned(), ..self.clone() }.with_files(0)
    }

    fn with_files(self, brokers: usize) -> Self {
        self.write("ca.crt", self.root_pem().as_bytes());
        self.issue_server();
        for ordinal in 0..brokers {
            self.issue_peer(ordinal, CLUSTER_ID);
        }
        for purpose in [Purpose::Peer, Purpose::Admin, Purpose::Client] {
            let anchor = self.authority.trust_anchor_pem(purpose);
            self.write(&format!("{}-ca.crt", purpose.as_str()), anchor.as_bytes());
        }
        self
    }

    /// Issues a certificate.
    pub fn issue(&self, wanted: &LeafRequest) -> Leaf {
        ensure_leaf(None, &self.authority, wanted, Timestamp::now()).expect("a leaf").into_value()
    }

    /// Issues `STEM.crt` and `STEM.key`.
    pub fn write_leaf(&self, stem: &str, wanted: &LeafRequest) -> Leaf {
        let leaf = self.issue(wanted);
        self.write(&format!("{stem}.crt"), leaf.pair.certificate.as_bytes());
        self.write(&format!("{stem}.key"), leaf.pair.key.as_bytes());
        leaf
    }

    /// Issues the peer certificate of broker `fleet-<ordinal>` of a cluster.
    pub fn issue_peer(&self, ordinal: usize, cluster_id: &str) {
        let name = format!("fleet-{ordinal}");
        let wanted = LeafRequest::peer(&name, cluster_id, Vec::new(), self.lifetime);
        self.write_leaf(&format!("peer-{ordinal}"), &wanted);
    }

    /// Issues and installs a server certificate. Returns its fingerprint.
    pub fn issue_server(&self) -> String {
        let wanted = LeafRequest::server("fleet", self.hosts.clone(), self.lifetime);
        self.write_leaf("tls", &wanted).facts.fingerprint
    }

    /// The path of one of its files.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Replaces a file atomically.
    pub fn write(&self, name: &str, content: &[u8]) {
        let new = self.path(&format!("{name}.new"));
        std::fs::write(&new, content).expect("a writable folder");
        std::fs::rename(new, self.path(name)).expect("a writable folder");
    }

    /// The files of the listeners.
    pub fn paths(&self) -> TlsPaths {
        let client_ca = Some(self.path("client-ca.crt"));
        TlsPaths { client_ca, ..tls_paths(self.path("tls.crt"), self.path("tls.key")) }
    }

    /// The files of a member of the cluster.
    pub fn cluster_paths(&self) -> ClusterTlsPaths {
        let peer = PeerTlsPaths {
            certificate: self.path("peer-{ordinal}.crt"),
            key: self.path("peer-{ordinal}.key"),
            ca: self.path("peer-ca.crt"),
        };
        ClusterTlsPaths { admin_ca: self.path("admin-ca.crt"), peer }
    }

    /// The tables `[cluster]` and `[tls]` of a member's `broker.toml`.
    pub fn tables(&self) -> String {
        let at = self.dir.display();
        format!(
            "[cluster]\nname = 'fleet'\nid = '{CLUSTER_ID}'\n\
             [tls]\nserver_certificate = '{at}/tls.crt'\nserver_key = '{at}/tls.key'\n\
             peer_certificate = '{at}/peer-{{ordinal}}.crt'\npeer_key = '{at}/peer-{{ordinal}}.key'\n\
             peer_ca = '{at}/peer-ca.crt'\nadmin_ca = '{at}/admin-ca.crt'\n\
             client_ca = '{at}/client-ca.crt'\n"
        )
    }

    /// The root, which devices trust.
    pub fn root_pem(&self) -> &str {
        self.authority.root_pem()
    }

    /// A TLS client that trusts the root and presents no certificate.
    pub fn device(&self) -> Arc<ClientConfig> {
        tls_client(self.root_pem().as_bytes(), None).expect("a root")
    }

    /// A TLS client that trusts the root and presents this PEM chain and key.
    pub fn showing(&self, chain: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Arc<ClientConfig> {
        let shows = Some((chain.as_ref(), key.as_ref()));
        tls_client(self.root_pem().as_bytes(), shows).expect("a chain and its key")
    }

    /// A TLS client with a device certificate for `username`.
    pub fn device_named(&self, username: &str) -> Arc<ClientConfig> {
        let pair = self.issue(&LeafRequest::client(username, self.lifetime)).pair;
        self.showing(&pair.certificate, pair.key.as_bytes())
    }

    /// A TLS client with the operator's certificate.
    pub fn administrator(&self) -> Arc<ClientConfig> {
        let pair = self.issue(&LeafRequest::admin("operator", self.lifetime)).pair;
        self.showing(&pair.certificate, pair.key.as_bytes())
    }
}
