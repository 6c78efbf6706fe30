//! Selection of the username from a certificate's names.

use broker_config::CertificateField::{
    AllCommonNames, CommonName, Dns, Email, LastCommonName, Uri,
};
use broker_config::{CertificateIdentity, CertificateUsername};
use broker_tls::{SearchFields, username};
use rustls::pki_types::CertificateDer;

/// A certificate whose subject is in the string type of `mask`.
fn certificate(subject: &str, mask: &str, names: &str) -> CertificateDer<'static> {
    test_kit::certificates::der(&test_kit::Openssl::with_words("").run(&format!(
        "printf '[req]\\ndistinguished_name=d\\nstring_mask=MASK:{mask}\\n[d]\\n' > conf
        openssl req -x509 -config conf -nodes -newkey ed25519 -keyout key -utf8 -subj {subject} \
          -addext 'subjectAltName={names}'"
    )))
}

#[test]
fn the_first_name_of_the_field_that_matches_the_pattern_is_the_user_name() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let names = "DNS:*.a.example,DNS:One.A.example,DNS:two.b.example,email:Ann+x@A.example,\
                 URI:spiffe://a/b,URI:urn:dev:7";
    let many = certificate("/CN=Devices/CN=pump-7", "0x800", names);
    let unprintable = certificate("'/CN=Devices/CN=a\tb'", "0x2000", "DNS:a");
    let workload = certificate("/", "0x2000", "URI:spiffe://a/ns/b");
    for (certificate, field, pattern, expected) in [
        (&many, CommonName, None, Some("Devices")),
        (&many, CommonName, Some("pump-*"), Some("7")),
        (&many, LastCommonName, None, Some("pump-7")),
        (&many, AllCommonNames, None, Some("Devices,pump-7")),
        (&unprintable, AllCommonNames, None, None),
        (&workload, AllCommonNames, None, None),
        (&many, Dns, None, Some("one.a.example")),
        (&many, Dns, Some("*.B.example"), Some("two")),
        (&many, Dns, Some("*.c.example"), None),
        (&many, Email, None, Some("Ann+x@a.example")),
        (&many, Email, Some("*@a.EXAMPLE"), Some("Ann+x")),
        (&many, Uri, None, Some("urn:dev:7")),
        (&workload, Uri, None, Some("spiffe://a/ns/b")),
        (&workload, Uri, Some("spiffe://a/ns/b*"), None),
        (&workload, CommonName, None, None),
    ] {
        let identity = CertificateIdentity { field, pattern: pattern.map(String::from) };
        let name = username(CertificateUsername::default(), Some(&identity), certificate);
        assert_eq!(name.as_deref(), expected, "{identity:?}");
    }
    assert_eq!(username(CertificateUsername::CommonName, None, &many).as_deref(), Some("Devices"));
    assert_eq!(username(CertificateUsername::Subject, None, &workload), None);
}

#[test]
fn a_search_finds_a_name_in_every_string_type() {
    for mask in ["0x4", "0x800", "0x2000"].into_iter().filter(|_| test_kit::has(&["openssl"])) {
        let certificate = certificate("/CN=pümpe_1", mask, "DNS:a");
        let input = SearchFields::of(&certificate).unwrap();
        assert!(
            input.contains("pümpe") && input.contains("e_1") && !input.contains("pumpe"),
            "{mask}"
        );
    }
}
