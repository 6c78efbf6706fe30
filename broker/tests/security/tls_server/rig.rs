//! Test fixture: a TLS store with a mock clock, and in-memory handshakes.

use std::path::PathBuf;
use std::sync::Arc;

use broker_config::{ClientCertificates, ClusterTlsPaths, Config, PeerTlsPaths, TlsPaths};
use broker_tls::{TlsError, TlsFiles, TlsStore};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{
    ClientConfig, ClientConnection, HandshakeKind, ServerConfig, ServerConnection,
    SupportedProtocolVersion,
};
use test_kit::certificates::{ALWAYS, Ca, Leaf, der, params, roots};

use crate::support::clock::Clock;

pub(crate) fn only_for(purpose: ExtendedKeyUsagePurpose) -> CertificateParams {
    let mut params = params(&["localhost"], ALWAYS);
    params.extended_key_usages = vec![purpose];
    params
}

/// Clients of a root.
pub(crate) trait Trusted {
    /// A client that trusts only this root. Its clock is fixed at 0.
    fn client(&self, version: Version, shows: Option<&Leaf>) -> Arc<ClientConfig>;
}

type Version = &'static SupportedProtocolVersion;

impl Trusted for Ca {
    fn client(&self, version: Version, shows: Option<&Leaf>) -> Arc<ClientConfig> {
        let provider = test_kit::certificates::provider();
        let builder = ClientConfig::builder_with_details(provider, Arc::new(Clock::default()));
        let builder = builder.with_protocol_versions(&[version]).unwrap();
        let builder = builder.with_root_certificates(roots(self.pem.as_bytes()).unwrap());
        let Some(leaf) = shows else { return Arc::new(builder.with_no_client_auth()) };
        Arc::new(builder.with_client_auth_cert(vec![der(&leaf.alone)], leaf.key_der()).unwrap())
    }
}

/// A broker's files, all initially valid.
pub(crate) struct Files {
    dir: tempfile::TempDir,
    pub(crate) root: Ca,
    /// The intermediate of the server's certificate and the peer's.
    pub(crate) servers: Ca,
    pub(crate) clock: Arc<Clock>,
}

impl Files {
    pub(crate) fn new() -> Self {
        let root = Ca::root("root");
        let servers = root.intermediate("servers", ALWAYS);
        let dir = tempfile::tempdir().unwrap();
        let this = Self { dir, root, servers, clock: Arc::default() };
        this.put("tls", &this.servers.localhost(ALWAYS));
        this.put("peer", &this.servers.localhost(ALWAYS));
        for name in ["client-ca.crt", "admin-ca.crt", "peer-ca.crt"] {
            this.write(name, &this.root.pem);
        }
        this
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    pub(crate) fn put(&self, stem: &str, leaf: &Leaf) {
        leaf.write(self.dir.path(), stem);
    }

    /// A broker.toml with `lines` appended to `table`. `@` expands to the directory.
    pub(crate) fn config(&self, table: &str, lines: &str) -> Result<Config, String> {
        let text = format!(
            "data_dir = '@/data'\n[policy]\n[[listeners]]\nname = 'secure'\nport = 8883\n[{table}]\n\
             server_certificate = '@/tls.crt'\nserver_key = '@/tls.key'\n\
             client_ca = '@/client-ca.crt'\n{lines}"
        );
        let text = text.replace('@', self.dir.path().to_str().unwrap());
        Config::parse(&text).map_err(|error| error.to_string())
    }

    fn paths(&self, lines: &str) -> TlsPaths {
        self.config("tls", lines).unwrap().tls.unwrap()
    }

    pub(crate) fn load(&self, files: TlsFiles) -> Result<TlsStore, TlsError> {
        TlsStore::load_with_clock(files, self.clock.clone())
    }

    /// The store of a stand-alone broker.
    pub(crate) fn alone(&self, lines: &str) -> Result<TlsStore, TlsError> {
        self.load(TlsFiles::new(Some(&self.paths(lines)), None, "alone").unwrap())
    }

    /// The store of a member of a cluster.
    pub(crate) fn member(&self, lines: &str) -> TlsStore {
        let peer = PeerTlsPaths {
            certificate: self.path("peer.crt"),
            key: self.path("peer.key"),
            ca: self.path("peer-ca.crt"),
        };
        let cluster = ClusterTlsPaths { admin_ca: self.path("admin-ca.crt"), peer };
        let files = TlsFiles::new(Some(&self.paths(lines)), Some(&cluster), "fleet-0");
        self.load(files.unwrap()).unwrap()
    }
}

pub(crate) fn listener(store: &TlsStore) -> Arc<ServerConfig> {
    store.listener(0, ClientCertificates::None).unwrap()
}

/// Reloads all files, and returns the error in the status.
pub(crate) fn reload(store: &TlsStore) -> Option<String> {
    store.reload(true);
    store.status().last_reload_error.map(|error| error.message)
}

/// The result of a handshake.
#[derive(Debug)]
pub(crate) struct Shaken {
    pub(crate) is_resumed: bool,
    pub(crate) shown: CertificateDer<'static>,
    pub(crate) knows_client: bool,
}

pub(crate) fn shake(
    server: Arc<ServerConfig>,
    client: &Arc<ClientConfig>,
    name: &'static str,
) -> Result<Shaken, rustls::Error> {
    let name = ServerName::try_from(name).unwrap();
    let mut client = ClientConnection::new(Arc::clone(client), name)?;
    let mut server = ServerConnection::new(server)?;
    while client.wants_write() || server.wants_write() {
        let (mut there, mut back) = (Vec::new(), Vec::new());
        client.write_tls(&mut there).unwrap();
        let mut rest = &there[..];
        while !rest.is_empty() {
            server.read_tls(&mut rest).unwrap();
            server.process_new_packets()?;
        }
        server.write_tls(&mut back).unwrap();
        let mut rest = &back[..];
        while !rest.is_empty() {
            client.read_tls(&mut rest).unwrap();
            client.process_new_packets()?;
        }
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(Shaken {
        is_resumed: server.handshake_kind() == Some(HandshakeKind::Resumed),
        shown: client.peer_certificates().unwrap()[0].clone().into_owned(),
        knows_client: server.peer_certificates().is_some(),
    })
}
