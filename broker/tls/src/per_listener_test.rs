//! Tests of per-listener TLS files and CRLs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_config::{ClientCertificates, TlsPaths};
use rcgen::DnType;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use test_kit::certificates::{self, ALWAYS, DAY, Leaf, der, params, tls_client};

use super::{TlsFiles, TlsStore, common_name, subject_name};

/// A CA and its directory.
struct Ca {
    dir: PathBuf,
    ca: certificates::Ca,
}

impl Ca {
    fn new(dir: &Path, name: &str) -> Self {
        let this = Self { dir: dir.join(name), ca: certificates::Ca::root(name) };
        std::fs::create_dir(&this.dir).unwrap();
        std::fs::write(this.dir.join("ca.crt"), &this.ca.pem).unwrap();
        this.issue_server();
        this
    }

    fn issue_server(&self) {
        self.ca.localhost(ALWAYS).write(&self.dir, "tls");
    }

    fn revoke(&self, serial: u64, until: i64) {
        let list = self.ca.list(1, [serial], (ALWAYS.0, until));
        std::fs::write(self.dir.join("crl"), list.pem().unwrap()).unwrap();
    }

    fn paths(&self, has_list: bool) -> TlsPaths {
        TlsPaths {
            client_ca: Some(self.dir.join("ca.crt")),
            client_crl: has_list.then(|| self.dir.join("crl")),
            ..test_servers::tls_paths(self.dir.join("tls.crt"), self.dir.join("tls.key"))
        }
    }

    /// A client that trusts this CA and presents a certificate issued by it.
    fn client(&self, serial: u64) -> Arc<ClientConfig> {
        let mut params = params(&[], ALWAYS);
        params.serial_number = Some(serial.into());
        let Leaf { chain, key, .. } = self.ca.issue(&params);
        tls_client(self.ca.pem.as_bytes(), Some((chain.as_bytes(), key.as_bytes()))).unwrap()
    }
}

/// Whether the handshake succeeds.
fn shake(server: Arc<ServerConfig>, client: &Arc<ClientConfig>) -> bool {
    let name = ServerName::try_from("localhost").unwrap();
    let mut client = ClientConnection::new(Arc::clone(client), name).unwrap();
    let mut server = ServerConnection::new(server).unwrap();
    while client.is_handshaking() || server.is_handshaking() {
        let mut bytes = Vec::new();
        client.write_tls(&mut bytes).unwrap();
        server.read_tls(&mut &bytes[..]).unwrap();
        if server.process_new_packets().is_err() {
            return false;
        }
        bytes.clear();
        server.write_tls(&mut bytes).unwrap();
        client.read_tls(&mut &bytes[..]).unwrap();
        if client.process_new_packets().is_err() {
            return false;
        }
    }
    true
}

const NONE: ClientCertificates = ClientCertificates::None;
const REQUIRED: ClientCertificates = ClientCertificates::Required;

#[test]
fn a_listener_serves_trusts_and_automatically_reloads_its_own_files() {
    let dir = tempfile::tempdir().unwrap();
    let (base, own) = (Ca::new(dir.path(), "base"), Ca::new(dir.path(), "own"));
    let files = TlsFiles::new(Some(&base.paths(false)), None, "alone").unwrap();
    let store = TlsStore::load(files.with_listener_files([(1, own.paths(false))])).unwrap();
    let shakes = |listener: u8, client: &Arc<ClientConfig>| {
        shake(store.listener(listener, REQUIRED).unwrap(), client)
    };
    let (of_base, of_own) = (base.client(1), own.client(1));
    for (listener, client, expected) in
        [(0, &of_base, true), (1, &of_own, true), (0, &of_own, false), (1, &of_base, false)]
    {
        assert_eq!(shakes(listener, client), expected, "{listener}");
    }
    let (first, second) = (store.listener(0, NONE).unwrap(), store.listener(1, NONE).unwrap());
    assert!(store.pending_file_changes().is_none());
    own.issue_server();
    assert!(store.pending_file_changes().is_some());
    store.reload(false);
    assert!(store.pending_file_changes().is_none());
    let is_same = |one: &rustls::ServerConfig, other: &rustls::ServerConfig| {
        Arc::ptr_eq(&one.cert_resolver, &other.cert_resolver)
    };
    assert!(is_same(&store.listener(0, NONE).unwrap(), &first));
    let renewed = store.listener(1, NONE).unwrap();
    assert!(!is_same(&renewed, &second) && shakes(1, &of_own));
    std::fs::write(own.dir.join("tls.crt"), "broken").unwrap();
    store.reload(true);
    assert!(shakes(1, &own.client(1)), "its certificate stays in use");
    assert!(!is_same(&store.listener(0, NONE).unwrap(), &first), "all were read again");
    let error = store.status().last_reload_error.unwrap();
    assert!(error.message.contains("own/tls.crt"), "{error:?}");
}

#[test]
fn listeners_with_files_of_their_own_need_no_others_and_a_missing_one_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let own = Ca::new(dir.path(), "own");
    let files =
        || TlsFiles::new(None, None, "alone").unwrap().with_listener_files([(3, own.paths(true))]);
    let error = TlsStore::load(files()).unwrap_err().to_string();
    assert!(error.contains("own/crl"), "{error}");
    own.revoke(9, ALWAYS.1);
    let store = TlsStore::load(files()).unwrap();
    assert!(store.listener(3, REQUIRED).is_some() && store.listener(0, NONE).is_none());
}

#[test]
fn a_certificate_in_a_crl_is_refused_after_the_next_reload() {
    let dir = tempfile::tempdir().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    ca.revoke(1, ALWAYS.1);
    let files = TlsFiles::new(Some(&ca.paths(true)), None, "alone").unwrap();
    let store = TlsStore::load(files).unwrap();
    let config = || store.listener(0, REQUIRED).unwrap();
    let (one, two) = (ca.client(1), ca.client(2));
    assert!(!shake(config(), &one) && shake(config(), &two));
    ca.revoke(2, ALWAYS.1);
    store.reload(false);
    assert!(shake(config(), &one));
    assert!(!shake(config(), &two), "nobody resumes around the list");
    ca.revoke(9, ALWAYS.0 + DAY);
    store.reload(false);
    assert!(!shake(config(), &one), "the list is out of date");
    std::fs::write(ca.dir.join("crl"), "no list").unwrap();
    store.reload(false);
    let error = store.status().last_reload_error.unwrap();
    assert!(error.message.contains("revocation list"), "{error:?}");
    // A listener that requests no client certificate needs no CRL.
    assert!(shake(store.listener(0, NONE).unwrap(), &one));
}

#[test]
fn a_subject_is_written_as_openssl_writes_it() {
    let mut params = params(&[], ALWAYS);
    let name = &mut params.distinguished_name;
    *name = rcgen::DistinguishedName::new();
    name.push(DnType::CountryName, "DE");
    name.push(DnType::OrganizationName, "Smith, \"Sons\" + Co");
    name.push(DnType::OrganizationalUnitName, " a=b ");
    name.push(DnType::CommonName, "#Pümpe");
    let certificate = der(&Leaf::self_signed(&params).alone);
    // openssl x509 -noout -subject -nameopt RFC2253
    let expected = r#"CN=\#P\C3\BCmpe,OU=\ a=b\ ,O=Smith\, \"Sons\" \+ Co,C=DE"#;
    assert_eq!(subject_name(&certificate).as_deref(), Some(expected));
    assert_eq!(common_name(&certificate).as_deref(), Some("#Pümpe"));
    assert_eq!(subject_name(&CertificateDer::from(vec![1])), None);
}
