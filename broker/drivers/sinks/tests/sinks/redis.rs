//! Redis sink tests.

use broker_config::{RedisSink, SinkSpec};
use broker_integration_spec::Request;
use broker_sinks::Sink;
use futures::FutureExt as _;
use test_servers::{PASSWORD, Proxy, Redis, RedisCluster, RedisSentinels};

use crate::support::*;

fn start() -> Option<(Redis, Sink)> {
    let redis = Redis::start()?;
    let config = RedisSink {
        address: redis.source().address,
        password: password(&redis.server, PASSWORD),
        tls: redis.server.tls(),
        ..RedisSink::default()
    };
    Some((redis, open(config)))
}

fn open(config: RedisSink) -> Sink {
    Sink::new(&SinkSpec { redis: Some(config), ..patient() }).unwrap()
}

fn command(words: &str) -> Request {
    Request::Redis(words.split(' ').map(Into::into).collect())
}

#[tokio::test]
async fn each_good_command_runs_once_beside_bad_ones() {
    let Some((redis, sink)) = start() else { return };
    redis.commands("ACL SETUSER default resetkeys ~list");
    let batch = ["RPUSH list a", "INCR list", "RPUSH list", "SET other 1", "RPUSH list b\r\nPING"]
        .map(command);
    for ordered in [false, true] {
        let expected = [OK, "WRONGTYPE…isolated: true", "Doubted…arguments", "Doubted…NOPERM", OK];
        assert_outcomes(&write(&sink, &batch, ordered).await, &expected);
        assert_eq!(redis.commands("LPOP list 9"), "a\nb\r\nPING");
    }
}

#[tokio::test]
async fn commands_stay_queued_through_configuration_server_and_login_errors() {
    let Some((mut redis, sink)) = start() else { return };
    let batch = ["RPUSH list a", "RPUSH list b"].map(command);
    expect(&sink, &[command("RPUSCH list a")], &["unknown command…isolated: false"]).await;
    for (harm, fault) in [
        ("ACL SETUSER default -rpush", "Doubted…rpush"),
        ("ACL SETUSER default -multi", "Setup…multi"),
        ("ACL SETUSER default +@all\nCONFIG SET maxmemory 1", "Unavailable…OOM"),
    ] {
        redis.commands(harm);
        expect(&sink, &batch, &[fault]).await;
    }
    redis.server.kill();
    assert_like(sink.probe(&[]).await, "Unavailable");
    redis.server.restart();
    password(&redis.server, "wrong");
    expect(&sink, &batch, &["Unavailable"]).await;
    password(&redis.server, PASSWORD);
    sink.probe(&[]).await.unwrap();
    expect(&sink, &batch, &[OK]).await;
    assert_eq!(redis.commands("LPOP list 9"), "a\nb");
}

#[tokio::test]
async fn a_server_without_tls_gives_the_advice_to_disable_it() {
    let Some(redis) = Redis::start() else { return };
    let config = RedisSink {
        address: redis.server.address(),
        tls: redis.server.tls(),
        ..RedisSink::default()
    };
    // Redis would answer a line break among the handshake's random bytes.
    let link = Proxy::start(&config.address);
    link.stall();
    let redis = Some(RedisSink { address: link.address(), ..config });
    let sink = Sink::new(&SinkSpec { redis, timeout_milliseconds: 100, ..patient() }).unwrap();
    assert_like(sink.probe(&[]).await, "Unavailable…tls.mode");
}

#[tokio::test]
async fn commands_follow_the_primary_that_sentinel_names() {
    let Some(mut redis) = RedisSentinels::start() else { return };
    let mut config = redis.source().servers();
    let sink = open(config.clone());
    expect(&sink, &[command("RPUSH list a")], &[OK]).await;
    redis.fail_over();
    expect(&sink, &[command("RPUSH list b")], &[OK]).await;
    redis.primary.server.kill();
    expect(&sink, &[command("RPUSH list c")], &[OK]).await;
    assert_eq!(redis.replica.commands("LPOP list 9"), "a\nb\nc");
    config.address = config.addresses().last().unwrap().into();
    config.sentinel.as_mut().unwrap().primary = "other".into();
    assert_like(open(config.clone()).probe(&[]).await, "Unavailable…correct sentinel.primary");
    config.sentinel.as_mut().unwrap().password = None;
    assert_like(open(config).probe(&[]).await, "Unavailable…Sentinel…NOAUTH");
}

