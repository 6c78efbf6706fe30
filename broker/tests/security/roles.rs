//! Roles of the admin API: by certificate, by token and by binding.

use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::AdminRole::{self, Administrator, Operator, Viewer};
use broker_admin_api::{AuditLine, AuditPage, TokenCreated, cluster_organisation, path};
use operator_pki::{Holder, SigningRequest, sign_personal};
use rustls::ClientConfig;
use serde_json::{Value, json};
use test_kit::http::Http;
use test_servers::CLUSTER_ID;

use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::process::connection;

/// A keep-alive connection.
struct Caller(Http);

impl Caller {
    fn connect(broker: &Broker, config: &Arc<ClientConfig>) -> Self {
        Self(connection(broker.process.admin, config).unwrap())
    }

    fn stranger(broker: &Broker) -> Self {
        Self::connect(broker, &broker.pki.device())
    }

    fn bearer(broker: &Broker, token: &str) -> Self {
        Self(Self::stranger(broker).0.with_header("authorization", &format!("Bearer {token}")))
    }

    /// Has a personal certificate, as the operator signs them.
    fn ada(broker: &Broker, role: AdminRole) -> Self {
        let holder = Holder {
            common_name: "k8s:ada".into(),
            unit: role.unit(),
            organisation: cluster_organisation(CLUSTER_ID),
            lifetime: Duration::from_hours(1),
        };
        let (request, now) = (SigningRequest::new().unwrap(), jiff::Timestamp::now());
        let chain = sign_personal(&broker.pki.authority, &request.pem, &holder, now).unwrap();
        let data = request.secret_data(&chain).unwrap();
        Self::connect(broker, &broker.pki.showing(&data["tls.crt"], &data["tls.key"]))
    }

    /// Returns the status, and the response with its headers.
    fn call(&mut self, method: &str, path: &str, body: &str) -> (u16, String) {
        let answer = self.0.ask(method, path, body.as_bytes()).unwrap();
        (answer.status(), format!("{}{}", answer.head, answer.text()))
    }

    #[track_caller]
    fn gets(&mut self, path: &str, status: u16, part: &str) {
        let (code, answer) = self.call("GET", path, "");
        assert!(code == status && answer.contains(part), "{path}: {answer}");
    }
}

fn with_roles(brokers: Vec<Broker>) -> Vec<Broker> {
    brokers
}

#[track_caller]
fn post(broker: &Broker, path: &str, body: &Value, status: u16, part: &str) -> String {
    let (code, answer) = broker.call("POST", path, &body.to_string());
    assert!(code == status && answer.contains(part), "{path} {body}: {code} {answer}");
    answer
}

fn token(broker: &Broker, name: &str, role: AdminRole) -> String {
    let answer = post(broker, path::TOKENS, &json!({"name": name, "role": role}), 200, "");
    serde_json::from_str::<TokenCreated>(&answer).unwrap().token
}

fn audited(broker: &Broker, event: &str, actor: &str) -> AuditLine {
    eventually(&format!("the audit has {event} by {actor}"), || {
        let page: AuditPage = serde_json::from_str(&broker.call("GET", path::AUDIT, "").1).unwrap();
        page.entries.into_iter().rfind(|line| line.event == event && line.actor == actor)
    })
}

/// The table of routes in the manual: role, method and path.
fn documented() -> Vec<(AdminRole, &'static str, &'static str)> {
    let rows = include_str!("../../../docs/reference/admin-api.md").lines().filter_map(|line| {
        let mut cells = line.split('|').skip(1).map(str::trim);
        let (routes, role) = (cells.next()?, cells.next()?.parse().ok()?);
        let routes = routes.split(", ").filter_map(|route| route.trim_matches('`').split_once(' '));
        Some(routes.map(move |(method, path)| (role, method, path)))
    });
    rows.flatten().filter(|(_, _, path)| path.starts_with("/v1/")).collect()
}

/// The operations of an OpenAPI document: role, method and path.
fn operations(document: &Value) -> Vec<(Option<AdminRole>, String, String)> {
    let mut all = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let path = path.split_once('{').map_or(path.clone(), |(start, _)| format!("{start}N"));
        for (method, operation) in methods.as_object().unwrap() {
            let role = serde_json::from_value(operation["x-role"].clone()).unwrap();
            all.push((role, method.to_uppercase(), path.clone()));
        }
    }
    all
}

