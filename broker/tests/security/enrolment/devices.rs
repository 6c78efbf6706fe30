//! Device enrolment, login and renewal, including rejections.

use broker_config::EnrolmentLimits;
use broker_revocation::{Reason, Revocation};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use test_kit::Openssl;

use super::{Directory, Site, TOKEN, WITH_TOKEN, showing};
use crate::mqtt::haproxy::{Haproxy, trusted};
use crate::support::client::DISCONNECT;
use crate::support::eventually;

#[test]
fn a_device_enrols_with_a_token_logs_in_and_renews() {
    let Some(site) = Site::new() else { return };
    let answer = site.curl("cacerts", "");
    assert!(answer.head.contains("Content-Type: application/pkcs7-mime"), "{answer:?}");
    site.store("fetched");
    assert!(site.dir.read("fetched.crt").contains(&site.dir.read("enrolment.crt")));
    site.curl("csrattrs", "").is(204, "");

    site.dir.run("request first d-1; request second d-1; request other d-2");
    let challenge = site.enrol("first", "");
    challenge.is(401, "send a token");
    assert!(challenge.head.contains("Basic realm="), "{challenge:?}");
    site.enrol("first", WITH_TOKEN).is(200, "");
    site.dir.run("openssl verify -purpose sslclient -CAfile fetched.crt first.crt");
    let line = site.broker.process.log("a device has enrolled");
    let serial = site.dir.run("openssl x509 -in first.crt -noout -serial").to_lowercase();
    assert_eq!(serial.trim(), format!("serial={}", line["serial"].as_str().unwrap()));
    assert!(line["name"] == "d-1" && line["by"] == "token" && line["token_line"] == 1, "{line}");
    let mut client = site.log_in("first").unwrap();
    assert!(client.publish_acknowledged("pumps/d-1", b"x") < 0x80);
    assert!(client.publish_acknowledged("pumps/d-2", b"x") >= 0x80);

    site.reenrol("second", WITH_TOKEN).is(403, "requires the certificate");
    site.reenrol("other", &showing("first")).is(403, "only its own name");
    site.reenrol("second", &showing("first")).is(200, "");
    site.reenrol("second", &format!("--tls-max 1.2 {}", showing("second"))).is(200, "");
    site.log_in("second").unwrap().ping();
    let counts = ["enrolled", "renewed", "refused"].map(|result| site.requests(result));
    assert_eq!(counts, [1, 2, 2]);
    assert!(site.broker.process.lines().iter().all(|line| !line.to_string().contains(TOKEN)));
}

#[test]
fn a_factory_certificate_gets_its_own_name_and_nothing_else() {
    let Some(site) = Site::new() else { return };
    site.dir.run(
        "request made d-1/CN=Pumps; sign made factory; ca stranger; request foreign d-1; \
         sign foreign stranger; request own d-1; request other d-2",
    );
    site.enrol("other", &showing("made")).is(403, "use the common name \"d-1\"");
    site.enrol("own", &showing("foreign")).is(403, "not from a trusted CA");
    site.reenrol("own", &showing("foreign")).is(403, "not from a trusted CA");
    site.reenrol("own", &showing("made")).is(403, "requires the certificate");
    site.enrol("own", &showing("made")).is(200, "");
    site.log_in("own").unwrap().ping();
}

#[test]
fn a_request_may_be_signed_with_sha_512_and_have_its_name_in_any_string_type() {
    let Some(site) = Site::new() else { return };
    site.dir.run(
        "printf '[req]\\ndistinguished_name=d\\nstring_mask=MASK:0x800\\n[d]\\n' > bmp.conf
        request first d-1 $EC -sha512 -config bmp.conf",
    );
    site.enrol("first", WITH_TOKEN).is(200, "");
    assert!(site.log_in("first").unwrap().publish_acknowledged("pumps/d-1", b"x") < 0x80);
}

