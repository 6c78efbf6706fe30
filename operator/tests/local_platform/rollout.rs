//! Tests maintenance windows and rollbacks with real brokers.

use super::support::LocalFixture;

#[test]
fn new_settings_wait_for_their_window_and_are_rolled_back_if_the_broker_rejects_them() {
    // The real broker, except that it doesn't know one setting.
    let Some(mut env) = LocalFixture::with_brokers_after(
        "for word; do grep -qs '^workers = 3' -- \"$word\" && exit 3; done",
    ) else {
        return;
    };
    env.edit("cluster.yaml", "replicas: 3", "replicas: 1");
    env.up_until_ready();
    let says = |type_: &str, text: &str| {
        env.until(text, || env.condition("mqc", "fleet", type_).1.contains(text));
    };
    let window = "maintenanceWindows: [{schedule: '0 0 29 2 *', duration: 1m}]";
    let edit = format!(
        "replicas: 1\n  brokerConfig: {{workers: 3}}\n  rollout: {{minimumStable: 0s, {window}}}"
    );
    env.edit("cluster.yaml", "replicas: 1", &edit);
    says("Upgrading", "1 broker to replace; the next maintenance window opens at");
    env.edit("cluster.yaml", window, "progressDeadline: 2s");
    says("Reverted", "the new settings failed");
    says("Available", "accept clients");
    env.stop();
    assert!(env.read("clusters/fleet/cluster.json").contains("BrokerNotReady"), "it is kept");
}

#[test]
fn a_cap_below_the_floor_does_not_keep_a_cluster_from_serving() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    let spec = "replicas: 1\n  rollout: {holdFeatureLevel: true}\n  brokerConfig: {cluster: {feature_level_max: 2}}";
    env.edit("cluster.yaml", "replicas: 3", spec);
    env.up();
    assert_eq!(env.ready_cluster()["status"]["featureLevel"], 10);
    let text = String::from_utf8(env.ctl("status").output().unwrap().stdout).unwrap();
    assert!(text.contains("Feature level: 10, held"), "{text}");
}
