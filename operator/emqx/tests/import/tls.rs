//! Server and client certificates.

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use crate::*;

/// A CA's certificate and key, as PEM.
fn authority() -> (String, String) {
    let (mut parameters, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    (parameters.self_signed(&key).unwrap().pem(), key.serialize_pem())
}

/// A root, its intermediate, an expired issue of that, and a server's certificate and key, as PEM.
fn chain(name: &str) -> [String; 5] {
    chain_until(name, 2100)
}

/// A [`chain`] whose root expires in that year.
fn chain_until(name: &str, year: i32) -> [String; 5] {
    let parameters = |name: &str, year| {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.not_after = rcgen::date_time_ymd(year, 1, 1);
        parameters
    };
    let [root_key, own_key, server_key] = [(); 3].map(|()| KeyPair::generate().unwrap());
    let root = parameters(name, year).self_signed(&root_key).unwrap().pem();
    let issuer = Issuer::new(parameters(name, 2100), root_key);
    let [current, expired] = [2100, 2020]
        .map(|year| parameters("intermediate", year).signed_by(&own_key, &issuer).unwrap().pem());
    let issuer = Issuer::new(parameters("intermediate", 2100), own_key);
    let server = CertificateParams::new(["mqtt.example.com".to_owned()]).unwrap();
    let server = server.signed_by(&server_key, &issuer).unwrap().pem();
    [root, current, expired, server, server_key.serialize_pem()]
}

#[test]
fn a_listener_never_accepts_a_certificate_that_it_rejected() {
    let ((a, key), (b, _)) = (authority(), authority());
    let listeners = [
        "cacertfile = a.crt",
        "cacertfile = b.crt",
        "cacertfile = missing.crt",
        "cacertfile = a.crt, depth = 0",
        "cacertfile = a.crt, verify_peer_ext_key_usage = codeSigning",
        "cacertfile = a.crt, enable_crl_check = true",
        "cacertfile = a.crt, versions = [tlsv1.3]",
    ];
    let conf = (9000..).zip(listeners).map(|(port, more)| {
        format!("listeners.ssl.p{port} {{bind = {port}, ssl_options {{verify = verify_peer, fail_if_no_peer_cert = true, {more}}}}}\n")
    });
    let conf = format!("authentication = {BUILT_IN}\n{}", String::from_iter(conf));
    for certificate in [None, Some(a.as_bytes())] {
        let options = Options { ca: Some((certificate, key.as_bytes())), ..Options::default() };
        let there =
            import_with(&[("emqx.conf", &conf), ("a.crt", &a), ("b.crt", &b)], options).unwrap();
        let ports = there.manifests.cluster.spec.listeners.iter().map(|it| it.port);
        assert_eq!(Vec::from_iter(ports.filter(|port| *port >= 9000)), [9000]);
        assert_eq!(spec(&there)["listeners"][0]["clientCertificates"], "required");
    }
}

#[test]
fn a_certificate_that_is_the_only_credential_brings_its_own_ca() {
    let conf = "mqtt.peer_cert_as_username = cn
        listeners.ssl.default.ssl_options {verify = verify_peer, cacertfile = a.crt}
        listeners.wss.default.ssl_options {verify = verify_peer, cacertfile = a.crt}";
    let (ca, _) = authority();
    let there = imported(&[("emqx.conf", conf), ("a.crt", &ca)]);
    let spec = spec(&there);
    assert_fields(
        &spec,
        &json!({"/listeners/0/authentication": ["x509"], "/authentication/0/listeners": ["ssl", "wss"]}),
    );
    let secret = spec["authentication"][0]["certificates"]["caSecretRef"]["name"].as_str().unwrap();
    assert_eq!(there.manifests.secrets[secret]["ca.crt"], ca.as_bytes());
    let identity = &spec["authentication"][0]["certificates"]["identity"];
    assert_eq!(identity, &json!({"field": "AllCommonNames"}));
}

#[test]
fn an_intermediate_is_trusted_only_with_its_root() {
    let ([root, own, ..], [_, foreign, ..]) = (chain("devices"), chain("public"));
    let conf = "mqtt.peer_cert_as_username = cn
        listeners.ssl.default.ssl_options {verify = verify_peer, cacertfile = a.crt}";
    let there = imported(&[("emqx.conf", conf), ("a.crt", &format!("{own}{foreign}{root}"))]);
    let bundle = there.manifests.secrets.values().find_map(|it| it.get("ca.crt")).unwrap();
    assert_eq!(String::from_utf8_lossy(bundle), own + &root);
}

#[test]
fn a_server_certificate_gets_its_current_intermediate_from_the_ca_file() {
    let ([root, own, expired, server, key], [_, foreign, ..]) = (chain("public"), chain("devices"));
    let conf = "listeners.ssl.default.ssl_options {certfile = a.crt, keyfile = a.key, cacertfile = ca.crt}";
    let whole = format!("{server}{own}");
    for (certificate, bundle, expected) in [
        (server.as_str(), format!("{root}{foreign}{expired}{own}"), &whole),
        (server.trim_end(), own.clone(), &whole),
        (&whole, format!("{own}{root}"), &whole),
        (&server, foreign.clone(), &server),
    ] {
        let files =
            [("emqx.conf", conf), ("a.crt", certificate), ("a.key", &key), ("ca.crt", &bundle)];
        let there = imported(&files);
        let chain = there.manifests.secrets.values().find_map(|it| it.get("tls.crt")).unwrap();
        assert_eq!(&String::from_utf8_lossy(chain), expected);
    }
}

#[test]
fn the_demo_ca_never_replaces_a_missing_one_and_other_guesses_are_reported() {
    let (ca, _) = authority();
    for (path, name, is_used, is_guess) in [
        ("etc/certs/cacert.pem", "etc/certs/cacert.pem", true, false),
        ("${EMQX_ETC_DIR}/certs/cacert.pem", "certs/cacert.pem", true, false),
        ("/etc/emqx/certs/cacert.pem", "etc/certs/cacert.pem", true, true),
        ("/etc/ssl/fleet/cacert.pem", "cacert.pem", true, true),
        ("/etc/ssl/fleet/cacert.pem", "etc/certs/cacert.pem", false, false),
        ("/etc/ssl/certs/cacert.pem", "etc/certs/cacert.pem", false, false),
    ] {
        let conf = format!(
            "mqtt.peer_cert_as_username = cn
            listeners.ssl.default.ssl_options {{verify = verify_peer, cacertfile = {path:?}}}"
        );
        let there = imported(&[("emqx.conf", &conf), (name, &ca)]);
        let mut secrets = there.manifests.secrets.values().flat_map(|it| it.values());
        assert_eq!(secrets.any(|it| it == ca.as_bytes()), is_used, "{name} for {path}");
        let report = there.report.bullets(Difference::Different, usize::MAX);
        assert_eq!(report.contains(&format!("{name} for {path}")), is_guess, "{report}");
    }
}

#[test]
fn a_server_certificate_is_imported_only_if_it_is_current_and_its_key_is_usable() {
    let conf = "listeners.ssl.default.ssl_options {certfile = a.crt, keyfile = a.key}";
    for (year, label, is_own_key, is_imported) in [
        (2100, "PRIVATE", true, true),
        (2020, "PRIVATE", true, false),
        (2100, "ENCRYPTED PRIVATE", true, false),
        (2100, "PRIVATE", false, false),
    ] {
        let mut parameters = CertificateParams::new(["mqtt.example.com".to_owned()]).unwrap();
        parameters.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = parameters.self_signed(&key).unwrap().pem();
        let key = if is_own_key { key } else { KeyPair::generate().unwrap() };
        let key = key.serialize_pem().replace("PRIVATE", label);
        let there = imported(&[("emqx.conf", conf), ("a.crt", &certificate), ("a.key", &key)]);
        let tls = &spec(&there)["tls"];
        assert_eq!(tls["subjectAltNames"], json!(["mqtt.example.com"]));
        assert!(!public_text(&there).contains(key.lines().nth(1).unwrap()));
        let secret = tls["serverCertificates"][0]["secretRef"]["name"].as_str();
        assert_eq!(secret.is_some(), is_imported, "{year} {label}");
        if let Some(name) = secret {
            let data = &there.manifests.secrets[name];
            assert_eq!(
                [&data["tls.crt"], &data["tls.key"]],
                [certificate.as_bytes(), key.as_bytes()]
            );
        } else {
            assert_says(&there, Difference::Unsupported, &["ssl_options.certfile"]);
        }
    }
}

#[test]
fn an_expired_ca_is_omitted_with_the_intermediates_below_it() {
    let ([root, own, expired, ..], [old_root, below, ..]) =
        (chain("new"), chain_until("old", 2020));
    for (is_partial, expected) in [(false, root.clone()), (true, format!("{root}{below}"))] {
        let conf = format!(
            "mqtt.peer_cert_as_username = cn
            listeners.ssl.default.ssl_options {{verify = verify_peer, cacertfile = a.crt, partial_chain = {is_partial}}}"
        );
        let bundle = format!("{own}{expired}{root}{old_root}{below}");
        let there = imported(&[("emqx.conf", &conf), ("a.crt", &bundle)]);
        let bundle = there.manifests.secrets.values().find_map(|it| it.get("ca.crt")).unwrap();
        assert_eq!(String::from_utf8_lossy(bundle), format!("{own}{expected}"));
        assert_says(&there, Difference::Different, &["after it has expired"]);
    }
}

#[test]
fn a_server_certificate_at_the_default_path_is_imported() {
    let [_, own, _, server, key] = chain("public");
    let files = [("cert", &server), ("key", &key), ("cacert", &own)]
        .map(|(name, text)| (format!("etc/certs/{name}.pem"), text.as_str()));
    let files = files.iter().map(|(name, text)| (name.as_str(), *text));
    let there = imported(&Vec::from_iter(files.chain([("etc/emqx.conf", "node.name = a")])));
    let chains = there.manifests.secrets.values().filter_map(|it| it.get("tls.crt"));
    assert_eq!(Vec::from_iter(chains), [format!("{server}{own}").as_bytes()]);
}

#[test]
fn listeners_share_the_longest_chain_and_a_second_certificate_for_a_name_is_reported() {
    let ([_, own, _, server, key], [.., other, other_key]) = (chain("public"), chain("private"));
    let conf = "listeners.ssl.default.ssl_options {certfile = a.crt, keyfile = a.key}
        listeners.wss.default.ssl_options {certfile = a.crt, keyfile = a.key, cacertfile = ca.crt}
        listeners.wss.other {bind = 9000, ssl_options {certfile = b.crt, keyfile = b.key}}";
    let files = [("a.crt", &*server), ("a.key", &key), ("b.crt", &other), ("b.key", &other_key)];
    let there = imported(&[&files[..], &[("emqx.conf", conf), ("ca.crt", &own)]].concat());
    let entries = &spec(&there)["tls"]["serverCertificates"];
    let chains = entries.as_array().unwrap().iter().map(|it| it["secretRef"]["name"].as_str());
    let chains = chains.map(|name| &there.manifests.secrets[name.unwrap()]["tls.crt"]);
    let first = format!("{server}{own}");
    assert_eq!(Vec::from_iter(chains), [&first, &other, &first].map(String::as_bytes));
    assert_eq!(entries[2]["serverNames"], json!([""]));
    assert_says(&there, Difference::Different, &["share a name", "wss.other.ssl_options.certfile"]);
}

#[test]
fn a_server_certificate_without_a_dns_name_is_sent_without_sni_and_for_its_common_name() {
    let conf = "listeners.ssl.default.ssl_options {certfile = a.crt, keyfile = a.key}";
    for (address, expected) in [(Some("192.0.2.1"), json!([""])), (None, json!(["a.example", ""]))]
    {
        let mut parameters =
            CertificateParams::new(Vec::from_iter(address.map(Into::into))).unwrap();
        parameters.distinguished_name.push(DnType::CommonName, "a.example");
        let key = KeyPair::generate().unwrap();
        let (certificate, key) = (parameters.self_signed(&key).unwrap().pem(), key.serialize_pem());
        let there = imported(&[("emqx.conf", conf), ("a.crt", &certificate), ("a.key", &key)]);
        let entries = spec(&there)["tls"]["serverCertificates"].take();
        assert_eq!((&entries[0]["serverNames"], &entries[1]), (&expected, &Value::Null));
    }
}