#[test]
fn a_factory_crl_refuses_listed_certificates_and_is_not_replaced_by_one_of_a_wrong_signer() {
    let Some(dir) = Directory::new() else { return };
    let works = Openssl::works("issue d-1; issue d-2; revoke d-2; list a");
    dir.run(&format!("cp {}* .; request one d-1; request two d-2", works.path("d-").display()));
    let site = Site::with(dir, |raw| {
        let enrolment = raw.enrolment.as_mut().unwrap();
        enrolment.factory_ca_file = Some(works.path("ca.crt"));
        enrolment.factory_crl_file = Some(works.path("a.pem"));
    });
    std::fs::write(works.path("a.pem"), Openssl::works("list a").read("a.pem")).unwrap();
    eventually("the list is refused", || {
        let error = site.broker.status().certificates.last_reload_error;
        error
            .filter(|error| error.message.contains("a.pem") && error.message.contains("not signed"))
    });
    site.enrol("one", &showing("d-1")).is(200, "");
    site.enrol("two", &showing("d-2")).is(403, "or is revoked");

    works.run(
        "mkdir other; cp ca.conf number other; cd other; touch index
        openssl req -new -x509 $KEY -keyout ca.key -out ca.crt -subj /CN=Other; list b
        mv b.pem ../a.pem",
    );
    eventually("the missing list is reported", || {
        let checks = site.broker.status().certificates.revocation_checks;
        let mut failures = checks.into_iter().filter_map(|check| check.failure);
        failures.find(|failure| failure.contains("a.pem no longer contains a CRL of"))
    });
    site.enrol("one", &showing("d-1")).is(200, "");
    site.enrol("two", &showing("d-2")).is(403, "revoked");

    let stale = r#"revocation_check_stale{check="list",scope="enrolment"}"#;
    assert_eq!(site.broker.metric(stale), 0);
    works.run(
        "list b -crl_lastupdate $(at '-3 days') -crl_nextupdate $(at '-1 hour'); mv b.pem a.pem",
    );
    site.broker.process.log("a revocation check is out of date");
    assert_eq!(site.broker.metric(stale), 1);
}

#[test]
fn an_expired_certificate_cannot_renew_and_does_not_block_token_enrolment() {
    let Some(site) = Site::new() else { return };
    let key = rcgen::KeyPair::from_pem(&site.dir.read("enrolment.key")).unwrap();
    let issuer = rcgen::Issuer::from_ca_cert_pem(&site.dir.read("enrolment.crt"), key).unwrap();
    let (mut params, key) =
        (rcgen::CertificateParams::default(), rcgen::KeyPair::generate().unwrap());
    params.distinguished_name.push(rcgen::DnType::CommonName, "d-1");
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let certificate = params.signed_by(&key, &issuer).unwrap();
    std::fs::write(site.dir.path("old.crt"), certificate.pem()).unwrap();
    std::fs::write(site.dir.path("old.key"), key.serialize_pem()).unwrap();
    site.dir.run("request new d-1");
    site.reenrol("new", &showing("old")).is(403, "expired at");
    site.enrol("new", &format!("{WITH_TOKEN} {}", showing("old"))).is(200, "");
}

/// Revokes a certificate by its serial number and issuer. The request does not name its key.
fn revoke(site: &Site, file: &str) {
    let der = CertificateDer::from_pem_file(site.dir.path(file)).unwrap();
    site.broker.revoke(vec![Revocation::of_certificate(&der, Reason::KeyCompromise).unwrap()]);
}

#[test]
fn a_revoked_key_is_not_signed_again_and_its_other_certificate_renews_nothing() {
    let Some(site) = Site::new() else { return };
    site.dir.run("request d d-1; request next d-1");
    site.enrol("d", WITH_TOKEN).is(200, "");
    site.dir.run("cp d.crt first.crt");
    site.reenrol("d", &showing("d")).is(200, "");
    revoke(&site, "first.crt");
    site.enrol("d", WITH_TOKEN).is(403, "the key of this request is revoked");
    site.reenrol("next", &showing("d")).is(403, "has a revoked key");
    site.enrol("next", WITH_TOKEN).is(200, "");
    assert_eq!(site.broker.metric("revoked_certificates"), 1);
}

#[test]
fn a_revoked_certificate_gets_no_successor() {
    let Some(site) = Site::new() else { return };
    site.dir.run("request made d-1; sign made factory; request d d-1; request next d-1");
    site.enrol("d", &showing("made")).is(200, "");
    let client = site.log_in("d");
    revoke(&site, "d.crt");
    assert_eq!(client.unwrap().expect(DISCONNECT).body[0], 0x98);
    site.reenrol("next", &showing("d")).is(403, "certificate is revoked");
    site.enrol("next", &showing("d")).is(403, "certificate is revoked");
    site.enrol("next", &showing("made")).is(200, "");
    revoke(&site, "made.crt");
    site.enrol("next", &showing("made")).is(403, "certificate is revoked");
}

