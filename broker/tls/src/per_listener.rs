//! Per-listener TLS files and their reloading.

use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use broker_admin_api::ReloadError;
use broker_config::TlsPaths;

use super::context::TlsContext;
use super::error::TlsError;
use super::files::{FilesMark, paths_of};
use super::identity_provider_cas::ExternalCa;
use super::load::{BrokerMode, ListenerTls, read_server};
use super::revocation_checks::RevocationChecker;
use super::server_certs::ServerCerts;
use super::store::log_error;
use broker_process::poison_free_lock::lock;

/// The active TLS state of a listener with its own files.
pub(super) struct PerListenerTls {
    pub(super) listener: u8,
    files: TlsPaths,
    is_standalone: bool,
    in_use: ArcSwap<ListenerTls>,
    state: Mutex<State>,
}

struct State {
    snapshot: FilesMark,
    error: Option<ReloadError>,
    certs: ServerCerts,
}

impl PerListenerTls {
    pub(super) fn load(
        listener: u8,
        files: TlsPaths,
        name: &str,
        tls_context: &TlsContext,
        outside: &[Arc<ExternalCa>],
    ) -> Result<Self, TlsError> {
        let snapshot = FilesMark::of(paths_of(&files));
        let is_standalone = tls_context.is_standalone;
        let (certs, error) = ServerCerts::load(&files, format!("listener {name}"), tls_context)?;
        let server = read_server(&files, broker_mode(is_standalone), outside, &certs)?;
        let error = error.map(|error| log_error("listener", &error, tls_context.now()));
        Ok(Self {
            listener,
            files,
            is_standalone,
            in_use: ArcSwap::from_pointee(server.listeners),
            state: Mutex::new(State { snapshot, error, certs }),
        })
    }

    pub(super) fn in_use(&self) -> Arc<ListenerTls> {
        self.in_use.load_full()
    }

    pub(super) fn checker(&self) -> Arc<RevocationChecker> {
        Arc::clone(&lock(&self.state).certs.checker)
    }

    pub(super) fn error(&self) -> Option<ReloadError> {
        lock(&self.state).error.clone()
    }

    /// Returns a snapshot of the files, and whether they need reloading.
    pub(super) fn poll_files(&self) -> (FilesMark, bool) {
        let mark = FilesMark::of(paths_of(&self.files));
        let state = lock(&self.state);
        let is_new = mark != state.snapshot || state.certs.is_rejected_now_valid();
        (mark, is_new)
    }

    /// As [`super::TlsStore::reload`].
    pub(super) fn reload(&self, force: bool, outside: &[Arc<ExternalCa>]) {
        let mark = FilesMark::of(paths_of(&self.files));
        let mut state = lock(&self.state);
        if !force && mark == state.snapshot && !state.certs.is_rejected_now_valid() {
            return;
        }
        state.snapshot = mark;
        let shown = state.certs.reload(&self.files);
        let trusted =
            read_server(&self.files, broker_mode(self.is_standalone), outside, &state.certs);
        let trusted = trusted.map(|server| self.in_use.store(Arc::new(server.listeners)));
        let now = state.certs.tls_context.now();
        let errors =
            [shown, trusted].map(|read| read.err().map(|e| log_error("listener", &e, now)));
        state.error = errors.into_iter().flatten().next();
        if state.error.is_none() {
            tracing::info!(
                listener = self.listener,
                fingerprint = state.certs.served().fingerprint,
                not_after = state.certs.served().not_after,
                "a listener's own certificate and trust anchors are in use"
            );
        }
    }
}

const fn broker_mode(is_alone: bool) -> BrokerMode<'static> {
    match is_alone {
        true => BrokerMode::Alone,
        false => BrokerMode::Member { admin_ca: None },
    }
}
