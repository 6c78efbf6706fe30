//! The overview and the history, in a cluster and in a stand-alone broker.

use broker_admin_api::{Gathered, Health, MetricsHistory, Overview, ProblemSubject, path};
use serde_json::json;
use test_kit::eventually;

use super::access_control::Lone;
use crate::support::broker::Broker;

/// Waits until the overview meets a condition.
fn until(broker: &Broker, what: &str, is_met: impl Fn(&Overview) -> bool) -> Gathered<Overview> {
    eventually(what, || {
        let (_, text) = broker.call("GET", path::OVERVIEW, "");
        let overview: Gathered<Overview> = serde_json::from_str(&text).expect(&text);
        anyhow::ensure!(is_met(&overview.answer), text);
        Ok(overview)
    })
}

fn history(broker: &Broker, of: Option<&str>) -> MetricsHistory {
    let request = json!({"range_seconds": 3_600, "broker": of}).to_string();
    let (_, text) = broker.call("POST", path::METRICS_HISTORY, &request);
    serde_json::from_str(&text).expect(&text)
}

fn has(series: &[Option<f64>], value: f64) -> bool {
    series.contains(&Some(value))
}

#[test]
fn the_overview_goes_from_healthy_to_down_and_the_history_survives_a_kill() {
    let mut brokers = Broker::cluster(3);
    let mut clients = [brokers[0].plain("a"), brokers[1].plain("b")];
    eventually("a message is retained", || clients[0].publish_retained("state", b"on") < 0x80);
    clients[1].publish("$SYS/forged", b"");
    let well = until(&brokers[2], "all is well, and the retained message counts once", |of| {
        let totals = (of.totals.connections, of.totals.retained_messages);
        of.health == Health::Well && totals == (2, 1) && of.brokers.len() == 3
    });
    assert_eq!((&*well.answer.cluster, &*well.answer.broker), ("fleet", "fleet-2"));
    let before = eventually("the history has both clients and the drop", || {
        let all = history(&brokers[2], None);
        (has(&all.series.connections, 2.0) && all.drops.contains_key("publish_denied"))
            .then_some(all)
    });
    assert!(before.series.retained_messages.iter().flatten().all(|count| *count <= 1.0));
    assert_eq!((before.step_seconds, before.series.connections[0]), (5, None));
    for request in [r#"{"range_seconds":0}"#, r#"{"range_seconds":60,"broker":"x"}"#] {
        assert_eq!(brokers[0].call("POST", path::METRICS_HISTORY, request).0, 422);
    }

    let report = json!({"findings": [{"object": "MqttUser iot/a", "message": "No Secret."}]});
    assert_eq!(brokers[0].call("POST", path::DIAGNOSIS, &report.to_string()).0, 200);
    brokers[1].process.kill();
    let degraded = until(&brokers[2], "the dead broker comes before the finding", |of| {
        let subjects: Vec<_> = of.problems.iter().map(|problem| problem.subject).collect();
        of.health == Health::Degraded
            && subjects == [ProblemSubject::Broker, ProblemSubject::Operator]
    });
    assert_eq!(degraded.silent[0].broker, "fleet-1");
    brokers[0].process.kill();
    let down = until(&brokers[2], "the quorum is gone", |of| !of.has_quorum).answer;
    assert_eq!(
        (down.health, &*down.problems[0].title),
        (Health::Down, "The cluster has no quorum")
    );

    brokers[1].restart();
    let own = history(&brokers[1], Some("fleet-1"));
    assert!(has(&own.series.connections, 1.0) && own.drops.contains_key("publish_denied"));
}

#[test]
fn a_standalone_broker_is_healthy_and_records_history_only_with_a_console() {
    let rule = "[[rule]]\nname = \"r\"\nsql = 'SELECT * FROM \"a\"'\n\
                actions = [{republish = {topic = \"b\"}}]";
    let without = Lone::started(&format!("[policy]\n{rule}"));
    let with = Lone::started("[policy]\n[console]\nlisten = \"127.0.0.1:0\"");
    let request = json!({"range_seconds": 600});
    eventually("a sample is taken", || {
        with.ok(path::METRICS_HISTORY, &request)["series"]["connections"][119].is_number()
    });
    for (broker, samples) in [(&with, true), (&without, false)] {
        let overview = broker.call("GET", path::OVERVIEW, &json!(null)).1;
        assert_eq!((&overview["health"], &overview["problems"]), (&json!("Well"), &json!([])));
        assert_eq!(overview["standalone"], true);
        assert_eq!(overview["brokers"][0]["rates"].is_object(), samples);
        broker.ok(path::METRICS_HISTORY, &request);
        assert_eq!(broker.broker.path("data/history").exists(), samples);
    }
}

#[test]
fn a_port_that_another_process_has_taken_is_named() {
    let broker = Broker::founded();
    let address = broker.process.listener("plain");
    let drain =
        |drain: bool| broker.call("POST", path::DRAIN, &json!({"enabled": drain}).to_string());
    assert_eq!(drain(true).0, 200);
    let _other = eventually("the port is free", || std::net::TcpListener::bind(address).ok());
    assert_eq!(drain(false).0, 200);
    until(&broker, "the overview has the error", |of| {
        of.problems.iter().any(|it| it.detail.contains(&format!("cannot listen on {address}")))
    });
}
