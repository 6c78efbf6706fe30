//! Client certificate verification tests, with certificates from `openssl`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use broker_certificates::ChainError;
use broker_config::ClientCertificates;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};
use test_kit::Openssl;

use super::ClientTrust;
use crate::crl::Crl;
use crate::revocation_checks::RevocationChecker;

struct Files {
    openssl: Openssl,
}

impl Files {
    fn new(lines: &str) -> Option<Self> {
        Some(Self { openssl: Openssl::as_for_mosquitto(lines)? })
    }

    fn certificates(&self, names: &[&str]) -> Vec<CertificateDer<'static>> {
        let read = |name: &&str| {
            let path = self.openssl.path(&format!("{name}.crt"));
            CertificateDer::from_pem_file(path).unwrap()
        };
        names.iter().map(read).collect()
    }

    /// Verifies a client's chain, leaf first, after the given number of days.
    fn shown_after(
        &self,
        days: u64,
        trusted: &ClientTrust,
        names: &[&str],
    ) -> Result<(), CertificateError> {
        let shown = self.certificates(names);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let now = UnixTime::since_unix_epoch(now + Duration::from_secs(days * 86_400));
        let verifier = trusted.verifier(ClientCertificates::Required, &[]);
        match verifier.verify_client_cert(&shown[0], &shown[1..], now) {
            Ok(_) => Ok(()),
            Err(Error::InvalidCertificate(error)) => Err(error),
            Err(other) => panic!("{names:?}: {other}"),
        }
    }

    fn shown(&self, trusted: &ClientTrust, names: &[&str]) -> Result<(), CertificateError> {
        self.shown_after(0, trusted, names)
    }

    fn trusted(&self, names: &[&str], lists: &[&str]) -> ClientTrust {
        let paths: Vec<_> = lists.iter().map(|name| self.openssl.path(name)).collect();
        let lists =
            paths.iter().flat_map(|path| Crl::parse_all(&std::fs::read(path).unwrap()).unwrap());
        let file = paths.first().map(|path| path.as_path());
        let checker = RevocationChecker::new("tls".into(), &Default::default(), file, None);
        checker.set_trusted(&self.certificates(names), &lists.collect::<Vec<_>>());
        ClientTrust::of_clients(&self.certificates(names))
            .unwrap()
            .with_revocation_checker(&checker)
    }
}

#[test]
fn a_v1_certificate_from_a_trusted_ca_is_accepted_while_it_is_valid() {
    let Some(files) = Files::new(
        "issue old
        issue new -extfile $(with extendedKeyUsage=clientAuth)
        cp ca.crt mine.crt; cp ca.key mine.key
        openssl req -new -x509 -days 30 -nodes -newkey rsa:2048 -keyout ca.key -out ca.crt -subj '/CN=My CA'
        issue stranger
        openssl req -new -nodes -newkey rsa:2048 -keyout root1.key -out root1.csr -subj '/CN=Root 1'
        openssl x509 -req -in root1.csr -signkey root1.key -out root1.crt -days 9
        cp root1.crt ca.crt; cp root1.key ca.key
        issue below1
        issue below3 -extfile $(with extendedKeyUsage=clientAuth)",
    ) else {
        return;
    };
    let trusted = files.trusted(&["mine", "root1"], &[]);
    for name in ["old", "new", "below1", "below3"] {
        assert_eq!(files.shown(&trusted, &[name]), Ok(()), "{name}");
    }
    assert_eq!(files.shown_after(31, &trusted, &["old"]), Err(CertificateError::Expired));
    let lenient = files.trusted(&["mine", "root1"], &[]).ignoring_dates(true);
    for name in ["old", "new", "below1", "below3"] {
        assert_eq!(files.shown_after(31, &lenient, &[name]), Ok(()), "{name}");
    }
    assert!(files.shown_after(31, &lenient, &["stranger"]).is_err());
    // Its CA expired first.
    assert_eq!(files.shown_after(10, &trusted, &["below1"]), Err(CertificateError::Expired));
    let stranger = files.shown(&trusted, &["stranger"]);
    assert_eq!(stranger, Err(CertificateError::BadSignature), "of another authority of this name");
    let unknown = files.shown(&files.trusted(&["root1"], &[]), &["old"]);
    assert_eq!(unknown, Err(CertificateError::UnknownIssuer));
    let of_cluster = ClientTrust::strict(&files.certificates(&["mine"])).unwrap();
    assert_eq!(files.shown(&of_cluster, &["old"]), Ok(()));
    assert_eq!(files.shown(&of_cluster, &["new"]), Ok(()));
    let own = files.shown(&of_cluster, &["mine"]).unwrap_err();
    assert_eq!(ChainError::from(&own), ChainError::Authority);
}

