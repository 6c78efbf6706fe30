//! Helm values and plain workloads.

use operator_migration::Difference::LostAccess;

use crate::*;

#[test]
fn helm_values_a_helm_release_and_a_workload_give_the_same_cluster() {
    let values = json!({"replicaCount": 5, "emqxConfig": {"EMQX_MQTT__MAX_INFLIGHT": 7}});
    let chart = json!({"spec": {"chart": "emqx", "version": "5.8.0"}});
    let release = json!({"kind": "HelmRelease", "spec": {"chart": chart, "values": values}});
    let env = json!([{"name": "EMQX_MQTT__MAX_INFLIGHT", "value": "7"}]);
    let pod =
        json!({"spec": {"containers": [{"image": "db"}, {"image": "emqx:5.8.0", "env": env}]}});
    let workload = json!({"kind": "StatefulSet", "spec": {"replicas": 5, "template": pod}});
    let core = json!({"spec": {"replicas": 5, "env": env}});
    let resource = json!({"kind": "EMQX", "spec": {"image": "emqx:5.8.0", "coreTemplate": core}});
    let import = |it: Value| spec(&imported(&[("a.yaml", &it.to_string())]));
    let expected = import(resource);
    assert_eq!(expected["replicas"], 5);
    for document in [values, release, workload] {
        assert_eq!(import(document)["brokerConfig"], expected["brokerConfig"]);
    }
}

#[test]
fn all_listeners_share_the_load_balancer() {
    let values = "emqxConfig: {}\nservice: {type: LoadBalancer}";
    let there = imported(&[("values.yaml", values)]);
    let spec = spec(&there);
    assert_eq!(spec["listeners"][1]["service"]["sharedWith"], spec["listeners"][0]["name"]);
    assert_eq!(spec["listeners"][0]["service"]["type"], "LoadBalancer");
}

#[test]
fn the_report_begins_with_the_rules_that_clients_lose() {
    let rules = r#"{allow, {ipaddr, "10.0.0.0/8"}, publish, ["ops/#"]}. {deny, all}."#;
    let there = imported(&[("acl.conf", rules)]);
    assert_says(&there, LostAccess, &["acl.conf:1", "ops/#"]);
    assert!(there.report.render(9).starts_with("## Who loses access"));
}

#[test]
fn a_widening_is_accepted_only_by_its_own_name() {
    let files = [("emqx.conf", ""), ("emqx.env", "EMQX_SECURITY_PROFILE=hardened")];
    let with = |name: &str| {
        import_with(&files, Options { accepted: &[name.into()], ..Options::default() })
    };
    let refusal = error(&files);
    assert!(with(refusal.rsplit_once("--accept-wider=").unwrap().1).is_ok(), "{refusal}");
    assert!(with("other").is_err());
}
