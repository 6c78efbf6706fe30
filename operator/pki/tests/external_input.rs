//! Tests externally created CSRs and certificate chains. The CSRs come from `openssl`.

use std::process::Command;
use std::time::Duration;

use jiff::Timestamp;
use operator_pki::{
    Authority, AuthorityRequest, CertificateFacts, DeviceRequest, LeafRequest, SecretData,
    check_certificates, check_client_chain, check_enrolment_ca, check_pem, check_renewed_chain,
    check_revocation_lists, check_server_chain, ensure_authority, ensure_crls, ensure_leaf,
    ensure_leaf_for_csr, public_key_of,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

const LIFETIME: Duration = Duration::from_hours(90 * 24);
const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";

fn day(number: u64) -> Timestamp {
    Timestamp::from_second(1_800_000_000).unwrap() + Duration::from_hours(24 * number)
}

fn authority() -> Authority {
    let wanted = AuthorityRequest { cluster_name: "fleet".into() };
    ensure_authority(None, &wanted, day(0)).unwrap().into_value()
}

fn openssl(script: &str) -> Vec<u8> {
    let output = Command::new("bash").args(["-c", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn request(key: &str, more: &str) -> Vec<u8> {
    openssl(&format!(
        "openssl req -new -nodes -keyout /dev/null -newkey {key} -subj /CN=pump {more}"
    ))
}

fn sign(authority: &Authority, stored: Option<&SecretData>, csr: &[u8], on: u64) -> SecretData {
    let (wanted, request) = (LeafRequest::client("pump", LIFETIME), DeviceRequest::read(csr));
    ensure_leaf_for_csr(stored, authority, &wanted, &request.unwrap(), day(on)).unwrap().0
}

fn as_client(data: &SecretData, name: &str, trusted: &Authority, on: u64) -> Result<(), String> {
    let (chain, root) = (&data["tls.crt"], trusted.root_pem().as_bytes());
    check_client_chain(chain, name, &public_key_of(chain).unwrap(), root, day(on)).map(drop)
}

#[test]
fn requests_of_all_usual_keys_and_forms_are_certified() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let authority = authority();
    let text = String::from_utf8(request(P256, "")).unwrap();
    let forms = [
        request("rsa:2048", ""),
        request("ed25519", ""),
        // The signature hash does not determine the curve.
        request("ec -pkeyopt ec_paramgen_curve:P-384", "-sha256"),
        request(P256, "-sha512"),
        request("rsa:2048", "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max"),
        request(P256, "-outform DER"),
        request(P256, "-newhdr"),
        request(P256, "-text"),
        format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes(),
    ];
    for csr in forms {
        let data = sign(&authority, None, &csr, 1);
        assert_eq!(data.keys().collect::<Vec<_>>(), ["ca.crt", "tls.crt"]);
        let key = DeviceRequest::read(&csr).unwrap().public_key().to_vec();
        assert_eq!(public_key_of(&data["tls.crt"]), Some(key));
        assert_eq!(as_client(&data, "pump", &authority, 2), Ok(()));
    }
}

#[test]
fn a_csr_determines_only_the_key_of_the_certificate() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let wishes = "-subj /CN=admin/O=boss -addext basicConstraints=CA:TRUE \
                  -addext subjectAltName=DNS:fleet.example -addext 1.2.3.4=ASN1:NULL";
    let data = sign(&authority(), None, &request(P256, wishes), 1);
    let der = CertificateDer::from_pem_slice(&data["tls.crt"]).unwrap();
    let (_, leaf) = x509_parser::parse_x509_certificate(&der).unwrap();
    assert_eq!(leaf.subject().to_string(), "CN=pump");
    assert!(!leaf.is_ca() && leaf.subject_alternative_name().unwrap().is_none());
    let is_plain = |more| DeviceRequest::read(&request(P256, more)).unwrap().requests_only("pump");
    assert!(is_plain(""));
    for more in ["-subj /CN=admin", "-subj /CN=pump/O=boss", "-addext subjectAltName=DNS:a.example"]
    {
        assert!(!is_plain(more), "{more}");
    }
}

#[test]
fn a_certificate_is_renewed_from_its_csr_and_reissued_for_a_new_one() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let (authority, csr) = (authority(), request(P256, ""));
    let first = sign(&authority, None, &csr, 0);
    assert_eq!(sign(&authority, Some(&first), &csr, 54), first);
    let renewed = sign(&authority, Some(&first), &csr, 60);
    assert_eq!(CertificateFacts::from_pem(&renewed["tls.crt"]).unwrap().not_after, day(150));
    assert_eq!(public_key_of(&renewed["tls.crt"]), public_key_of(&first["tls.crt"]));
    let other = sign(&authority, Some(&first), &request(P256, ""), 1);
    assert_ne!(public_key_of(&other["tls.crt"]), public_key_of(&first["tls.crt"]));
    assert_ne!(sign(&self::authority(), Some(&first), &csr, 1)["tls.crt"], first["tls.crt"]);
}

#[test]
fn an_invalid_csr_is_rejected_with_advice() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let (pem, mut forged) = (request(P256, ""), request(P256, "-outform DER"));
    let name = forged.windows(4).position(|word| word == b"pump").unwrap();
    forged[name] = b'j';
    let key = DeviceRequest::new_key(operator_pki::Curve::P256).unwrap();
    for (content, says) in [
        (forged.clone(), "its signature does not match its key"),
        (forged[..150].to_vec(), "damaged"),
        (pem[..200].to_vec(), "truncated"),
        (Vec::new(), "no CERTIFICATE REQUEST"),
        (authority().root_pem().into(), "no CERTIFICATE REQUEST"),
        ([key.as_bytes(), &pem].concat(), "must stay on the device"),
        (request("rsa:1024", ""), "RSA with 2048"),
        (request("ec -pkeyopt ec_paramgen_curve:secp256k1", ""), "use ECDSA P-256"),
        (vec![b'a'; 1 << 20], "store only the signing request"),
    ] {
        let message = DeviceRequest::read(&content).unwrap_err();
        assert!(message.contains(says), "{says}: {message}");
    }
}

