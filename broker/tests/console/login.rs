//! Logins: links, tokens, accounts and OpenID Connect.

use std::net::SocketAddr;

use broker_admin_api::{AuditPage, LoginLink, TokenCreated, path};
use broker_config::{ConsoleOidc, OidcRoles};
use serde_json::{Value, json};
use test_kit::free_address;
use test_kit::http::{Http, HttpMessage, connect_tcp};
use test_servers::Oidc;

use crate::support::broker::Broker;
use crate::support::mosquitto::Mosquitto;
use crate::support::process::program;
use crate::support::standalone::Standalone;
use crate::support::{DEADLINE, eventually};

const PASSWORD: &str = "twelve letters";

/// Keeps cookies, and sends the headers of the console's page.
#[derive(Clone)]
struct Browser {
    cookies: Vec<String>,
    headers: Vec<(&'static str, &'static str)>,
}

impl Browser {
    fn new() -> Self {
        let headers = vec![("x-dunlin-console", "1"), ("origin", "http://proxy.internal")];
        Self { cookies: Vec::new(), headers }
    }

    #[track_caller]
    fn logged_in(at: SocketAddr, proof: &Value) -> Self {
        let mut browser = Self::new();
        browser.posts(at, path::LOGIN, proof, 200, "");
        browser
    }

    fn ask(&mut self, at: SocketAddr, method: &str, path: &str, body: &str) -> HttpMessage {
        let http = Http::over(connect_tcp(at, DEADLINE).unwrap());
        let http = self.headers.iter().fold(http, |http, (name, it)| http.with_header(name, it));
        let http = http.with_header("cookie", &self.cookies.join("; "));
        let answer = http.once(method, path, body.as_bytes()).unwrap();
        for (_, cookie) in answer.headers().filter(|header| header.0 == "set-cookie") {
            let pair = cookie.split(';').next().unwrap();
            self.cookies.retain(|old| old.split('=').next() != pair.split('=').next());
            self.cookies.extend((!cookie.contains("Max-Age=0")).then(|| pair.to_owned()));
        }
        answer
    }

    #[track_caller]
    fn posts(
        &mut self,
        at: SocketAddr,
        path: &str,
        body: &Value,
        status: u16,
        part: &str,
    ) -> String {
        let answer = self.ask(at, "POST", path, &body.to_string());
        let all = format!("{}{}", answer.head, answer.text());
        assert!(answer.status() == status && all.contains(part), "{path} {body}: {all}");
        answer.text()
    }

    /// `NAME ROLE`, or the status of the refusal.
    fn who(&mut self, at: SocketAddr) -> String {
        let answer = self.ask(at, "GET", path::WHOAMI, "");
        let who: Value = serde_json::from_slice(&answer.body).unwrap();
        match (who["name"].as_str(), who["role"].as_str()) {
            (Some(name), Some(role)) => format!("{name} {role}"),
            _ => answer.status().to_string(),
        }
    }

    /// The body that logs in with a new link of this browser's session.
    fn link(&mut self, at: SocketAddr) -> Value {
        proof_of(&self.posts(at, path::LOGIN_LINKS, &json!({}), 200, ""))
    }

    /// The redirect target of a `GET`.
    fn follows(&mut self, at: SocketAddr, path: &str) -> String {
        let answer = self.ask(at, "GET", path, "");
        let location = answer.headers().find(|header| header.0 == "location");
        location.unwrap_or_else(|| panic!("{answer:?}")).1.to_owned()
    }
}

fn proof_of(link: &str) -> Value {
    json!({"link": serde_json::from_str::<LoginLink>(link).unwrap().secret})
}

fn console(broker: &Broker) -> SocketAddr {
    broker.raw.console.listen.unwrap()
}

#[track_caller]
fn administer(broker: &Broker, path: &str, body: &Value) -> String {
    let (status, answer) = broker.call("POST", path, &body.to_string());
    assert_eq!(status, 200, "{path}: {answer}");
    answer
}

/// Waits for an audit entry, and returns the whole trail.
fn audited(broker: &Broker, actor: &str, part: &str) -> String {
    eventually(&format!("the audit has {part:?} of {actor:?}"), || {
        let text = broker.call("GET", path::AUDIT, "").1;
        let page: AuditPage = serde_json::from_str(&text).unwrap();
        let mut own = page.entries.iter().filter(|line| line.actor == actor);
        own.any(|line| line.detail.contains(part)).then_some(text)
    })
}

