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
use super::store::report;
use broker_process::poison_free_lock::lock;

/// The active TLS state of a listener with its own files.
pub(super) struct PerListenerTls {
    pub(super) listener: u8,
    files: TlsPaths,
    is_alone: bool,
    in_use: ArcSwap<ListenerTls>,
    state: Mutex<State>,
}

struct State {
    mark: FilesMark,
    error: Option<ReloadError>,
    shown: ServerCerts,
}

impl PerListenerTls {
    pub(super) fn load(
        listener: u8,
        files: TlsPaths,
        name: &str,
        surroundings: &TlsContext,
        outside: &[Arc<ExternalCa>],
    ) -> Result<Self, TlsError> {
        let mark = FilesMark::of(paths_of(&files));
        let is_alone = surroundings.is_alone;
        let (shown, error) = ServerCerts::load(&files, format!("listener {name}"), surroundings)?;
        let server = read_server(&files, serves(is_alone), outside, &shown)?;
        let error = error.map(|error| report("listener", &error, surroundings.now()));
        Ok(Self {
            listener,
            files,
            is_alone,
            in_use: ArcSwap::from_pointee(server.listeners),
            state: Mutex::new(State { mark, error, shown }),
        })
    }

    pub(super) fn in_use(&self) -> Arc<ListenerTls> {
        self.in_use.load_full()
    }

    pub(super) fn checker(&self) -> Arc<RevocationChecker> {
        Arc::clone(&lock(&self.state).shown.checker)
    }

    pub(super) fn error(&self) -> Option<ReloadError> {
        lock(&self.state).error.clone()
    }

    /// Returns a snapshot of the files, and whether they need reloading.
    pub(super) fn look(&self) -> (FilesMark, bool) {
        let mark = FilesMark::of(paths_of(&self.files));
        let state = lock(&self.state);
        let is_new = mark != state.mark || state.shown.is_due();
        (mark, is_new)
    }

    /// As [`super::TlsStore::reload`].
    pub(super) fn reload(&self, force: bool, outside: &[Arc<ExternalCa>]) {
        let mark = FilesMark::of(paths_of(&self.files));
        let mut state = lock(&self.state);
        if !force && mark == state.mark && !state.shown.is_due() {
            return;
        }
        state.mark = mark;
        let shown = state.shown.reload(&self.files);
        let trusted = read_server(&self.files, serves(self.is_alone), outside, &state.shown);
        let trusted = trusted.map(|server| self.in_use.store(Arc::new(server.listeners)));
        let now = state.shown.surroundings.now();
        let errors = [shown, trusted].map(|read| read.err().map(|e| report("listener", &e, now)));
        state.error = errors.into_iter().flatten().next();
        if state.error.is_none() {
            tracing::info!(
                listener = self.listener,
                fingerprint = state.shown.served().fingerprint,
                not_after = state.shown.served().not_after,
                "a listener's own certificate and trust anchors are in use"
            );
        }
    }
}

const fn serves(is_alone: bool) -> BrokerMode<'static> {
    match is_alone {
        true => BrokerMode::Alone,
        false => BrokerMode::Member { admin_ca: None },
    }
}