fn leaf(authority: &Authority, wanted: &LeafRequest) -> SecretData {
    ensure_leaf(None, authority, wanted, day(1)).unwrap().into_value().secret_data()
}

fn server(names: &[&str]) -> LeafRequest {
    LeafRequest::server("fleet", names.iter().map(|&name| name.into()).collect(), LIFETIME)
}

#[test]
fn a_server_chain_is_accepted_in_the_formats_that_tools_write() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let data = leaf(&authority(), &server(&["mqtt.example", "*.fleet.example"]));
    let names = ["MQTT.example", "a.fleet.example", "*.fleet.example"].map(String::from);
    let windows = |(name, pem): (&String, &Vec<u8>)| {
        let text = String::from_utf8_lossy(pem).replace('\n', "\r\n");
        (name.clone(), format!("\u{feff}{text}").into_bytes())
    };
    let checked = check_server_chain(&data.iter().map(windows).collect(), &names, day(2)).unwrap();
    assert!(checked.values().all(|pem| pem.starts_with(b"-----BEGIN")));
    // cert-manager's default: RSA in PKCS#1.
    let both = openssl(
        "key=$(openssl genrsa -traditional 2048); echo \"$key\"; openssl req -x509 -key <(echo \"$key\") \
         -subj /CN=a -addext subjectAltName=DNS:a.example",
    );
    let begins = CertificateFacts::from_pem(&both).unwrap().not_before;
    let data = ["tls.crt", "tls.key"].map(|name| (name.to_owned(), both.clone())).into();
    assert_eq!(check_server_chain(&data, &[], begins).err(), None);
}

