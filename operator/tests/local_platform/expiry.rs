//! Tests expiring certificates and the operator-down budget in local mode.

use std::time::Duration;

use jiff::Timestamp;
use operator_pki::{AuthorityRequest, Purpose, ensure_authority};
use serde_json::json;

use super::support::LocalFixture;

#[test]
fn a_ca_near_expiry_is_reported_once_and_as_the_next_to_expire() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    // An intermediate is valid for five years.
    let made = Timestamp::now() - Duration::from_hours(24 * (5 * 365 - 10));
    let wanted = AuthorityRequest { cluster_name: "factory".into() };
    let authority = ensure_authority(None, &wanted, made).unwrap().into_value();
    let secret = json!({"apiVersion": "v1", "kind": "Secret",
        "metadata": {"name": "factory-ca", "labels": {"mqtt.dunlin.io/watch": "true"}},
        "stringData": {"ca.crt": authority.trust_anchor_pem(Purpose::Client)}});
    env.write("secret.yaml", &secret.to_string());
    let source = "{name: factory, certificates: {caSecretRef: {name: factory-ca}}}";
    env.edit("cluster.yaml", "replicas: 3", &format!("replicas: 1\n  authentication: [{source}]"));
    env.up_until_ready();
    let place = "in Secret factory-ca, entry ca.crt, expires";
    env.until_printed(&format!("{place} soon"));
    env.until("the plugin shows the budget", || {
        let text = String::from_utf8(env.ctl("status").output().unwrap().stdout).unwrap();
        text.lines().any(|line| line.contains("lasts until") && line.ends_with(place))
    });
    let until = &env.object("mqc", "fleet")["status"]["operatorDownBudget"]["until"];
    let end = format!("are valid until {} or longer\n", until.as_str().unwrap());
    env.until(&end, || env.run("status", &[]).stdout.ends_with(end.as_bytes()));
    assert_eq!(env.printed().matches(place).count(), 1, "{}", env.printed());
}
