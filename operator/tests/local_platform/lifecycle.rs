//! Tests a local cluster's lifecycle: bootstrap, crashes, restarts and graceful shutdown.

use std::os::unix::fs::PermissionsExt as _;

use super::support::{LocalFixture, is_alive};

#[test]
fn the_quickstart_becomes_ready_and_prints_connection_instructions() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    env.until_printed("Ctrl-C stops the brokers");
    let printed = env.printed();
    for text in
        ["CA certificate", "mosquitto_sub -V mqttv5", "mosquitto_pub -V mqttv5", "-u pump-17 -P"]
    {
        assert!(printed.contains(text), "{text} is not in:\n{printed}");
    }
    for file in ["fleet-ca-bundle/ca.crt", "pump-17-mqtt/password", "control-room-mqtt/tls.key"] {
        let path = env.state(&format!("secrets/{file}"));
        let mode =
            |path: &std::path::Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o600, "{file}");
        assert_eq!(mode(path.parent().unwrap()), 0o700, "{file}");
    }
    assert_eq!(env.read("secrets/pump-17-mqtt/password").len(), 32);
    let cluster = env.ready_cluster();
    assert_eq!(cluster["status"]["readyBrokers"], "3/3");
    assert_eq!(cluster["status"]["endpoints"].as_array().unwrap().len(), 3);
    let password = env.read("secrets/pump-17-mqtt/password");
    for log in ["fleet-0", "fleet-1", "fleet-2"] {
        let log = env.read(&format!("logs/{log}.log"));
        assert!(!log.is_empty() && !log.contains(&password));
    }
    assert!(!printed.contains(&password));
}

#[test]
fn starting_again_keeps_everything_and_writes_no_user_anew() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    let kept = |env: &LocalFixture| {
        let cluster = env.ready_cluster();
        let nodes: Vec<_> = cluster["status"]["brokers"]
            .as_array()
            .unwrap()
            .iter()
            .map(|broker| broker["nodeID"].clone())
            .collect();
        (
            cluster["status"]["clusterID"].clone(),
            nodes,
            cluster["status"]["endpoints"].clone(),
            env.read("secrets/pump-17-mqtt/password"),
            env.read("secrets/fleet-server/tls.crt"),
            env.read("secrets/fleet-ca/root.key"),
        )
    };
    let written = |env: &LocalFixture, file: &str| {
        std::fs::metadata(env.state(file)).unwrap().modified().unwrap()
    };
    let user = "objects/default/mqttusers/pump-17.json";
    let (before, at) = (kept(&env), written(&env, user));
    env.stop();
    env.up_until_ready();
    assert_eq!(kept(&env), before);
    assert_eq!(written(&env, user), at);
}

#[test]
fn a_broker_that_is_killed_is_started_again() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    let victim = env.broker_pids()[1];
    test_kit::signal("KILL", victim);
    env.until_printed("was terminated by signal 9; restarting in 500 ms");
    env.until("another process", || !env.broker_pids().contains(&victim));
    env.is_ready_within("60s");
}

#[test]
fn brokers_do_not_outlive_an_operator_that_is_killed() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    let pids = env.broker_pids();
    assert_eq!(pids.len(), 3);
    test_kit::signal("KILL", env.operator_pid());
    env.ended();
    env.until("the brokers to end", || !pids.iter().any(|pid| is_alive(*pid)));
    env.up_until_ready();
}

#[test]
fn the_leader_is_stopped_last_and_the_exit_code_is_0() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    test_kit::signal("INT", env.operator_pid());
    assert_eq!(env.ended(), Some(0));
    // The last status names the leader that the operator knew when it stopped.
    let cluster = env.object("mqc", "fleet");
    let brokers = cluster["status"]["brokers"].as_array().unwrap();
    let leader = brokers.iter().find(|broker| broker["role"] == "Leader").unwrap();
    let leader = leader["name"].as_str().unwrap().to_owned();
    let printed = env.printed();
    let stopped: Vec<&str> =
        printed.lines().filter(|line| line.contains(": stopped in ")).collect();
    assert_eq!(stopped.len(), 3, "{printed}");
    assert!(stopped[2].contains(&leader), "{printed}");
}

#[test]
fn a_broker_that_lost_its_disk_rejoins_under_a_new_node_id() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    let identity = |env: &LocalFixture| {
        env.ready_cluster()["status"]["brokers"][2]["nodeID"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    };
    let before = identity(&env);
    env.stop();
    std::fs::remove_dir_all(env.state("data/fleet-2")).unwrap();
    env.up_until_ready();
    assert_ne!(identity(&env), before);
    assert!(env.printed().contains("was removed from the cluster: LostDisk"), "{}", env.printed());
}

#[test]
fn a_damaged_ca_is_reported_and_existing_certificates_stay_in_use() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.up_until_ready();
    let before = env.ready_cluster()["status"]["policy"]["revision"].clone();
    assert!(before.is_string(), "{before}");
    env.stop();
    let ca = env.read("secrets/fleet-ca/root.crt");
    std::fs::write(env.state("secrets/fleet-ca/root.crt"), "nothing").unwrap();
    env.up();
    env.until("a condition", || {
        let (status, message) = env.condition("mqc", "fleet", "CertificatesValid");
        status == "False" && message.contains("root.crt")
    });
    env.until("the brokers to serve", || env.condition("mqc", "fleet", "Available").0 == "True");
    assert_eq!(env.read("secrets/fleet-ca/root.crt"), "nothing", "it is not replaced");
    // The status has no revision while the restarted brokers differ.
    env.until("all brokers to enforce the policy with the users' credentials", || {
        let status = &env.object("mqc", "fleet")["status"];
        status["readyBrokers"] == "3/3" && status["policy"]["revision"] == before
    });
    env.stop();
    std::fs::write(env.state("secrets/fleet-ca/root.crt"), ca).unwrap();
    env.up_until_ready();
}

#[test]
fn clients_connect_to_the_address_that_was_asked_for_and_find_it_in_the_certificate() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    // A loopback address other than that of localhost.
    env.up_with("--client-address=127.0.0.2");
    env.is_ready_within("60s");
    env.until_printed("Ctrl-C stops the brokers");
    let printed = env.printed();
    assert!(printed.contains("mosquitto_sub -V mqttv5 -h 127.0.0.2 -p "), "{printed}");
    assert!(!printed.contains("localhost"), "{printed}");
    let cluster = env.object("mqc", "fleet");
    let address = cluster["status"]["endpoints"][0]["address"].as_str().unwrap().to_owned();
    assert!(address.starts_with("127.0.0.2:"), "{address}");
    std::net::TcpStream::connect(&address).unwrap();
    assert_eq!(env.read("secrets/pump-17-mqtt/uri"), format!("mqtts://{address}"));
    let certificate = env.read("secrets/fleet-server/tls.crt");
    let facts = operator_pki::CertificateFacts::from_pem(certificate.as_bytes()).unwrap();
    assert!(facts.names.contains(&"127.0.0.2".to_owned()), "{:?}", facts.names);
}

#[test]
fn a_listener_moves_to_its_edited_port() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    let first = test_kit::free_ports(2);
    let listeners =
        format!("listeners: [{{name: tls, port: 8883}}, {{name: more, port: {first}}}]");
    env.edit("cluster.yaml", "replicas: 1", &format!("replicas: 1\n  {listeners}"));
    env.up_until_ready();
    let is_open = |port| std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
    assert!(is_open(first));
    env.edit("cluster.yaml", &format!("port: {first}"), &format!("port: {}", first + 1));
    env.until("the broker listens on the new port only", || is_open(first + 1) && !is_open(first));
}
