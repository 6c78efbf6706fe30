//! Loads a consistent set of TLS files into rustls configurations. IO: files only.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_admin_api::ServedCertificate;
use broker_certificates::CertificateFields;
use broker_certificates::name::printable_subject;
use broker_certificates::pem::{ca_certificates, certificates, find_malformed, private_key};
use broker_config::{ClientCertificates, PeerTlsPaths, TlsPaths};
use broker_policy::Digest;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;

use super::ca_bundle::CaBundle;
use super::chain_reload_check::ChainValidity;
use super::client_auth::ClientTrust;
use super::config::{ServerParts, ServerTemplate};
use super::context::TlsContext;
use super::crl;
use super::error::TlsError;
use super::expiry::Expiry;
use super::files::read;
use super::identity_provider_cas::ExternalCa;
use super::peer::{PeerTls, PeerTlsError};
use super::server_certs::ServerCerts;
use super::tickets::Audience;

/// MQTT listener configurations, one per client certificate mode.
#[derive(Debug, Default)]
pub struct ListenerTls {
    /// Absent where no listener has TLS.
    no_auth: Option<Arc<ServerTemplate>>,
    /// Absent without trust anchors for clients.
    client_auth: Option<ClientAuthConfigs>,
}

struct ClientAuthConfigs {
    /// The listener's client CAs.
    trusted: ClientTrust,
    optional: Arc<ServerTemplate>,
    required: Arc<ServerTemplate>,
}

impl std::fmt::Debug for ClientAuthConfigs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Asking").finish_non_exhaustive()
    }
}

impl ListenerTls {
    /// Whether the listener's CAs accept a client's chain.
    pub(super) fn trusts(&self, chain: &[CertificateDer<'_>], now: i64) -> bool {
        self.client_auth.as_ref().is_some_and(|asking| asking.trusted.accepts(chain, now))
    }

    /// Returns the configuration for one connection. `None` if there is no server certificate, or no trust
    /// anchor for requested client certificates. Configuration validation prevents both.
    #[must_use]
    pub fn for_listener(&self, asks: ClientCertificates) -> Option<Arc<ServerConfig>> {
        self.template(asks).map(|template| template.for_connection(&[]))
    }

    pub(super) fn template(&self, asks: ClientCertificates) -> Option<&Arc<ServerTemplate>> {
        match asks {
            ClientCertificates::None => self.no_auth.as_ref(),
            ClientCertificates::Optional => {
                self.client_auth.as_ref().map(|asking| &asking.optional)
            }
            ClientCertificates::Required => {
                self.client_auth.as_ref().map(|asking| &asking.required)
            }
        }
    }
}

/// The result of loading the server's trust files.
pub(super) struct ServerSide {
    pub(super) listeners: ListenerTls,
    /// `None`: there is no admin API.
    pub(super) admin: Option<Arc<ServerTemplate>>,
    pub(super) trust: TrustDigests,
}

/// The result of loading the peer files.
pub(super) struct PeerSide {
    pub(super) tls: PeerTls,
    pub(super) served: ServedCertificate,
    pub(super) trust_digest: String,
    pub(super) validity: ChainValidity,
    chain: Vec<CertificateDer<'static>>,
    authorities: Vec<CertificateDer<'static>>,
}

impl PeerSide {
    /// Registers the peer certificates for expiry monitoring.
    pub(super) fn track_expiry(&self, paths: &PeerTlsPaths, expiry: &Expiry) {
        expiry.track(&paths.certificate, &self.chain);
        expiry.track(&paths.ca, &self.authorities);
    }
}

pub(super) fn served_certificate(
    path: &Path,
    leaf: &CertificateDer<'_>,
) -> Result<ServedCertificate, TlsError> {
    let facts =
        broker_certificates::CertificateFields::parse(leaf).ok_or_else(|| TlsError::Pem {
            path: path.to_owned(),
            what: "certificate",
            reason: "it can't be parsed".to_owned(),
        })?;
    Ok(ServedCertificate { fingerprint: Digest::of(leaf).to_string(), not_after: facts.not_after })
}

/// Digests of the server's trust files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TrustDigests {
    pub(super) client: Option<String>,
    pub(super) admin: Option<String>,
}

/// The broker's deployment mode.
#[derive(Clone, Copy)]
pub(super) enum BrokerMode<'a> {
    /// A stand-alone broker, which accepts the same certificates as Mosquitto where safe.
    Alone,
    /// A cluster member, with the admin client CA if the admin API serves the same certificate.
    Member { admin_ca: Option<&'a PathBuf> },
}

