//! Route that tells clients how to connect: ports, host names and the CA certificate.

use std::path::Path;

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{ListenerList, ListenerSummary, path};
use broker_certificates::{CertificateFields, chain, hosts, pem};
use broker_config::{Authentication, Bind, Config, Listener, TlsPaths};
use broker_process::blocking::spawn_blocking;
use rustls::pki_types::CertificateDer;

use super::AdminContext;
use super::route_definition::{Answer, Route, get};

type Certificates = Vec<CertificateDer<'static>>;

pub(super) fn routes() -> Vec<Route> {
    vec![get(Viewer, path::LISTENERS, list, "Lists this broker's MQTT listeners.")]
}

async fn list(context: AdminContext) -> Answer<ListenerList> {
    let read = move || {
        let config = &context.config;
        config.listeners.iter().filter_map(|listener| summary(config, listener)).collect()
    };
    Ok(Json(ListenerList { listeners: spawn_blocking(read).await? }))
}

fn summary(config: &Config, listener: &Listener) -> Option<ListenerSummary> {
    let (Bind::Tcp(address), false) = (&listener.bind, listener.protocol.is_http()) else {
        return None;
    };
    let mut summary = ListenerSummary::default();
    summary.name.clone_from(&listener.name);
    listener.protocol.as_str().clone_into(&mut summary.protocol);
    summary.port = address.port();
    summary.accepts_passwords = listener.allows(Authentication::Password);
    let paths = listener.tls.as_ref().or(config.tls.as_ref());
    if let Some(paths) = paths.filter(|_| listener.protocol.is_tls()) {
        let chain = certificates(&paths.server_certificate);
        summary.hosts = chain.first().map(hosts::all_names).unwrap_or_default();
        summary.ca_pem =
            find_root_ca(config, paths, &chain).map(|it| pem::encode("CERTIFICATE", &it));
    }
    Some(summary)
}

/// The self-signed certificate that `chain` leads to, among the files that the broker has.
fn find_root_ca(
    config: &Config,
    paths: &TlsPaths,
    chain: &Certificates,
) -> Option<CertificateDer<'static>> {
    let beside = paths.server_certificate.with_file_name("ca.crt");
    let of_peers = config.cluster.iter().map(|cluster| &cluster.tls.peer.ca);
    let files = [&beside].into_iter().chain(of_peers).chain(&paths.client_ca);
    chain.iter().cloned().chain(files.flat_map(|file| certificates(file))).find(|it| {
        CertificateFields::parse(it).is_some_and(|fields| fields.is_self_issued())
            && chain::chains_to(chain, std::slice::from_ref(it))
    })
}

fn certificates(file: &Path) -> Certificates {
    let bytes = pem::to_ascii(std::fs::read(file).unwrap_or_default().into());
    pem::certificates(file, &bytes).unwrap_or_default()
}
