//! One consistent reading of a set of TLS files. IO: files only.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use broker_admin_api::ServedCertificate;
use broker_config::{ClientCertificates, PeerTlsPaths, TlsPaths};
use broker_policy::Digest;
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use rustls::server::ProducesTickets;
use rustls::sign::CertifiedKey;

use super::authorities::Authorities;
use super::chain::complete;
use super::clients::Trusted;
use super::config::{ServerParts, certified_key, new_ticketer, server_config};
use super::error::TlsError;
use super::facts::Facts;
use super::files::read;
use super::identity::not_after;
use super::key::unusable_key;
use super::outside::OutsideCa;
use super::peer::{PeerTls, PeerTlsError};
use super::pem::{anchors, authorities, certificates, private_key, revocation_lists};
use super::refusal::name_of;
use crate::telemetry::Chain;

/// The configuration of MQTT listeners, one for each way to ask for client certificates.
#[derive(Debug, Default)]
pub struct ListenerTls {
    /// Absent where no listener has TLS.
    none: Option<Arc<ServerConfig>>,
    /// Absent without trust anchors for clients.
    asking: Option<Asking>,
}

struct Asking {
    /// The listener's own authorities.
    trusted: Trusted,
    optional: Arc<ServerConfig>,
    required: Arc<ServerConfig>,
}

impl std::fmt::Debug for Asking {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Asking").finish_non_exhaustive()
    }
}

impl ListenerTls {
    /// Whether the listener's own authorities vouch for a client's chain.
    pub(super) fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        self.asking.as_ref().is_some_and(|asking| asking.trusted.accepts(chain))
    }

    /// The configuration for a listener; `None` when there is no certificate, or when it asks for
    /// certificates and there are no trust anchors, which a checked configuration excludes.
    #[must_use]
    pub fn for_listener(&self, asks: ClientCertificates) -> Option<&Arc<ServerConfig>> {
        match asks {
            ClientCertificates::None => self.none.as_ref(),
            ClientCertificates::Optional => self.asking.as_ref().map(|asking| &asking.optional),
            ClientCertificates::Required => self.asking.as_ref().map(|asking| &asking.required),
        }
    }
}

/// Keys of session tickets, one for each configuration that must not take another's tickets.
pub(super) struct Ticketers {
    none: Arc<dyn ProducesTickets>,
    optional: Arc<dyn ProducesTickets>,
    required: Arc<dyn ProducesTickets>,
    admin: Arc<dyn ProducesTickets>,
}

impl Ticketers {
    fn new() -> Result<Self, TlsError> {
        Ok(Self {
            none: new_ticketer()?,
            optional: new_ticketer()?,
            required: new_ticketer()?,
            admin: new_ticketer()?,
        })
    }
}

/// One consistent reading of the server files.
pub(super) struct ServerSide {
    pub(super) listeners: ListenerTls,
    /// `None`: there is no admin API.
    pub(super) admin: Option<Arc<ServerConfig>>,
    pub(super) served: ServedCertificate,
    pub(super) trust: Trust,
    pub(super) ticketers: Arc<Ticketers>,
}

/// One consistent reading of the peer files.
pub(super) struct PeerSide {
    pub(super) tls: PeerTls,
    pub(super) served: ServedCertificate,
    pub(super) trust_digest: String,
}

fn served(path: &Path, leaf: &CertificateDer<'_>) -> Result<ServedCertificate, TlsError> {
    let not_after = not_after(leaf).ok_or_else(|| TlsError::Pem {
        path: path.to_owned(),
        what: "certificate",
        reason: "it can't be parsed".to_owned(),
    })?;
    Ok(ServedCertificate { fingerprint: Digest::of(leaf).to_string(), not_after })
}

/// Digests of the files that say whom a server trusts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Trust {
    pub(super) client: Option<String>,
    revoked: Option<String>,
    pub(super) admin: Option<String>,
}

/// Whose listeners are served.
#[derive(Clone, Copy)]
pub(super) enum Serves<'a> {
    /// A broker that stands alone: it takes what Mosquitto takes, as far as that is safe.
    Alone,
    /// A member of a cluster; with the trust anchor of its admin API's callers, where that shows the same
    /// certificate.
    Member { admin_ca: Option<&'a PathBuf> },
}