#[test]
fn an_invalid_server_chain_is_rejected_with_the_entry_name_and_advice() {
    let authority = authority();
    let good = leaf(&authority, &server(&["mqtt.example"]));
    let with = |name: &str, content: &[u8]| {
        let mut data = good.clone();
        data.insert(name.into(), content.to_vec());
        data
    };
    let (chain, other) = (&good["tls.crt"], leaf(&authority, &server(&["*.other.example"])));
    let second = String::from_utf8_lossy(chain).rfind("-----BEGIN").unwrap();
    let for_clients =
        LeafRequest { names: vec!["mqtt.example".into()], ..LeafRequest::client("a", LIFETIME) };
    let an_hour_early = day(1) - Duration::from_hours(1);
    for (data, now, says) in [
        (with("tls.key", &other["tls.key"]), day(2), "tls.key does not belong to tls.crt"),
        (with("tls.key", b"\n"), day(2), "tls.key is missing or empty"),
        (with("tls.key", &good["tls.key"][..90]), day(2), "tls.key is truncated"),
        (with("tls.key", chain), day(2), "tls.key contains no unencrypted PEM private key"),
        (with("tls.crt", &chain[..second + 100]), day(2), "tls.crt is truncated"),
        (with("tls.crt", &chain[..second + 7]), day(2), "tls.crt is truncated"),
        (
            with("tls.crt", &[&chain[second..], &chain[..second]].concat()),
            day(2),
            "put that one first",
        ),
        (good.clone(), day(92), "the certificate in tls.crt expired at"),
        (good.clone(), an_hour_early, "check the clocks"),
        (leaf(&authority, &for_clients), day(2), "not for servers"),
        (leaf(&authority, &server(&["10.0.0.1"])), day(2), "has no DNS name"),
        (other.clone(), day(2), "is for *.other.example, not for mqtt.example"),
    ] {
        let message = check_server_chain(&data, &["mqtt.example".into()], now).unwrap_err();
        assert!(message.contains(says), "{says}: {message}");
    }
}

#[test]
fn an_issuers_certificate_is_rejected_if_brokers_would_reject_it() {
    let company = authority();
    let good = leaf(&company, &LeafRequest::client("pump", LIFETIME));
    let for_servers = leaf(&company, &LeafRequest::server("pump", Vec::new(), LIFETIME));
    let root = company.root_pem().as_bytes();
    for (outcome, says) in [
        (as_client(&good, "valve", &company, 2), "its common name is \"pump\""),
        (as_client(&good, "pump", &authority(), 2), "does not chain to a CA in caSecretRef"),
        (as_client(&good, "pump", &company, 0), "check the clocks"),
        (as_client(&good, "pump", &company, 92), "expired"),
        (as_client(&for_servers, "pump", &company, 2), "not for clients"),
        (check_client_chain(&good["tls.crt"], "pump", b"", root, day(2)).map(drop), "another key"),
    ] {
        let message = outcome.unwrap_err();
        assert!(message.contains(says), "{says}: {message}");
    }
}

#[test]
fn an_issuers_certificate_is_accepted_if_brokers_would_accept_it() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let both = openssl(&format!(
        "cd $(mktemp -d); trap 'rm -r $PWD' EXIT; set -e
        printf '[req]\\ndistinguished_name=d\\nstring_mask=MASK:0x800\\n[d]\\n' > bmp
        openssl req -x509 -nodes -newkey {P256} -keyout key -subj /CN=Root -out root
        openssl req -new -nodes -keyout /dev/null -newkey {P256} -subj /CN=pump -config bmp |
            openssl x509 -req -CA root -CAkey key -sha512 -extfile <(echo certificatePolicies=critical,1.2.3)
        cat root"
    ));
    let both = String::from_utf8(both).unwrap();
    let (own, root) = both.as_bytes().split_at(both.rfind("-----BEGIN").unwrap());
    let now = CertificateFacts::from_pem(own).unwrap().not_before;
    let checked = check_client_chain(own, "pump", &public_key_of(own).unwrap(), root, now);
    assert_eq!(checked.map(drop), Ok(()));
}

