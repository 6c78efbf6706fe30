//! External CRLs and OCSP with real broker processes.

mod lists;
mod ocsp;

use std::sync::Arc;

use broker_admin_api::RevocationCheck;
use broker_config::{CertificateSource, RawProvider, RevocationChecks};
use rustls::ClientConfig;
use test_kit::Openssl;

use super::external_logins::{certificates, end_of};
use crate::support::broker::Broker;
use crate::support::client::Client;
use crate::support::eventually;

/// A broker with the CA as the identity provider `works`.
fn with_source(ca: &Openssl, revocation: &RevocationChecks) -> Broker {
    let certificates = CertificateSource {
        ca_file: ca.path("ca.crt"),
        revocation: revocation.clone(),
        ..CertificateSource::default()
    };
    let source = RawProvider {
        name: "works".into(),
        certificates: Some(certificates),
        ..RawProvider::default()
    };
    Broker::cluster_with(1, |raw| raw.authentication = vec![source.clone()]).remove(0)
}

fn device(broker: &Broker, ca: &Openssl, name: &str) -> Arc<ClientConfig> {
    broker.pki.showing(ca.read(&format!("{name}.crt")), ca.read(&format!("{name}.key")))
}

/// Returns the client if it is accepted.
fn show(broker: &Broker, device: &Arc<ClientConfig>) -> Option<Client> {
    certificates::show(broker, "secure", device).ok()
}

/// Waits until the broker's only revocation check meets a condition.
fn until(broker: &Broker, what: &str, holds: impl Fn(&RevocationCheck) -> bool) {
    eventually(what, || broker.status().certificates.revocation_checks.pop().filter(&holds));
}

fn until_failure(broker: &Broker, text: &str) {
    until(broker, text, |check| check.failure.as_ref().is_some_and(|said| said.contains(text)));
}
