//! Tests of the configuration rendered for identity providers and dynamic security.

use std::time::Duration;

use broker_config::{Config, ProviderKind, Secret, TlsMode};

use super::configuration::{Placement, render};
use super::fixture::{cluster, facts, validated};
use super::{SecretFiles, validate};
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