/// Reads the files of listeners. `before`: of the reading before; tickets outlive a reload only where
/// nobody new is distrusted.
pub(super) fn read_server(
    files: &TlsPaths,
    serves: Serves<'_>,
    outside: &[Arc<OutsideCa>],
    before: Option<(&Arc<Ticketers>, &Trust)>,
) -> Result<ServerSide, TlsError> {
    let identity = read_identity(files)?;
    let clients = read_clients(files)?;
    let revoked = files.client_crl.as_ref().map(|path| Ok((path, read(path)?))).transpose()?;
    let admin = match serves {
        Serves::Member { admin_ca: Some(path) } => Some((path, read(path)?)),
        _ => None,
    };
    let trust = Trust {
        client: clients.as_ref().map(|clients| Digest::of(&clients.text).to_string()),
        revoked: revoked.as_ref().map(|(_, pem)| Digest::of(pem).to_string()),
        admin: admin.as_ref().map(|(_, pem)| Digest::of(pem).to_string()),
    };
    let ticketers = match before {
        Some((ticketers, before)) if *before == trust => Arc::clone(ticketers),
        _ => Arc::new(Ticketers::new()?),
    };
    let lists = match &revoked {
        None => Vec::new(),
        Some((path, pem)) => revocation_lists(path, pem)?,
    };
    let build = |verifier, ticketer, alpn: &[&[u8]]| {
        let ticketer = Arc::clone(ticketer);
        let is_for_mqtt = alpn.is_empty();
        let versions = match files.tls13_only && is_for_mqtt {
            true => &[&rustls::version::TLS13][..],
            false => rustls::DEFAULT_VERSIONS,
        };
        let parts = ServerParts { identity: &identity, verifier, ticketer, alpn, versions };
        server_config(parts).map_err(|reason| pair_error(files, reason))
    };
    let asking = match clients {
        None if outside.is_empty() => None,
        clients => {
            let own = clients.map(|clients| trusted(files, serves, &clients.certificates, lists));
            let trusted = own.transpose()?.unwrap_or_default();
            let trusted = trusted.whatever_their_dates(files.client_dates_ignored);
            let asking =
                |asks, ticketer| build(Some(trusted.verifier(asks, outside)), ticketer, &[]);
            Some(Asking {
                optional: asking(ClientCertificates::Optional, &ticketers.optional)?,
                required: asking(ClientCertificates::Required, &ticketers.required)?,
                trusted,
            })
        }
    };
    let admin = match admin {
        None => None,
        Some((path, pem)) => {
            let trusted = Trusted::strict(&authorities(path, &pem)?, Vec::new());
            let trusted =
                trusted.map_err(|reason| TlsError::Anchor { path: path.clone(), reason })?;
            let verifier = trusted.verifier(ClientCertificates::Optional, &[]);
            Some(build(Some(verifier), &ticketers.admin, &[b"http/1.1"])?)
        }
    };
    Ok(ServerSide {
        listeners: ListenerTls { none: Some(build(None, &ticketers.none, &[])?), asking },
        admin,
        served: served(&files.server_certificate, &identity.cert[0])?,
        trust,
        ticketers,
    })
}

fn pair_error(files: &TlsPaths, reason: String) -> TlsError {
    TlsError::Pair {
        certificate: files.server_certificate.clone(),
        key: files.server_key.clone(),
        reason,
    }
}

/// What a listener shows, with the intermediates that its own file leaves out.
pub(super) fn read_identity(files: &TlsPaths) -> Result<CertifiedKey, TlsError> {
    let mut chain = certificates(&files.server_certificate, &read(&files.server_certificate)?)?;
    let key = private_key(&files.server_key, &read(&files.server_key)?)?;
    let mut issuers = Authorities::default();
    for path in &files.server_issuers {
        if let Err(error) = issuers.add(path) {
            let error = Chain(&error).to_string();
            tracing::warn!(error, "nothing of it can complete the chain that a listener shows");
        }
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let now = i64::try_from(now).unwrap_or(i64::MAX);
    complete(&mut chain, &issuers.certificates, now);
    if let Some(reason) = Facts::of(&chain[0]).and_then(|facts| facts.out_of_date(now)) {
        let file = files.server_certificate.display();
        tracing::warn!(%file, "a listener's certificate {reason}: clients refuse it until it is renewed");
    }
    certified_key(chain, key).map_err(|reason| pair_error(files, reason))
}

/// The authorities of clients' certificates.
fn read_clients(files: &TlsPaths) -> Result<Option<Authorities>, TlsError> {
    let mut clients = None;
    for path in files.client_ca.iter().chain(&files.client_ca_folder) {
        clients.get_or_insert_with(Authorities::default).add(path)?;
    }
    Ok(clients)
}

fn trusted(
    files: &TlsPaths,
    serves: Serves<'_>,
    authorities: &[CertificateDer<'static>],
    lists: Vec<CertificateRevocationListDer<'static>>,
) -> Result<Trusted, TlsError> {
    for authority in authorities {
        if let Some(key) = unusable_key(authority) {
            let name = name_of(authority);
            tracing::warn!(name, "the key of an authority is {key}: what it has issued is refused");
        }
    }
    let trusted = match serves {
        Serves::Alone => Trusted::listed(authorities, lists),
        Serves::Member { .. } => Trusted::strict(authorities, lists),
    };
    let path = files.client_ca.clone().or_else(|| files.client_ca_folder.clone());
    trusted.map_err(|reason| TlsError::Anchor { path: path.unwrap_or_default(), reason })
}

pub(super) fn read_peer(paths: &PeerTlsPaths) -> Result<PeerSide, TlsError> {
    let chain_pem = read(&paths.certificate)?;
    let key_pem = read(&paths.key)?;
    let trust_pem = read(&paths.ca)?;
    let chain = certificates(&paths.certificate, &chain_pem)?;
    let key = private_key(&paths.key, &key_pem)?;
    let trusted = anchors(&paths.ca, &trust_pem)?;
    let served = served(&paths.certificate, &chain[0])?;
    let tls = PeerTls::new(chain, key, trusted).map_err(|error| match error {
        PeerTlsError::Pair { reason } => TlsError::Pair {
            certificate: paths.certificate.clone(),
            key: paths.key.clone(),
            reason,
        },
        PeerTlsError::Anchors { reason } => TlsError::Anchor { path: paths.ca.clone(), reason },
    })?;
    Ok(PeerSide { tls, served, trust_digest: Digest::of(&trust_pem).to_string() })
}
