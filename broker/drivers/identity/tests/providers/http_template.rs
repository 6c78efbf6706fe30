//! Tests of services that were written for EMQX.

use std::sync::mpsc::{Receiver, sync_channel};

use broker_config::{HttpTemplate, TemplateMethod};
use broker_identity::Driver;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use test_servers::{Request, Web};
use url::Url;

use crate::support::*;

const AWKWARD: &str = "a\"&b=c/?#%2F ü${password}";

/// A service that allows everyone, and the requests that it gets.
fn recording(path: &str, template: HttpTemplate) -> (Web, Driver, Receiver<Request>) {
    let (sender, requests) = sync_channel(8);
    let web = Web::start(move |request| {
        sender.send(request.clone()).unwrap();
        (204, String::new())
    });
    let driver = driver!(http_template, HttpTemplate { url: web.url(path), ..template });
    (web, driver, requests)
}

#[tokio::test]
async fn responses_are_interpreted_as_in_emqx_but_a_failure_never_skips_the_service() {
    for (status, body, expected) in [
        (200, r#"{"result": "allow"}"#, "ada []"),
        (200, "result=allow", "ada []"),
        (204, "", "ada []"),
        (200, r#"{"result": "deny"}"#, "Denied"),
        (200, r#"{"result": "ignore"}"#, "NotMine"),
        (200, "{}", "NotMine"),
        (403, r#"{"result": "allow"}"#, "NotMine"),
        (414, "", "Denied"),
        (200, "<html>", "Unavailable…JSON"),
        (429, "", "Unavailable…429"),
        (500, r#"{"result": "allow"}"#, "Unavailable…500"),
    ] {
        let web = Web::start(move |_| (status, body.to_owned()));
        let template = HttpTemplate { url: web.url("/"), ..HttpTemplate::default() };
        expect(&driver!(http_template, template), "ada", expected).await;
    }
}

#[tokio::test]
async fn a_response_can_make_a_superuser_and_carry_limits_and_attributes() {
    let body = json!({
        "result": "allow", "is_superuser": true, "expire_at": 4_000_000_000_u64,
        "acl": [{"permission": "deny", "action": "all", "topic": "a"}], "client_attrs": {"site": "n"},
    });
    let web = Web::start(move |_| (200, body.to_string()));
    let template = HttpTemplate { url: web.url("/"), ..HttpTemplate::default() };
    let user = identity(&driver!(http_template, template), "ada", Some("pw")).await;
    assert!(user.is_superuser && !user.acl.is_empty());
    assert_eq!(
        (user.expires_at, &*user.attributes["client_attrs.site"]),
        (Some(4_000_000_000), "n")
    );
}

#[tokio::test]
async fn each_value_is_escaped_for_its_place_and_never_expanded() {
    let body = json!({"user": "${username}", "more": {"ids": ["<${clientid}>"]}, "n": 1});
    let template = HttpTemplate {
        body: Some(body.to_string().as_str().into()),
        query: Some("key=k".into()),
        headers: [("X-User".into(), "is ${username}".into())].into(),
        ..HttpTemplate::default()
    };
    let escaped = "a%22%26b%3Dc%2F%3F%23%252F%20%C3%BC%24%7Bpassword%7D";
    let (_web, driver, requests) = recording("/u/${username}?u=${username}", template);
    identity(&driver, AWKWARD, Some("pw")).await;
    let seen = requests.recv().unwrap();
    assert_eq!(
        [seen.method, seen.path],
        ["POST".to_owned(), format!("/u/{escaped}?u={escaped}&key=k")]
    );
    assert_eq!(seen.headers["x-user"], format!("is {AWKWARD}"));
    let sent: Value = serde_json::from_str(&seen.body).unwrap();
    assert_eq!(sent, json!({"user": AWKWARD, "more": {"ids": ["<c1>"]}, "n": 1}));

    let form = format!("u={}", escaped.replace("%20", "+"));
    for (method, path, body) in
        [(TemplateMethod::Get, format!("/?{form}"), ""), (TemplateMethod::Post, "/".into(), &form)]
    {
        let template = HttpTemplate {
            method,
            body: Some(r#"{"u": "${username}"}"#.into()),
            headers: [("Content-Type".into(), "application/x-www-form-urlencoded".into())].into(),
            ..HttpTemplate::default()
        };
        let (_web, driver, requests) = recording("", template);
        identity(&driver, AWKWARD, Some("pw")).await;
        let seen = requests.recv().unwrap();
        assert_eq!((seen.path, &*seen.body), (path, body));
    }
}

#[tokio::test]
async fn any_character_arrives_unchanged_in_each_place_or_is_denied() {
    let template = HttpTemplate {
        body: Some(r#"{"u": "${username}"}"#.into()),
        headers: [("X-User".into(), "${username}".into())].into(),
        ..HttpTemplate::default()
    };
    let (_web, driver, requests) = recording("/u/${username}?u=${username}", template);
    for character in ('\0'..='\u{A0}').chain(['\u{2028}', '\u{FEFF}', '\u{10FFFF}']) {
        let name = format!("a{character}41");
        // No header can hold these.
        if character.is_ascii_control() && character != '\t' {
            expect(&driver, &name, "Denied").await;
            continue;
        }
        identity(&driver, &name, Some("pw")).await;
        let seen = requests.recv().unwrap();
        let url = Url::parse(&format!("http://service{}", seen.path)).unwrap();
        let segments = url.path_segments().unwrap();
        let path = Vec::from_iter(segments.map(|it| percent_decode_str(it).decode_utf8_lossy()));
        assert_eq!(path, ["u", &name]);
        assert_eq!(Vec::from_iter(url.query_pairs()), [("u".into(), (&name).into())]);
        assert_eq!(seen.headers["x-user"], name);
        assert_eq!(serde_json::from_str::<Value>(&seen.body).unwrap(), json!({"u": name}));
    }
}

#[tokio::test]
async fn a_value_that_would_change_the_request_is_denied_without_a_request() {
    let headers = [("X-User".into(), "${username}".into())].into();
    let template = HttpTemplate { headers, ..HttpTemplate::default() };
    let (_web, driver, requests) = recording("/users/${username}/login", template);
    for name in ["..", "a/../admin", "a\r\nX-Admin: 1", "admin ", &"a".repeat(9_000)] {
        expect(&driver, name, "Denied").await;
    }
    assert!(requests.try_recv().is_err());
}
