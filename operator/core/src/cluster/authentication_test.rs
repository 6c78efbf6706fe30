//! Tests of the configuration rendered for identity providers and dynamic security.

use std::time::Duration;

use broker_config::{Config, ProviderKind, Secret, TlsMode};

use super::configuration::{Placement, render};
use super::fixture::{cluster, facts, validated};
use super::{ProblemReason, SecretFiles, validate};
use crate::rollout::History;
use crate::user::SecretData;

const SOURCES: &str = "{version: 0.1.0, authentication: [
    {name: cache, cache: 2m, timeout: 3s, redis: {address: r, credentialsSecretRef: {name: one}}},
    {name: factory, groups: [all], certificates: {caSecretRef: {name: one}, groups: [pumps]}}]}";
const PEM: &str = "-----BEGIN CERTIFICATE-----";

fn config(spec: &str) -> Config {
    let cluster = validated(spec);
    Config::parse(&render(&cluster, &Placement::kubernetes(&cluster)).unwrap().text).unwrap()
}

fn secret<'a>(password: &'a str, ca: &'a str) -> impl Fn(&str) -> Option<SecretData> {
    let entries = [("password", password), ("ca.crt", ca), ("ca.key", "private")];
    move |_| Some(entries.map(|(key, value)| (key.into(), value.into())).into())
}

fn copies(before: SecretData, password: &str, ca: &str) -> SecretData {
    SecretFiles::of(&validated(SOURCES)).copy(&cluster(SOURCES), before, secret(password, ca))
}

#[test]
fn the_configuration_names_the_copies_and_no_other_entry_is_copied() {
    let (sources, copies) = (config(SOURCES).authentication, copies(SecretData::new(), "pw", PEM));
    let content = |secret: &Option<Secret>| {
        let Some(Secret::File { file }) = secret else { panic!("{secret:?}") };
        &copies[file.strip_prefix(Placement::KUBERNETES_DIR).unwrap().to_str().unwrap()]
    };
    let ProviderKind::Redis(redis) = &sources[0].kind else { panic!("{sources:?}") };
    assert_eq!(content(&redis.username), b"default");
    assert_eq!(content(&redis.password), b"pw");
    assert_eq!(redis.tls.mode, TlsMode::VerifyFull);
    assert_eq!([sources[0].cache, sources[0].timeout], [120, 3].map(Duration::from_secs));
    assert_eq!(sources[1].groups, ["all", "pumps"]);
    assert_eq!(copies.len(), 3, "the CA's key stays out");
}

#[test]
fn a_broken_entry_is_named_and_its_secret_keeps_all_its_copies() {
    let problems = SecretFiles::of(&validated(SOURCES)).check(secret("\n", "DER")).unwrap_err();
    assert_eq!(
        problems.iter().map(ToString::to_string).collect::<Vec<_>>(),
        [
            r#"authentication "cache": the Secret "one" needs a value under the key "password""#,
            r#"authentication "factory": the Secret "one" needs a CERTIFICATE in PEM under the key "ca.crt""#,
        ]
    );
    let before = copies(SecretData::new(), "old", PEM);
    assert_eq!(copies(before.clone(), "new", "DER"), before);
    assert_ne!(copies(before.clone(), "new", PEM), before);
}

#[test]
fn an_unusable_provider_is_rejected_with_advice() {
    let listener = "listeners: [{name: a, port: 8883, authentication: [x509]}], authentication";
    for (spec, advice) in [
        (SOURCES.replace("authentication", listener), "allow password on one of its listeners"),
        (SOURCES.replace("pumps", "'k8s:anonymous'"), "are reserved for the operator"),
        (SOURCES.replace("pumps", "$outside"), "are reserved"),
        (SOURCES.replace("2m", "soon"), "cache_seconds"),
    ] {
        let problems = validate(&cluster(&spec), &facts()).unwrap_err();
        assert!(problems[0].message.contains(advice), "{problems:?}");
    }
}

#[test]
fn the_control_api_is_enabled_only_with_an_administrator_or_initial_document() {
    let control = |policy| config(&format!("{{version: 0.1.0, policy: {{{policy}}}}}")).control;
    assert_eq!(control("dynamicSecurityApi: true"), None);
    assert!(control("dynamicSecurityAdministrators: [{user: a}]").unwrap().dynamic_security);
    assert!(control("dynamicSecuritySecretRef: {name: a}").unwrap().initial_document.is_some());
    assert_eq!(control("dynamicSecurityApi: false, dynamicSecuritySecretRef: {name: a}"), None);
}

#[test]
fn a_token_for_prometheus_makes_metrics_require_authentication() {
    let config = config("{version: 0.1.0, monitoring: {tokenSecretRef: {name: t}}}");
    assert!(config.cluster.unwrap().metrics_need_viewer);
}

#[test]
fn a_capped_feature_level_leaves_the_configuration_that_old_brokers_read() {
    let capped = "version: 0.1.0, brokerConfig: {cluster: {feature_level_max: 3}}";
    let all = format!(
        "{capped}, monitoring: {{tokenSecretRef: {{name: t}}}},
        policy: {{dynamicSecurityAdministrators: [{{user: a}}]}}"
    );
    let mut new = validated(&SOURCES.replace("version: 0.1.0", &all));
    let mut old = validated(&format!("{{{capped}}}"));
    assert_eq!(old.hold_back(&History::default()), None);
    let problem = new.hold_back(&History::default()).unwrap();
    assert_eq!(problem.reason, ProblemReason::BrokersTooOld);
    assert!(problem.message.contains("remove brokerConfig.cluster.feature_level_max"), "{problem}");
    let placement = Placement::kubernetes(&old);
    assert_eq!(render(&new, &placement), render(&old, &placement));
}

#[test]
fn capping_the_feature_level_after_it_was_raised_removes_no_provider() {
    let capped = "version: 0.1.0, brokerConfig: {cluster: {feature_level_max: 3}}";
    let mut raised = validated(&SOURCES.replace("version: 0.1.0", capped));
    let history: History = serde_json::from_str(r#"{"level": 4}"#).unwrap();
    assert_eq!(raised.hold_back(&history), None);
    assert_eq!(raised.authentication.len(), 2);
}

#[test]
fn emqx_settings_wait_for_level_9_and_no_later_provider_decides_instead() {
    let spec = "{version: 0.1.0, authentication: [
        {name: first, http: {url: 'https://a/'}},
        {name: gated, GATED},
        {name: later, http: {url: 'https://b/'}}],
        brokerConfig: {cluster: {feature_level_max: 8},
          mqtt: {on_denial: disconnect, emqx_compatibility: true, client_id_bytes_max: 64}}}";
    let gated = [
        "httpTemplate: {url: 'https://a/${clientid}'}",
        "redis: {address: r}, hashScheme: 'md5:none'",
        "redis: {address: r}, emqxFields: [password]",
    ];
    for (gated, (level, providers)) in gated.iter().flat_map(|it| [(it, (8, 1)), (it, (9, 3))]) {
        let mut cluster = validated(&spec.replace("GATED", gated));
        let history = serde_json::from_value(serde_json::json!({"level": level})).unwrap();
        assert_eq!(cluster.hold_back(&history).is_some(), level == 8);
        let text = render(&cluster, &Placement::kubernetes(&cluster)).unwrap().text;
        assert_eq!(Config::parse(&text).unwrap().authentication.len(), providers);
        assert_eq!(
            ["on_denial", "emqx_compatibility", "client_id_bytes_max"]
                .map(|key| text.contains(key)),
            [level == 9; 3]
        );
    }
}
