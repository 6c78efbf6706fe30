//! Which chains are accepted, made by the `openssl` program.

use rustls::pki_types::CertificateDer;
use test_kit::Openssl;

use crate::{Facts, Fault, Purpose, Trust, in_words, is_signed_by, pem};

/// `by ISSUER NAME [OPTIONS]` signs a certificate, and `root NAME [OPTIONS]` a root. Keys are on P-256,
/// unless `key NAME OPTIONS` has made another.
const WORDS: &str = r#"
key() { name=$1; shift; openssl genpkey -out $name.key -algorithm "$@"; }
any_key() { [ -e $1.key ] || key $1 ec -pkeyopt ec_paramgen_curve:P-256; }
root() {
  any_key $1; name=$1; shift
  openssl req -new -x509 -days 60 -key $name.key -out $name.crt -subj /CN=$name "$@"
}
by() {
  any_key $2; issuer=$1; name=$2; shift 2
  openssl req -new -key $name.key -subj /CN=$name |
    openssl x509 -req -CA $issuer.crt -CAkey $issuer.key -days 30 -out $name.crt "$@"
}
v3() { echo -extfile $(with subjectKeyIdentifier=hash "$@"); }
CA=basicConstraints=critical,CA:TRUE
POLICY=certificatePolicies=critical,1.2.3.4
PSS='-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen'
"#;

pub(crate) struct Files {
    pub(crate) openssl: Openssl,
}

impl Files {
    pub(crate) fn new(lines: &str) -> Option<Self> {
        Some(Self { openssl: Openssl::as_for_mosquitto(&format!("{WORDS}{lines}"))? })
    }

    /// Spaces separate the names.
    pub(crate) fn read(&self, names: &str) -> Vec<CertificateDer<'static>> {
        let paths = names.split(' ').map(|name| self.openssl.path(&format!("{name}.crt")));
        let read = |path: std::path::PathBuf| {
            pem::certificates(&path, &std::fs::read(&path).unwrap()).unwrap()
        };
        paths.flat_map(read).collect()
    }

    /// An hour after the files were made.
    fn now(&self) -> i64 {
        Facts::of(&self.read("ca")[0]).unwrap().not_before + 3_600
    }

    fn client(&self, trusted: &str, shown: &str) -> Result<(), Fault> {
        let (trust, shown) = (Trust::strict(&self.read(trusted)).unwrap(), self.read(shown));
        trust.verify(&shown[0], &shown[1..], Purpose::Client, self.now())
    }

    fn server(&self, trust: &Trust, shown: &str, host: &str) -> Result<(), Fault> {
        let shown = self.read(shown);
        trust.verify_host(&shown[0], &shown[1..], &host.try_into().unwrap(), self.now())
    }
}

#[test]
fn every_safe_signature_is_accepted_and_none_after_a_change() {
    let Some(files) = Files::new(
        "for bits in 256 384 521; do
          key p$bits ec -pkeyopt ec_paramgen_curve:P-$bits; root p$bits
          for hash in 256 384 512; do by p$bits p$bits-$hash -sha$hash $(v3); done
        done
        by p256 p256-old -sha512
        for salt in 0 20 digest max; do by ca ca-$salt $PSS:$salt $(v3); done
        by ca ca-384 -sha384 $PSS:max; by ca ca-512 -sha512 $PSS:max
        key three rsa -pkeyopt rsa_keygen_bits:2056 -pkeyopt rsa_keygen_pubexp:3; root three
        by three three-max $PSS:max",
    ) else {
        return;
    };
    let names = "p256-256 p256-384 p256-512 p384-256 p384-384 p384-512 p521-256 p521-384 p521-512 \
                 p256-old ca-0 ca-20 ca-digest ca-max ca-384 ca-512 three-max";
    for name in names.split(' ') {
        let (root, _) = name.split_once('-').unwrap();
        assert_eq!(files.client(root, name), Ok(()), "{name}");
        let mut changed = files.read(name)[0].to_vec();
        let at = changed.windows(name.len()).position(|part| part == name.as_bytes()).unwrap();
        changed[at] = b'x';
        assert!(!is_signed_by(&changed, &Facts::of(&files.read(root)[0]).unwrap().key), "{name}");
        let trust = Trust::strict(&files.read(root)).unwrap();
        let verdict = trust.verify(&changed.into(), &[], Purpose::Client, files.now());
        assert_eq!(verdict, Err(Fault::BadSignature), "{name}");
    }
}