/// Reads the client CAs and builds listener configurations that serve the chains in `shown`.
pub(super) fn read_server(
    files: &TlsPaths,
    serves: BrokerMode<'_>,
    outside: &[Arc<ExternalCa>],
    certs: &ServerCerts,
) -> Result<ServerSide, TlsError> {
    let clients = read_client_cas(files)?;
    let mut defects = clients.as_ref().map(CaBundle::defects).unwrap_or_default();
    let lists = crl::read_crl_file(files.client_crl.as_deref(), &mut defects)?;
    let admin = match serves {
        BrokerMode::Member { admin_ca: Some(path) } => Some((path, read(path)?)),
        _ => None,
    };
    let trust = TrustDigests {
        client: clients.as_ref().map(|clients| Digest::of(&clients.text).to_string()),
        admin: admin.as_ref().map(|(_, pem)| Digest::of(pem).to_string()),
    };
    let build = |verifier, audience, alpn: &[&[u8]]| {
        let is_for_mqtt = alpn.is_empty();
        let versions = match files.tls13_only && is_for_mqtt {
            true => &[&rustls::version::TLS13][..],
            false => rustls::DEFAULT_VERSIONS,
        };
        let parts = ServerParts { certs, verifier, audience, alpn, versions };
        ServerTemplate::new(parts).map_err(|reason| pair_error(files, reason))
    };
    let client_auth = match &clients {
        None if outside.is_empty() => None,
        clients => {
            let own = clients
                .as_ref()
                .map(|clients| build_client_trust(files, serves, &clients.certificates));
            let trusted = own.transpose()?.unwrap_or_default();
            let trusted = trusted.ignoring_dates(files.client_dates_ignored);
            let trusted = trusted.with_revocation_checker(&certs.checker);
            let client_auth =
                |asks, audience| build(Some(trusted.verifier(asks, outside)), audience, &[]);
            Some(ClientAuthConfigs {
                optional: client_auth(ClientCertificates::Optional, Audience::AsksOptionally)?,
                required: client_auth(ClientCertificates::Required, Audience::Requires)?,
                trusted,
            })
        }
    };
    let callers = admin.map(|(path, pem)| {
        let found = ca_certificates(path, &pem)?;
        defects.check_file_content(path, &pem);
        defects.check_trusted(path, &found);
        Ok::<_, TlsError>((path, found))
    });
    let callers = callers.transpose()?;
    let admin = match &callers {
        None => None,
        Some((path, certificates)) => {
            let trusted = ClientTrust::strict(certificates)
                .map_err(|reason| TlsError::Anchor { path: path.to_path_buf(), reason })?;
            let verifier = trusted.verifier(ClientCertificates::Optional, &[]);
            Some(build(Some(verifier), Audience::Admin, &[b"http/1.1"])?)
        }
    };
    let listeners =
        ListenerTls { no_auth: Some(build(None, Audience::AsksNobody, &[])?), client_auth };
    // Do this last, so that a failed load changes nothing.
    certs.checker.check_and_record_defects(defects)?;
    if let Some(clients) = &clients {
        certs.checker.set_trusted(&clients.certificates, &lists);
        clients.track_expiry(&certs.tls_context.expiry);
    }
    if let Some((path, certificates)) = &callers {
        certs.tls_context.expiry.track(path, certificates);
    }
    Ok(ServerSide { listeners, admin, trust })
}

fn pair_error(files: &TlsPaths, reason: String) -> TlsError {
    TlsError::Pair {
        certificate: files.server_certificate.clone(),
        key: files.server_key.clone(),
        reason,
    }
}

/// Reads the client CAs.
fn read_client_cas(files: &TlsPaths) -> Result<Option<CaBundle>, TlsError> {
    let mut clients = None;
    for path in files.client_ca.iter().chain(&files.client_ca_folder) {
        clients.get_or_insert_with(CaBundle::default).add(path)?;
    }
    Ok(clients)
}

fn build_client_trust(
    files: &TlsPaths,
    serves: BrokerMode<'_>,
    authorities: &[CertificateDer<'static>],
) -> Result<ClientTrust, TlsError> {
    for authority in authorities {
        if let Some(key) =
            CertificateFields::parse(authority).and_then(|facts| facts.unverifiable_key())
        {
            let name = printable_subject(authority);
            tracing::warn!(name, "a CA's key is {key}: certificates that it issued are refused");
        }
    }
    let trusted = match serves {
        BrokerMode::Alone => ClientTrust::of_clients(authorities),
        BrokerMode::Member { .. } => ClientTrust::strict(authorities),
    };
    let path = files.client_ca.clone().or_else(|| files.client_ca_folder.clone());
    trusted.map_err(|reason| TlsError::Anchor { path: path.unwrap_or_default(), reason })
}

pub(super) fn read_peer(
    paths: &PeerTlsPaths,
    tls_context: &TlsContext,
) -> Result<PeerSide, TlsError> {
    let chain_pem = read(&paths.certificate)?;
    let key_pem = read(&paths.key)?;
    let trust_pem = read(&paths.ca)?;
    let chain = certificates(&paths.certificate, &chain_pem)?;
    let key = private_key(&paths.key, &key_pem)?;
    let served = served_certificate(&paths.certificate, &chain[0])?;
    let authorities = ca_certificates(&paths.ca, &trust_pem)?;
    let validity = ChainValidity::of_peer(&chain, &authorities, &paths.ca);
    let of_ca = find_malformed(&trust_pem)
        .map(|damage| format!("depends on {}, which {damage}", paths.ca.display()));
    let validity = validity.with_partial_defect(find_malformed(&chain_pem).or(of_ca));
    let mut tls = PeerTls::new(chain.clone(), key, &authorities).map_err(|error| match error {
        PeerTlsError::Pair(fault) => TlsError::Pair {
            certificate: paths.certificate.clone(),
            key: paths.key.clone(),
            reason: fault.to_string(),
        },
        PeerTlsError::Anchors(reason) => TlsError::Anchor { path: paths.ca.clone(), reason },
    })?;
    Arc::make_mut(&mut tls.client).time_provider = tls_context.clock.clone();
    Arc::make_mut(&mut tls.server).time_provider = tls_context.clock.clone();
    let trust_digest = Digest::of(&trust_pem).to_string();
    Ok(PeerSide { tls, served, trust_digest, validity, chain, authorities })
}
