//! Tests of the HTTP and password file providers.

use std::sync::mpsc::sync_channel;

use broker_config::{FileProvider, HttpRequest, HttpResponse, HttpSource};
use test_servers::{Web, hash};

use crate::support::*;

fn source(web: &Web) -> HttpSource {
    HttpSource { url: web.url("/login?v=1"), ..HttpSource::default() }
}

#[tokio::test]
async fn only_an_explicit_allow_response_authenticates_a_user() {
    use HttpResponse::*;
    let long = format!(r#"{{"result": "allow"}}{}"#, " ".repeat(1 << 20));
    for (response, status, body, expected) in [
        (Identity, 200, r#"{"result": "allow", "username": "Ada", "groups": ["a"]}"#, "Ada [a]"),
        (Identity, 200, r#"{"result": "allow", "disabled": true}"#, "Disabled"),
        (
            Identity,
            200,
            r#"{"result": "allow", "max_connections": -1}"#,
            "Unusable…max_connections",
        ),
        (Identity, 200, r#"{"result": "deny"}"#, "Denied"),
        (Identity, 200, r#"{"result": "ignore"}"#, "NotMine"),
        (Identity, 200, "<html>", "Unavailable…JSON"),
        (Identity, 200, &long, "Unavailable…limit"),
        (Identity, 500, r#"{"result": "allow"}"#, "Unavailable…500"),
        (Status, 204, "", "ada []"),
        (Status, 200, r#"{"result": "deny"}"#, "Denied"),
        (Status, 200, r#"{"result": {"error": "not_allowed"}}"#, "Denied"),
        (Status, 200, r#"{"result": "ignore"}"#, "NotMine"),
        (Status, 200, "deny", "Denied"),
        (Status, 302, "", "Unavailable…302"),
        (Status, 400, "<html>", "Denied"),
        (Status, 404, "", "NotMine"),
        (Status, 429, "", "Unavailable…429"),
        (Json, 200, r#"{"Ok": true}"#, "ada []"),
        (Json, 200, r#"{"ok": false}"#, "Denied"),
        (Text, 200, "ok", "ada []"),
        (Text, 200, "not ok", "Denied"),
    ] {
        let body = body.to_owned();
        let web = Web::start(move |_| (status, body.clone()));
        expect(&driver!(http, HttpSource { response, ..source(&web) }), "ada", expected).await;
    }
}

#[tokio::test]
async fn a_request_carries_the_credentials_as_values() {
    let (sender, requests) = sync_channel(1);
    let web = Web::start(move |request| {
        sender.send(request.clone()).unwrap();
        (200, r#"{"result": "allow", "expires_at": "2096-10-02T09:06:40+02:00"}"#.into())
    });
    for (request, body) in [
        (HttpRequest::Json, r#"{"clientid":"c1","password":"ü\n","username":"a\"&b=c"}"#),
        (HttpRequest::Form, "username=a%22%26b%3Dc&password=%C3%BC%0A&clientid=c1"),
    ] {
        let headers = [("X-Key".into(), "ké".into())].into();
        let config =
            HttpSource { request, headers, bearer_token: Some("té".into()), ..source(&web) };
        let user = identity(&driver!(http, config), "a\"&b=c", Some("ü\n")).await;
        assert_eq!(user.expires_at, Some(4_000_000_000));
        let seen = requests.recv().unwrap();
        assert_eq!([&seen.path, &seen.body], ["/login?v=1", body]);
        assert_eq!([&seen.headers["authorization"], &seen.headers["x-key"]], ["Bearer té", "ké"]);
    }
}

#[tokio::test]
async fn a_password_file_may_change_and_a_service_names_its_superusers() {
    let web =
        Web::start(|request| (if request.body.contains("root") { 200 } else { 403 }, "".into()));
    let superuser_url = Some(web.url("/superuser"));
    let superuser =
        Some(HttpSource { superuser_url, response: HttpResponse::Status, ..source(&web) });
    let (file, hash) = (tempfile::NamedTempFile::new().unwrap(), hash("pw"));
    std::fs::write(&file, format!("\u{feff}root:{hash}\r\n\r\n#old:{hash}\r\nada:{hash}")).unwrap();
    let config = FileProvider { path: file.path().into(), superuser, ..FileProvider::default() };
    let driver = driver!(file, config);
    assert!(identity(&driver, "root", None).await.is_superuser);
    assert!(!identity(&driver, "ada", None).await.is_superuser);
    expect(&driver, "#old", "NotMine").await;
    std::fs::write(&file, format!("new:{hash}")).unwrap();
    expect(&driver, "new", "new []").await;
    expect(&driver, "ada", "NotMine").await;
}
