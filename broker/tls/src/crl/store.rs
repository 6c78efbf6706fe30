//! The CRL store for one set of CAs, with revocation lookup and status reporting. Pure.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_admin_api::RevocationCheck;
use broker_certificates::pem::find_malformed;
use broker_certificates::{CertificateFields, format_date, unknown_algorithm};
use broker_config::{RevocationChecks, WhenStale};
use rustls::CertificateError;

use super::parse::Crl;
use crate::revocation_checks::redact_url;

/// Maximum seconds that a fetched CRL may be postdated. It would block updates until its date.
const AHEAD_MAX: i64 = 86_400;
/// Maximum CRLs per URL. A download that would exceed it is rejected.
const LISTS_MAX: usize = 64;

/// The download state of one URL.
#[derive(Clone)]
struct Fetched {
    url: String,
    lists: Vec<Arc<Crl>>,
    failure: Option<String>,
}

/// The CRLs from a file and from URLs.
#[derive(Clone)]
pub(crate) struct CrlStore {
    when_stale: WhenStale,
    path: Option<PathBuf>,
    file: Vec<Arc<Crl>>,
    /// CRLs retained although the file no longer has one from their issuer.
    missing_from_file: Vec<Arc<Crl>>,
    /// The trusted CAs when the file was last read.
    authorities: Arc<[CertificateFields]>,
    /// Keys of CRL signers that are no longer trusted.
    untrusted_signers: Vec<Vec<u8>>,
    /// Issuers whose CRLs displaced a missing one. They may be removed when that is reverted.
    displacing_issuers: Vec<Vec<u8>>,
    fetched: Vec<Fetched>,
}

impl CrlStore {
    /// Creates an empty store; `None` if no CRLs are configured.
    pub(crate) fn new(settings: &RevocationChecks, path: Option<&Path>) -> Option<Self> {
        let usual = if path.is_some() { WhenStale::Refuse } else { WhenStale::Keep };
        let nothing = |url: &String| Fetched { url: url.clone(), lists: Vec::new(), failure: None };
        (path.is_some() || !settings.crl_urls.is_empty()).then(|| Self {
            when_stale: settings.when_stale.unwrap_or(usual),
            path: path.map(Path::to_owned),
            file: Vec::new(),
            missing_from_file: Vec::new(),
            authorities: Arc::default(),
            untrusted_signers: Vec::new(),
            displacing_issuers: Vec::new(),
            fetched: settings.crl_urls.iter().map(nothing).collect(),
        })
    }

    fn all(&self) -> impl Iterator<Item = &Arc<Crl>> {
        self.file.iter().chain(self.fetched.iter().flat_map(|fetched| &fetched.lists))
    }

    /// A postdated CRL applies immediately, but supersedes its predecessor only at its date.
    fn is_in_effect(&self, list: &Crl, now: i64) -> bool {
        !self.all().any(|other| other.this_update <= now && other.is_newer_than(list))
    }

    /// The active CRLs with verified signatures.
    pub(crate) fn in_effect(&self, now: i64) -> Vec<Arc<Crl>> {
        let lists =
            self.all().filter(|list| list.signer().is_some() && self.is_in_effect(list, now));
        lists.cloned().collect()
    }

    /// Checks a certificate against its issuer's CRLs.
    ///
    /// # Errors
    /// It is revoked, or the issuer's CRL is missing or stale and the settings forbid that.
    pub(crate) fn check(
        &self,
        certificate: &[u8],
        serial: &[u8],
        issuer: &CertificateFields,
        now: i64,
    ) -> Result<(), CertificateError> {
        let mut lists: Vec<_> = self.all().filter(|list| list.is_issued_by(issuer)).collect();
        lists.retain(|list| self.is_in_effect(list, now));
        if lists.iter().any(|list| list.serials.contains(serial)) {
            return Err(CertificateError::Revoked);
        }
        lists.retain(|list| list.covers(certificate));
        let keeps = self.when_stale == WhenStale::Keep;
        if lists.is_empty() {
            // Tolerate a missing CRL only until a URL's first download, which has its own alert.
            let is_awaited = keeps && self.fetched.iter().any(|fetched| fetched.lists.is_empty());
            return if is_awaited {
                Ok(())
            } else {
                Err(CertificateError::UnknownRevocationStatus)
            };
        }
        match keeps || lists.iter().any(|list| !list.is_stale(now)) {
            true => Ok(()),
            false => Err(CertificateError::ExpiredRevocationList),
        }
    }

