//! Tests of listener TLS settings, and of usernames from a Subject Alternative Name.

use broker_config::{CertificateField, CertificateIdentity, ProviderKind};

use super::ProblemReason;
use super::configuration::effective_config;
use super::fixture::validated;
use crate::rollout::History;

const SPEC: &str = "{version: 0.3.0, brokerConfig: {cluster: {feature_level_max: 8}},
    listeners: [{name: tls, port: 8883, tlsRecordBytesMax: 1024, tlsSessionTickets: false}],
    authentication: [
      {name: mesh, certificates: {caSecretRef: {name: a}, identity: {field: URI, pattern: 'urn:*'}}},
      {name: fallback, certificates: {caSecretRef: {name: a}}},
      {name: other, certificates: {caSecretRef: {name: b}}}]}";

#[test]
fn the_settings_reach_brokers_that_support_them() {
    let mut cluster = validated(SPEC);
    assert_eq!(cluster.hold_back(&serde_json::from_str(r#"{"level": 9}"#).unwrap()), None);
    let config = effective_config(&cluster).unwrap();
    let listener = &config.listeners[0];
    assert_eq!((listener.tls_record_bytes_max, listener.tls_session_tickets), (Some(1024), false));
    let ProviderKind::Certificates(mesh) = &config.authentication[0].kind else { panic!() };
    let by_uri =
        CertificateIdentity { field: CertificateField::Uri, pattern: Some("urn:*".into()) };
    assert_eq!(mesh.identity, Some(by_uri));
}

#[test]
fn older_brokers_get_no_new_settings_and_do_not_fall_back_to_the_common_name() {
    let mut held = validated(SPEC);
    assert_eq!(held.hold_back(&History::default()).unwrap().reason, ProblemReason::BrokersTooOld);
    let listener = &held.listeners[0];
    assert_eq!((listener.tls_record_bytes_max, listener.tls_session_tickets), (None, None));
    assert_eq!(Vec::from_iter(held.authentication.iter().map(|one| &*one.name)), ["other"]);
}
