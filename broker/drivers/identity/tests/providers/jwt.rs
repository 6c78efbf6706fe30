//! JWT tests, with a real OpenID Connect provider and locally signed tokens.

use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use broker_config::{JwtSource, RawProvider, Secret};
use rcgen::{CertificateParams, KeyPair, PKCS_ED25519, SigningKey as _};
use serde_json::{Value, json};
use test_servers::{Oidc, Web, hs256};

use crate::support::*;

fn key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ED25519).unwrap()
}

fn jwk(key: &KeyPair) -> Value {
    json!({"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key.public_key_raw())})
}

fn claims() -> Value {
    json!({"iss": "us", "aud": "mqtt", "sub": "ada", "exp": 4_000_000_000_u64})
}

fn sign(key: &KeyPair, header: &Value) -> String {
    let message = [header, &claims()].map(|part| BASE64.encode(part.to_string())).join(".");
    format!("{message}.{}", BASE64.encode(key.sign(message.as_bytes()).unwrap()))
}

fn signed(key: &KeyPair) -> String {
    sign(key, &json!({"alg": "EdDSA"}))
}

fn ours() -> JwtSource {
    JwtSource { issuer: Some("us".into()), audience: Some("mqtt".into()), ..JwtSource::default() }
}

#[tokio::test]
async fn a_provider_is_discovered_and_only_its_own_tokens_are_accepted() {
    let Some(oidc) = Oidc::start() else { return };
    let driver = driver!(jwt, oidc.source());
    let root = oidc.token("root", &[], 600);
    let root = root.split('.').nth(1).unwrap();
    for algorithm in
        ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"]
    {
        let token = oidc.token_with(algorithm, &json!({"sub": "ada", "groups": ["a,b"]}), 600);
        assert_eq!(login(&driver, "root", &token).await, "ada [a,b]", "{algorithm}");
        let altered = token.replace(token.split('.').nth(1).unwrap(), root);
        assert_eq!(login(&driver, "", &altered).await, "TokenInvalid", "{algorithm}");
    }
    let unsigned = format!("{}.{root}.", BASE64.encode(r#"{"alg":"none"}"#));
    assert_eq!(login(&driver, "", &unsigned).await, "TokenInvalid");
    let foreign = oidc.token_with("RS256", &json!({"iss": "them"}), 600);
    assert_eq!(login(&driver, "", &foreign).await, "NotMine");
    let token = oidc.token("ada", &[], 600);
    let end = identity(&driver, "", Some(&format!("Bearer {token}\n"))).await.expires_at.unwrap();
    assert_eq!(login_at(&driver, "", &token, end).await, "TokenExpired");
}

#[tokio::test]
async fn keys_rotate_and_outlast_an_outage_for_a_while() {
    let Some(mut oidc) = Oidc::start() else { return };
    let (driver, start) = (driver!(jwt, oidc.source()), now());
    let old = oidc.token("ada", &[], 9_000);
    assert_eq!(login_at(&driver, "", &old, start).await, "ada []");
    oidc.server.restart();
    let new = oidc.token("ada", &[], 9_000);
    assert_eq!(login_at(&driver, "", &new, start + 2).await, "ada []");
    assert_eq!(login_at(&driver, "", &old, start + 2).await, "TokenInvalid");
    oidc.server.stop();
    assert_eq!(login_at(&driver, "", &new, start + 1_000).await, "ada []");
    assert_like(&login_at(&driver, "", &old, start + 1_000).await, "Unusable…no known key");
    assert_like(&login_at(&driver, "", &new, start + 4_000).await, "Unavailable…");
    assert_eq!(login(&driver, "ada", "a.pass.word").await, "NotMine");
}

#[tokio::test]
async fn forged_tokens_cause_one_fetch_and_a_withdrawn_key_is_dropped_at_the_next_refresh() {
    let (good, other) = (key(), key());
    let mut encrypting = jwk(&other);
    encrypting["use"] = "enc".into();
    let keys =
        json!([{"kty": "new"}, {"kty": "oct", "k": BASE64.encode("k")}, encrypting, jwk(&good)]);
    let state = Arc::new(Mutex::new((keys, 0)));
    let served = state.clone();
    let web = Web::start(move |_| {
        let (keys, fetches) = &mut *served.lock().unwrap();
        *fetches += 1;
        (200, json!({"keys": keys}).to_string())
    });
    let driver = driver!(jwt, JwtSource { jwks_url: Some(web.url("/keys")), ..ours() });
    let (token, forged) = (
        signed(&good),
        [
            signed(&other),
            hs256("k", &claims()),
            sign(&other, &json!({"alg": "EdDSA", "jwk": jwk(&other), "jku": web.url("/other")})),
            sign(&good, &json!({"alg": "EdDSA", "crit": ["x"]})),
        ],
    );
    let logins = forged.iter().map(|token| login_at(&driver, "", token, 0));
    assert_eq!(futures::future::join_all(logins).await, ["TokenInvalid"; 4]);
    state.lock().unwrap().0 = json!([jwk(&other)]);
    assert_eq!(login_at(&driver, "", &token, 299).await, "ada []");
    assert_eq!(state.lock().unwrap().1, 1);
    assert_eq!(login_at(&driver, "", &token, 300).await, "TokenInvalid");
}

#[tokio::test]
async fn an_asterisk_accepts_any_issuer_or_audience_but_only_the_published_keys() {
    let own = key();
    let keys = json!({"keys": [jwk(&own)]}).to_string();
    let web = Web::start(move |_| (200, keys.clone()));
    for (issuer, audience, signer, expected) in [
        ("*", "*", &own, "ada []"),
        ("*", "*", &key(), "TokenInvalid"),
        ("*", "other", &own, "TokenInvalid"),
        ("them", "*", &own, "NotMine"),
    ] {
        let (issuer, audience) = (Some(issuer.into()), Some(audience.into()));
        let source = JwtSource { jwks_url: Some(web.url("/")), issuer, audience, ..ours() };
        assert_eq!(login(&driver!(jwt, source), "", &signed(signer)).await, expected);
    }
}

#[tokio::test]
async fn an_issuer_that_returns_garbage_or_never_responds_is_unavailable() {
    for (body, expected) in [
        ("<html>", "not a discovery document"),
        (r#"{"issuer": "them"}"#, "specifies the issuer"),
        (r#"{"issuer": "http://HOST", "jwks_uri": "http://HOST"}"#, "found 0 public signing keys"),
    ] {
        let web = Web::start(move |request| (200, body.replace("HOST", &request.headers["host"])));
        let driver = driver!(jwt, JwtSource { issuer: Some(web.url("/")), ..ours() });
        let token = hs256("k", &json!({"iss": web.url("")}));
        assert_like(&login(&driver, "", &token).await, &format!("Unavailable…{expected}"));
    }
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let jwks_url = Some(format!("http://{}", silent.local_addr().unwrap()));
    let jwt = Some(JwtSource { jwks_url, ..ours() });
    let driver =
        build(RawProvider { jwt, timeout_milliseconds: Some(20), ..RawProvider::default() });
    assert_like(&login(&driver, "", &signed(&key())).await, "Unavailable…timed out loading");
}

#[tokio::test]
async fn a_file_holds_keys_in_any_usual_form_and_none_is_a_shared_secret() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let driver = driver!(jwt, JwtSource { keys_file: Some(file.path().into()), ..ours() });
    let forms: [fn(&KeyPair) -> String; 4] = [
        |key| format!("\u{feff}{}", json!({"keys": [jwk(key)]})),
        |key| jwk(key).to_string(),
        |ours| (key().public_key_pem() + &ours.public_key_pem()).replace('\n', "\r\n"),
        |key| CertificateParams::default().self_signed(key).unwrap().pem(),
    ];
    for (form, time) in forms.into_iter().zip((0..).step_by(2)) {
        let key = key();
        std::fs::write(&file, form(&key)).unwrap();
        assert_eq!(login_at(&driver, "", &signed(&key), time).await, "ada []");
        assert_eq!(login_at(&driver, "", &keyed(key.public_key_raw()), time).await, "TokenInvalid");
    }
}

/// A token with HS256 and a binary secret.
fn keyed(secret: &[u8]) -> String {
    let token = hs256("", &claims());
    let message = token.rsplit_once('.').unwrap().0;
    let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, secret);
    format!("{message}.{}", BASE64.encode(ring::hmac::sign(&key, message.as_bytes())))
}

#[tokio::test]
async fn a_secret_in_a_file_may_change_but_not_be_empty() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let secret = Some(Secret::File { file: file.path().into() });
    let driver = driver!(jwt, JwtSource { secret, ..ours() });
    assert_like(&login_at(&driver, "", &keyed(b""), 0).await, "Unavailable…empty");
    std::fs::write(&file, "text\n").unwrap();
    assert_eq!(login_at(&driver, "", &keyed(b"text"), 2).await, "ada []");
    std::fs::write(&file, b"\xff\0\n").unwrap();
    assert_eq!(login_at(&driver, "", &keyed(b"text"), 4).await, "TokenInvalid");
    assert_eq!(login_at(&driver, "", &keyed(b"\xff\0\n"), 4).await, "ada []");
}

#[tokio::test]
async fn claims_determine_whether_a_signed_token_is_accepted() {
    for (name, groups, changes, expected) in [
        ("sub", "", json!({"aud": ["web", "mqtt"], "nbf": 130, "exp": 101.5}), "ada []"),
        ("sub", "", json!({"aud": "web"}), "TokenInvalid"),
        ("sub", "", json!({"aud": null}), "TokenInvalid"),
        ("sub", "", json!({"aud": null, "client_id": "mqtt", "token_use": "access"}), "ada []"),
        ("sub", "", json!({"aud": null, "client_id": "mqtt"}), "TokenInvalid"),
        (
            "sub",
            "",
            json!({"aud": "web", "client_id": "mqtt", "token_use": "access"}),
            "TokenInvalid",
        ),
        ("sub", "", json!({"iss": null}), "NotMine"),
        ("sub", "", json!({"nbf": 131}), "TokenInvalid"),
        ("sub", "", json!({"exp": null}), "TokenInvalid"),
        ("sub", "", json!({"exp": "never"}), "TokenInvalid"),
        ("name", "", json!({}), "Unusable…username_claim"),
        ("email", "", json!({"email": "a@b", "email_verified": false}), "TokenInvalid"),
        ("email", "", json!({"email": "a@b", "email_verified": true}), "a@b []"),
        ("sub", "email", json!({"email": "a@b", "email_verified": false}), "TokenInvalid"),
        ("k.io.pod.id", "", json!({"k.io": {"pod": {"id": 7}}}), "7 []"),
        ("sub", "realm.roles", json!({"realm": {"roles": ["a"]}}), "ada [a]"),
        ("sub", "urn:a.b/roles", json!({"urn:a.b/roles": "a, b"}), "ada [a, b]"),
        ("sub", "scope", json!({"scope": "a b"}), "ada [a|b]"),
        ("sub", "g", json!({"g": [{}]}), "Unusable…groups_claim"),
        ("sub", "g", json!({"_claim_names": {"g": "src1"}}), "Unusable…outside the token"),
        ("sub", "groups", json!({"hasgroups": true}), "Unusable…outside the token"),
        ("sub", "", json!({"hasgroups": true}), "ada []"),
    ] {
        let (username_claim, groups_claim) = (Some(name.into()), Some(groups.into()));
        let config = JwtSource { secret: Some("k".into()), username_claim, groups_claim, ..ours() };
        let mut claims = claims();
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        assert_like(
            &login_at(&driver!(jwt, config), "", &hs256("k", &claims), 100).await,
            expected,
        );
    }
}
