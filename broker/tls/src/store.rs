//! The store of active TLS configurations, with reloading and status reporting.

use std::sync::{Arc, Mutex, MutexGuard};

use arc_swap::{ArcSwap, ArcSwapOption};
use broker_admin_api::{CertificateStatus, ReloadError, RevocationCheck};
use broker_config::{ClientCertificates, PeerTlsPaths};
use broker_core::cluster_state::SharedSecret;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;

use super::chain_reload_check::ChainValidity;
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
    own: Vec<PerListenerTls>,
    /// Identity provider CAs, in configuration order.
    outside: Vec<Arc<ExternalCa>>,
    /// Revocation checks for enrolment's factory certificates.
    pub(super) factory: Arc<RevocationChecker>,
    admin: ArcSwapOption<ServerTemplate>,
    peer: Option<Arc<ArcSwap<PeerTls>>>,
    pub(super) surroundings: TlsContext,
    state: Mutex<State>,
}

struct State {
    status: CertificateStatus,
    server_error: Option<ReloadError>,
    peer_error: Option<ReloadError>,
    server_mark: FilesMark,
    peer_mark: FilesMark,
    /// `None` if no listener uses the shared TLS files.
    shown: Option<ServerCerts>,
    /// The validity of the active peer certificate.
    peer_standing: Option<ChainValidity>,
    /// A rejected peer certificate, which may become acceptable later.
    peer_refused: Option<ChainValidity>,
}

impl State {
    /// Whether a previously rejected server certificate is now acceptable.
    fn is_server_due(&self) -> bool {
        self.shown.as_ref().is_some_and(ServerCerts::is_due)
    }

    fn is_peer_due(&self, now: i64) -> bool {
        let both = self.peer_refused.as_ref().zip(self.peer_standing.as_ref());
        both.is_some_and(|(new, old)| new.replaces(old, now))
    }
}

