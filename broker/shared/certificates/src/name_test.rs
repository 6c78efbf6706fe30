//! Tests for names in every string type, generated with `openssl`.

use x509_parser::prelude::{AttributeTypeAndValue, FromDer as _};

use crate::der::element;
use crate::name::{SHORT_NAMES, client_name, common_name, printable_subject, subject_name, text};
use crate::trust_test::Files;

#[test]
fn a_name_is_read_in_every_string_type_as_openssl_reads_it() {
    let Some(files) = Files::new(
        "for mask in 0x4 0x800 0x2000; do
          printf '[req]\\ndistinguished_name=d\\nstring_mask=MASK:%s\\n[d]\\n' $mask > $mask.conf
          root $mask -config $mask.conf -utf8 -subj /O=Süd/postalCode=1/unstructuredName=r/CN=pümpe_1
        done",
    ) else {
        return;
    };
    for (name, kind) in [("0x4", "T61STRING"), ("0x800", "BMPSTRING"), ("0x2000", "UTF8STRING")] {
        assert!(files.openssl.run(&format!("openssl asn1parse -in {name}.crt")).contains(kind));
        let certificate = &files.read(name)[0];
        assert_eq!(common_name(certificate).as_deref(), Some("pümpe_1"), "{kind}");
        assert_eq!(
            printable_subject(certificate),
            "O=Süd, postalCode=1, unstructuredName=r, CN=pümpe_1"
        );
        let line = format!("openssl x509 -in {name}.crt -noout -subject -nameopt RFC2253");
        let subject = format!("subject={}\n", subject_name(certificate).unwrap());
        assert_eq!(subject, files.openssl.run(&line), "{kind}");
    }
}

/// `openssl req` writes neither UniversalString nor broken values.
#[test]
fn a_value_is_read_as_text_only_if_it_decodes_completely() {
    let (bmp, universal, visible, octets) = (0x1E, 0x1C, 0x1A, 0x04);
    for (tag, value, expected) in [
        (universal, &[0, 0, 0, b'a', 0, 1, 0xF6, 0][..], Some("a\u{1f600}")),
        (0x13, b"pump_7@a&b", Some("pump_7@a&b")),
        (0x16, b"S\xFCd", Some("Süd")),
        (0x12, b"17", Some("17")),
        (visible, b"pump", Some("pump")),
        (universal, &[0, 0x11, 0, 0], None),
        (bmp, &[0, b'a', b'b'], None),
        (bmp, &[0xD8, 0], None),
        (octets, b"pump", None),
    ] {
        let der = element(0x30, &[element(6, &[85, 4, 3]), element(tag, value)].concat());
        let (_, attribute) = AttributeTypeAndValue::from_der(&der).unwrap();
        assert_eq!(text(&attribute).as_deref(), expected, "{tag}: {value:?}");
    }
}

#[test]
fn subjects_are_written_as_by_openssl_but_a_multi_valued_rdn_keeps_its_order() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let types = SHORT_NAMES.iter().flat_map(|(_, names)| names.split(' '));
    let types: Vec<_> = types.map(|entry| entry.split_once('=').unwrap().1).collect();
    let every_type = format!("/{}=DE", types.join("=DE/"));
    let files = Files { openssl: test_kit::Openssl::with_words("") };
    for (subject, client) in [
        (every_type.as_str(), Some("DE")),
        ("/DC=example/CN=Devices/CN=pump", Some("Devices")),
        ("/O=Works/CN=pump+serialNumber=123456789", Some("pump")),
        ("/CN=pump/vendor=FFF1", Some("pump")),
        (r#"/O=#a, <b>;"c"\+d\\ /OU= e=f"#, None),
    ] {
        for mask in ["utf8only", "nombstr", "MASK:0x800"] {
            let expected = files.openssl.run(&format!(
                "printf '%s\\n' oid_section=o '[o]' vendor=1.3.6.1.4.1.37244.2.1 '[req]' \
                   distinguished_name=d string_mask={mask} '[d]' > conf
                openssl req -x509 -config conf -nodes -newkey ed25519 -keyout key -out it.crt \
                  -multivalue-rdn -subj '{subject}'
                openssl x509 -in it.crt -noout -subject -nameopt RFC2253"
            ));
            let expected = expected
                .replace("serialNumber=123456789+CN=pump", "CN=pump+serialNumber=123456789");
            let certificate = &files.read("it")[0];
            assert_eq!(format!("subject={}\n", subject_name(certificate).unwrap()), expected);
            assert_eq!(client_name(certificate).as_deref(), client);
        }
    }
}