#[test]
fn an_unsafe_signature_or_key_is_refused_by_its_name() {
    let Some(files) = Files::new(
        "by ca sha1 -sha1 $(v3); by ca md5 -md5; by ca pss1 -sha1 $PSS:20
        by ca mask $PSS:max -sigopt rsa_mgf1_md:sha1
        key short rsa -pkeyopt rsa_keygen_bits:1024; root short
        by short plain $(v3); by short pss $PSS:max",
    ) else {
        return;
    };
    let unusual = Fault::Algorithm("RSA-PSS with unusual parameters".into());
    for (root, name, fault) in [
        ("ca", "sha1", Fault::Algorithm("SHA-1".into())),
        ("ca", "md5", Fault::Algorithm("MD5".into())),
        ("ca", "pss1", unusual.clone()),
        ("ca", "mask", unusual),
        ("short", "plain", Fault::Key("RSA of 1024 bits".into())),
        ("short", "pss", Fault::Key("RSA of 1024 bits".into())),
    ] {
        assert_eq!(files.client(root, name), Err(fault), "{name}");
    }
}

#[test]
fn a_critical_policy_is_accepted_and_no_other_critical_extension() {
    let Some(files) = Files::new(
        "by ca device $(v3 $POLICY); by ca plant $(v3 $CA $POLICY); by plant below $(v3)
        by ca other $(v3 $POLICY 1.2.3.5=critical,ASN1:NULL)
        by ca demands $(v3 $CA $POLICY policyConstraints=critical,requireExplicitPolicy:0)
        by demands unmarked $(v3)",
    ) else {
        return;
    };
    assert_eq!(files.client("ca", "device"), Ok(()));
    assert_eq!(files.client("ca", "below plant"), Ok(()));
    for (shown, name) in [("other", "1.2.3.5"), ("unmarked demands", "policyConstraints")] {
        assert_eq!(files.client("ca", shown), Err(Fault::CriticalExtension(Some(name.into()))));
    }
}

/// Each fault stands in a chain that webpki reads, and in three kinds of chain that it doesn't.
#[test]
fn what_webpki_refuses_for_a_reason_is_refused_in_a_chain_that_it_cannot_read() {
    let Some(files) = Files::new(
        "by ca good $(v3 $CA); by ca no-ca $(v3 basicConstraints=CA:FALSE); by ca unmarked $(v3)
        by ca old-kind; by ca ended -days 0 $(v3 $CA)
        by ca servers $(v3 $CA extendedKeyUsage=serverAuth)
        by ca last $(v3 $CA,pathlen:0); by last deep $(v3 $CA)
        by ca limited $(v3 $CA 'nameConstraints=critical,permitted;DNS:a.example')
        root stranger; cp stranger.key good2.key; root good2 -subj /CN=good
        NAME=subjectAltName=DNS:b.example
        for ca in good no-ca unmarked old-kind ended servers deep limited good2 stranger; do
          by $ca $ca-plain $(v3 $NAME); by $ca $ca-policy $(v3 $NAME $POLICY); by $ca $ca-old
        done
        for kind in plain policy; do
          [ $kind = plain ] || NAME=$POLICY
          by good over-$kind -days 0 $(v3 $NAME); by good marked-$kind $(v3 $NAME $CA)
          by good flagged-$kind $(v3 $NAME $CA keyUsage=digitalSignature)
          by good server-$kind $(v3 $NAME extendedKeyUsage=serverAuth)
        done
        by good over-old -days 0",
    ) else {
        return;
    };
    for (kind, beside) in [("plain", ""), ("plain", " good-old"), ("policy", ""), ("old", "")] {
        let is_read = kind == "plain";
        let limits = if is_read { Fault::NameConstraints } else { Fault::UncheckedConstraints };
        let mut cases = vec![
            ("good", "good", Ok(())),
            ("no-ca", "no-ca", Err(Fault::IssuerNoAuthority)),
            ("unmarked", "unmarked", Err(Fault::IssuerNoAuthority)),
            ("old-kind", "old-kind", Err(Fault::IssuerNoAuthority)),
            ("ended", "ended", Err(Fault::Expired)),
            ("servers", "servers", Err(Fault::Purpose)),
            ("deep", "deep last", Err(Fault::PathLength)),
            ("limited", "limited", Err(limits)),
            ("good2", "good good2", Err(Fault::BadSignature)),
            ("stranger", "stranger", Err(Fault::UnknownIssuer)),
            ("over", "good", Err(Fault::Expired)),
        ];
        if kind != "old" {
            cases.push(("marked", "good", Err(Fault::Authority)));
            cases.push(("flagged", "good", Err(Fault::Authority)));
            cases.push(("server", "good", Err(Fault::Purpose)));
        }
        for (name, sent, expected) in cases {
            let shown = format!("{name}-{kind} {sent}{beside}");
            assert_eq!(files.client("ca", &shown), expected, "{shown}");
        }
    }
}

