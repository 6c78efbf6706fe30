//! Tests the removal of Secrets that devices depend on from the state directory.

use super::support::LocalFixture;

#[test]
fn a_removed_ca_is_replaced_only_after_confirmation_and_a_removed_password_is_reported() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up();
    env.is_ready_within("120s");
    env.stop();
    let roots = env.read("secrets/fleet-ca-bundle/ca.crt");
    for secret in ["secrets/fleet-ca", "secrets/pump-17-mqtt"] {
        std::fs::remove_dir_all(env.state(secret)).unwrap();
    }
    env.up();
    let message = || env.condition("mqc", "fleet", "CertificatesValid").1;
    env.until("the loss is told", || message().contains("fleet-ca: it is missing or empty"));
    let stalled = || env.condition("mqc", "fleet", "Stalled").0;
    assert_eq!(stalled(), "True");
    assert!(!env.state("secrets/fleet-ca").exists());
    assert_eq!(env.read("secrets/fleet-ca-bundle/ca.crt"), roots);

    let id = message().rsplit(' ').next().unwrap().to_owned();
    let confirmed =
        format!("replicas: 1\n  tls: {{authority: {{rotation: {{replaceLost: {id}}}}}}}");
    env.edit("cluster.yaml", "replicas: 1", &confirmed);
    env.until_printed("a lost CA was replaced");
    env.until_printed("the password or key of pump-17 has changed");
    env.is_ready_within("120s");
    assert_ne!(stalled(), "True");
    assert_ne!(env.read("secrets/fleet-ca-bundle/ca.crt"), roots);
}
