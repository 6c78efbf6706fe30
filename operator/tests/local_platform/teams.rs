//! A team's manifests in local mode, with a real broker.

use super::support::LocalFixture;

const TEAM: &str = "{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttUser, metadata: {name: pump-17, namespace: paint},
  spec: {clusterRef: {name: fleet, namespace: default}, authentication: {password: {secretRef: {name: chosen}}}}}
---
{apiVersion: v1, kind: Secret, stringData: {password: s3cret},
  metadata: {name: chosen, namespace: paint, labels: {mqtt.dunlin.io/watch: 'true'}}}
---
{apiVersion: mqtt.dunlin.io/v1alpha1, kind: MqttAcl, metadata: {name: booth, namespace: paint},
  spec: {clusterRef: {name: fleet, namespace: default}, subjects: [{users: {}}],
    rules: [{effect: Allow, actions: [Publish, Subscribe], topics: ['paint/#']}]}}";
const ALLOWED: &str = "allowedNamespaces: [{name: paint, topicPrefixes: [paint]}]";

#[test]
fn a_team_publishes_below_its_prefix_and_within_its_quota_until_its_namespace_is_removed() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.write("team.yaml", TEAM);
    env.edit("cluster.yaml", "replicas: 1", &format!("replicas: 1\n  {ALLOWED}"));
    env.up_until_ready();
    let says = |line: &str, part: &str| env.said(line).contains(part);
    let publishes = |line: &str| {
        env.ctl(&format!("-n paint publish -u pump-17 {line} x")).output().unwrap().status.success()
    };
    env.until("it publishes", || publishes("paint/1"));
    assert!(!publishes("fleet/pump-17/telemetry/rpm") && !publishes("--client-id pump-17 paint/1"));
    assert!(says("-n paint can pump-17 publish paint/1", "MqttAcl paint/booth, spec.rules[0]"));
    assert!(says("can pump-17 publish paint/1", "no rule matches"));
    assert!(says("-n paint revoke pump-17", "outside the cluster's namespace"));

    let (pump, filter) = ("-n paint can pump-17 subscribe", "paint/#");
    assert!(says(&format!("{pump} $share/paint.workers/{filter}"), "MqttAcl paint/booth"));
    assert!(says(&format!("{pump} $share/workers/{filter}"), "k8s:team/paint"));

    let quota = ALLOWED.replace("]}]", "], quotaPercent: 20}]\n  retained: {messagesMax: 10}");
    env.edit("cluster.yaml", ALLOWED, &quota);
    let retains = |topic| publishes(&format!("--qos 1 --retain paint/{topic}"));
    env.until("it has used its quota", || {
        retains(1)
            && retains(2)
            && says("why", "Team paint uses 100 % of its limit of retained messages")
    });
    assert!(!retains(3) && retains(1));

    env.edit("cluster.yaml", &quota, "");
    env.until("it is refused", || !publishes("paint/1"));
    assert!(says("-n paint why user/pump-17", "NamespaceNotAllowed"));
    env.edit("cluster.yaml", "replicas: 1", &format!("replicas: 1\n  {ALLOWED}"));
    env.until("it is ready again", || {
        says("-n paint why user/pump-17", "not waiting for anything")
    });

    env.write(
        "typo.yaml",
        &TEAM
            .split("---")
            .nth(2)
            .unwrap()
            .replace(", namespace: paint", "")
            .replace("fleet", "flet"),
    );
    env.until("status lists it", || says("status", "mqttacl/booth: UnknownCluster"));
}

#[test]
fn an_acl_typo_is_enforced_once_ready_and_its_rollback_wakes_the_dormant_subscription() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.write("team.yaml", TEAM);
    env.edit("cluster.yaml", "replicas: 1", &format!("replicas: 1\n  {ALLOWED}"));
    env.up_until_ready();
    let says = |line: &str, part: &str| {
        String::from_utf8(env.ctl(line).output().unwrap().stdout).unwrap().contains(part)
    };
    let publishes =
        || env.ctl("-n paint publish -u pump-17 paint/1 x").output().unwrap().status.success();
    let line = "-n paint subscribe -u pump-17 -i paint.booth -C 1 --timeout 300s paint/1";
    let mut subscriber = env.ctl(line).spawn().unwrap();
    env.until("it has subscribed", || says("clients paint.booth", "paint/1"));

    env.edit("team.yaml", "'paint/#'", "'paint/typo'");
    env.is_ready_within("60s");
    assert!(!publishes());
    assert!(says("why device/paint.booth", "subscription to paint/1 is dormant"));
    env.until_printed("ACLs now deny existing subscriptions (count: 1)");

    env.edit("team.yaml", "'paint/typo'", "'paint/#'");
    env.is_ready_within("60s");
    assert!(publishes() && subscriber.wait().unwrap().success());
    assert!(!says("why device/paint.booth", "dormant"));
}