#[test]
fn a_session_is_valid_on_all_brokers_until_its_credential_expires_and_needs_no_quorum() {
    let mut brokers = Broker::cluster_with(3, |raw| raw.console.listen = Some(free_address()));
    let all = [0, 1, 2].map(|number| console(&brokers[number]));
    let [a, b, c] = all;

    let link = proof_of(&administer(&brokers[0], path::LOGIN_LINKS, &json!({"role": "viewer"})));
    let mut viewer = Browser::logged_in(b, &link);
    for at in all {
        assert!(viewer.who(at).ends_with(" viewer"));
        Browser::new().posts(at, path::LOGIN, &link, 401, "used");
    }
    viewer.posts(
        a,
        path::LOGIN_LINKS,
        &json!({"role": "operator"}),
        422,
        "must not exceed your own",
    );
    viewer.posts(a, path::DRAIN, &json!({"enabled": true}), 403, "needs the role");

    let created = administer(&brokers[0], path::TOKENS, &json!({"name": "ci", "role": "operator"}));
    let token = serde_json::from_str::<TokenCreated>(&created).unwrap().token;
    let mut bearer = Browser::logged_in(c, &json!({"token": token}));
    let (mut heir, unused) = (Browser::logged_in(a, &bearer.link(b)), bearer.link(b));
    assert_eq!([bearer.who(a), heir.who(c)], ["token:ci operator"; 2]);
    administer(&brokers[0], path::TOKENS_REVOKE, &json!({"name": "ci"}));
    eventually("the token's sessions end", || bearer.who(b) == "401" && heir.who(c) == "401");
    Browser::new().posts(b, path::LOGIN, &unused, 401, "ended");
    audited(&brokers[0], "token:ci", "logged in with a link as operator");

    let account = json!({"name": "ada", "role": "operator", "password": PASSWORD});
    administer(&brokers[0], path::ACCOUNTS, &account);
    brokers[2].process.kill();
    brokers[2].restart();
    eventually("a restarted broker takes the cookie", || viewer.who(c).ends_with(" viewer"));
    let mut copy = viewer.clone();
    viewer.posts(c, path::LOGOUT, &json!({}), 200, "Max-Age=0");
    assert_eq!(copy.who(c), "401");
    eventually("the peers learn of a logout", || {
        [a, b].into_iter().any(|it| copy.who(it) == "401")
    });

    brokers.truncate(1);
    let mut ada = Browser::logged_in(a, &json!({"username": "ada", "password": PASSWORD}));
    assert_eq!(Browser::logged_in(a, &ada.link(a)).who(a), "account:ada operator");
}

