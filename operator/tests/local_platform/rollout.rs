//! Windows and reverts with real brokers.

use crate::support::Desk;

#[test]
fn new_settings_wait_for_their_window_and_go_back_when_the_broker_refuses_them() {
    // The real broker, except that it doesn't know one setting.
    let Some(mut desk) = Desk::with_brokers_after(
        "for word; do grep -qs '^workers = 3' -- \"$word\" && exit 3; done",
    ) else {
        return;
    };
    desk.edit("cluster.yaml", "replicas: 3", "replicas: 1");
    desk.up();
    desk.is_ready_within("60s");
    let says = |type_: &str, text: &str| {
        desk.until(text, || desk.condition("mqc", "fleet", type_).1.contains(text));
    };
    let window = "maintenanceWindows: [{schedule: '0 0 29 2 *', duration: 1m}]";
    let edit = format!(
        "replicas: 1\n  brokerConfig: {{workers: 3}}\n  rollout: {{minimumStable: 0s, {window}}}"
    );
    desk.edit("cluster.yaml", "replicas: 1", &edit);
    says("Upgrading", "1 broker to replace; the next maintenance window opens at");
    desk.edit("cluster.yaml", window, "progressDeadline: 2s");
    says("Reverted", "the new settings failed");
    says("Available", "take clients");
    desk.stop();
    assert!(desk.read("clusters/fleet/cluster.json").contains("BrokerNotReady"), "it is kept");
}