/// The key `a` is on the second node, and those with `{b}` on the first.
#[tokio::test]
async fn commands_are_routed_to_the_cluster_node_of_their_key() {
    let Some(mut redis) = RedisCluster::start() else { return };
    let sink = open(redis.source().servers());
    let (keys, mut lists) = (["a", "{b}1", "{b}2"], Vec::new());
    let mut push = async |sink: &Sink| {
        for ordered in [true, false] {
            let numbers = [lists.len(), lists.len() + 1];
            let batch = numbers.map(|n| keys.map(|key| command(&format!("RPUSH {key} {n}"))));
            assert_outcomes(&write(sink, batch.as_flattened(), ordered).await, &[OK]);
            lists.extend(numbers.map(|n| n.to_string()));
        }
    };
    push(&sink).await;
    redis.begin_move("{b}1");
    push(&sink).await;
    redis.finish_move("{b}2");
    push(&sink).await;
    redis.fail_over();
    expect(&sink, &[command("RPUSH a lost")], &["Unavailable"]).await;
    push(&sink).await;
    for key in keys {
        assert_eq!(redis.nodes[2].commands(&format!("LPOP {key} 99")), lists.join("\n"), "{key}");
    }
    let batch = ["RPUSH c 1", "RPUSH c", "MSET a 1 c 2", "RPUSH c 2"].map(command);
    expect(&sink, &batch, &[OK, "Doubted…arguments", "Doubted…CROSSSLOT", OK]).await;
    assert_eq!(redis.nodes[0].commands("LPOP c 9"), "1\n2");
    let address = redis.nodes[0].server.address();
    let alone = open(RedisSink { address, cluster: false, ..redis.source().servers() });
    expect(&alone, &[command("RPUSH a 1")], &["Unavailable…set cluster to true"]).await;
}

/// `a` and `d` are on the second node, the sink's configured address. `b` is on the first.
#[tokio::test]
async fn commands_wait_for_a_node_that_refuses_what_the_others_allow() {
    let Some(redis) = RedisCluster::start() else { return };
    let sink = open(redis.source().servers());
    let batch = ["RPUSH a 1", "RPUSH b 1"].map(command);
    expect(&sink, &batch, &[OK]).await;
    let fault = format!("Setup…{}…NOPERM…other nodes allow it", redis.nodes[1].server.address());
    for harm in ["-rpush", "resetkeys"] {
        redis.nodes[1].commands(&format!("ACL SETUSER default {harm}"));
        for ordered in [true, false] {
            assert_outcomes(&write(&sink, &batch, ordered).await, &[&fault, OK]);
            assert_outcomes(&write(&sink, &batch[..1], ordered).await, &[&fault]);
        }
        redis.nodes[1].commands("ACL SETUSER default +rpush allkeys");
    }
    redis.nodes[1].commands("SET d text");
    let bad = ["RPUSH d 1", "RPUSH b 1"].map(command);
    expect(&sink, &bad, &["Doubted…WRONGTYPE", OK]).await;
    for node in &redis.nodes {
        node.commands("ACL SETUSER default resetkeys ~a ~b");
    }
    expect(&sink, &bad, &["Doubted…NOPERM", OK]).await;
    assert_eq!([redis.nodes[1].commands("LLEN a"), redis.nodes[0].commands("LLEN b")], ["1", "7"]);
}

#[tokio::test]
async fn a_write_that_times_out_on_a_slow_node_does_not_allow_extra_connections() {
    let Some(redis) = Redis::start() else { return };
    let config = Some(RedisSink { cluster: true, ..redis.source().servers() });
    let sink = Sink::new(&SinkSpec { redis: config, connections_max: 1, ..patient() }).unwrap();
    let (quick, slow) = ([command("RPUSH list a")], [command("BLPOP gate 0")]);
    expect(&sink, &quick, &[OK]).await;
    let own_id = || redis.commands("CLIENT ID").parse::<u64>().unwrap();
    let (before, mut slow) = (own_id(), std::pin::pin!(expect(&sink, &slow, &[OK])));
    assert!((&mut slow).now_or_never().is_none());
    assert!(write(&sink, &quick, true).now_or_never().is_none());
    redis.commands("RPUSH gate open");
    tokio::join!(expect(&sink, &quick, &[OK]), slow);
    // Redis numbers its connections, and the test has made two since.
    assert_eq!(own_id(), before + 2);
}

#[tokio::test]
async fn a_password_echoed_by_the_server_does_not_appear_in_the_error() {
    let Some(redis) = Redis::start_with("--rename-command AUTH OTHER") else { return };
    assert_like(open(redis.source().servers()).probe(&[]).await, "Unavailable…unknown command");
}