#[test]
fn an_accounts_sessions_follow_its_role_and_end_with_its_password() {
    let broker = Broker::cluster_with(1, |raw| raw.console.listen = Some(free_address())).remove(0);
    let (at, mut stranger) = (console(&broker), Browser::new());
    let methods = || Browser::new().ask(at, "GET", path::LOGIN_METHODS, "").text();
    assert_eq!(methods(), r#"{"oidc":false,"accounts":false}"#);
    for (account, advice) in [
        (json!({"name": "ada", "role": "viewer"}), "needs a password"),
        (json!({"name": "ada", "role": "viewer", "password": "short"}), "12 to"),
        (json!({"name": "<b>", "role": "viewer", "password": PASSWORD}), "letters"),
    ] {
        let (status, answer) = broker.call("POST", path::ACCOUNTS, &account.to_string());
        assert!(status == 422 && answer.contains(advice), "{answer}");
    }
    let account = json!({"name": "ada", "role": "operator", "password": PASSWORD});
    administer(&broker, path::ACCOUNTS, &account);
    assert_eq!(methods(), r#"{"oidc":false,"accounts":true}"#);
    assert!(!broker.call("GET", path::ACCOUNTS, "").1.contains("argon2"));

    let proof = |name: &str, password: &str| json!({"username": name, "password": password});
    let [mut ada, mut other] = [(); 2].map(|()| Browser::logged_in(at, &proof("ada", PASSWORD)));
    for (role, held) in [("viewer", "viewer"), ("administrator", "operator")] {
        administer(&broker, path::ACCOUNTS, &json!({"name": "ada", "role": role}));
        assert_eq!(ada.who(at), format!("account:ada {held}"));
    }
    let change = |old: &str| json!({"old_password": old, "new_password": "another password"});
    ada.posts(at, path::PASSWORD, &change("wrong"), 422, "old_password");
    ada.posts(at, path::PASSWORD, &change(PASSWORD), 200, "");
    assert_eq!([ada.who(at), other.who(at)], ["account:ada operator", "401"]);

    stranger.posts(
        at,
        path::LOGIN,
        &proof("typed-secret", "x"),
        401,
        "incorrect username or password",
    );
    stranger.posts(at, path::LOGIN, &proof("ada", PASSWORD), 401, "incorrect username or password");
    let wrong = proof("ada", "typed-secret").to_string();
    assert!((0..20).any(|_| stranger.ask(at, "POST", path::LOGIN, &wrong).status() == 429));
    Browser::logged_in(at, &ada.link(at));
    let trail = audited(&broker, "account:ada", "too many");
    assert!(!trail.contains("typed-secret") && !trail.contains("argon2"), "{trail}");

    administer(&broker, path::ACCOUNTS_REMOVE, &json!({"name": "ada"}));
    assert_eq!(ada.who(at), "401");
}

#[test]
fn a_viewers_logins_and_links_evict_no_audit_entries() {
    let broker = Broker::cluster_with(1, |raw| raw.console.listen = Some(free_address())).remove(0);
    let at = console(&broker);
    let [mut wall, mut night] = [("wall", "viewer"), ("night", "operator")].map(|(name, role)| {
        let created = administer(&broker, path::TOKENS, &json!({"name": name, "role": role}));
        let token = serde_json::from_str::<TokenCreated>(&created).unwrap().token;
        Browser::logged_in(at, &json!({"token": token}))
    });
    for _ in 0..40 {
        wall = Browser::logged_in(at, &wall.link(at));
    }
    night.link(at);
    let trail: AuditPage = serde_json::from_str(&audited(&broker, "token:night", "made")).unwrap();
    let own = trail.entries.iter().filter(|line| line.actor == "token:wall").count();
    assert!((1..40).contains(&own), "{own} of 81 deeds have an entry");
}

/// The body that logs in with the link that a command prints.
fn printed_link(command: &mut std::process::Command, at: SocketAddr) -> Value {
    let printed = eventually("the broker gives a link", || {
        let output = command.output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    });
    json!({"link": printed.trim().strip_prefix(&format!("http://{at}/#/login?link=")).unwrap()})
}

#[test]
fn a_standalone_broker_prints_a_login_link_and_accepts_only_same_origin_changes() {
    let (at, beside) = (free_address(), free_address());
    let mut alone = Standalone::new(&format!("console.listen = '{at}'"));
    alone.start();
    let mut command = program();
    command.args(["console-link", "--config"]).arg(alone.path("broker.toml"));
    let link = printed_link(&mut command, at);
    let mut browser = Browser { headers: Vec::new(), ..Browser::new() };
    browser.posts(at, path::LOGIN, &link, 403, "X-Dunlin-Console");
    browser = Browser::new();
    browser.posts(at, path::LOGIN, &json!({"token": "a", "link": "b"}), 422, "either");
    browser.posts(at, path::LOGIN, &link, 200, "; HttpOnly; SameSite=Strict\r\n");
    eventually("the trail of a broker alone has the login", || {
        browser.ask(at, "GET", path::AUDIT, "").text().contains("logged in with a link")
    });
    browser.link(at);
    let own = ("x-dunlin-console", "1");
    for headers in [
        vec![],
        vec![own, ("origin", "http://other.internal")],
        vec![own, ("sec-fetch-site", "same-site")],
    ] {
        let mut foreign = Browser { headers, ..browser.clone() };
        foreign.posts(at, path::LOGIN_LINKS, &json!({}), 403, "");
        assert!(foreign.who(at).ends_with(" administrator"));
    }
    let mut behind_proxy = browser.clone();
    behind_proxy.headers.push(("authorization", "Basic YTpi"));
    behind_proxy.link(at);

    let mosquitto = Mosquitto::new();
    let conf = "listener PORT 127.0.0.1\nuser root\npersistence true\npersistence_location ./\n";
    mosquitto.write("m.conf", conf);
    let mut command = mosquitto.command(&["-c", "m.conf"]);
    command.env("DUNLIN_CONSOLE_LISTEN", beside.to_string());
    let log = mosquitto.path("log");
    let _running = test_kit::Process::logged(&mut command, &log).unwrap();
    let mut command = mosquitto.command(&["console-link", "-c", "m.conf", "--role", "viewer"]);
    let link = printed_link(&mut command, beside);
    assert_eq!(browser.who(beside), "401");
    browser.posts(beside, path::LOGIN, &link, 200, "viewer");
    assert!(browser.who(at).ends_with(" administrator"), "two consoles share no cookie");

    mosquitto.write("brief.conf", "listener PORT 127.0.0.1\n");
    let output = mosquitto.command(&["console-link", "-c", "brief.conf"]).output().unwrap();
    assert!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains("--socket")
    );
}

#[test]
fn a_provider_logs_people_in_by_their_groups_and_any_broker_takes_the_callback() {
    // Only the browser would go there.
    const BASE: &str = "https://ops.example/mqtt";
    let Some(mut provider) = Oidc::for_console(&format!("{BASE}{}", path::OIDC_CALLBACK)) else {
        return;
    };
    let roles = OidcRoles {
        viewer: vec!["staff".into()],
        administrator: vec!["sre".into()],
        ..OidcRoles::default()
    };
    let oidc = ConsoleOidc { roles, ..provider.console() };
    let brokers = Broker::cluster_with(2, |raw| {
        raw.console.listen = Some(free_address());
        raw.console.external_url = Some(BASE.into());
        raw.console.oidc = Some(oidc.clone());
    });
    let [a, b] = [0, 1].map(|number| console(&brokers[number]));
    let visit = |name: &str| {
        let mut browser = Browser::new();
        let back = provider.log_in(&browser.follows(a, path::OIDC_START), name);
        (browser, back.strip_prefix(BASE).unwrap().to_owned())
    };
    let refused = |location: String, word: &str| {
        let is_shown = location.starts_with(&format!("{BASE}/#/login?error="));
        assert!(is_shown && location.contains(word), "{location}");
    };

    let ((mut ada, back), (mut vera, veras)) = (visit("ada"), visit("vera"));
    refused(Browser::new().follows(b, &back), "another%20tab");
    refused(vera.follows(b, &back), "another%20tab");
    let mut again = ada.clone();
    let answer = ada.ask(b, "GET", &back, "");
    assert!(answer.head.contains("SameSite=Strict; Path=/mqtt/v1; Secure"), "{}", answer.head);
    assert_eq!(ada.who(a), "oidc:ada administrator");
    refused(again.follows(a, &back), "invalid%5Fgrant%22%3A%20grant%20request%20is%20invalid");
    assert_eq!(vera.follows(a, &veras), format!("{BASE}/"));
    assert_eq!(vera.who(b), "oidc:vera viewer");

    let (mut guest, back) = visit("guest");
    refused(guest.follows(b, &back), "groups");
    assert_eq!(guest.who(b), "401");
    audited(&brokers[0], "oidc:guest", "none of your groups");
    administer(&brokers[0], path::BINDINGS, &json!({"name": "oidc:vera", "role": null}));
    assert_eq!(vera.who(a), "403");

    let (mut late, back) = visit("ada");
    provider.server.stop();
    refused(late.follows(a, &back), "token%5Fendpoint");
    assert_eq!(ada.who(b), "oidc:ada administrator");
}

#[test]
fn a_role_names_a_user_by_a_verified_email_and_a_refusal_shows_its_reason() {
    const BASE: &str = "https://ops.example";
    let Some(provider) = Oidc::for_console(&format!("{BASE}{}", path::OIDC_CALLBACK)) else {
        return;
    };
    let users = OidcRoles { operator: vec!["Olga@example.com".into()], ..OidcRoles::default() };
    let oidc = ConsoleOidc { users, username_claim: Some("email".into()), ..provider.console() };
    let brokers = Broker::cluster_with(1, |raw| {
        raw.console.listen = Some(free_address());
        raw.console.external_url = Some(BASE.into());
        raw.console.oidc = Some(oidc.clone());
    });
    let address = console(&brokers[0]);
    for (name, shown, caller) in [
        ("olga", BASE, "oidc:olga@example.com operator"),
        ("impostor", "unverified", "401"),
        ("vera", "vera%40example", "401"),
        ("unassigned", "the%20user%20is%20not%20assigned", "401"),
    ] {
        let mut browser = Browser::new();
        let back = provider.log_in(&browser.follows(address, path::OIDC_START), name);
        let location = browser.follows(address, back.strip_prefix(BASE).unwrap());
        assert!(location.contains(shown), "{location}");
        assert_eq!(browser.who(address), caller);
    }
}
