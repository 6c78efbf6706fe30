//! Periodically fetches the CRLs at a URL, and caches them on disk. IO: network, files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker_certificates::pem::to_ascii;
use broker_policy::Digest;
use zeroize::Zeroizing;

use super::store::merge;
use super::{BYTES_MAX, read_crl_file};
use crate::ca_reload::TrustDefects;
use crate::clock::TlsClock;
use crate::revocation_checks::{
    RevocationChecker, delay_after_failure, delay_after_success, fetch, redact_url,
};
use broker_process::atomic_file::write_file_atomically;
use broker_process::logging::ErrorChain;

/// Download timeout.
const TIMEOUT: Duration = Duration::from_secs(60);
const REFRESH_SECONDS: u32 = 3_600;

/// The cache file for a URL's last valid CRLs.
fn cache_path(data_dir: &Path, checker: &RevocationChecker, url: &str) -> PathBuf {
    let name = Digest::of(format!("{} {url}", checker.scope).as_bytes());
    data_dir.join("revocation-lists").join(format!("{name}.der"))
}

/// Loads the CRLs cached before a restart, verifying their signatures again.
pub(crate) fn restore_cached(checker: &RevocationChecker, data_dir: &Path) {
    for (at, url) in checker.settings.crl_urls.iter().enumerate() {
        let path = cache_path(data_dir, checker, url);
        if !path.exists() {
            continue;
        }
        match read_crl_file(Some(&path), &mut TrustDefects::default()) {
            Ok(lists) => {
                let authorities = checker.authorities();
                for list in &lists {
                    let _ = authorities.iter().any(|one| list.is_issued_by(one));
                }
                checker.update_crls(|held| held.record_fetch_result(at, Ok(lists.clone())));
            }
            Err(error) => {
                let (url, error) = (redact_url(url), ErrorChain(&error).to_string());
                tracing::warn!(url, error, "ignoring a cached CRL; fetching it again");
            }
        }
    }
}

/// Refreshes the URL at this index until cancelled.
pub(crate) async fn refresh_loop(
    checker: Arc<RevocationChecker>,
    at: usize,
    data_dir: PathBuf,
    clock: Arc<dyn TlsClock>,
) {
    let Some(url) = checker.settings.crl_urls.get(at).cloned() else { return };
    let refresh = checker.settings.crl_refresh_seconds.unwrap_or(REFRESH_SECONDS);
    let path = cache_path(&data_dir, &checker, &url);
    let mut failures = 0u32;
    loop {
        let result = match fetch(&url, None, BYTES_MAX, TIMEOUT).await {
            Err(failure) => Err(failure),
            Ok(download) => {
                let (checker, path, now) = (Arc::clone(&checker), path.clone(), clock.unix());
                let work = move || apply_download(&checker, at, download, &path, now);
                let done = tokio::task::spawn_blocking(work).await;
                done.unwrap_or_else(|error| Err(error.to_string()))
            }
        };
        let wait = match result {
            Ok(()) => {
                failures = 0;
                let end = checker.crls().and_then(|held| held.next_update(at));
                delay_after_success(end, refresh, clock.unix())
            }
            Err(failure) => {
                failures = failures.saturating_add(1);
                checker.update_crls(|held| held.record_fetch_result(at, Err(failure.clone())));
                delay_after_failure(failures).min(refresh)
            }
        };
        clock.after(Duration::from_secs(wait.into())).await;
    }
}

/// Verifies, caches and applies a download. It is applied even if the disk write fails.
fn apply_download(
    checker: &RevocationChecker,
    at: usize,
    download: Vec<u8>,
    path: &Path,
    now: i64,
) -> Result<(), String> {
    let old = checker.crls().map(|held| held.crls_of_url(at).to_vec()).unwrap_or_default();
    let download = to_ascii(Zeroizing::new(download));
    let lists = merge(&old, &download, &checker.authorities(), now)?;
    let bytes: Vec<u8> = lists.iter().map(|list| &list.der[..]).collect::<Vec<_>>().concat();
    if std::fs::read(path).ok().as_ref() != Some(&bytes) {
        let dir = path.parent().map_or(Ok(()), std::fs::create_dir_all);
        if let Err(error) = dir.and_then(|()| write_file_atomically(path, &bytes)) {
            let file = path.display();
            tracing::warn!(%file, %error, "applied a CRL, but cannot cache it on disk");
        }
    }
    checker.update_crls(|held| held.record_fetch_result(at, Ok(lists.clone())));
    Ok(())
}