#[test]
fn the_openapi_document_has_every_path_and_the_roles_that_the_manual_names() {
    let operations = operations(&broker_admin::openapi());
    let texts = include_str!("../../shared/admin-api/src/path.rs").split('"');
    for path in texts.filter(|text| text.starts_with("/v1/")) {
        let is_listed = operations.iter().any(|route| route.2.trim_end_matches("/N") == path);
        assert!(is_listed, "the table of routes lacks {path}");
    }
    for (role, method, path) in documented() {
        let row = (Some(role), method.to_owned(), path.to_owned());
        assert!(operations.contains(&row), "docs/reference/admin-api.md is wrong about {row:?}");
    }
}

#[test]
fn every_operation_of_the_openapi_document_exists_and_needs_its_role() {
    let broker = &with_roles(Broker::cluster(1))[0];
    let document: Value = serde_json::from_str(&broker.call("GET", path::OPENAPI, "").1).unwrap();
    assert_eq!(document, broker_admin::openapi());
    let tokens = AdminRole::ALL.map(|role| (role, token(broker, role.as_str(), role)));
    let exists = |code, answer: &str| match code {
        404 => !answer.contains("no such path"),
        _ => ![405, 500].contains(&code),
    };
    let (code, answer) = Caller::stranger(broker).call("GET", "/v1/nothing", "");
    assert!(!exists(code, &answer), "{answer}");
    for (needed, method, path) in operations(&document) {
        // Without a body, an authorised request changes nothing.
        let (code, answer) = Caller::stranger(broker).call(&method, &path, "");
        let is_right = (code == 401) == needed.is_some();
        assert!(is_right && exists(code, &answer), "{method} {path}: {answer}");
        let Some(needed) = needed else { continue };
        for (role, token) in &tokens {
            for mut caller in [Caller::bearer(broker, token), Caller::ada(broker, *role)] {
                let (code, answer) = caller.call(&method, &path, "");
                let is_right = (code == 403) == (*role < needed) && ![401, 404].contains(&code);
                assert!(is_right && exists(code, &answer), "{role} {path}: {answer}");
            }
        }
    }
}

