//! The store of active TLS configurations, with reloading and status reporting.

use std::sync::{Arc, Mutex, MutexGuard};

use arc_swap::{ArcSwap, ArcSwapOption};
use broker_admin_api::{CertificateStatus, ReloadError, RevocationCheck};
use broker_config::{ClientCertificates, Listener, PeerTlsPaths};
use broker_core::cluster_state::SharedSecret;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;

use super::chain_reload_check::ChainValidity;
use super::client_hello::ClientHello;
use super::clock::{SystemClock, TlsClock};
use super::config::ServerTemplate;
use super::context::TlsContext;
use super::error::TlsError;
use super::files::{FilesMark, TlsFiles};
use super::identity_provider_cas::{ExternalCa, Issuers};
use super::load::{ListenerTls, PeerSide, read_peer, read_server};
use super::ocsp::OcspCounts;
use super::peer::PeerTls;
use super::per_listener::PerListenerTls;
use super::revocation_checks::RevocationChecker;
use super::revoked::Revoked;
use super::server_certs::ServerCerts;
use broker_process::logging::ErrorChain;
use broker_process::poison_free_lock::lock;

/// The active TLS state, shared by all code that opens or accepts TLS connections.
pub struct TlsStore {
    files: TlsFiles,
    listeners: ArcSwap<ListenerTls>,
    /// Listeners with their own files.
    per_listener: Vec<PerListenerTls>,
    /// Identity provider CAs, in configuration order.
    external_cas: Vec<Arc<ExternalCa>>,
    /// Revocation checks for enrolment's factory certificates.
    pub(super) factory: Arc<RevocationChecker>,
    admin: ArcSwapOption<ServerTemplate>,
    peer: Option<Arc<ArcSwap<PeerTls>>>,
    pub(super) tls_context: TlsContext,
    state: Mutex<State>,
}

struct State {
    status: CertificateStatus,
    server_error: Option<ReloadError>,
    peer_error: Option<ReloadError>,
    server_snapshot: FilesMark,
    peer_snapshot: FilesMark,
    /// `None` if no listener uses the shared TLS files.
    certs: Option<ServerCerts>,
    /// The validity of the active peer certificate.
    peer_validity: Option<ChainValidity>,
    /// A rejected peer certificate, which may become acceptable later.
    peer_refused: Option<ChainValidity>,
}

impl State {
    /// Whether a previously rejected server certificate is now acceptable.
    fn should_retry_server_cert(&self) -> bool {
        self.certs.as_ref().is_some_and(ServerCerts::is_rejected_now_valid)
    }

    fn is_peer_due(&self, now: i64) -> bool {
        let both = self.peer_refused.as_ref().zip(self.peer_validity.as_ref());
        both.is_some_and(|(new, old)| new.should_replace(old, now))
    }
}

/// Metadata snapshots of all files, for change detection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Marks {
    server: FilesMark,
    peer: FilesMark,
    per_listener: Vec<FilesMark>,
}

impl std::fmt::Debug for TlsStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsStore").field("files", &self.files).finish_non_exhaustive()
    }
}

