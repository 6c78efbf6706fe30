//! The sink `redis`.

use broker_config::{RedisSink, SinkSpec};
use broker_integration::Request;
use broker_sinks::Sink;
use test_servers::{PASSWORD, Proxy, Redis};

use crate::support::*;

fn start() -> Option<(Redis, Sink)> {
    let redis = Redis::start()?;
    let config = RedisSink {
        address: redis.source().address,
        password: password(&redis.server, PASSWORD),
        tls: redis.server.tls(),
        ..RedisSink::default()
    };
    Some((redis, Sink::new(&SinkSpec { redis: Some(config), ..patient() }).unwrap()))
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
        let expected =
            [OK, "WRONGTYPE…singled_out: true", "Doubted…arguments", "Doubted…NOPERM", OK];
        assert_outcomes(&write(&sink, &batch, ordered).await, &expected);
        assert_eq!(redis.commands("LPOP list 9"), "a\nb\r\nPING");
    }
}

#[tokio::test]
async fn commands_wait_through_faults_of_the_set_up_the_server_and_the_login() {
    let Some((mut redis, sink)) = start() else { return };
    let batch = ["RPUSH list a", "RPUSH list b"].map(command);
    expect(&sink, &[command("RPUSCH list a")], &["unknown command…singled_out: false"]).await;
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
