//! Tests the removal of Secrets that devices depend on from the state directory.

use super::support::LocalFixture;

#[test]
fn a_removed_ca_is_replaced_only_on_the_users_word_and_a_removed_password_is_told() {
    let Some(mut desk) = LocalFixture::with_one_broker() else { return };
    desk.up();
    desk.is_ready_within("120s");
    desk.stop();
    let roots = desk.read("secrets/fleet-ca-bundle/ca.crt");
    for secret in ["secrets/fleet-ca", "secrets/pump-17-mqtt"] {
        std::fs::remove_dir_all(desk.state(secret)).unwrap();
    }
    desk.up();
    let message = || desk.condition("mqc", "fleet", "CertificatesValid").1;
    desk.until("the loss is told", || message().contains("fleet-ca: it is missing or empty"));
    let stalled = || desk.condition("mqc", "fleet", "Stalled").0;
    assert_eq!(stalled(), "True");
    assert!(!desk.state("secrets/fleet-ca").exists());
    assert_eq!(desk.read("secrets/fleet-ca-bundle/ca.crt"), roots);

    let id = message().rsplit(' ').next().unwrap().to_owned();
    let confirmed =
        format!("replicas: 1\n  tls: {{authority: {{rotation: {{replaceLost: {id}}}}}}}");
    desk.edit("cluster.yaml", "replicas: 1", &confirmed);
    desk.until_printed("a lost CA was replaced");
    desk.until_printed("the password or key of pump-17 has changed");
    desk.is_ready_within("120s");
    assert_ne!(stalled(), "True");
    assert_ne!(desk.read("secrets/fleet-ca-bundle/ca.crt"), roots);
}
