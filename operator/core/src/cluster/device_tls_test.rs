//! Tests of listener TLS settings, and of usernames from a Subject Alternative Name.

use broker_config::{CertificateField, CertificateIdentity, ProviderKind};

use super::configuration::effective_config;
use super::fixture::validated;

const SPEC: &str = "{version: 0.5.0,
    listeners: [{name: tls, port: 8883, tlsRecordBytesMax: 1024, tlsSessionTickets: false}],
    authentication: [
      {name: mesh, certificates: {caSecretRef: {name: a}, identity: {field: URI, pattern: 'urn:*'}}},
      {name: fallback, certificates: {caSecretRef: {name: a}}},
      {name: other, certificates: {caSecretRef: {name: b}}}]}";

#[test]
fn the_settings_reach_the_brokers() {
    let cluster = validated(SPEC);
    let config = effective_config(&cluster).unwrap();
    let listener = &config.listeners[0];
    assert_eq!((listener.tls_record_bytes_max, listener.tls_session_tickets), (Some(1024), false));
    let ProviderKind::Certificates(mesh) = &config.authentication[0].kind else { panic!() };
    let by_uri =
        CertificateIdentity { field: CertificateField::Uri, pattern: Some("urn:*".into()) };
    assert_eq!(mesh.identity, Some(by_uri));
}
