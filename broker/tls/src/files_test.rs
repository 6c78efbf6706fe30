//! Tests of real-world TLS file formats and the errors for unusable files.

use std::path::PathBuf;

use broker_config::{ClientCertificates, TlsPaths};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use test_kit::Openssl;

use super::{TlsError, TlsFiles, TlsStore};

struct Files {
    openssl: Openssl,
}

impl Files {
    fn new(lines: &str) -> Option<Self> {
        Some(Self { openssl: Openssl::as_for_mosquitto(lines)? })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.openssl.path(name)
    }

    fn paths(&self, certificate: &str, key: &str) -> TlsPaths {
        test_servers::tls_paths(self.path(certificate), self.path(key))
    }

    fn error(&self, certificate: &str, key: &str) -> String {
        load(self.paths(certificate, key)).unwrap_err().to_string()
    }
}

fn load(paths: TlsPaths) -> Result<TlsStore, TlsError> {
    TlsStore::load(TlsFiles::new(Some(&paths), None, "alone").unwrap())
}

#[test]
fn files_that_mosquitto_accepts_are_accepted() {
    let Some(files) = Files::new(
        "issue server
        sed 's/$/\\r/' server.crt > windows.crt; sed 's/$/\\r/' server.key > windows.key
        printf '\\357\\273\\277' | cat - server.crt > mark.crt; printf '\\357\\273\\277' | cat - server.key > mark.key
        openssl x509 -in server.crt -trustout -setalias mine -addtrust serverAuth -out trusted.crt
        sed 's/ CERTIFICATE/ X509 CERTIFICATE/' server.crt > x509.crt
        (openssl x509 -in server.crt -text; cat server.key) > both.pem
        openssl ecparam -name prime256v1 -genkey -out ec.key
        grep -q 'BEGIN EC PARAMETERS' ec.key
        issue ec; openssl genpkey -algorithm ed25519 -out ed.key; issue ed
        openssl rsa -in server.key -traditional -out old.key",
    ) else {
        return;
    };
    for (certificate, key) in [
        ("server.crt", "server.key"),
        ("windows.crt", "windows.key"),
        ("mark.crt", "mark.key"),
        ("trusted.crt", "old.key"),
        ("x509.crt", "server.key"),
        ("both.pem", "both.pem"),
        ("ec.crt", "ec.key"),
        ("ed.crt", "ed.key"),
    ] {
        load(files.paths(certificate, key)).unwrap_or_else(|e| panic!("{certificate}, {key}: {e}"));
    }
    let text = std::fs::read_to_string(files.path("server.crt")).unwrap();
    for (name, mark, write) in [
        ("little.crt", [0xFF, 0xFE], u16::to_le_bytes as fn(u16) -> [u8; 2]),
        ("big.crt", [0xFE, 0xFF], u16::to_be_bytes),
    ] {
        let wide = text.encode_utf16().flat_map(write);
        std::fs::write(files.path(name), mark.into_iter().chain(wide).collect::<Vec<_>>()).unwrap();
        load(files.paths(name, "server.key")).unwrap_or_else(|error| panic!("{name}: {error}"));
    }
}

