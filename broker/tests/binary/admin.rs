//! The admin API over TLS: authorisation and error responses.

use broker_admin_api::{
    AddLearnerRequest, BootstrapRequest, BrokerState, BrokerStatus, ClusterView, DrainRequest,
    DrainStatus, ErrorBody, NodeId, Reason, RemoveRequest, Role, ShardsView, TransferRequest, path,
};
use broker_policy::Policy;

use crate::support::broker::Broker;
use crate::support::client::DISCONNECT;
use crate::support::eventually;
use crate::support::process::request;

fn refusal(broker: &Broker, method: &str, path: &str, body: &str) -> (u16, ErrorBody) {
    let (code, answer) = broker.call(method, path, body);
    let body: ErrorBody =
        serde_json::from_str(&answer).unwrap_or_else(|error| panic!("{code} {answer:?}: {error}"));
    assert_eq!(code, body.reason.http_status());
    (code, body)
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap()
}

#[test]
fn only_probes_and_metrics_are_accessible_without_a_certificate() {
    let broker = Broker::start();
    let device = broker.pki.device();
    let ask = |method: &str, path: &str| {
        request(broker.process.admin, &device, method, path, "").unwrap()
    };
    for closed in [path::STATUS, path::POLICY_DIGESTS, path::DRAIN, "/v1/policy/buckets/0"] {
        let (code, body) = ask("GET", closed);
        assert_eq!(code, 401, "{closed}: {body}");
        let body: ErrorBody = serde_json::from_str(&body).unwrap();
        assert_eq!(body.reason, Reason::Unauthenticated);
        assert!(body.message.contains("certificate"), "{}", body.message);
    }
    assert_eq!(ask("POST", path::BOOTSTRAP).0, 401);
    assert_eq!(ask("GET", path::HEALTHZ).0, 200);
    assert_eq!(ask("GET", path::READYZ).0, 503);
    let (code, metrics) = ask("GET", path::METRICS);
    assert_eq!(code, 200);
    for name in [
        "draining",
        "raft_members",
        "raft_term",
        "cluster_turn_seconds",
        "cluster_turn_cpu_seconds",
        "connections",
        "listener_paused_total",
        "certificate_not_after_seconds",
        "policy_behind",
    ] {
        assert!(metrics.contains(&format!("\nmqtt_broker_{name}")), "{name} in\n{metrics}");
    }
}

#[test]
fn idle_connections_block_neither_probes_nor_the_operator() {
    let broker = Broker::start();
    let idle: Vec<_> =
        (0..500).map(|_| std::net::TcpStream::connect(broker.process.admin).unwrap()).collect();
    let device = broker.pki.device();
    let (code, _) = request(broker.process.admin, &device, "GET", path::HEALTHZ, "").unwrap();
    assert_eq!(code, 200);
    assert_eq!(broker.status().state, BrokerState::Uninitialised);
    drop(idle);
}

#[test]
fn a_device_certificate_grants_no_admin_access() {
    let broker = Broker::start();
    let device = broker.pki.device_named("pump");
    let asked = request(broker.process.admin, &device, "GET", path::STATUS, "");
    assert!(!matches!(asked, Ok((200, _))), "{asked:?}");
    assert_eq!(broker.status().state, BrokerState::Uninitialised);
}

