//! A restarted operator reads the last records of unreadable objects from a real broker.

use std::time::Duration;

use operator::broker_admin::{AdminIdentity, BrokerEndpoint, HttpsAdmin};
use operator::policy_sync::{fetch_access_records, poll_statuses};
use operator_api::{MqttAcl, MqttUser};
use operator_core::access_control::{Driver, RetrySchedule};
use operator_core::cluster::{ClusterFacts, validate};
use operator_core::lenient_decode::decode;
use operator_core::policy::{UserCredential, UserInput};
use serde_json::{Value, json};

use super::support::LocalFixture;

const LIMITS: &str = "password: {}
  groups: [pumps]
  clientIDs: ['pump-*', spare]
  quotas: {connections: 2, publishesPerSecond: 30, bytesPerSecond: 4Ki}";
const DENY: &str = "- group: pumps
  priority: 5
  rules:
    - {effect: Deny, actions: [Publish, Subscribe], topics: ['valves/%c']}";

fn connect(env: &LocalFixture) -> (HttpsAdmin, BrokerEndpoint) {
    let entry = |key: &str| (key.into(), env.read(&format!("secrets/fleet-admin/{key}")).into());
    let identity =
        AdminIdentity::from_secret_data(&["ca.crt", "tls.crt", "tls.key"].map(entry).into());
    let record: Value = serde_json::from_str(&env.read("clusters/fleet/cluster.json")).unwrap();
    let port = record["ports"]["fleet-0"]["admin"].as_u64().unwrap().try_into().unwrap();
    let [name, host, server_name] = ["fleet-0", "127.0.0.1", "localhost"].map(String::from);
    (HttpsAdmin::new(identity.unwrap()), BrokerEndpoint { name, host, port, server_name })
}

#[tokio::test]
async fn unreadable_users_and_acls_keep_the_records_of_a_real_broker_including_quotas() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.edit("users.yaml", "password: {}", LIMITS);
    env.edit("acl.yaml", "pump}}\n  rules:", &format!("pump}}}}\n    {DENY}"));
    env.up_until_ready();
    let facts = ClusterFacts { cluster_id: "01KABCDEF".into(), ..ClusterFacts::default() };
    let cluster = validate(&decode(&env.ready_cluster()).unwrap(), &facts).unwrap();
    let compile = |driver: &mut Driver, user: &Value, acl: &Value| {
        let (user, acl): (MqttUser, MqttAcl) = (decode(user).unwrap(), decode(acl).unwrap());
        let user = UserInput { user: &user, credential: UserCredential::Certificate };
        driver.compile(&cluster, vec![user], vec![&acl]);
        Vec::from_iter(driver.compiled().unwrap().records.records().cloned())
    };
    let zero = Duration::ZERO;
    let start = || {
        Driver::new(RetrySchedule {
            first: zero,
            refused_max: zero,
            transient_max: zero,
            jitter: 0.0,
        })
    };
    let (mut user, mut acl) = (env.object("mqu", "pump-17"), env.object("mqa", "pumps"));
    let intact = compile(&mut start(), &user, &acl);

    for field in ["groups", "clientIDs", "quotas"] {
        user["spec"][field] = json!(7);
    }
    (acl["spec"]["rules"], acl["spec"]["priority"]) = (json!(7), json!(u64::MAX));
    let mut restarted = start();
    assert_ne!(compile(&mut restarted, &user, &acl), intact);
    let (admin, broker) = connect(&env);
    let brokers = [broker];
    let observation = poll_statuses(&admin, &brokers, |_| true).await;
    assert!(fetch_access_records(&mut restarted, &admin, &brokers, &observation).await);
    assert_eq!(compile(&mut restarted, &user, &acl), intact);
}