#[test]
fn an_unusable_file_is_reported_with_a_remedy() {
    let Some(files) = Files::new(
        "issue server; issue other
        openssl pkey -in server.key -aes256 -passout pass:x -out new-secret.key
        openssl rsa -in server.key -aes256 -traditional -passout pass:x -out old-secret.key
        openssl x509 -in server.crt -outform der -out der.crt
        openssl pkey -in server.key -outform der -out der.key
        openssl pkcs12 -export -in server.crt -inkey server.key -passout pass:x -out server.p12
        openssl crl2pkcs7 -nocrl -certfile server.crt -out server.p7b
        cat ca.crt server.crt > order.crt
        openssl genrsa -out short.key 1024; issue short
        openssl ecparam -name secp521r1 -genkey -noout -out p521.key; issue p521
        openssl dsaparam -genkey -noout -out dsa.key 2048; issue dsa
        openssl dsa -in dsa.key -out old-dsa.key -traditional 2>/dev/null || cp dsa.key old-dsa.key
        : > empty.crt; echo hello > text.crt",
    ) else {
        return;
    };
    for (certificate, key, expected) in [
        (
            "server.crt",
            "new-secret.key",
            &["encrypted", "openssl pkey -in ", "new-secret.plain.key"][..],
        ),
        ("server.crt", "old-secret.key", &["encrypted", "openssl pkey -in "]),
        (
            "server.crt",
            "other.key",
            &["server.crt", "other.key", "the key does not match the certificate"],
        ),
        ("order.crt", "server.key", &["certificate 2 in the file: put that certificate first"]),
        ("server.key", "server.crt", &["server.key", "swapped"]),
        ("server.crt", "ca.crt", &["ca.crt", "swapped"]),
        ("der.crt", "server.key", &["DER", "openssl x509 -inform der -in ", "der.pem.crt"]),
        ("server.crt", "der.key", &["DER", "openssl pkey -inform der -in "]),
        ("server.p12", "server.key", &["openssl pkcs12"]),
        ("server.p7b", "server.key", &["openssl pkcs7 -print_certs -in "]),
        ("server.csr", "server.key", &["have a CA sign it"]),
        ("empty.crt", "server.key", &["empty.crt", "it is empty"]),
        ("text.crt", "server.key", &["-----BEGIN"]),
        ("short.crt", "short.key", &["RSA of 1024 bits", "2048"]),
        ("p521.crt", "p521.key", &["P-521", "P-256 or P-384"]),
        ("dsa.crt", "dsa.key", &["DSA", "P-256 or P-384"]),
    ] {
        let error = files.error(certificate, key);
        for part in expected {
            assert!(error.contains(part), "{certificate}, {key}: {part:?} is not in: {error}");
        }
    }
    // The command suggested in the error works.
    let error = files.error("server.crt", "new-secret.key");
    let command = error.split('`').nth(1).unwrap();
    files.openssl.run(&format!("{command} -passin pass:x"));
    load(files.paths("server.crt", "new-secret.plain.key")).unwrap();
}

#[test]
fn a_chain_is_completed_from_files_and_dirs_without_the_root() {
    let Some(files) = Files::new(
        "cp ca.crt root.crt
        issue one -extfile $(with basicConstraints=critical,CA:TRUE)
        cp one.crt ca.crt; cp one.key ca.key; issue two -extfile $(with basicConstraints=critical,CA:TRUE)
        # Another of the same name, which has issued nothing.
        openssl req -new -x509 -days 90 -nodes -newkey rsa:2048 -keyout x.key -out twin.crt -subj /CN=two
        cp two.crt ca.crt; cp two.key ca.key; issue server
        cat server.crt two.crt > half.crt
        cat root.crt one.crt twin.crt two.crt > all.crt
        mkdir folder; cp root.crt folder/root; cp one.crt folder/1.pem; cp one.crt folder/abcd.0
        cp two.crt folder/zwei.txt; echo hello > folder/README; cp two.key folder; mkdir folder/more
        printf -- '-----BEGIN CERTIFICATE-----\\nMIIB\\n-----END CERTIFICATE-----\\n' > folder/broken",
    ) else {
        return;
    };
    let read = |name: &str| CertificateDer::from_pem_file(files.path(name)).unwrap();
    let whole = [read("server.crt"), read("two.crt"), read("one.crt")];
    let shown = |certificate: &str, issuers: &[&str]| {
        let issuers = issuers.iter().map(|name| files.path(name)).collect();
        let paths = TlsPaths { server_issuers: issuers, ..files.paths(certificate, "server.key") };
        let reading = super::server_certs::Loader::new(&paths, jiff::Timestamp::now().as_second());
        let pair = reading.load_pair(&paths.server_certificate, &paths.server_key, None).unwrap();
        pair.certified.cert.clone()
    };
    for issuers in [&["all.crt"][..], &["folder"], &["one.crt", "two.crt"]] {
        for certificate in ["server.crt", "half.crt"] {
            assert_eq!(shown(certificate, issuers), whole, "{certificate} by {issuers:?}");
        }
    }
    assert_eq!(shown("server.crt", &["root.crt"]), whole[..1]);
    assert_eq!(shown("server.crt", &["missing.crt", "two.crt"]), whole[..2]);
    // Use the same directory for client CAs.
    let paths = TlsPaths {
        client_ca: Some(files.path("root.crt")),
        client_ca_folder: Some(files.path("folder")),
        ..files.paths("server.crt", "server.key")
    };
    let store = load(paths.clone()).unwrap();
    assert!(store.listener(0, ClientCertificates::Required).is_some());
    assert!(store.pending_file_changes().is_none());
    std::fs::rename(files.path("folder/root"), files.path("folder/root.pem")).unwrap();
    assert!(store.pending_file_changes().is_some(), "a folder's files are watched");
    files.openssl.run("rm -r folder/*");
    let error = load(paths).unwrap_err().to_string();
    assert!(error.contains("the directory contains no PEM file"), "{error}");
}