#[test]
fn an_invalid_request_is_refused_with_a_remedy() {
    let broker = Broker::start();
    let (code, body) = refusal(&broker, "POST", path::BOOTSTRAP, "{");
    assert_eq!((code, body.reason), (400, Reason::BadRequest));

    let (code, body) = refusal(&broker, "POST", path::BOOTSTRAP, r#"{"cluster_id":"x"}"#);
    assert_eq!(code, 422);
    assert!(body.message.contains("node_id"), "{}", body.message);

    let typo = r#"{"cluster_id":"x","node_id":"0000000000000001","nodeid":1}"#;
    let (code, body) = refusal(&broker, "POST", path::BOOTSTRAP, typo);
    assert_eq!(code, 422);
    assert!(body.message.contains("nodeid"), "{}", body.message);

    let node_id = broker.status().node_id;
    let foreign = BootstrapRequest { cluster_id: "other".to_owned(), node_id };
    let (code, body) = refusal(&broker, "POST", path::BOOTSTRAP, &json(&foreign));
    assert_eq!(code, 422);
    assert!(body.message.contains("cluster_id"), "{}", body.message);

    let cluster_id = broker.status().cluster_id;
    let other_disk = BootstrapRequest { cluster_id, node_id: NodeId(1) };
    let (code, body) = refusal(&broker, "POST", path::BOOTSTRAP, &json(&other_disk));
    assert_eq!(code, 422);
    assert!(body.message.contains(&node_id.to_string()), "{}", body.message);

    assert_eq!(refusal(&broker, "GET", "/v1/nothing", "").1.reason, Reason::NotFound);
    let (code, body) = refusal(&broker, "DELETE", path::STATUS, "");
    assert_eq!((code, body.reason), (405, Reason::MethodNotAllowed));
    let (code, body) = refusal(&broker, "GET", "/v1/policy/buckets/256", "");
    assert_eq!(code, 400);
    assert!(body.message.contains("255"), "{}", body.message);
    let long = "b".repeat(1_025);
    for (drain, named) in [
        (DrainRequest::begin(100_001), "clients_per_second"),
        (DrainRequest { server_reference: Some(long), ..DrainRequest::begin(1) }, "1024 bytes"),
        (DrainRequest { requested_by: Some(String::new()), ..DrainRequest::end() }, "requested_by"),
    ] {
        let (code, body) = refusal(&broker, "POST", path::DRAIN, &json(&drain));
        assert_eq!(code, 422);
        assert!(body.message.contains(named), "{}", body.message);
    }
}

#[test]
fn impossible_steps_are_refused_with_their_reason() {
    let broker = Broker::founded();
    let status = broker.status();
    let again = BootstrapRequest { cluster_id: status.cluster_id.clone(), node_id: status.node_id };
    let (code, body) = refusal(&broker, "POST", path::BOOTSTRAP, &json(&again));
    assert_eq!((code, body.reason), (409, Reason::AlreadyInitialised));

    let remove = RemoveRequest { node_id: status.node_id, expected_membership_log_index: None };
    assert_eq!(refusal(&broker, "POST", path::REMOVE, &json(&remove)).1.reason, Reason::IsLeader);

    let learner = AddLearnerRequest {
        node_id: NodeId(1),
        name: "fleet-9".to_owned(),
        expected_membership_log_index: Some(9_999),
    };
    let (_, body) = refusal(&broker, "POST", path::LEARNERS, &json(&learner));
    assert_eq!(body.reason, Reason::MembershipChanged);
    assert!(body.message.contains("9999"), "{}", body.message);

    let change = json(&Policy::default().change(Vec::new(), Vec::new()).unwrap());
    let (code, body) = refusal(&broker, "POST", path::POLICY_CHANGES, &change);
    assert_eq!((code, body.reason), (409, Reason::RevisionMismatch));
    assert_eq!(body.revision.as_deref(), Some(status.policy.applied_revision.as_str()));
}

#[test]
fn a_follower_names_the_leader() {
    let brokers = Broker::cluster(3);
    let is_led_by_itself = |broker: &&Broker| broker.status().raft.role != Role::Leader;
    let follower = brokers.iter().find(is_led_by_itself).unwrap();
    let body = json(&TransferRequest::default());
    let (code, body) = refusal(follower, "POST", path::TRANSFER, &body);
    assert_eq!((code, body.reason), (409, Reason::NotLeader));
    let leader = body.leader.unwrap();
    let leads = |broker: &&Broker| broker.status().node_id == leader.node_id;
    let named: BrokerStatus = brokers.iter().find(leads).unwrap().status();
    assert_eq!((named.name, named.raft.role), (leader.name, Role::Leader));
}

#[test]
fn a_drain_disconnects_clients_rejects_new_ones_and_can_be_cancelled() {
    let broker = Broker::founded();
    let mut client = broker.plain("c");
    let drain = |enabled| json(&DrainRequest { enabled, ..DrainRequest::begin(100) });
    assert_eq!(broker.call("POST", path::DRAIN, &drain(true)).0, 200);
    assert_eq!(client.expect(DISCONNECT).body[0], 0x8B);
    let drained = broker.status().drain;
    assert!(drained.is_by_operator() && drained.clients_per_second == Some(100), "{drained:?}");
    let probe = || {
        let device = broker.pki.device();
        request(broker.process.admin, &device, "GET", path::READYZ, "").unwrap()
    };
    let (code, why) = probe();
    assert_eq!(code, 503);
    assert!(why.contains("drained"), "{why}");
    assert_eq!(broker.status().state, BrokerState::Draining);
    eventually("no connection is left", || broker.status().connections == 0);
    assert_eq!(broker.call("POST", path::DRAIN, &drain(false)).0, 200);
    eventually("ready again", || probe().0 == 200);
    eventually("clients come in again", || broker.try_log_in("d", "pump"));
}

#[test]
fn a_broker_is_not_ready_before_its_listeners_are_open() {
    let broker = Broker::founded();
    let address = broker.process.listener("plain");
    assert_eq!(broker.call("POST", path::DRAIN, &json(&DrainRequest::begin(100))).0, 200);
    let other = eventually("the port is given up", || std::net::TcpListener::bind(address).ok());
    assert_eq!(broker.call("POST", path::DRAIN, &json(&DrainRequest::end())).0, 200);
    broker.process.log("cannot listen, retrying");
    let (code, why) = broker.call("GET", path::READYZ, "");
    assert!(code == 503 && why.contains(r#"the listener "plain""#), "{code} {why}");
    drop(other);
    eventually("ready again", || broker.call("GET", path::READYZ, "").0 == 200);
    std::net::TcpStream::connect(address).unwrap();
}

#[test]
fn a_move_disconnects_the_requested_number_of_clients_stays_ready_and_stores_its_note() {
    let broker = Broker::founded();
    let _clients: Vec<_> = (0..20).map(|n| broker.plain(&format!("c{n}"))).collect();
    let ask = |body: &str| broker.call("POST", path::CLIENTS_MOVE, body);
    let moves = || broker.status().moves.unwrap();
    assert_eq!(ask(r#"{"clients": 7, "note": "first"}"#).0, 200);
    eventually("seven have gone", || !moves().moving && broker.status().connections == 13);
    assert!(broker.status().ready && moves().moved == 7, "{:?}", moves());

    let long = format!(r#"{{"clients": 1, "note": "{}"}}"#, "x".repeat(1_025));
    for (body, part) in
        [(&*long, "at most 1024"), (r#"{"clients": 1, "clients_per_second": 0}"#, "must be 1 to")]
    {
        let (code, answer) = ask(body);
        assert!(code == 422 && answer.contains(part), "{code} {answer}");
    }
    assert!(ask(r#"{"clients": 13, "clients_per_second": 1}"#).1.contains(r#""moving":true"#));
    assert!(ask(r#"{"clients": 0}"#).1.contains(r#""moving":false"#));
    assert_eq!(ask(r#"{"clients": 18446744073709551615}"#).0, 200);
    eventually("it ends with the last client", || {
        !moves().moving && broker.status().connections == 0
    });
    assert_eq!(moves().note.as_deref(), Some("first"));
}

#[test]
fn a_drain_names_another_server_and_reports_its_progress() {
    let broker = Broker::founded();
    let mut clients: Vec<_> = (0..20).map(|n| broker.plain(&format!("c{n}"))).collect();
    let drain = DrainRequest {
        server_reference: Some("other.example:8883".to_owned()),
        requested_by: Some("a person".to_owned()),
        ..DrainRequest::begin(1)
    };
    let (code, answer) = broker.call("POST", path::DRAIN, &json(&drain));
    assert_eq!(code, 200, "{answer}");
    let status = broker.status().drain;
    assert!(status.draining && !status.is_by_operator(), "{status:?}");
    assert_eq!(status.requested_by.as_deref(), Some("a person"));
    let at_first: DrainStatus = serde_json::from_str(&answer).unwrap();
    assert!(at_first.seconds_left.unwrap() >= 15, "{at_first:?}");
    let faster = DrainRequest { clients_per_second: 1_000, ..drain };
    assert_eq!(broker.call("POST", path::DRAIN, &json(&faster)).0, 200);
    for client in &mut clients {
        let told = client.expect(DISCONNECT).body;
        assert_eq!(told[0], 0x9C);
        let name = b"other.example:8883";
        assert!(told.windows(name.len()).any(|part| part == name), "{told:?}");
    }
    eventually("nobody is left", || broker.status().drain.seconds_left == Some(0));
}

#[test]
fn the_cluster_view_shows_voters_and_lagging_members() {
    let brokers = Broker::cluster(3);
    let view = |broker: &Broker| -> ClusterView {
        let (code, answer) = broker.call("GET", path::CLUSTER, "");
        assert_eq!(code, 200, "{answer}");
        serde_json::from_str(&answer).unwrap()
    };
    let (at_leader, leader) = eventually("one leads and all have its log", || {
        let views = brokers.iter().map(view);
        let found = views.zip(&brokers).find(|(seen, broker)| {
            seen.leader == Some(broker.status().node_id)
                && seen.members.iter().all(|member| member.lag == Some(0))
        });
        found.map(|(seen, broker)| (seen, broker.status()))
    });
    assert_eq!((at_leader.losses_tolerated, at_leader.answered_by), (1, leader.name));
    let names: Vec<&str> = at_leader.members.iter().map(|member| member.name.as_str()).collect();
    assert_eq!(names, ["fleet-0", "fleet-1", "fleet-2"]);
    assert!(at_leader.members.iter().all(|member| member.voter && member.linked));
    let follower = brokers.iter().find(|broker| broker.status().node_id != leader.node_id);
    let seen = view(follower.unwrap());
    assert_eq!(seen.leader, Some(leader.node_id));
    assert!(seen.members.iter().all(|member| member.lag.is_none()), "{seen:?}");
}

#[test]
fn durable_session_shards_and_their_queues_are_reported() {
    let brokers = Broker::cluster(3);
    let broker = &brokers[0];
    let (mut away, _) = broker.durable("away");
    away.subscribe("news", 1);
    drop(away);
    let mut publisher = broker.plain("publisher");
    let shards = |broker: &Broker| -> ShardsView {
        let (code, answer) = broker.call("GET", path::SHARDS, "");
        assert_eq!(code, 200, "{answer}");
        serde_json::from_str(&answer).unwrap()
    };
    let of_away =
        |view: &ShardsView| view.shards.iter().find(|shard| shard.sessions > 0).cloned().unwrap();
    eventually("its client is away", || of_away(&shards(broker)).connected == 0);
    assert_eq!(publisher.publish_acknowledged("news", b"hello"), 0);
    let leader = eventually("one leads", || {
        let mut statuses = brokers.iter().map(Broker::status);
        statuses.find(|status| status.raft.role == Role::Leader).map(|status| status.node_id)
    });
    for broker in &brokers {
        let shard = eventually("the message is told of", || {
            let view = shards(broker);
            assert_eq!(view.shards.len(), 16);
            Some(of_away(&view)).filter(|shard| shard.queued_messages > 0)
        });
        assert_eq!((shard.sessions, shard.subscriptions, shard.queued_messages), (1, 1, 1));
        assert!(shard.queued_bytes >= 5, "{shard:?}");
        assert_eq!((shard.group.as_str(), shard.leader), ("meta", Some(leader)));
    }
}

#[test]
fn the_status_counts_accepted_and_failed_connections() {
    let broker = Broker::founded();
    let _accepted = [broker.plain("one"), broker.plain("two")];
    let mut refused = crate::support::client::Client::plain(broker.process.listener("plain"));
    assert_ne!(refused.connect("three", Some("pump"), b"wrong"), 0);
    let counted = Some(broker_admin_api::Connects { accepted: 2, failed: 1 });
    eventually("they are counted", || broker.status().connects == counted);
}