    /// Replaces the file's CRLs. An issuer keeps its old CRL if the new one has a different signer,
    /// or if it is still trusted and has no new CRL.
    pub(crate) fn set_file_crls(
        &mut self,
        mut lists: Vec<Arc<Crl>>,
        authorities: &[CertificateFields],
    ) {
        self.track_signers(authorities);
        // Each check caches the signer that it finds. An intermediate that only clients send is
        // known from its previous CRL.
        for list in lists.iter().chain(self.fetched.iter().flat_map(|fetched| &fetched.lists)) {
            let is_known = |old: &Arc<Crl>| {
                old.signer().is_some_and(|key| list.is_signed_by(&old.issuer, key))
            };
            let _ = authorities.iter().any(|one| list.is_issued_by(one))
                || self.file.iter().any(is_known);
        }
        let is_unreplaced = |old: &&Arc<Crl>| {
            let mut new = lists.iter().filter(|new| new.issuer == old.issuer).peekable();
            old.signer().is_some() && new.peek().is_some() && new.all(|new| new.signer().is_none())
        };
        let is_lacking = |old: &&Arc<Crl>| {
            let mut new = lists.iter().chain(self.fetched.iter().flat_map(|one| &one.lists));
            old.signer().is_some_and(|key| self.untrusted_signers.iter().all(|gone| gone != key))
                && !self.displacing_issuers.contains(&old.issuer)
                && !new.any(|new| new.issuer == old.issuer && new.signer() == old.signer())
        };
        let lacking: Vec<_> = self.file.iter().filter(is_lacking).cloned().collect();
        let kept = self.file.iter().filter(|old| is_unreplaced(old) || is_lacking(old));
        let kept: Vec<_> = kept.cloned().collect();
        let is_stray = |issuer: &Vec<u8>| {
            self.displacing_issuers.contains(issuer)
                || self.file.iter().all(|old| old.issuer != *issuer)
        };
        let issuers = lists.iter().map(|list| list.issuer.clone());
        self.displacing_issuers =
            issuers.filter(|issuer| !lacking.is_empty() && is_stray(issuer)).collect();
        lists.extend(kept);
        (self.file, self.missing_from_file) = (lists, lacking);
    }

    /// Records which CRL signers are no longer trusted. An intermediate that only clients send
    /// counts as trusted until any CA is removed, because its root is unknown here.
    fn track_signers(&mut self, authorities: &[CertificateFields]) {
        let stays = |old: &CertificateFields| {
            authorities.iter().any(|new| new.subject == old.subject && new.key == old.key)
        };
        let has_one_left = !self.authorities.iter().all(stays);
        let others =
            self.file.iter().filter(|list| !authorities.iter().any(|one| list.is_issued_by(one)));
        let keys = others.filter_map(|list| list.signer()).map(<[u8]>::to_vec);
        self.untrusted_signers =
            keys.filter(|key| has_one_left || self.untrusted_signers.contains(key)).collect();
        self.authorities = authorities.into();
    }

    /// The CRLs of the URL at this index.
    pub(crate) fn crls_of_url(&self, at: usize) -> &[Arc<Crl>] {
        self.fetched.get(at).map(|fetched| &fetched.lists[..]).unwrap_or_default()
    }

    /// The earliest `nextUpdate` among that URL's CRLs.
    pub(crate) fn next_update(&self, at: usize) -> Option<i64> {
        self.crls_of_url(at).iter().filter_map(|list| list.next_update).min()
    }

    /// Records a fetch result. On failure the previous CRLs are kept.
    pub(crate) fn record_fetch_result(&mut self, at: usize, result: Result<Vec<Arc<Crl>>, String>) {
        let Some(fetched) = self.fetched.get_mut(at) else { return };
        match result {
            Ok(lists) => (fetched.lists, fetched.failure) = (lists, None),
            Err(failure) => fetched.failure = Some(failure),
        }
    }

    /// The state of the file and of each URL.
    pub(crate) fn report(
        &self,
        authorities: &[CertificateFields],
        now: i64,
    ) -> Vec<RevocationCheck> {
        let is_forged = |list: &&Arc<Crl>| {
            list.signer().is_none()
                && (authorities.iter().any(|one| one.subject == list.issuer)
                    || self.all().any(|one| one.issuer == list.issuer && one.signer().is_some()))
        };
        // An intermediate that only clients send cannot be removed from the CA file, so its alert
        // clears when its last CRL expires.
        let is_over = |list: &Arc<Crl>| {
            self.missing_from_file.iter().any(|kept| Arc::ptr_eq(kept, list))
                && list.is_stale(now)
                && !authorities.iter().any(|one| list.is_issued_by(one))
        };
        let file = self.path.iter().map(|path| {
            let lacking = self.missing_from_file.iter().find(|list| !is_over(list));
            let failure = self.file.iter().find(is_forged).map(|list| bad_signature_message(list));
            let failure = failure
                .or_else(|| lacking.map(|list| removed_crl_message(path, &list.issuer_name)));
            (path.display().to_string(), &self.file, failure)
        });
        let urls =
            self.fetched.iter().map(|one| (redact_url(&one.url), &one.lists, one.failure.clone()));
        let reports = file.chain(urls).map(|(origin, lists, failure)| {
            let failure = failure
                .or_else(|| lists.iter().find_map(|list| unfit_signer_message(list, authorities)));
            let mut lists: Vec<_> = lists.iter().filter(|list| !is_forged(list)).collect();
            let is_missing = lists.is_empty() && failure.is_some();
            lists.retain(|list| self.is_in_effect(list, now) && !is_over(list));
            let stale =
                lists.iter().find(|list| list.is_stale(now)).map(|list| self.stale_message(list));
            RevocationCheck {
                check: "list".to_owned(),
                origin,
                revoked: lists.iter().map(|list| list.serials.len() as u64).sum(),
                next_update: lists.iter().filter_map(|list| list.next_update).min(),
                stale: stale.or_else(|| is_missing.then(|| self.missing_message())),
                failure,
                ..RevocationCheck::default()
            }
        });
        reports.collect()
    }