#[test]
fn a_renewal_may_not_lose_its_intermediate_while_the_last_chain_is_valid() {
    let (company, other) = (authority(), authority());
    let chain = |of: &Authority| {
        String::from_utf8(leaf(of, &server(&["mqtt.example"]))["tls.crt"].clone()).unwrap()
    };
    let (last, renewed) = (chain(&company), chain(&company));
    let alone = renewed[..renewed.rfind("-----BEGIN").unwrap()].to_owned();
    let check = |new: &str, last: &str, at| {
        check_renewed_chain(new.as_bytes(), b"", last.as_bytes(), day(at))
    };
    let namesake = other.chain_pem(operator_pki::Purpose::Server);
    for behind in ["", company.root_pem(), &namesake] {
        let bad = format!("{alone}{behind}");
        assert!(check(&bad, &last, 2).unwrap_err().contains("fullchain.pem"));
        assert_eq!((check(&bad, &last, 92), check(&bad, &bad, 2)), (Ok(()), Ok(())));
    }
    let joined = renewed.replace("-----BEGIN", "\u{feff}-----BEGIN");
    for good in [&renewed, &joined, &chain(&other), other.root_pem()] {
        assert_eq!(check(good, &last, 2), Ok(()));
    }
}

#[test]
fn a_renewal_may_come_from_a_root_that_signs_with_rsa_pss() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let last = leaf(&authority(), &server(&["mqtt.example"]))["tls.crt"].clone();
    let both = openssl(&format!(
        "cd $(mktemp -d); trap 'rm -r $PWD' EXIT; set -e
        openssl req -x509 -nodes -newkey rsa:2048 -keyout key -subj /CN=Root -out root
        openssl req -new -nodes -keyout /dev/null -newkey {P256} -subj /CN=mqtt.example |
            openssl x509 -req -CA root -CAkey key -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:20
        cat root"
    ));
    let both = String::from_utf8(both).unwrap();
    let (alone, root) = both.split_at(both.rfind("-----BEGIN").unwrap());
    let check = |new: &str, roots: &str| {
        check_renewed_chain(new.as_bytes(), roots.as_bytes(), &last, day(2))
    };
    assert_eq!((check(&both, ""), check(alone, root)), (Ok(()), Ok(())));
    assert!(check(alone, "").unwrap_err().contains("ca.crt"));
}

#[test]
fn truncated_certificates_and_crls_are_rejected() {
    type Check = fn(&[u8]) -> Result<(), &'static str>;
    let company = authority();
    let list = ensure_crls("", &company, |_| Vec::new(), LIFETIME, day(1)).unwrap().pem;
    let cases: [(&str, Check); 3] = [
        (company.root_pem(), |pem| check_certificates(pem, None)),
        (&list, check_revocation_lists),
        (company.root_pem(), check_pem),
    ];
    for (one, check) in cases {
        let two = one.repeat(2);
        for end in one.len() + 1..two.len() - 1 {
            assert!(check(&two.as_bytes()[..end]).is_err(), "{}", &two[..end]);
        }
        let windows = format!("\u{feff}{one}-----\n").replace('\n', "\r\n").repeat(2);
        assert_eq!((check(two.trim_end().as_bytes()), check(windows.as_bytes())), (Ok(()), Ok(())));
    }
    let der =
        rustls_pki_types::CertificateRevocationListDer::from_pem_slice(list.as_bytes()).unwrap();
    assert!(check_revocation_lists(&der).is_ok() && check_revocation_lists(&der[..99]).is_err());
}

#[test]
fn an_enrolment_ca_is_checked_for_its_key_its_dates_and_its_purpose() {
    let company = authority();
    let all = company.secret_data();
    let pair = |certificate: &str, key: &str| {
        let entries = [("tls.crt", certificate), ("tls.key", key)];
        SecretData::from(entries.map(|(to, from)| (to.to_owned(), all[from].clone())))
    };
    let good = pair("client.crt", "client.key");
    assert_eq!(check_enrolment_ca(&good, day(2)), Ok(()));
    for (data, now, says) in [
        (pair("client.crt", "admin.key"), day(2), "tls.key does not belong"),
        (pair("server.crt", "server.key"), day(2), "clientAuth"),
        (leaf(&company, &LeafRequest::client("a", LIFETIME)), day(2), "is not a CA"),
        (good.clone(), day(2_000), "the CA in tls.crt expired at"),
        (good.clone(), day(0) - Duration::from_hours(1), "is not valid before"),
    ] {
        let message = check_enrolment_ca(&data, now).unwrap_err();
        assert!(message.contains(says), "{says}: {message}");
    }
}
