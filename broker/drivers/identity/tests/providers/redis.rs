//! Tests of the Redis provider and the TLS settings common to all providers.

use broker_config::{RawProvider, RedisLayout, RedisSource, RemoteTls, TlsMode};
use test_servers::{Redis, RedisCluster, RedisSentinels, hash};

use crate::restrictions::{CASES, assert_answer};
use crate::support::*;

#[tokio::test]
async fn a_hash_in_redis_is_a_user() {
    let Some(mut redis) = Redis::start() else { return };
    let hash = hash("pw");
    redis.commands(&format!(
        "ACL SETUSER reader on >read ~mqtt_user:* +hmget +select
         SELECT 2
         HSET mqtt_user:pump password_hash {hash} groups a,b bytes_per_second 9
         HSET mqtt_user:off password {hash} disabled true
         SET mqtt_user:odd text"
    ));
    let config = RedisSource { database: 2, ..redis.source() };
    let driver = driver!(redis, config.clone());
    expect(&driver, "off", "Disabled").await;
    expect(&driver, "odd", "Unusable…WRONGTYPE").await;
    expect(&driver, "*\r\nFLUSHALL\r\n", "NotMine").await;
    assert_eq!(identity(&driver, "pump", None).await.quotas.bytes_per_second, Some(9));
    for (field, value, expected) in CASES {
        redis.commands(&format!("SELECT 2\nHSET mqtt_user:pump {field} '{value}'"));
        assert_answer(&driver, "pw", expected).await;
        redis.commands(&format!("SELECT 2\nHDEL mqtt_user:pump {field}"));
    }
    for (password, expected) in [("read", "pump [a|b]"), ("wrong", "Unavailable…")] {
        let (username, password) = (Some("reader".into()), Some(password.into()));
        let config = RedisSource { username, password, ..config.clone() };
        expect(&driver!(redis, config), "pump", expected).await;
    }
    redis.server.restart();
    expect(&driver, "pump", "pump [a|b]").await;
    redis.server.stop();
    expect(&driver, "pump", "Unavailable…").await;
}

#[tokio::test]
async fn the_keys_of_go_auth_give_permissions() {
    let Some(redis) = Redis::start() else { return };
    let hash = hash("pw");
    redis.commands(&format!(
        "MSET pump {hash} root {hash} root:su true\nSADD pump:rwacls a\nSADD common:sacls +/b"
    ));
    let config =
        RedisSource { layout: RedisLayout::GoAuth, superusers: true, acls: true, ..redis.source() };
    let driver = driver!(redis, config);
    let pump = identity(&driver, "pump", None).await;
    assert_eq!(
        grants(&pump),
        [
            "$SYS/b SubscribePattern",
            "+/b SubscribePattern",
            "a PublishClientReceive",
            "a PublishClientSend"
        ]
    );
    assert!(!pump.is_superuser && identity(&driver, "root", None).await.is_superuser);
    expect(&driver, "nobody", "NotMine").await;
    assert_like(&login(&driver, "root:su", "true").await, "Unusable…");
}

#[tokio::test]
async fn each_tls_mode_checks_what_it_promises() {
    let (Some(redis), Some(other)) = (Redis::start(), Redis::start()) else { return };
    let at = |host, tls| {
        let address = redis.source().address.replace("127.0.0.1", host);
        driver!(redis, RedisSource { address, tls, ..redis.source() })
    };
    for (mode, host, trusted, expected) in [
        (TlsMode::VerifyFull, "127.0.0.1", &redis, "NotMine"),
        (TlsMode::VerifyFull, "localhost", &redis, "Unavailable…not valid for name"),
        (TlsMode::VerifyFull, "127.0.0.1", &other, "Unavailable…certificate"),
        (TlsMode::VerifyCa, "localhost", &redis, "NotMine"),
        (TlsMode::VerifyCa, "127.0.0.1", &other, "Unavailable…certificate"),
        (TlsMode::Require, "localhost", &other, "NotMine"),
    ] {
        expect(&at(host, RemoteTls { mode, ..trusted.server.tls() }), "a", expected).await;
    }
    redis.commands("CONFIG SET tls-auth-clients yes");
    expect(&at("127.0.0.1", redis.server.tls()), "a", "Unavailable…").await;
    for (key, expected) in [("key.pem", "NotMine"), ("log", "Unavailable…no usable private key")]
    {
        let [certificate_file, key_file] =
            ["cert.pem", key].map(|n| Some(redis.server.dir().join(n)));
        let tls = RemoteTls { certificate_file, key_file, ..redis.server.tls() };
        expect(&at("127.0.0.1", tls), "a", expected).await;
    }
}

