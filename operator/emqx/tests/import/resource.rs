//! The Kubernetes features that an `EMQX` resource can use.

use broker_policy::Action::Publish;
use operator_migration::Difference::Unsupported;

use crate::*;

fn with_spec(spec: &Value) -> Vec<(&'static str, String)> {
    let resource = json!({"apiVersion": "apps.emqx.io/v2beta1", "kind": "EMQX", "spec": spec});
    let secret = json!({"kind": "Secret", "metadata": {"name": "s"}, "stringData": {
        "key": "api", "secret": "pw",
        "acl.conf": "{allow, all}.", "strict": "{deny, all}.",
    }});
    let map = json!({"kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"MQTT__MAX_INFLIGHT": "7"}});
    let yaml = format!("{resource}\n---\n{secret}\n---\n{map}\n");
    vec![("emqx.yaml", yaml)]
}

fn with_core(core: &Value) -> Result<Imported, Error> {
    try_import(&with_spec(&json!({"coreTemplate": {"spec": core}})), false)
}

#[test]
fn variables_are_prefixed_and_expanded_as_by_the_kubelet() {
    let key_of = |value| {
        let there = with_core(&json!({
            "envFrom": [{"prefix": "EMQX_", "configMapRef": {"name": "c"}}],
            "env": [
                {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "s", "key": "secret"}}},
                {"name": "EMQX_AUTHENTICATION__1__MECHANISM", "value": "jwt"},
                {"name": "EMQX_AUTHENTICATION__1__SECRET", "value": value},
            ],
        }));
        let there = there.ok()?;
        assert_eq!(spec(&there)["sessions"]["inflightMax"], 7);
        String::from_utf8(there.manifests.secrets["e-jwt-1"]["secret"].clone()).ok()
    };
    assert_eq!(key_of("a-$(KEY)-$$(KEY)").as_deref(), Some("a-pw-$(KEY)"));
    assert_eq!(key_of("$(UNKNOWN)"), None);
}

#[test]
fn a_volume_has_only_its_items() {
    let may_publish = |key| {
        let there = with_core(&json!({
            "extraVolumes": [{"name": "v", "secret": {"secretName": "s", "items": [{"key": key, "path": "acl.conf"}]}}],
            "extraVolumeMounts": [{"name": "v", "mountPath": "/opt/emqx/etc/acl.conf", "subPath": "acl.conf"}],
        }));
        let user = broker_policy::external_user::ExternalUser {
            source: "web".into(),
            ..Default::default()
        };
        policy(&there.unwrap()).authorizer(Some(&user.stored_name("ann")), "c").allows(Publish, "t")
    };
    assert_eq!(["acl.conf", "strict"].map(may_publish), [true, false]);
}

#[test]
fn an_api_key_comes_from_its_secret_or_is_reported() {
    let key = |name| {
        let part = |key| json!({"secretName": name, "secretKey": key});
        json!({"secretRef": {"key": part("key"), "secret": part("secret")}})
    };
    let files = with_spec(&json!({"bootstrapAPIKeys": [key("s"), key("missing")]}));
    let there = try_import(&files, false).unwrap();
    assert!(has_password(&there, "api", "pw"));
    assert_says(&there, Unsupported, &["API keys are omitted"]);
}

#[test]
fn a_load_balancer_never_loses_its_source_ranges_silently() {
    let service = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"]});
    let files = with_spec(&json!({"listenersServiceTemplate": {"spec": service}}));
    for accepts_wider in [false, true] {
        let there = try_import(&files, accepts_wider).unwrap();
        assert_eq!(
            spec(&there)["listeners"][0]["service"]["type"] == "LoadBalancer",
            accepts_wider
        );
        assert!(there.report.render(9).contains("loadBalancerSourceRanges"));
    }
}

#[test]
fn a_resource_in_a_list_is_read() {
    let resource = json!({"kind": "EMQX", "spec": {"config": {"data": "mqtt.max_inflight = 7"}}});
    let list = json!({"kind": "List", "items": [resource]}).to_string();
    assert_eq!(spec(&imported(&[("all.yaml", &list)]))["sessions"]["inflightMax"], 7);
}

#[test]
fn an_encrypted_value_never_becomes_a_credential() {
    let jwt = "EMQX_AUTHENTICATION__1__MECHANISM=jwt\nEMQX_AUTHENTICATION__1__SECRET=ENC[AES256_GCM,data:a]";
    assert!(error(&[(".env", jwt)]).contains("variable"));

    let part = json!({"secretName": "s", "secretKey": "k"});
    let keys = json!([{"secretRef": {"key": part, "secret": part}}]);
    let resource = json!({"kind": "EMQX", "spec": {"bootstrapAPIKeys": keys}});
    let secret = json!({"kind": "Secret", "metadata": {"name": "s"}, "stringData": {"k": "ENC[a]"}, "sops": {}});
    let there = imported(&[("emqx.yaml", &format!("{resource}\n---\n{secret}"))]);
    assert!(there.manifests.users.is_empty());
    assert_says(&there, Unsupported, &["API keys are omitted"]);
}

#[test]
fn the_dashboard_overrides_a_v2_resource_and_conflicts_with_an_older_one() {
    for (version, inflight) in [("v2", 9), ("v2beta1", 7)] {
        let resource = json!({"apiVersion": format!("apps.emqx.io/{version}"), "kind": "EMQX",
            "spec": {"config": {"data": "mqtt.max_inflight = 7"}}});
        let there = imported(&[
            ("emqx.yaml", &resource.to_string()),
            ("cluster.hocon", "mqtt.max_inflight = 9"),
        ]);
        assert_eq!(spec(&there)["sessions"]["inflightMax"], inflight);
        assert_eq!(there.report.render(9).contains("are overridden"), inflight == 7);
    }
}

#[test]
fn a_service_keeps_preserving_client_addresses() {
    let service = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local"});
    let files = with_spec(&json!({"listenersServiceTemplate": {"spec": service}}));
    let spec = spec(&try_import(&files, false).unwrap());
    assert_eq!(spec["listeners"][0]["service"]["externalTrafficPolicy"], "Local");
}

#[test]
fn cores_and_replicants_add_up_to_a_valid_number_of_brokers() {
    for (cores, replicants, brokers) in [(1, 0, 1), (2, 0, 3), (3, 2, 5), (3, 40, 15)] {
        let template = |replicas| json!({"spec": {"replicas": replicas}});
        let given =
            json!({"coreTemplate": template(cores), "replicantTemplate": template(replicants)});
        let there = try_import(&with_spec(&given), false).unwrap();
        assert_eq!(spec(&there)["replicas"], brokers, "{cores} + {replicants}");
    }
}