    fn stale_message(&self, list: &Crl) -> String {
        let follows = match self.when_stale {
            WhenStale::Keep => "it remains in effect, and later revocations are unknown",
            WhenStale::Refuse => "all certificates from this CA are refused",
        };
        format!(
            "the CRL of \"{}\" expired at {}: {follows}. Publish a new CRL, or correct the \
             broker's clock",
            list.issuer_name,
            format_date(list.next_update.unwrap_or_default()),
        )
    }

    fn missing_message(&self) -> String {
        let is_awaited = self.fetched.iter().any(|fetched| fetched.lists.is_empty());
        let follows = match self.when_stale {
            WhenStale::Keep if is_awaited => "admitted unchecked",
            _ => "refused",
        };
        format!("no CRL is loaded yet: certificates whose issuer has no CRL are {follows}")
    }
}

fn removed_crl_message(path: &Path, issuer: &str) -> String {
    format!(
        "{} no longer contains a CRL of \"{issuer}\", so the last one remains in effect: add its \
         CRL. If that CA is no longer in use, remove it from the CA file, or restart the broker",
        path.display()
    )
}

/// Returns an error message if the CA of a verified CRL may no longer sign CRLs.
fn unfit_signer_message(list: &Crl, authorities: &[CertificateFields]) -> Option<String> {
    let mut signers = authorities.iter().filter(|one| list.is_issued_by(one)).peekable();
    (signers.peek().is_some() && !signers.any(CertificateFields::can_sign_crls)).then(|| {
        format!(
            "the new certificate of \"{}\" may not sign CRLs, so its devices will be refused after \
             the next restart: reissue it with the key usage cRLSign",
            list.issuer_name
        )
    })
}

fn bad_signature_message(list: &Crl) -> String {
    if let Some(algorithm) = unknown_algorithm(&list.der) {
        return format!(
            "the CRL of \"{}\" is signed with {algorithm}, which is not accepted: sign it with \
             SHA-256, SHA-384 or SHA-512",
            list.issuer_name
        );
    }
    format!(
        "the CRL of \"{}\" is not signed by a trusted CA of that name that may sign CRLs: specify \
         the correct CRL, or add its signer's certificate to the CA file",
        list.issuer_name
    )
}

/// Merges a download into a URL's CRLs. A CRL missing from the download is kept while its CA is
/// trusted, which prevents a rollback to an older CRL.
///
/// # Errors
/// Why the whole download is rejected.
pub(crate) fn merge(
    old: &[Arc<Crl>],
    download: &[u8],
    authorities: &[CertificateFields],
    now: i64,
) -> Result<Vec<Arc<Crl>>, String> {
    let is_trusted = |list: &Crl| authorities.iter().any(|one| list.is_issued_by(one));
    let old: Vec<_> = old.iter().filter(|list| is_trusted(list)).collect();
    let too_many = || format!("the download has over {LISTS_MAX} CRLs: use several URLs");
    let mut lists = Crl::parse_all(download)?;
    if let Some(damage) = find_malformed(download) {
        return Err(format!("the download {damage}"));
    }
    // Each CRL costs a signature check and a comparison with all others.
    if lists.len() > LISTS_MAX {
        return Err(too_many());
    }
    for list in &mut lists {
        if let Some(same) = old.iter().find(|old| old.der == list.der) {
            *list = Arc::clone(same);
        }
        if !is_trusted(list) {
            return Err(bad_signature_message(list));
        }
        if list.this_update > now.saturating_add(AHEAD_MAX) {
            let date = format_date(list.this_update);
            return Err(format!(
                "the CRL is dated {date}: correct the clock of the broker or the CA"
            ));
        }
    }
    let editions = lists.clone();
    lists.retain(|list| !editions.iter().any(|other| other.is_newer_than(list)));
    for list in &lists {
        if let Some(newer) = old.iter().find(|old| old.is_newer_than(list)) {
            return Err(format!(
                "the CRL dated {} is older than the one in use, dated {}: publish the latest CRL, \
                 and check for a caching proxy",
                format_date(list.this_update),
                format_date(newer.this_update),
            ));
        }
    }
    let others = old.into_iter().filter(|old| !editions.iter().any(|list| list.is_version_of(old)));
    lists.extend(others.cloned());
    match lists.len() <= LISTS_MAX {
        true => Ok(lists),
        false => Err(too_many()),
    }
}