#[tokio::test]
async fn users_are_read_from_the_primary_that_sentinel_names() {
    let Some(redis) = RedisSentinels::start() else { return };
    redis.primary.commands(&format!("HSET mqtt_user:pump password_hash {}", hash("pw")));
    let driver = driver!(redis, redis.source());
    expect(&driver, "pump", "pump []").await;
    redis.fail_over();
    redis.replica.commands("HSET mqtt_user:pump disabled true");
    expect(&driver, "pump", "Disabled").await;
}

/// The key `a` is on the second node, and those with `{b}` on the first.
#[tokio::test]
async fn users_are_found_on_any_redis_cluster_node() {
    let Some(mut redis) = RedisCluster::start() else { return };
    let hash = hash("pw");
    redis.nodes[0].commands(&format!("MSET {{b}}1 {hash} {{b}}2 {hash}"));
    redis.nodes[1].commands(&format!("SET a {hash}"));
    let driver =
        driver!(redis, RedisSource { layout: RedisLayout::GoAuth, acls: true, ..redis.source() });
    let all_log_in = async || {
        for user in ["a", "{b}1", "{b}2"] {
            expect(&driver, user, &format!("{user} []")).await;
        }
        expect(&driver, "nobody", "NotMine").await;
    };
    all_log_in().await;
    redis.begin_move("{b}1");
    all_log_in().await;
    redis.finish_move("{b}2");
    all_log_in().await;
    redis.fail_over();
    expect(&driver, "a", "Unavailable…").await;
    all_log_in().await;
}

#[tokio::test]
async fn a_hexadecimal_hash_is_read_in_the_configured_scheme() {
    let Some(redis) = Redis::start() else { return };
    redis.commands("HSET mqtt_user:pump password_hash 7415544fbd28de4c416c900af45462c9 salt 4f1c");
    for (scheme, expected) in [("md5:suffix", "pump []"), ("md5:prefix", "WrongPassword")] {
        let (redis, hash_scheme) = (Some(redis.source()), Some(scheme.into()));
        let driver = build(RawProvider { redis, hash_scheme, ..RawProvider::default() });
        expect(&driver, "pump", expected).await;
    }
}

#[tokio::test]
async fn only_the_listed_emqx_fields_are_read() {
    let Some(redis) = Redis::start() else { return };
    let (old, current) = (hash("old"), hash("pw"));
    redis.commands(&format!(
        "HSET mqtt_user:pump password_hash {old} password {current} username other is_superuser 1"
    ));
    for (fields, is_superuser) in
        [(&["password"][..], false), (&["password", "is_superuser"], true)]
    {
        let (redis, emqx_fields) =
            (Some(redis.source()), fields.iter().map(|it| (*it).into()).collect());
        let driver = build(RawProvider { redis, emqx_fields, ..RawProvider::default() });
        expect(&driver, "pump", "pump []").await;
        assert_eq!(identity(&driver, "pump", None).await.is_superuser, is_superuser);
    }
}

#[tokio::test]
async fn the_acl_hash_of_emqx_is_an_allow_list() {
    let Some(redis) = Redis::start() else { return };
    redis.commands(&format!("HSET mqtt_user:pump password_hash {}", hash("pw")));
    let driver = driver!(redis, redis.source());
    assert_eq!(identity(&driver, "pump", None).await.acl, []);
    redis.commands(r#"HSET mqtt_acl:pump a publish b 2 c '{"action":"publish"}'"#);
    let expected = broker_policy::login_acl::parse(&serde_json::json!({"pub": ["a", "b", "c"]}));
    assert_eq!(identity(&driver, "pump", None).await.acl, expected.unwrap());
    redis.commands("HSET mqtt_acl:pump d never");
    expect(&driver, "pump", "Unusable…mqtt_acl").await;
}
