//! Tests that every provider enforces a restriction, or refuses the login with a reason.

use broker_config::{HttpResponse, HttpSource, JwtSource};
use broker_identity::Driver;
use broker_logins::ProviderResponse;
use serde_json::{Value, json};
use test_servers::{Web, hs256};

use crate::support::*;

/// A field, its value as JSON, and a part of the answer's debug output.
pub(crate) const CASES: [(&str, &str, &str); 9] = [
    ("acl", r#"[{"permission":"deny","action":"all","topic":"valve"}]"#, r#"Filter("valve")"#),
    ("acl", r#"{"pub":["eq state"]}"#, r#"Eq("state")"#),
    ("acl", r#"[{"permission":"deny"}]"#, r#"Unusable("acl[0]: action must"#),
    ("expire_at", "1234", "expires_at: Some(1234)"),
    ("expire_at", "4000000000000", r#"Unusable("expire_at must be Unix seconds"#),
    ("expires_at", "1234", "expires_at: Some(1234)"),
    ("max_connections", "3", "connections: Some(3)"),
    ("disabled", "true", "Refused(Disabled)"),
    ("publish_acl", "[]", r#"Unusable("the restriction publish_acl is not supported"#),
];

pub(crate) async fn assert_answer(driver: &Driver, password: &str, expected: &str) {
    let answer: ProviderResponse = ask(driver, "pump", Some(password), now()).await;
    assert!(format!("{answer:?}").contains(expected), "{answer:?} lacks {expected}");
}

fn answering(body: &Value) -> (Web, HttpSource) {
    let body = body.to_string();
    let web = Web::start(move |_| (200, body.clone()));
    let source = HttpSource { url: web.url("/"), ..HttpSource::default() };
    (web, source)
}

fn tokens(secret: Option<&str>, service: Option<&HttpSource>) -> Driver {
    let (secret, service) = (secret.map(Into::into), service.cloned().map(Box::new));
    driver!(jwt, JwtSource { secret, service, ..JwtSource::default() })
}

#[tokio::test]
async fn no_response_format_or_token_drops_a_restriction() {
    let plain = json!({"result": "allow", "ok": true, "sub": "pump", "exp": 4_000_000_000_u64});
    let (_web, lenient) = answering(&plain);
    let respelt = [("ExpireAt", "1234", "Some(1234)"), ("ACL", "{}", "on: All")];
    for (field, value, expected) in CASES.into_iter().chain(respelt) {
        let mut fields = plain.clone();
        fields[field] = serde_json::from_str(value).unwrap();
        let (_web, strict) = answering(&fields);
        for response in [HttpResponse::Identity, HttpResponse::Status, HttpResponse::Json] {
            let driver = driver!(http, HttpSource { response, ..strict.clone() });
            assert_answer(&driver, "pw", expected).await;
        }
        for (secret, service, claims) in [
            (Some("key"), None, &fields),
            (Some("key"), Some(&strict), &plain),
            (None, Some(&strict), &plain),
            (None, Some(&lenient), &fields),
        ] {
            assert_answer(&tokens(secret, service), &hs256("key", claims), expected).await;
        }
    }
}

#[tokio::test]
async fn a_token_and_its_service_cannot_return_different_acls() {
    let (_web, service) = answering(&json!({"result": "allow", "acl": {}}));
    let token = hs256("key", &json!({"acl": {"pub": ["a"]}}));
    assert_answer(&tokens(None, Some(&service)), &token, "two different ACLs").await;
}

#[tokio::test]
async fn a_claim_of_another_application_does_not_refuse_the_login() {
    let (secret, groups_claim) = (Some("key".into()), Some("acls".into()));
    let driver = driver!(jwt, JwtSource { secret, groups_claim, ..JwtSource::default() });
    for (claim, value, expected) in [
        ("acl", json!("editor"), "Accepted"),
        ("acl", json!(["read", "write"]), "Accepted"),
        ("acl", json!({"invoices": 7}), "Accepted"),
        ("subs", json!(["premium"]), "Accepted"),
        ("subs", json!([]), "Accepted"),
        ("acls", json!(["/staff"]), r#"groups: ["/staff"]"#),
        ("expiresAt", json!(3_000_000_000_500_u64), "expires_at: Some(3000000000)"),
        ("expires_at", json!(3_000_000_000_500_u64), "expires_at: Some(3000000000)"),
        ("acl", json!("{ }"), "on: All"),
        ("acl", json!("deny"), "Unusable"),
        ("acl", json!(["plant/1"]), "Unusable"),
        ("acl", json!({"Pub": "valve"}), "Unusable"),
        ("subs", json!(["#"]), "Unusable"),
    ] {
        let claims = json!({"sub": "pump", "exp": 4_000_000_000_u64, claim: value});
        assert_answer(&driver, &hs256("key", &claims), expected).await;
    }
}
