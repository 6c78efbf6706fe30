//! Enrolment files that are late, changed, corrupt or in different formats.

use super::{Directory, Site, TOKEN, WITH_TOKEN, showing};
use crate::support::eventually;
use crate::support::standalone::Standalone;

fn until_error(site: &Site, text: &str) {
    eventually(text, || {
        let error = site.broker.status().certificates.last_reload_error?;
        error.message.contains(text).then_some(())
    });
}

fn until_status(status: u16, mut ask: impl FnMut() -> super::Answer) {
    eventually(&format!("the status {status}"), || ask().status == status);
}

#[test]
fn tokens_change_without_a_restart_and_a_broken_file_changes_nothing() {
    let Some(dir) = Directory::new() else { return };
    let site = Site::with(dir, |raw| {
        raw.enrolment.as_mut().unwrap().limits.failures_per_address_per_minute = 100_000;
    });
    site.dir.run("request d d-1; echo hunter2 >> tokens");
    until_error(&site, "line 2: a token must have at least 16");
    assert_eq!(site.broker.metric("enrolment_reload_failed"), 1);
    site.enrol("d", WITH_TOKEN).is(200, "");

    site.dir.run(
        "digest=$(printf the-second-token | openssl dgst -sha256 -r | cut -c1-64 | tr a-f A-F)
         printf '\\357\\273\\277# pumps\\r\\nsha256:%s name=d-*\\r\\n' $digest > new; mv new tokens",
    );
    until_status(200, || site.enrol("d", "-u device:the-second-token"));
    site.enrol("d", WITH_TOKEN).is(401, "unknown token");
    assert_eq!(site.broker.metric("enrolment_reload_failed"), 0);
    assert!(site.broker.process.lines().iter().all(|line| !line.to_string().contains("hunter2")));
}

#[test]
fn a_ca_may_come_late_and_a_half_replaced_one_stays_in_use() {
    let Some(dir) = Directory::new() else { return };
    dir.run("mv enrolment.key late.key; cp enrolment.crt previous.crt; request d d-1");
    let previous = dir.path("previous.crt");
    let site = Site::with(dir, |raw| {
        raw.enrolment.as_mut().unwrap().previous_ca_file = Some(previous.clone());
    });
    let early = site.enrol("d", WITH_TOKEN);
    early.is(503, "missing or invalid");
    assert!(early.head.contains("Retry-After: 10"), "{early:?}");
    site.dir.run("mv late.key enrolment.key");
    until_status(200, || site.enrol("d", WITH_TOKEN));

    // The next CA has a PKCS #1 RSA key, and expires before a new certificate would.
    site.dir.run(
        "openssl genrsa -traditional -out next.key 2048
         openssl req -x509 -new -key next.key -subj /O=works/CN=next -days 1 -out next.crt
         cp next.key enrolment.key",
    );
    until_error(&site, "the key does not match the certificate");
    site.enrol("d", WITH_TOKEN).is(200, "");
    site.dir.run("openssl verify -CAfile previous.crt d.crt; cp next.crt enrolment.crt");
    eventually("the next CA", || site.broker.metric("enrolment_reload_failed") == 0);
    site.reenrol("d", &showing("d")).is(200, "");
    site.dir.run("openssl verify -CAfile next.crt d.crt");
    let end = |file| site.dir.run(&format!("openssl x509 -in {file}.crt -noout -enddate"));
    assert_eq!(end("d"), end("next"));
}

#[test]
fn a_certificate_from_the_parent_of_the_ca_cannot_renew() {
    let Some(dir) = Directory::new() else { return };
    dir.run(
        "ca company; request enrolment devices; echo basicConstraints=CA:TRUE > extensions
         openssl x509 -req -in enrolment.pem -CA company.crt -CAkey company.key -days 30 \
           -extfile extensions | cat - company.crt > enrolment.crt
         request d d-1; request laptop d-1; echo extendedKeyUsage=clientAuth > extensions
         openssl x509 -req -in laptop.pem -CA company.crt -CAkey company.key -days 30 \
           -extfile extensions -out laptop.crt",
    );
    let site = Site::with(dir, |_| {});
    site.reenrol("d", &showing("laptop")).is(403, "not from a trusted CA");
    site.enrol("d", WITH_TOKEN).is(200, "");
    site.reenrol("d", &showing("d")).is(200, "");
}

#[test]
fn a_standalone_broker_enrols_and_needs_valid_files_to_start() {
    let Some(dir) = Directory::new() else { return };
    dir.run(
        "openssl req -x509 -new -nodes $EC -keyout server.key -out server.crt -subj /CN=broker \
           -addext subjectAltName=IP:127.0.0.1
         request d d-1; sign d factory",
    );
    let broker = |ca: &str| {
        let path = |name: &str| dir.path(name);
        let mut broker = Standalone::new(&format!(
            "[tls]\nserver_certificate = {:?}\nserver_key = {:?}\n[enrolment]\n\
             listen = '127.0.0.1:0'\nca_certificate = {:?}\nca_key = {:?}\ntoken_file = {:?}",
            path("server.crt"),
            path("server.key"),
            path(&format!("{ca}.crt")),
            path(&format!("{ca}.key")),
            path("tokens"),
        ));
        broker.start();
        broker
    };
    broker("d").wait_for_end("d.crt is not a CA");
    broker("absent").wait_for_end("absent.crt");
    let broker = broker("enrolment");
    let line: serde_json::Value = serde_json::from_str(&broker.log("serving enrolment")).unwrap();
    let address = line["address"].as_str().unwrap().to_owned();
    until_status(200, || dir.curl(&address, "simpleenroll", &format!("-u :{TOKEN} -d @d.b64")));
}

#[test]
fn the_commands_of_the_manual_show_a_refusal_and_keep_the_key_of_the_device() {
    let Some(dir) = Directory::new() else { return };
    let site = Site::with(dir, |raw| {
        raw.enrolment.as_mut().unwrap().limits.per_name_per_hour = 1;
    });
    // Without -e, as in a terminal.
    let run = |operation: &str| {
        let page = include_str!("../../../../docs/guides/enrolment.md");
        let mut blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
        let block = blocks.find(|block| block.contains(operation)).unwrap();
        std::fs::write(site.dir.path("block"), block).unwrap();
        site.dir.run(&format!(
            "cp server.crt ca.crt
             no_proxy='*' TOKEN={TOKEN} EST=https://{}/.well-known/est sh block 2>&1 || echo FAILED",
            site.address
        ))
    };
    eventually("it enrols", || !run("/simpleenroll").contains("FAILED"));
    let pair = || ["device.key", "device.crt"].map(|name| site.dir.read(name));
    let before = pair();
    for operation in ["/simplereenroll", "/simpleenroll"] {
        let said = run(operation);
        assert!(said.contains("too many certificates") && said.contains("FAILED"), "{said}");
        assert_eq!(pair(), before);
    }
}

#[test]
fn a_non_ca_certificate_replaces_neither_the_factory_ca_nor_the_providers_ca() {
    let Some(site) = Site::new() else { return };
    site.dir.run(
        "request made d-1; sign made factory; request d d-1; cp made.crt new; mv new factory.crt",
    );
    until_error(&site, "factory.crt no longer contains a CA");
    site.enrol("d", &showing("made")).is(200, "");
    site.dir.run("cp made.crt new; mv new enrolment.crt");
    eventually("the source refuses it", || {
        let mut lines = site.broker.process.lines().into_iter();
        lines.find(|line| line.to_string().contains("enrolment.crt no longer contains a CA"))
    });
    site.log_in("d").unwrap().ping();
}
