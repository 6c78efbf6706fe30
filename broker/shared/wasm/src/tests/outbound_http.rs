//! Tests of the HTTP allowlist and redirect handling.

use broker_extension::Hook::Publish;
use broker_extension::{BODY_BYTES_MAX, Request, Response};

use super::{Bench, assert_has, event, repeated, served, telling, told, zeros};

const KEYS: &str =
    "allow.http = ['Login.example', 'http://plain.example:8080', '[2001:db8::1]:8443']";
const POST: &str =
    r"(call $http 'POST' 'https://login.example/a/b?c#d' '\05\00\00\00x-key\02\00\00\00k1' 'body')";

fn response(status: u16, location: &str) -> Response {
    let mut response = Response {
        status: status.try_into().unwrap(),
        body: b"text".to_vec(),
        ..Response::default()
    };
    if !location.is_empty() {
        response.headers.insert("location", location.parse().unwrap());
    }
    response
}

/// Returns the guest's result and its requests as text. After `responses`, every status is 200.
fn exchange(text: &str, responses: &[(u16, &str)]) -> (String, Vec<String>) {
    let (mut requests, mut responses) = (Vec::new(), responses.iter().copied());
    let mut fetch = |it: &Request| {
        let (server, headers, bytes) = (&it.server, it.headers.len(), it.body.len());
        requests.push(format!(
            "{} {}:{}{} {headers} {bytes}",
            it.method,
            server.host,
            server.port,
            it.target()
        ));
        let (status, location) = responses.next().unwrap_or((200, ""));
        Ok(response(status, location))
    };
    let ending =
        Bench::with(Publish, &telling(text), KEYS).guest.call(&mut event(Publish), &mut fetch);
    (told(ending), requests)
}

#[test]
fn a_request_leaves_only_if_it_is_valid_and_its_server_is_listed() {
    for url in
        ["https://LOGIN.example:443", "http://plain.example:8080", "https://[2001:db8::1]:8443"]
    {
        assert_eq!(
            exchange(&format!("(call $http 'GET' '{url}' '' '')"), &[]).0,
            "200 text",
            "{url}"
        );
    }
    let non_ascii =
        r"(call $http 'GET' 'https://login.example' '\01\00\00\00a\02\00\00\00\c3\a9' '')";
    assert_eq!(exchange(non_ascii, &[]).0, "200 text");
    let long_body = format!("'POST' 'https://login.example' '' {}", zeros(BODY_BYTES_MAX + 1));
    let long_head = format!("'GET' 'https://login.example' {} ''", zeros(16 << 10));
    for (arguments, said) in [
        ("'GET' 'http://login.example' '' ''", "http://login.example:80 is not listed"),
        ("'GET' 'http://login.example:443' '' ''", "is not listed"),
        ("'GET' 'https://login.example:8443' '' ''", "login.example:8443 is not listed"),
        ("'GET' 'https://sub.login.example' '' ''", "is not listed"),
        ("'GET' 'https://login.example.other.example' '' ''", "is not listed"),
        ("'GET' 'https://login.example@other.example' '' ''", "contain no credentials"),
        ("'GET' 'ftp://login.example:443' '' ''", "must begin with https://"),
        ("'GET' '/path' '' ''", "the URL is invalid"),
        (r"'GET' '\ff' '' ''", "the URL must be UTF-8"),
        ("'CONNECT' 'https://login.example' '' ''", "the method is invalid"),
        ("'GET /' 'https://login.example' '' ''", "the method is invalid"),
        (
            r"'GET' 'https://login.example' '\04\00\00\00Host\01\00\00\00x' ''",
            "sets the header host",
        ),
        (
            r"'GET' 'https://login.example' '\01\00\00\00a\02\00\00\00\0d\0a' ''",
            "the header \"a\" is invalid",
        ),
        (r"'GET' 'https://login.example' '\01\00\00\00a' ''", "a value for each name"),
        (&long_body, "a 1 MiB body"),
        (&long_head, "limited to 16 KiB"),
    ] {
        let answer = served(&format!("(call $http {arguments})"), KEYS);
        assert!(answer.starts_with("-2 ") && answer.contains(said), "{arguments}: {answer}");
    }
}

#[test]
fn a_redirect_is_followed_to_listed_servers_and_takes_no_header_to_another() {
    let plain = "http://plain.example:8080/p";
    let (answer, requests) = exchange(POST, &[(308, "next"), (307, plain), (302, "/last")]);
    let expected = [
        "POST login.example:443/a/b?c 1 4",
        "POST login.example:443/a/next 1 4",
        "POST plain.example:8080/p 0 4",
        "GET plain.example:8080/last 0 0",
    ];
    assert_eq!(answer, "200 text");
    assert_eq!(requests, expected);
    for (responses, said, count) in [
        (
            &[(302, "https://other.example")][..],
            "-2 login.example redirects, but other.example:443 is not listed",
            1,
        ),
        (&[(301, "http://login.example")], "http://login.example:80 is not listed", 1),
        (&[(302, "https://[")], "redirects to an invalid URL", 1),
        (&[(302, "/again"); 4], "redirects more than 3 times", 4),
        (&[(302, "")], "302 text", 1),
        (&[(201, "/made")], "201 text", 1),
    ] {
        let (answer, requests) = exchange(POST, responses);
        assert_has(&answer, said);
        assert_eq!(requests.len(), count, "{said}");
    }
}

#[test]
fn a_guest_reads_the_headers_of_a_response_or_why_there_is_none() {
    let has_header = format!(r"{POST} (call $is HEADERS '\08\00\00\00location\02\00\00\00/x')");
    assert_eq!(exchange(&has_header, &[(201, "/x")]).0, "1 text");
    let mut bench = Bench::with(Publish, &telling(POST), KEYS);
    let ending = bench.guest.call(&mut event(Publish), &mut |_| Err("it is down".into()));
    assert_eq!(told(ending), "-2 it is down");
}

#[test]
fn a_call_makes_at_most_16_requests() {
    let (answer, requests) = exchange(&(repeated(17, &format!("(drop {POST})")) + "0"), &[]);
    assert_eq!((&*answer, requests.len()), ("the call made more than 16 HTTP requests", 16));
}
