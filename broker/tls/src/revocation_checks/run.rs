//! Background revocation tasks: fetch CRLs and OCSP responses, log changes, update the registry.

use std::path::Path;
use std::sync::Arc;

use broker_admin_api::RevocationCheck;
use tokio::task::JoinSet;

use super::RevocationChecker;
use crate::crl::{Crl, refresh_loop, restore_cached};
use crate::ocsp::OcspClient;
use crate::revoked::{CertificateId, IssuerId, RevokedSet};
use crate::store::TlsStore;
use crate::watch::WATCH_INTERVAL;

/// Restores the CRLs cached in `data_dir`, and starts tasks for any configured CRLs and responders.
pub fn start(tasks: &mut JoinSet<()>, store: &Arc<TlsStore>, data_dir: &Path) {
    let clock = || Arc::clone(store.clock());
    for checker in &store.checkers() {
        restore_cached(checker, data_dir);
        for at in 0..checker.settings.crl_urls.len() {
            tasks.spawn(refresh_loop(Arc::clone(checker), at, data_dir.to_owned(), clock()));
        }
        if let Some(requester) = checker.ocsp_client.clone() {
            let clock = clock();
            tasks.spawn(async move { requester.run(&*clock).await });
        }
        if let Some(stapler) = checker.stapler.clone() {
            let clock = clock();
            tasks.spawn(async move { stapler.run(&*clock).await });
        }
        if checker.checks_clients() || checker.stapler.is_some() {
            tasks.spawn(watch(Arc::clone(store), Arc::clone(checker)));
        }
    }
}

/// Propagates changes caused by a fetch, a reload or elapsed time.
async fn watch(store: Arc<TlsStore>, checker: Arc<RevocationChecker>) {
    let (mut fed, mut generation) = (Vec::<Arc<Crl>>::new(), 0);
    let mut told = Vec::new();
    loop {
        let now = store.clock().unix();
        let lists = checker.crls().map(|held| held.in_effect(now)).unwrap_or_default();
        if !lists.iter().map(Arc::as_ptr).eq(fed.iter().map(Arc::as_ptr)) {
            store
                .revoked()
                .replace_source(&format!("lists of {}", checker.scope), revoked_by_crls(&lists));
            fed = lists;
        }
        if let Some(requester) = &checker.ocsp_client
            && let Some(revoked) = changed_ocsp_revocations(requester, &mut generation)
        {
            store.revoked().replace_source(&format!("responders of {}", checker.scope), revoked);
        }
        let report = checker.report(now);
        for check in &report {
            log_state_change(told.iter().find(|old: &&RevocationCheck| is_same(old, check)), check);
        }
        told = report;
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

fn revoked_by_crls(lists: &[Arc<Crl>]) -> RevokedSet {
    let ids = lists.iter().flat_map(|list| {
        let issuer = Some(IssuerId::of_name(&list.issuer));
        list.serials.iter().map(move |serial| CertificateId::new(issuer, serial))
    });
    ids.collect()
}

/// Returns the certificates revoked by OCSP, if the set has changed since `generation`.
fn changed_ocsp_revocations(requester: &OcspClient, generation: &mut u64) -> Option<RevokedSet> {
    let cache = requester.cache();
    if std::mem::replace(generation, cache.generation()) == cache.generation() {
        return None;
    }
    let revoked: Vec<_> = cache.revoked().cloned().collect();
    // Handshakes need the cache, so unlock it before hashing.
    drop(cache);
    let ids = revoked.iter().map(|question| {
        CertificateId::new(Some(IssuerId::of_name(&question.responder.issuer)), &question.serial)
    });
    Some(ids.collect())
}

fn is_same(one: &RevocationCheck, other: &RevocationCheck) -> bool {
    one.check == other.check && one.origin == other.origin
}

/// Logs state changes.
fn log_state_change(before: Option<&RevocationCheck>, now: &RevocationCheck) {
    let RevocationCheck { check, scope, origin, revoked, next_update, .. } = now;
    let was_stale = before.and_then(|before| before.stale.as_ref());
    let had_failed = before.and_then(|before| before.failure.as_ref());
    if let Some(error) = now.failure.as_ref().filter(|new| had_failed != Some(*new)) {
        tracing::warn!(check, scope, origin, error, "cannot refresh a revocation check");
    }
    if let Some(error) = now.stale.as_ref().filter(|new| was_stale != Some(*new)) {
        tracing::error!(check, scope, origin, error, "a revocation check is out of date");
    }
    let is_well = now.stale.is_none() && now.failure.is_none();
    if is_well && was_stale.or(had_failed).is_some() {
        tracing::info!(check, scope, origin, "a revocation check is current again");
    }
    if is_well && next_update.is_some() && before != Some(now) {
        let message = "loaded a CRL or OCSP staple";
        tracing::info!(check, scope, origin, revoked, next_update, "{message}");
    }
}