/// Metadata snapshots of all files, for change detection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Marks {
    server: FilesMark,
    peer: FilesMark,
    own: Vec<FilesMark>,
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
        let (server_mark, peer_mark) = (files.server_mark(), files.peer_mark());
        let is_alone = files.cluster.is_none();
        let surroundings = TlsContext {
            clock,
            is_alone,
            secret: Arc::default(),
            revoked: Arc::default(),
            expiry: Arc::default(),
        };
        let outside = files.outside.iter().map(|one| ExternalCa::load(one.clone(), &surroundings));
        let outside = outside.collect::<Result<Vec<_>, _>>()?;
        let shown = files
            .server
            .as_ref()
            .map(|server| ServerCerts::load(server, "tls".into(), &surroundings));
        let (shown, server_error) = shown.transpose()?.unzip();
        let server = match files.server.as_ref().zip(shown.as_ref()) {
            None => None,
            Some((server, shown)) => Some(read_server(server, files.serves(), &outside, shown)?),
        };
        let peer = files.cluster.as_ref().map(|cluster| load_peer(&cluster.peer, &surroundings));
        let peer = peer.transpose()?;
        let peer_standing = peer.as_ref().map(|peer| peer.standing.clone());
        let (peer, peer_status) = peer.map(|p| (p.tls, (p.served, p.trust_digest))).unzip();
        let (peer_served, peer_trust_digest) = peer_status.unzip();
        let (listeners, admin, mut status) = match server {
            None => (ListenerTls::default(), None, CertificateStatus::default()),
            Some(server) => {
                let status = CertificateStatus {
                    server: shown.as_ref().map(|shown| shown.served().clone()),
                    client_trust_digest: server.trust.client.clone(),
                    admin_trust_digest: server.trust.admin.clone(),
                    ..CertificateStatus::default()
                };
                (server.listeners, server.admin, status)
            }
        };
        (status.peer, status.peer_trust_digest) = (peer_served, peer_trust_digest);
        let server_error = server_error.flatten().map(|e| report("server", &e, surroundings.now()));
        let own = files.own.iter().cloned().map(|(number, paths)| {
            let name = files.listener_names.get(usize::from(number)).map_or("", String::as_str);
            PerListenerTls::load(number, paths, name, &surroundings, &outside)
        });
        let own = own.collect::<Result<_, _>>()?;
        Ok(Self {
            factory: RevocationChecker::of_factory(files.factory_crl.as_deref()),
            files,
            own,
            outside,
            listeners: ArcSwap::from_pointee(listeners),
            admin: ArcSwapOption::new(admin),
            peer: peer.map(|peer| Arc::new(ArcSwap::from_pointee(peer))),
            surroundings,
            state: Mutex::new(State {
                status,
                server_error,
                peer_error: None,
                server_mark,
                peer_mark,
                shown,
                peer_standing,
                peer_refused: None,
            }),
        })
    }

    /// Enables session resumption across brokers with this secret and the same server key. Until
    /// then, tickets are valid only in this process. Only the first call has an effect.
    pub fn share_tickets(&self, secret: SharedSecret) {
        self.surroundings.secret.get_or_init(|| secret);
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
        self.in_use(number).for_listener(asks)
    }

    fn in_use(&self, listener: u8) -> Arc<ListenerTls> {
        let own = self.own.iter().find(|own| own.listener == listener);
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
        if self.outside.is_empty() || chain.is_empty() {
            return Ok(Issuers { is_own: !chain.is_empty(), outside: None });
        }
        let is_own = self.in_use(listener).trusts(chain, self.surroundings.now());
        let outside = self.outside.iter().find_map(|authority| authority.certify(listener, chain));
        if !is_own && outside.is_none() {
            let now = self.surroundings.now();
            let reason = self.outside.iter().find_map(|ca| ca.refusal(listener, chain, now));
            let reason = reason.as_deref().unwrap_or("the client certificate is no longer valid");
            return Err(std::io::Error::other(reason));
        }
        Ok(Issuers { is_own, outside })
    }

    /// The fingerprints of the CAs that an identity provider loaded from this file.
    pub fn source_cas(&self, ca_file: &std::path::Path) -> Vec<String> {
        self.outside.iter().find_map(|source| source.loaded_from(ca_file)).unwrap_or_default()
    }

    /// Whether any listener would accept the chain as a built-in user's.
    pub fn names_own_user(&self, chain: &[CertificateDer<'_>]) -> bool {
        let trusts = |tls: Arc<ListenerTls>| tls.trusts(chain, self.surroundings.now());
        trusts(self.listeners()) || self.own.iter().any(|own| trusts(own.in_use()))
    }

    /// Returns the admin API's configuration; call it on each accept. Client certificates are
    /// optional, so that probes and scrapers can connect. `None` for a stand-alone broker.
    #[must_use]
    pub fn admin(&self) -> Option<Arc<ServerConfig>> {
        self.admin.load_full().map(|template| template.for_connection())
    }

    /// The peer configurations, read for each new link. `None` for a stand-alone broker.
    #[must_use]
    pub fn peer(&self) -> Option<Arc<ArcSwap<PeerTls>>> {
        self.peer.clone()
    }

    /// The clock that it was loaded with.
    pub fn clock(&self) -> &Arc<dyn TlsClock> {
        &self.surroundings.clock
    }

    /// The revoked client certificates.
    #[must_use]
    pub fn revoked(&self) -> &Revoked {
        &self.surroundings.revoked
    }

    /// Reports the active certificates and any reload error.
    #[must_use]
    pub fn status(&self) -> CertificateStatus {
        let state = self.state();
        let mut status = state.status.clone();
        let own_error = || self.own.iter().find_map(PerListenerTls::error);
        let error = state.server_error.clone().or_else(|| state.peer_error.clone());
        let outside_error = || self.outside.iter().find_map(|authority| authority.error());
        status.last_reload_error = error.or_else(own_error).or_else(outside_error);
        drop(state);
        status.revocation_checks = self.revocation_checks();
        status
    }

    /// The revocation checkers of all listeners, identity providers and enrolment.
    pub(super) fn checkers(&self) -> Vec<Arc<RevocationChecker>> {
        let shared = self.state().shown.as_ref().map(|shown| Arc::clone(&shown.checker));
        let outside = self.outside.iter().map(|authority| Arc::clone(&authority.checker));
        let listeners = shared.into_iter().chain(self.own.iter().map(PerListenerTls::checker));
        listeners.chain(outside).chain([Arc::clone(&self.factory)]).collect()
    }

    /// The state of each CRL file, CRL URL, responder and staple.
    pub fn revocation_checks(&self) -> Vec<RevocationCheck> {
        self.checkers().iter().flat_map(|checker| checker.report(self.surroundings.now())).collect()
    }

    /// OCSP statistics, by scope.
    #[must_use]
    pub fn ocsp_counts(&self) -> Vec<(String, OcspCounts)> {
        let now = self.surroundings.now();
        self.checkers().iter().filter_map(|checker| checker.ocsp_counts(now)).collect()
    }

    /// Reloads changed files, or all files if `force` is set. Errors are logged and reported by
    /// [`TlsStore::status`], and the previous files stay active. A certificate rejected for its
    /// dates is reloaded once it becomes acceptable.
    pub fn reload(&self, force: bool) {
        let mut state = self.state();
        let mark = self.files.server_mark();
        if force || mark != state.server_mark || state.is_server_due() {
            state.server_mark = mark;
            self.reload_server(&mut state);
        }
        let mark = self.files.peer_mark();
        if force || mark != state.peer_mark || state.is_peer_due(self.surroundings.now()) {
            state.peer_mark = mark;
            self.reload_peer(&mut state);
        }
        self.own.iter().for_each(|own| own.reload(force, &self.outside));
        self.outside.iter().for_each(|authority| authority.reload(force));
    }

    /// The earliest expiry per active certificate file, as Unix time.
    #[must_use]
    pub fn file_ends(&self) -> Vec<(String, u64)> {
        self.surroundings.expiry.ends()
    }

    /// Active (file, certificate) pairs. A general trust store contributes only its last to expire.
    #[must_use]
    pub fn certificates(&self) -> Vec<(String, broker_certificates::CertificateFields)> {
        self.surroundings.expiry.certificates()
    }

    /// Warns about certificates that have crossed an expiry threshold.
    pub(super) fn look_at_dates(&self) {
        self.surroundings.expiry.look(self.surroundings.now());
    }

    /// Whether there is any file that could change.
    pub(super) const fn has_files(&self) -> bool {
        self.files.server.is_some() || self.files.cluster.is_some() || !self.own.is_empty()
    }

    /// Returns a snapshot if files have changed since the last load. Callers compare snapshots to
    /// wait until a multi-file update has finished.
    pub(super) fn pending(&self) -> Option<Marks> {
        let state = self.state();
        let outside = self.outside.iter().map(|authority| authority.look());
        let (own, are_new): (_, Vec<bool>) =
            self.own.iter().map(PerListenerTls::look).chain(outside).unzip();
        let (server, peer) = (self.files.server_mark(), self.files.peer_mark());
        let is_new = server != state.server_mark || peer != state.peer_mark;
        let is_due = state.is_server_due() || state.is_peer_due(self.surroundings.now());
        (is_new || is_due || are_new.contains(&true)).then_some(Marks { server, peer, own })
    }

    fn reload_server(&self, state: &mut State) {
        let (Some(files), Some(shown)) = (&self.files.server, &mut state.shown) else { return };
        let reloaded = shown.reload(files);
        state.status.server = Some(shown.served().clone());
        let trusted = read_server(files, self.files.serves(), &self.outside, shown).map(|server| {
            self.listeners.store(Arc::new(server.listeners));
            self.admin.store(server.admin);
            state.status.client_trust_digest = server.trust.client.clone();
            state.status.admin_trust_digest = server.trust.admin.clone();
        });
        let now = self.surroundings.now();
        let errors = [reloaded, trusted].map(|read| read.err().map(|e| report("server", &e, now)));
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
        let read = read_peer(&cluster.peer, &self.surroundings).and_then(|peer| {
            let (path, now) = (&cluster.peer.certificate, self.surroundings.now());
            if let Some(old) = &state.peer_standing
                && let Err(error) = peer.standing.check(path, old, now)
            {
                state.peer_refused = Some(peer.standing);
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
                peer.note_in(&cluster.peer, &self.surroundings.expiry);
                in_use.store(Arc::new(peer.tls));
                state.status.peer = Some(peer.served);
                state.status.peer_trust_digest = Some(peer.trust_digest);
                state.peer_standing = Some(peer.standing);
                state.peer_error = None;
            }
            Err(error) => state.peer_error = Some(report("peer", &error, self.surroundings.now())),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

/// At startup there is no previous certificate, so any readable one is accepted.
fn load_peer(paths: &PeerTlsPaths, surroundings: &TlsContext) -> Result<PeerSide, TlsError> {
    read_peer(paths, surroundings).inspect(|peer| peer.note_in(paths, &surroundings.expiry))
}

pub(super) fn report(side: &'static str, error: &TlsError, at: i64) -> ReloadError {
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