#[test]
fn a_v1_certificate_can_issue_others_only_as_a_trusted_root() {
    let Some(files) = Files::new(
        "cp ca.crt root.crt
        issue device
        issue between -extfile $(with basicConstraints=critical,CA:TRUE keyUsage=keyCertSign,digitalSignature)
        issue limited -extfile $(with basicConstraints=critical,CA:TRUE 'nameConstraints=critical,permitted;DNS:a.example')
        issue leaf -extfile $(with basicConstraints=CA:FALSE)
        for ca in device between limited leaf; do
          cp $ca.crt ca.crt; cp $ca.key ca.key; issue by-$ca
          issue by-$ca-3 -extfile $(with extendedKeyUsage=clientAuth)
        done",
    ) else {
        return;
    };
    let trusted = files.trusted(&["root"], &[]);
    assert_eq!(files.shown(&trusted, &["between"]), Ok(()), "marked as an authority's");
    assert_eq!(files.shown(&trusted, &["by-between", "between"]), Ok(()));
    assert_eq!(files.shown(&trusted, &["by-between", "root", "between"]), Ok(()));
    for (name, fault) in [
        ("device", ChainError::IssuerNoAuthority),
        ("leaf", ChainError::IssuerNoAuthority),
        ("limited", ChainError::UncheckedConstraints),
    ] {
        let shown = files.shown(&trusted, &[&format!("by-{name}"), name]).unwrap_err();
        assert_eq!(ChainError::from(&shown), fault, "{name}");
    }
    // A certificate that webpki cannot parse cannot be checked against name constraints.
    let limited = files.shown(&files.trusted(&["limited"], &[]), &["by-limited"]).unwrap_err();
    assert_eq!(ChainError::from(&limited), ChainError::UncheckedConstraints);
    // Also where a device's own certificate is listed.
    let trusted = files.trusted(&["root", "device", "leaf"], &[]);
    for name in ["device", "leaf"] {
        for shown in [format!("by-{name}"), format!("by-{name}-3")] {
            assert!(files.shown(&trusted, &[&shown, name]).is_err(), "{shown}");
        }
        assert_eq!(files.shown(&trusted, &[name]), Ok(()));
    }
}

#[test]
fn a_self_signed_certificate_is_accepted_if_listed_and_cannot_issue_others() {
    let Some(files) = Files::new(
        "for name in plain marked other; do
          openssl req -new -x509 -days 30 -nodes -newkey rsa:2048 -keyout $name.key -out $name.crt -subj /CN=$name
        done
        openssl req -new -x509 -days 30 -key marked.key -out marked.crt -subj /CN=marked -addext basicConstraints=critical,CA:FALSE
        openssl req -new -x509 -days 30 -key other.key -out server.crt -subj /CN=server -addext extendedKeyUsage=serverAuth
        cp marked.crt ca.crt; cp marked.key ca.key
        issue forged; issue forged3 -extfile $(with extendedKeyUsage=clientAuth)",
    ) else {
        return;
    };
    let trusted = files.trusted(&["plain", "marked", "server"], &[]);
    assert_eq!(files.shown(&trusted, &["plain"]), Ok(()));
    assert_eq!(files.shown(&trusted, &["marked"]), Ok(()));
    assert_eq!(files.shown_after(31, &trusted, &["plain"]), Err(CertificateError::Expired));
    assert_eq!(files.shown(&trusted, &["server"]), Err(CertificateError::InvalidPurpose));
    assert!(files.shown(&trusted, &["other"]).is_err());
    for name in ["forged", "forged3"] {
        assert!(files.shown(&trusted, &[name, "marked"]).is_err(), "{name}");
    }
    let alone = files.trusted(&["marked"], &[]);
    assert_eq!(files.shown(&alone, &["marked"]), Ok(()), "with no authority beside it");
}

#[test]
fn v1_crls_revoke_certificates_of_both_versions() {
    let Some(files) = Files::new(
        "touch index; echo 01 > crlnumber
        printf '[ca]\\ndefault_ca=a\\n[a]\\ndatabase=index\\ndefault_md=sha256\\n' > ca.conf
        list() { openssl ca -config ca.conf -gencrl -keyfile ca.key -cert ca.crt -crldays 20 -out $*; }
        issue good; issue bad
        issue good3 -extfile $(with extendedKeyUsage=clientAuth)
        issue bad3 -extfile $(with extendedKeyUsage=clientAuth)
        list before -crl_lastupdate 20200101000000Z
        for name in bad bad3; do openssl ca -config ca.conf -keyfile ca.key -cert ca.crt -revoke $name.crt; done
        list after
        printf '[a]\\ncrlnumber=crlnumber\\ncrl_extensions=e\\n[e]\\nauthorityKeyIdentifier=keyid\\n' >> ca.conf
        list new
        cp ca.crt mine.crt
        openssl req -new -x509 -days 30 -nodes -newkey rsa:2048 -keyout ca.key -out ca.crt -subj '/CN=My CA'
        list stranger",
    ) else {
        return;
    };
    assert!(files.openssl.run("openssl crl -in after -noout -text").contains("Version 1 "));
    assert!(files.openssl.run("openssl crl -in new -noout -text").contains("Version 2 "));
    let revoked = Err(CertificateError::Revoked);
    for lists in [&["after"][..], &["new"], &["before", "after"], &["new", "before"]] {
        let trusted = files.trusted(&["mine"], lists);
        for (name, expected) in [
            ("good", Ok(())),
            ("good3", Ok(())),
            ("bad", revoked.clone()),
            ("bad3", revoked.clone()),
        ] {
            assert_eq!(files.shown(&trusted, &[name]), expected, "{name} by {lists:?}");
            if expected.is_ok() {
                let later = files.shown_after(21, &trusted, &[name]);
                assert!(later.is_err(), "{name} by {lists:?}, which are out of date");
            }
        }
    }
    let trusted = files.trusted(&["mine"], &["stranger"]);
    for name in ["good", "good3"] {
        let shown = files.shown(&trusted, &[name]);
        assert_eq!(shown, Err(CertificateError::UnknownRevocationStatus), "{name}");
    }
}