#[test]
fn a_token_can_plan_a_recovery_but_only_a_certificate_can_force_it() {
    let mut brokers = with_roles(Broker::cluster(2));
    let token = token(&brokers[0], "ci", Administrator);
    brokers.truncate(1);
    let with_token =
        |body: &str| Caller::bearer(&brokers[0], &token).call("POST", path::RECOVER, body);
    eventually("a recovery plan", || with_token("{}").0 == 200);
    let confirm = json!({"confirm": brokers[0].status().node_id}).to_string();
    let (code, answer) = with_token(&confirm);
    assert!(code == 403 && answer.contains("client certificate"), "{answer}");
    let (_, answer) = Caller::ada(&brokers[0], Administrator).call("POST", path::RECOVER, &confirm);
    assert!(answer.contains(r#""recovered":true"#), "{answer}");
}

#[test]
fn a_token_is_valid_on_all_brokers_until_it_is_revoked_and_needs_no_quorum() {
    let mut brokers = with_roles(Broker::cluster(3));
    let (ci, night) = (token(&brokers[1], "ci", Viewer), token(&brokers[2], "night", Operator));
    for broker in &brokers {
        Caller::bearer(broker, &ci).gets(
            path::WHOAMI,
            200,
            r#"{"name":"token:ci","role":"viewer"}"#,
        );
    }
    post(&brokers[2], path::TOKENS_REVOKE, &json!({"name": "ci"}), 200, r#""enforced":true"#);
    for broker in &brokers {
        Caller::bearer(broker, &ci).gets(path::STATUS, 401, "revoked");
    }
    brokers.truncate(1);
    let drain = r#"{"enabled": true}"#;
    assert_eq!(Caller::bearer(&brokers[0], &night).call("POST", path::DRAIN, drain).0, 200);
}

#[test]
fn the_audit_trail_records_actors_and_refused_callers_and_stores_no_secret() {
    let broker = &with_roles(Broker::cluster(1))[0];
    let ci = token(broker, "ci", Viewer);
    let line = audited(broker, "created", "operator");
    assert!(line.subject == "ci" && line.detail.contains("viewer"), "{line:?}");
    Caller::bearer(broker, &ci).gets(path::BACKUP, 403, "needs the role administrator");
    Caller::bearer(broker, &format!("x{ci}")).gets(path::STATUS, 401, "invalid or revoked");
    let _client = broker.plain("pump-1");
    Caller::ada(broker, Operator).call(
        "POST",
        path::CLIENTS_DISCONNECT,
        r#"{"client_id":"pump-1"}"#,
    );
    let line = audited(broker, "refused", "token:ci");
    assert_eq!((&*line.subject, line.address.as_deref()), ("GET /v1/backup", Some("127.0.0.1")));
    assert_eq!(audited(broker, "action", "k8s:ada").detail, "disconnected the client pump-1");
    let kept = [path::AUDIT, path::TOKENS, path::BACKUP].map(|path| broker.call("GET", path, "").1);
    assert!(!format!("{kept:?}{:?}", broker.process.lines()).contains(&ci["dunlin_ci_".len()..]));
    assert!(!kept[1].contains("hash"), "{}", kept[1]);
}

#[test]
fn a_binding_limits_a_connection_that_is_open_already() {
    let broker = &with_roles(Broker::cluster(1))[0];
    let mut ada = Caller::ada(broker, Administrator);
    ada.gets(path::BINDINGS, 200, "[]");
    post(broker, path::BINDINGS, &json!({"name": "k8s:ada", "role": "viewer"}), 200, "");
    ada.gets(path::BINDINGS, 403, "you have the role viewer");
    post(broker, path::BINDINGS, &json!({"name": "k8s:ada", "role": null}), 200, "");
    ada.gets(path::STATUS, 403, "denies access to this name");
    post(broker, path::BINDINGS_REMOVE, &json!({"name": "k8s:ada"}), 200, "");
    ada.gets(path::WHOAMI, 200, "administrator");
}

#[test]
fn an_invalid_token_or_binding_is_refused_with_a_remedy() {
    let broker = &with_roles(Broker::cluster(1))[0];
    let lasting =
        |seconds: u64| json!({"name": "ci", "role": "viewer", "lifetime_seconds": seconds});
    for (path, body, part) in [
        (path::TOKENS, json!({"name": "a_b", "role": "viewer"}), "lower-case"),
        (path::TOKENS, json!({"name": "ci", "role": "root"}), "administrator"),
        (path::TOKENS, lasting(0), "3650 days"),
        (path::TOKENS, lasting(u64::MAX), "3650 days"),
        (path::TOKENS_REVOKE, json!({"name": "ci"}), "there is no"),
        (path::BINDINGS, json!({"name": "ada"}), "role"),
        (path::BINDINGS, json!({"name": "a\n", "role": null}), "control characters"),
        (path::BINDINGS, json!({"name": "token:ci", "role": null}), "revoke"),
        (path::BINDINGS, json!({"name": "mqtt-operator", "role": null}), "needs full access"),
        (path::BINDINGS, json!({"name": "operator", "role": "viewer"}), "could not undo"),
    ] {
        post(broker, path, &body, 422, part);
    }
    post(broker, path::TOKENS, &lasting(1), 200, "");
    eventually("the name of an expired token is free", || {
        broker.call("POST", path::TOKENS, &lasting(3_600).to_string()).0 == 200
    });
    post(broker, path::TOKENS, &lasting(1), 409, "revoke it");
}

#[test]
fn metrics_can_need_a_viewer_whose_token_survives_a_restart() {
    let broker = &mut with_roles(Broker::cluster(1))[0];
    let prometheus = token(broker, "prometheus", Viewer);
    broker.process.stop();
    broker.raw.admin.as_mut().unwrap().metrics_need_viewer = true;
    broker.restart();
    eventually("ready", || Caller::stranger(broker).call("GET", path::READYZ, "").0 == 200);
    Caller::stranger(broker).gets(path::METRICS, 401, "www-authenticate: Bearer");
    Caller::bearer(broker, &prometheus).gets(path::METRICS, 200, "mqtt_broker_connections");
}

#[test]
fn viewers_cannot_crowd_out_administrators_nor_anonymous_callers_viewers() {
    let broker = &Broker::start();
    let crowd = |path: &str, connect: &dyn Fn() -> Caller| -> Vec<Caller> {
        let one = |_| {
            let mut caller = connect();
            caller.gets(path, 200, "");
            caller
        };
        (0..=broker_admin::ADMIN_CONNECTIONS_MAX).map(one).collect()
    };
    let mut viewers = crowd(path::WHOAMI, &|| Caller::ada(broker, Viewer));
    let _strangers = crowd(path::HEALTHZ, &|| Caller::stranger(broker));
    viewers.last_mut().unwrap().gets(path::WHOAMI, 200, "viewer");
    Caller::ada(broker, Administrator).gets(path::STATUS, 200, "");
}