#[test]
fn a_ring_of_issuers_ends_the_search() {
    let Some(files) = Files::new("root a; by a b $(v3 $CA); by b a $(v3 $CA); by a device") else {
        return;
    };
    let shown = format!("device{}", " a b".repeat(50));
    assert_eq!(files.client("ca", &shown), Err(Fault::TooComplex));
}

#[test]
fn a_server_is_known_by_its_own_certificate_and_by_its_common_name_if_it_has_no_other() {
    let Some(files) = Files::new(
        "root db.example; cp db.example.crt namesake.crt; rm db.example.key; root db.example
        by ca two -subj /CN=Servers/CN=two.example
        by ca old.example; by ca 10.0.0.1; by ca new.example $(v3)
        by ca named.example $(v3 $POLICY 'subjectAltName=DNS:*.site.example,IP:::1')
        by ca wide $(v3 $POLICY 'subjectAltName=DNS:*.example')
        by ca marked.example $(v3 $CA); by ca device.example $(v3 extendedKeyUsage=clientAuth)
        by ca limited $(v3 $CA 'nameConstraints=critical,permitted;DNS:a.example')
        by limited b.example $(v3); by limited a.example $(v3 subjectAltName=DNS:a.example)",
    ) else {
        return;
    };
    let trust = Trust::of_servers(&files.read("ca db.example"));
    for (shown, host, says) in [
        ("db.example", "DB.example.", ""),
        ("db.example", "other.example", "not valid for name \"other.example\", but for db.example"),
        ("namesake", "db.example", "is not signed by the trusted CA"),
        ("two", "two.example", ""),
        ("old.example", "old.example", ""),
        ("new.example", "new.example", ""),
        ("10.0.0.1", "10.0.0.1", ""),
        ("10.0.0.1", "10.0.0.2", "not valid for name"),
        ("named.example", "a.site.example", ""),
        ("named.example", "::1", ""),
        ("named.example", "a.b.site.example", "but for *.site.example, ::1"),
        ("named.example", "named.example", "not valid for name"),
        ("wide", "any.example", "not valid for name"),
        ("marked.example", "marked.example", "CA:FALSE"),
        ("device.example", "device.example", "another purpose"),
        ("a.example limited", "a.example", ""),
        ("b.example limited", "b.example", "name constraints"),
    ] {
        let fault = files.server(&trust, shown, host).err().map(|fault| fault.to_string());
        let fault = fault.unwrap_or_default();
        assert!(fault.contains(says) && fault.is_empty() == says.is_empty(), "{shown}: {fault}");
    }
    let strict = Trust::strict(&files.read("ca db.example")).unwrap();
    assert_eq!(files.server(&strict, "new.example", "new.example"), Err(Fault::NoHost));
    assert_eq!(files.server(&strict, "db.example", "db.example"), Err(Fault::Authority));
    let own = &files.read("db.example")[0];
    let later = trust.verify(own, &[], Purpose::Server, files.now() + 61 * 86_400);
    assert_eq!(later, Err(Fault::Expired));
}

#[test]
fn a_ca_that_was_reissued_in_another_string_type_is_named_as_the_cause() {
    let Some(files) = Files::new(
        "root plant; by plant device $(v3)
        printf '[req]\\ndistinguished_name=d\\nstring_mask=nombstr\\n[d]\\n' > old.conf
        root plant -config old.conf -addext $CA",
    ) else {
        return;
    };
    assert_eq!(files.client("plant", "device"), Err(Fault::IssuerSpelling));
}

#[test]
fn errors_of_tls_are_told_in_words() {
    use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible, PeerMisbehaved};
    let Some(files) = Files::new("by ca old") else { return };
    let of_webpki = rustls::server::ParsedCertificate::try_from(&files.read("old")[0]).err();
    for (error, says) in [
        (of_webpki.unwrap(), "the certificate is of X.509 version 1"),
        (Fault::PathLength.into(), "the path length"),
        (CertificateError::UnknownIssuer.into(), "does not lead to a trusted CA"),
        (CertificateError::InvalidOcspResponse.into(), "is refused: invalid ocsp response"),
        (Error::AlertReceived(AlertDescription::UnknownCA), "\"unknown ca\": it refuses"),
        (PeerIncompatible::NoCipherSuitesInCommon.into(), ": no cipher suites in common"),
        (PeerMisbehaved::TooManyEmptyFragments.into(), ": too many empty fragments"),
    ] {
        let words = in_words(&std::io::Error::other(std::io::Error::other(error))).unwrap();
        assert!(words.contains(says), "{words}");
    }
    assert_eq!(in_words(&std::io::Error::other("no TLS")), None);
}
