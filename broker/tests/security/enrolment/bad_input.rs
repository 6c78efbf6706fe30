//! Valid and malformed enrolment requests.

use super::{Site, WITH_TOKEN};

fn post(site: &Site, options: &str) -> super::Answer {
    site.curl("simpleenroll", &format!("{WITH_TOKEN} {options}"))
}

#[test]
fn a_request_is_read_in_every_usual_form_and_for_every_usual_key() {
    let Some(site) = Site::new() else { return };
    site.dir.run(
        "request d d-1; sed 's/$/\\r/' d.b64 > crlf.b64; sed 's/$/\\r/' d.pem > crlf.pem; \
         tr -d '\\n' < d.b64 > line.b64; openssl req -in d.pem -text > text.pem",
    );
    for file in ["d.pem", "d.der", "crlf.b64", "crlf.pem", "line.b64", "text.pem"] {
        post(&site, &format!("--data-binary @{file}")).is(200, "");
    }
    post(&site, "-d @d.pem").is(200, "");
    post(&site, "-H 'Transfer-Encoding: chunked' --data-binary @d.b64").is(200, "");
    for key in ["rsa:2048", "ed25519", "ec -pkeyopt ec_paramgen_curve:P-384"] {
        site.dir.run(&format!("request d d-1 -newkey {key}"));
        site.enrol("d", WITH_TOKEN).is(200, "");
        site.log_in("d").unwrap().ping();
    }
}

#[test]
fn a_bad_request_is_refused_with_a_remedy() {
    let Some(site) = Site::new() else { return };
    site.dir.run(
        "request d d-1; request weak d-1 -newkey rsa:1024; request two d-1/CN=d-2; \
         request level 'a\\/b'; request wild 'd#'; request system '$SYS'; \
         openssl req -new -key d.key -subj /O=works -out nameless.pem; \
         openssl req -new -key d.key -subj /CN=d-1 -sha1 -out sha1.pem; \
         head -c 100 d.b64 > cut.b64; echo 'not base64!' > words; : > empty; \
         head -c 200000 /dev/zero > long; head -c 20000000 /dev/zero > huge",
    );
    let mut altered = std::fs::read(site.dir.path("d.der")).unwrap();
    let name = altered.windows(3).position(|part| part == b"d-1").unwrap();
    altered[name] = b'e';
    std::fs::write(site.dir.path("altered.der"), altered).unwrap();
    for (file, status, text) in [
        ("altered.der", 400, "cannot verify the request's signature"),
        ("weak.b64", 400, "RSA of 2048"),
        ("sha1.pem", 400, "SHA-256"),
        ("two.b64", 400, "exactly one common name"),
        ("nameless.pem", 400, "exactly one common name"),
        ("level.b64", 400, "without + # /"),
        ("wild.b64", 400, "without + # /"),
        ("system.b64", 400, "without $"),
        ("words", 400, "not base64"),
        ("cut.b64", 400, "the body is not"),
        ("empty", 400, "not a PKCS #10"),
        ("factory.crt", 400, "not a PKCS #10"),
        ("d.key", 400, "private key"),
        ("long", 413, "longer than 16384 bytes"),
    ] {
        post(&site, &format!("--data-binary @{file}")).is(status, text);
    }
    post(&site, "--expect100-timeout 60 --data-binary @huge").is(413, "longer than");
    site.curl("simpleenroll", "").is(405, "use POST");
    site.curl("serverkeygen", "-d x").is(404, "simpleenroll");
    site.enrol("d", "-H 'Authorization: Basic ???'").is(401, "unknown token");
    assert_eq!(site.requests("enrolled"), 0);
    site.enrol("d", WITH_TOKEN).is(200, "");
}