#[test]
fn only_the_key_and_the_name_are_taken_from_a_request() {
    let Some(site) = Site::new() else { return };
    site.dir.run(
        "request greedy d-1/O=admins $EC -addext basicConstraints=CA:TRUE \
         -addext subjectAltName=DNS:localhost -addext extendedKeyUsage=serverAuth",
    );
    site.enrol("greedy", &format!("-H 'Authorization: Bearer {TOKEN}'")).is(200, "");
    let text = site.dir.run("openssl x509 -in greedy.crt -noout -text");
    assert!(text.contains("CA:FALSE") && text.contains("Client Authentication"), "{text}");
    for unwanted in ["admins", "localhost", "Server Authentication"] {
        assert!(!text.contains(unwanted), "{text}");
    }
}

#[test]
fn an_enrolled_device_never_becomes_a_built_in_user() {
    let Some(site) = Site::new() else { return };
    site.dir.run("request namesake pump");
    site.enrol("namesake", WITH_TOKEN).is(200, "");
    assert_eq!(site.log_in("namesake").err(), Some(0x87));

    let dir = Directory::new().unwrap();
    let ca = dir.path("enrolment.crt");
    let site = Site::with(dir, |raw| raw.tls.as_mut().unwrap().client_ca = Some(ca.clone()));
    site.dir.run("request namesake pump");
    site.enrol("namesake", WITH_TOKEN).is(503, "Use a separate CA for enrolment");
}

#[test]
fn limits_answer_429_with_the_time_to_wait() {
    let Some(dir) = Directory::new() else { return };
    let site = Site::with(dir, |raw| {
        let enrolment = raw.enrolment.as_mut().unwrap();
        enrolment.names = vec!["d-*".into()];
        enrolment.limits = EnrolmentLimits {
            per_name_per_hour: 1,
            failures_per_address_per_minute: 1,
            ..EnrolmentLimits::default()
        };
    });
    site.dir.run("request one d-1; request made d-2; sign made factory; request odd valve");
    site.enrol("odd", WITH_TOKEN).is(403, "common name is not allowed");
    site.enrol("one", WITH_TOKEN).is(200, "");
    let again = site.enrol("one", WITH_TOKEN);
    again.is(429, "too many certificates");
    assert!(again.head.contains("Retry-After: 3"), "{again:?}");

    site.enrol("one", "-u :a-mistyped-token").is(401, "unknown token");
    let blocked = eventually("the address is limited", || {
        Some(site.enrol("one", "-u :a-mistyped-token")).filter(|answer| answer.status != 401)
    });
    blocked.is(429, "too many invalid tokens");
    assert!(blocked.head.contains("Retry-After: "), "{blocked:?}");
    site.enrol("made", &showing("made")).is(200, "");
    assert_eq!(site.requests("limited"), 2);
}

#[test]
fn strongswan_enrols_and_renews() {
    let (Some(_), Some(site)) = (test_kit::program("pki"), Site::new()) else { return };
    let (url, ask) = (
        format!("--url https://{} --cacert server.crt", site.address),
        "--cacert fetched.crt --outform pem",
    );
    site.dir.run(&format!(
        "request first d-1; request second d-1
         pki --estca {url} --caout fetched.crt --outform pem
         pki --est {url} {ask} --in first.der --userpass d:{TOKEN} > first.crt
         pki --est {url} {ask} --in second.der --cert first.crt --key first.key > second.crt"
    ));
    site.log_in("second").unwrap().ping();
}

#[test]
fn the_setting_decides_on_line_breaks_for_every_client() {
    for (line_breaks, options) in [(true, "-H User-Agent:"), (false, "")] {
        let Some(dir) = Directory::new() else { return };
        let site =
            Site::with(dir, |raw| raw.enrolment.as_mut().unwrap().line_breaks = Some(line_breaks));
        let answer = site.curl("cacerts", options);
        answer.is(200, "MII");
        assert_eq!(answer.body.contains('\n'), line_breaks);
    }
}

#[test]
fn behind_haproxy_wrong_tokens_lock_out_only_their_own_address() {
    let Some(dir) = test_kit::program("haproxy").and_then(|_| Directory::new()) else { return };
    let mut site = Site::with(dir, |raw| {
        let enrolment = raw.enrolment.as_mut().unwrap();
        (enrolment.proxy_protocol, enrolment.trusted_proxies) = (true, trusted());
        enrolment.limits.failures_per_address_per_minute = 1;
    });
    let proxy = Haproxy::start("tcp", &site.address);
    site.address = proxy.address.to_string();
    site.dir.run("request one d-1");
    let status = |host: u8| {
        site.enrol("one", &format!("--interface 127.0.0.{host} -u :a-mistyped-token")).status
    };
    eventually("the address is limited", || status(7) == 429);
    assert_eq!(status(8), 401);
}
