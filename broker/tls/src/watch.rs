//! Polls the TLS files, and reloads them once a change has settled.
//!
//! Unlike file system notifications, polling works on every file system and detects the symlink
//! swap with which Kubernetes updates a mounted Secret. It costs a few `stat` calls per second.

use std::sync::Arc;
use std::time::Duration;

use super::store::TlsStore;

/// The polling interval. A change takes effect within one to two intervals.
pub const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Watches the files until cancelled.
pub async fn watch(store: Arc<TlsStore>) {
    if !store.has_files() {
        return std::future::pending().await;
    }
    let mut interval = tokio::time::interval(WATCH_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut seen = None;
    loop {
        interval.tick().await;
        store.warn_about_expiry();
        let pending = store.pending_file_changes();
        // The certificate and key may be written separately, so wait until both are stable.
        if pending.is_some() && pending == seen {
            store.reload(false);
            seen = None;
        } else {
            seen = pending;
        }
    }
}