impl TlsStore {
    /// Reads all files.
    ///
    /// # Errors
    /// The first file that is missing, unreadable or inconsistent with the others.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        Self::load_with_clock(files, Arc::new(SystemClock::start()))
    }

    /// Reads all files. Handshakes, tickets, reloads, revocation checks and enrolment use `clock`.
    ///
    /// # Errors
    /// As [`TlsStore::load`].
    pub fn load_with_clock(files: TlsFiles, clock: Arc<dyn TlsClock>) -> Result<Self, TlsError> {
        // Snapshot the metadata before reading, so that a concurrent change is not missed.
        let (server_snapshot, peer_snapshot) = (files.server_snapshot(), files.peer_snapshot());
        let is_standalone = files.cluster.is_none();
        let tls_context = TlsContext {
            clock,
            is_standalone,
            secret: Arc::default(),
            revoked: Arc::default(),
            expiry: Arc::default(),
        };
        let external_cas =
            files.external_cas.iter().map(|one| ExternalCa::load(one.clone(), &tls_context));
        let external_cas = external_cas.collect::<Result<Vec<_>, _>>()?;
        let certs = files
            .server
            .as_ref()
            .map(|server| ServerCerts::load(server, "tls".into(), &tls_context));
        let (certs, server_error) = certs.transpose()?.unzip();
        let server = match files.server.as_ref().zip(certs.as_ref()) {
            None => None,
            Some((server, certs)) => {
                Some(read_server(server, files.broker_mode(), &external_cas, certs)?)
            }
        };
        let peer = files.cluster.as_ref().map(|cluster| load_peer(&cluster.peer, &tls_context));
        let peer = peer.transpose()?;
        let peer_validity = peer.as_ref().map(|peer| peer.validity.clone());
        let (peer, peer_status) = peer.map(|p| (p.tls, (p.served, p.trust_digest))).unzip();
        let (peer_served, peer_trust_digest) = peer_status.unzip();
        let (listeners, admin, mut status) = match server {
            None => (ListenerTls::default(), None, CertificateStatus::default()),
            Some(server) => {
                let status = CertificateStatus {
                    server: certs.as_ref().map(|certs| certs.served().clone()),
                    client_trust_digest: server.trust.client.clone(),
                    admin_trust_digest: server.trust.admin.clone(),
                    ..CertificateStatus::default()
                };
                (server.listeners, server.admin, status)
            }
        };
        (status.peer, status.peer_trust_digest) = (peer_served, peer_trust_digest);
        let server_error =
            server_error.flatten().map(|e| log_error("server", &e, tls_context.now()));
        let per_listener = files.per_listener.iter().cloned().map(|(number, paths)| {
            let name = files.listener_names.get(usize::from(number)).map_or("", String::as_str);
            PerListenerTls::load(number, paths, name, &tls_context, &external_cas)
        });
        let per_listener = per_listener.collect::<Result<_, _>>()?;
        Ok(Self {
            factory: RevocationChecker::of_factory(files.factory_crl.as_deref()),
            files,
            per_listener,
            external_cas,
            listeners: ArcSwap::from_pointee(listeners),
            admin: ArcSwapOption::new(admin),
            peer: peer.map(|peer| Arc::new(ArcSwap::from_pointee(peer))),
            tls_context,
            state: Mutex::new(State {
                status,
                server_error,
                peer_error: None,
                server_snapshot,
                peer_snapshot,
                certs,
                peer_validity,
                peer_refused: None,
            }),
        })
    }

    /// Enables session resumption across brokers with this secret and the same server key. Until
    /// then, tickets are valid only in this process. Only the first call has an effect.
    pub fn share_tickets(&self, secret: SharedSecret) {
        self.tls_context.secret.get_or_init(|| secret);
    }

    /// The configurations of MQTT listeners without files of their own.
    #[must_use]
    pub fn listeners(&self) -> Arc<ListenerTls> {
        self.listeners.load_full()
    }

    /// Returns a listener's configuration; call it on each accept. `None` if the certificate or a
    /// required trust anchor is missing, which configuration validation prevents.
    #[must_use]
    pub fn listener(&self, number: u8, asks: ClientCertificates) -> Option<Arc<ServerConfig>> {
        self.listener_tls(number).for_listener(asks)
    }

    /// As [`Self::listener`], adapted to the client that sent `hello`.
    #[must_use]
    pub fn for_client(
        &self,
        number: u8,
        listener: &Listener,
        hello: &ClientHello,
    ) -> Option<Arc<ServerConfig>> {
        let tls = self.listener_tls(number);
        let config = tls.template(listener.client_certificates)?.for_connection(&hello.curves);
        Some(hello.adapt_config(config, listener))
    }

    fn listener_tls(&self, listener: u8) -> Arc<ListenerTls> {
        let own = self.per_listener.iter().find(|own| own.listener == listener);
        own.map_or_else(|| self.listeners(), PerListenerTls::in_use)
    }

    /// Finds the CAs that accept the chain of a completed handshake, including a resumed one.
    ///
    /// # Errors
    /// No CA accepts it on this listener.
    pub fn issuers(
        &self,
        listener: u8,
        chain: &[CertificateDer<'static>],
    ) -> std::io::Result<Issuers> {
        if self.external_cas.is_empty() || chain.is_empty() {
            return Ok(Issuers { is_listener_ca: !chain.is_empty(), external: None });
        }
        let is_listener_ca = self.listener_tls(listener).trusts(chain, self.tls_context.now());
        let external = self
            .external_cas
            .iter()
            .find_map(|authority| authority.authenticate_chain(listener, chain));
        if !is_listener_ca && external.is_none() {
            let now = self.tls_context.now();
            let reason =
                self.external_cas.iter().find_map(|ca| ca.rejection_reason(listener, chain, now));
            let reason = reason.as_deref().unwrap_or("the client certificate is no longer valid");
            return Err(std::io::Error::other(reason));
        }
        Ok(Issuers { is_listener_ca, external })
    }

    /// The fingerprints of the CAs that an identity provider loaded from this file.
    pub fn provider_cas(&self, ca_file: &std::path::Path) -> Vec<String> {
        self.external_cas
            .iter()
            .find_map(|source| source.fingerprints_from(ca_file))
            .unwrap_or_default()
    }

    /// Whether any listener would accept the chain as a built-in user's.
    pub fn identifies_built_in_user(&self, chain: &[CertificateDer<'_>]) -> bool {
        let trusts = |tls: Arc<ListenerTls>| tls.trusts(chain, self.tls_context.now());
        trusts(self.listeners()) || self.per_listener.iter().any(|own| trusts(own.in_use()))
    }

    /// Returns the admin API's configuration; call it on each accept. Client certificates are
    /// optional, so that probes and scrapers can connect. `None` for a stand-alone broker.
    #[must_use]
    pub fn admin_config(&self) -> Option<Arc<ServerConfig>> {
        self.admin.load_full().map(|template| template.for_connection(&[]))
    }

    /// The peer configurations, read for each new link. `None` for a stand-alone broker.
    #[must_use]
    pub fn peer_configs(&self) -> Option<Arc<ArcSwap<PeerTls>>> {
        self.peer.clone()
    }

    /// The clock that it was loaded with.
    pub fn clock(&self) -> &Arc<dyn TlsClock> {
        &self.tls_context.clock
    }

    /// The revoked client certificates.
    #[must_use]
    pub fn revoked(&self) -> &Revoked {
        &self.tls_context.revoked
    }

    /// Reports the active certificates and any reload error.
    #[must_use]
    pub fn status(&self) -> CertificateStatus {
        let state = self.state();
        let mut status = state.status.clone();
        let own_error = || self.per_listener.iter().find_map(PerListenerTls::error);
        let error = state.server_error.clone().or_else(|| state.peer_error.clone());
        let outside_error = || self.external_cas.iter().find_map(|authority| authority.error());
        status.last_reload_error = error.or_else(own_error).or_else(outside_error);
        drop(state);
        status.revocation_checks = self.revocation_checks();
        status
    }

    /// The revocation checkers of all listeners, identity providers and enrolment.
    pub(super) fn checkers(&self) -> Vec<Arc<RevocationChecker>> {
        let shared = self.state().certs.as_ref().map(|shown| Arc::clone(&shown.checker));
        let outside = self.external_cas.iter().map(|authority| Arc::clone(&authority.checker));
        let listeners =
            shared.into_iter().chain(self.per_listener.iter().map(PerListenerTls::checker));
        listeners.chain(outside).chain([Arc::clone(&self.factory)]).collect()
    }

    /// The state of each CRL file, CRL URL, responder and staple.
    pub fn revocation_checks(&self) -> Vec<RevocationCheck> {
        self.checkers().iter().flat_map(|checker| checker.report(self.tls_context.now())).collect()
    }

    /// OCSP statistics, by scope.
    #[must_use]
    pub fn ocsp_counts(&self) -> Vec<(String, OcspCounts)> {
        let now = self.tls_context.now();
        self.checkers().iter().filter_map(|checker| checker.ocsp_counts(now)).collect()
    }

    /// Reloads changed files, or all files if `force` is set. Errors are logged and reported by
    /// [`TlsStore::status`], and the previous files stay active. A certificate rejected for its
    /// dates is reloaded once it becomes acceptable.
    pub fn reload(&self, force: bool) {
        let mut state = self.state();
        let mark = self.files.server_snapshot();
        if force || mark != state.server_snapshot || state.should_retry_server_cert() {
            state.server_snapshot = mark;
            self.reload_server(&mut state);
        }
        let mark = self.files.peer_snapshot();
        if force || mark != state.peer_snapshot || state.is_peer_due(self.tls_context.now()) {
            state.peer_snapshot = mark;
            self.reload_peer(&mut state);
        }
        self.per_listener.iter().for_each(|own| own.reload(force, &self.external_cas));
        self.external_cas.iter().for_each(|authority| authority.reload(force));
    }

    /// The earliest expiry per active certificate file, as Unix time.
    #[must_use]
    pub fn earliest_expiries(&self) -> Vec<(String, u64)> {
        self.tls_context.expiry.earliest_expiries()
    }

    /// Active (file, certificate) pairs. A general trust store contributes only its last to expire.
    #[must_use]
    pub fn certificates(&self) -> Vec<(String, broker_certificates::CertificateFields)> {
        self.tls_context.expiry.certificates()
    }

    /// Warns about certificates that have crossed an expiry threshold.
    pub(super) fn warn_about_expiry(&self) {
        self.tls_context.expiry.log_crossed_thresholds(self.tls_context.now());
    }

    /// Whether there is any file that could change.
    pub(super) const fn has_files(&self) -> bool {
        self.files.server.is_some() || self.files.cluster.is_some() || !self.per_listener.is_empty()
    }

    /// Returns a snapshot if files have changed since the last load. Callers compare snapshots to
    /// wait until a multi-file update has finished.
    pub(super) fn pending_file_changes(&self) -> Option<Marks> {
        let state = self.state();
        let outside = self.external_cas.iter().map(|authority| authority.poll_files());
        let (per_listener, are_new): (_, Vec<bool>) =
            self.per_listener.iter().map(PerListenerTls::poll_files).chain(outside).unzip();
        let (server, peer) = (self.files.server_snapshot(), self.files.peer_snapshot());
        let is_new = server != state.server_snapshot || peer != state.peer_snapshot;
        let is_due = state.should_retry_server_cert() || state.is_peer_due(self.tls_context.now());
        (is_new || is_due || are_new.contains(&true)).then_some(Marks {
            server,
            peer,
            per_listener,
        })
    }

    fn reload_server(&self, state: &mut State) {
        let (Some(files), Some(shown)) = (&self.files.server, &mut state.certs) else { return };
        let reloaded = shown.reload(files);
        state.status.server = Some(shown.served().clone());
        let trusted =
            read_server(files, self.files.broker_mode(), &self.external_cas, shown).map(|server| {
                self.listeners.store(Arc::new(server.listeners));
                self.admin.store(server.admin);
                state.status.client_trust_digest = server.trust.client.clone();
                state.status.admin_trust_digest = server.trust.admin.clone();
            });
        let now = self.tls_context.now();
        let errors =
            [reloaded, trusted].map(|read| read.err().map(|e| log_error("server", &e, now)));
        state.server_error = errors.into_iter().flatten().next();
        if state.server_error.is_none() {
            tracing::info!(
                fingerprint = shown.served().fingerprint,
                not_after = shown.served().not_after,
                "server certificate and trust anchors are in use"
            );
        }
    }

    fn reload_peer(&self, state: &mut State) {
        let (Some(cluster), Some(in_use)) = (&self.files.cluster, &self.peer) else { return };
        state.peer_refused = None;
        let read = read_peer(&cluster.peer, &self.tls_context).and_then(|peer| {
            let (path, now) = (&cluster.peer.certificate, self.tls_context.now());
            if let Some(old) = &state.peer_validity
                && let Err(error) = peer.validity.check_replacement(path, old, now)
            {
                state.peer_refused = Some(peer.validity);
                return Err(error);
            }
            Ok(peer)
        });
        match read {
            Ok(peer) => {
                tracing::info!(
                    fingerprint = peer.served.fingerprint,
                    not_after = peer.served.not_after,
                    "peer certificate and trust anchors are in use"
                );
                peer.track_expiry(&cluster.peer, &self.tls_context.expiry);
                in_use.store(Arc::new(peer.tls));
                state.status.peer = Some(peer.served);
                state.status.peer_trust_digest = Some(peer.trust_digest);
                state.peer_validity = Some(peer.validity);
                state.peer_error = None;
            }
            Err(error) => {
                state.peer_error = Some(log_error("peer", &error, self.tls_context.now()))
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

/// At startup there is no previous certificate, so any readable one is accepted.
fn load_peer(paths: &PeerTlsPaths, tls_context: &TlsContext) -> Result<PeerSide, TlsError> {
    read_peer(paths, tls_context).inspect(|peer| peer.track_expiry(paths, &tls_context.expiry))
}

pub(super) fn log_error(side: &'static str, error: &TlsError, at: i64) -> ReloadError {
    let mut message = ErrorChain(error).to_string();
    if matches!(error, TlsError::Read { .. }) {
        message.push_str(": ensure that the file exists and the broker's user can read it");
    }
    tracing::error!(
        side,
        error = message,
        "new TLS files are refused; the previous ones remain in use"
    );
    ReloadError { message, at }
}
