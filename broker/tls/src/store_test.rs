//! Tests that valid TLS files are applied, and invalid ones are reported and ignored.

use std::path::Path;
use std::time::Duration;

use broker_config::ClientCertificates;
use operator_pki::{Leaf, LeafRequest};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use test_servers::{CLUSTER_ID, Pki};

use super::*;

const DAY: Duration = Duration::from_secs(86_400);

/// The files of `fleet-0`.
struct Directory {
    pki: Pki,
    _dir: tempfile::TempDir,
}

impl Directory {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { pki: Pki::new(dir.path(), 1), _dir: dir }
    }

    fn server_leaf(&self) -> Leaf {
        self.pki.issue(&LeafRequest::server("fleet", vec!["localhost".to_owned()], DAY))
    }

    fn files(&self) -> TlsFiles {
        TlsFiles::new(Some(&self.pki.paths()), Some(&self.pki.cluster_paths()), "fleet-0").unwrap()
    }

    fn load(&self) -> TlsStore {
        TlsStore::load(self.files()).unwrap()
    }
}

fn fingerprint(store: &TlsStore) -> String {
    store.status().server.unwrap().fingerprint
}

fn any(store: &TlsStore) -> std::sync::Arc<rustls::ServerConfig> {
    store.listeners().for_listener(ClientCertificates::None).unwrap()
}

#[test]
fn the_status_lists_served_and_trusted_certificates() {
    let dir = Directory::new();
    let status = dir.load().status();
    let pem = std::fs::read(dir.pki.path("tls.crt")).unwrap();
    let facts = operator_pki::CertificateFacts::from_pem(&pem).unwrap();
    let server = status.server.unwrap();
    assert_eq!(server.fingerprint, facts.fingerprint);
    assert_eq!(server.not_after, facts.not_after.as_second());
    assert!(status.peer.is_some() && status.client_trust_digest.is_some());
    assert_ne!(status.client_trust_digest, status.admin_trust_digest);
    assert_eq!(status.last_reload_error, None);
}

#[test]
fn replaced_files_are_used_after_a_reload() {
    let dir = Directory::new();
    let store = dir.load();
    let (before, config) = (fingerprint(&store), any(&store));
    store.reload(false);
    assert_eq!(fingerprint(&store), before, "nothing has changed");
    dir.pki.issue_server();
    assert!(store.pending_file_changes().is_some());
    store.reload(false);
    assert_ne!(fingerprint(&store), before);
    assert!(!std::sync::Arc::ptr_eq(&any(&store).cert_resolver, &config.cert_resolver));
    assert!(store.pending_file_changes().is_none());
}

#[test]
fn a_certificate_without_its_key_is_reported_and_the_old_pair_stays() {
    let dir = Directory::new();
    let store = dir.load();
    let before = fingerprint(&store);
    let new = dir.server_leaf();
    dir.pki.write("tls.crt", new.pair.certificate.as_bytes());
    store.reload(false);
    assert_eq!(fingerprint(&store), before);
    let error = store.status().last_reload_error.unwrap();
    assert!(error.message.contains("tls.crt") && error.message.contains("tls.key"), "{error:?}");
    dir.pki.write("tls.key", new.pair.key.as_bytes());
    store.reload(false);
    assert_ne!(fingerprint(&store), before);
    assert_eq!(store.status().last_reload_error, None, "mended");
}

#[test]
fn broken_peer_files_do_not_block_a_server_certificate_reload() {
    let dir = Directory::new();
    let store = dir.load();
    let before = fingerprint(&store);
    dir.pki.write("peer-0.crt", b"not a certificate");
    dir.pki.issue_server();
    store.reload(false);
    assert_ne!(fingerprint(&store), before);
    assert!(store.status().last_reload_error.unwrap().message.contains("peer-0.crt"));
}

#[test]
fn a_missing_or_empty_file_is_named() {
    for name in ["tls.crt", "tls.key", "client-ca.crt", "admin-ca.crt", "peer-0.key", "peer-ca.crt"]
    {
        let dir = Directory::new();
        dir.pki.write(name, b"");
        let error = TlsStore::load(dir.files()).unwrap_err();
        assert!(error.to_string().contains(name), "{name} is empty: {error}");
        std::fs::remove_file(dir.pki.path(name)).unwrap();
        let error = TlsStore::load(dir.files()).unwrap_err();
        assert!(matches!(error, TlsError::Read { .. }), "{name} is missing: {error}");
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn a_peer_certificate_without_its_key_is_refused_with_both_files_named() {
    let dir = Directory::new();
    let peer = LeafRequest::peer("fleet-0", CLUSTER_ID, Vec::new(), DAY);
    dir.pki.write("peer-0.key", dir.pki.issue(&peer).pair.key.as_bytes());
    let error = TlsStore::load(dir.files()).unwrap_err().to_string();
    assert!(error.contains("peer-0.crt") && error.contains("peer-0.key"), "{error}");
}

#[test]
fn a_swapped_symlink_counts_as_a_change() {
    let dir = Directory::new();
    // As Kubernetes mounts a Secret: tls.crt -> ..data/tls.crt, ..data -> ..2026_01.
    let (old, new) = (dir.pki.path("..old"), dir.pki.path("..new"));
    for generation in [&old, &new] {
        std::fs::create_dir(generation).unwrap();
        let leaf = dir.server_leaf();
        std::fs::write(generation.join("tls.crt"), leaf.pair.certificate).unwrap();
        std::fs::write(generation.join("tls.key"), leaf.pair.key.as_bytes()).unwrap();
    }
    let link = |to: &Path, at: &str| {
        let _ = std::fs::remove_file(dir.pki.path(at));
        std::os::unix::fs::symlink(to, dir.pki.path(at)).unwrap();
    };
    link(&old, "..data");
    link(Path::new("..data/tls.crt"), "tls.crt");
    link(Path::new("..data/tls.key"), "tls.key");
    let store = dir.load();
    let before = fingerprint(&store);
    link(&new, "..data");
    store.reload(false);
    assert_ne!(fingerprint(&store), before);
}

#[test]
fn the_common_name_is_the_identity() {
    let dir = Directory::new();
    let name_of = |name: &str| {
        let leaf = dir.pki.issue(&LeafRequest::client(name, DAY));
        let der = CertificateDer::from_pem_slice(leaf.pair.certificate.as_bytes()).unwrap();
        common_name(&der).map(|name| name.to_string())
    };
    assert_eq!(name_of("pump/17").as_deref(), Some("pump/17"));
    assert_eq!(name_of("Pumpe-ü").as_deref(), Some("Pumpe-ü"));
    assert_eq!(common_name(&CertificateDer::from(vec![1, 2, 3])), None);
}
