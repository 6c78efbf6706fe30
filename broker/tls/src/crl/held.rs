//! The lists that a broker holds for one set of authorities, and what follows from them. Pure.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_admin_api::RevocationCheck;
use broker_certificates::pem::damage;
use broker_certificates::{Facts, date, unknown_algorithm};
use broker_config::{RevocationChecks, WhenStale};
use rustls::CertificateError;

use super::list::List;
use crate::checks::shown;

/// How far a fetched list may be dated ahead, in seconds. It would keep all lists out until its day.
const AHEAD_MAX: i64 = 86_400;
/// Most lists that are kept of one URL. A download that would make them more is refused.
const LISTS_MAX: usize = 64;

/// What came from one URL.
#[derive(Clone)]
struct Fetched {
    url: String,
    lists: Vec<Arc<List>>,
    failure: Option<String>,
}

/// The lists of a file and of URLs.
#[derive(Clone)]
pub(crate) struct Held {
    when_stale: WhenStale,
    path: Option<PathBuf>,
    file: Vec<Arc<List>>,
    /// The lists that are kept, although the file no longer has one of their issuer.
    lacking: Vec<Arc<List>>,
    /// Who was trusted when the file was last read.
    authorities: Arc<[Facts]>,
    /// The keys of those signers of its lists that are no longer trusted.
    departed: Vec<Vec<u8>>,
    /// The issuers of lists that came in place of a lacking one. They may go when that is undone.
    strays: Vec<Vec<u8>>,
    fetched: Vec<Fetched>,
}

impl Held {
    /// No lists yet; `None`: there will be none.
    pub(crate) fn new(settings: &RevocationChecks, path: Option<&Path>) -> Option<Self> {
        let usual = if path.is_some() { WhenStale::Refuse } else { WhenStale::Keep };
        let nothing = |url: &String| Fetched { url: url.clone(), lists: Vec::new(), failure: None };
        (path.is_some() || !settings.crl_urls.is_empty()).then(|| Self {
            when_stale: settings.when_stale.unwrap_or(usual),
            path: path.map(Path::to_owned),
            file: Vec::new(),
            lacking: Vec::new(),
            authorities: Arc::default(),
            departed: Vec::new(),
            strays: Vec::new(),
            fetched: settings.crl_urls.iter().map(nothing).collect(),
        })
    }

    fn all(&self) -> impl Iterator<Item = &Arc<List>> {
        self.file.iter().chain(self.fetched.iter().flat_map(|fetched| &fetched.lists))
    }

    /// A list that is dated ahead counts already, and replaces the one before only at its time.
    fn is_in_force(&self, list: &List, now: i64) -> bool {
        !self.all().any(|other| other.this_update <= now && other.is_newer_than(list))
    }

    /// The lists in force whose signatures are verified.
    pub(crate) fn in_force(&self, now: i64) -> Vec<Arc<List>> {
        let lists =
            self.all().filter(|list| list.signer().is_some() && self.is_in_force(list, now));
        lists.cloned().collect()
    }

    /// Whether a certificate holds by the lists of its issuer.
    ///
    /// # Errors
    /// It is revoked; or its issuer has no list, or only a stale one, and the setting refuses that.
    pub(crate) fn check(
        &self,
        certificate: &[u8],
        serial: &[u8],
        issuer: &Facts,
        now: i64,
    ) -> Result<(), CertificateError> {
        let mut lists: Vec<_> = self.all().filter(|list| list.is_of(issuer)).collect();
        lists.retain(|list| self.is_in_force(list, now));
        if lists.iter().any(|list| list.serials.contains(serial)) {
            return Err(CertificateError::Revoked);
        }
        lists.retain(|list| list.covers(certificate));
        let keeps = self.when_stale == WhenStale::Keep;
        if lists.is_empty() {
            // Only a URL that has given nothing yet excuses it, and that has its alarm.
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

    /// Takes the lists of the file. An issuer keeps its old list if the new one has another's signature,
    /// or if it is still trusted and has none.
    pub(crate) fn set_file(&mut self, mut lists: Vec<Arc<List>>, authorities: &[Facts]) {
        self.follow(authorities);
        // Each test notes the signer that it finds. An intermediate that only clients send is known
        // from its last list.
        for list in lists.iter().chain(self.fetched.iter().flat_map(|fetched| &fetched.lists)) {
            let is_known = |old: &Arc<List>| {
                old.signer().is_some_and(|key| list.is_signed_as(&old.issuer, key))
            };
            let _ = authorities.iter().any(|one| list.is_of(one)) || self.file.iter().any(is_known);
        }
        let is_unreplaced = |old: &&Arc<List>| {
            let mut new = lists.iter().filter(|new| new.issuer == old.issuer).peekable();
            old.signer().is_some() && new.peek().is_some() && new.all(|new| new.signer().is_none())
        };
        let is_lacking = |old: &&Arc<List>| {
            let mut new = lists.iter().chain(self.fetched.iter().flat_map(|one| &one.lists));
            old.signer().is_some_and(|key| self.departed.iter().all(|gone| gone != key))
                && !self.strays.contains(&old.issuer)
                && !new.any(|new| new.issuer == old.issuer && new.signer() == old.signer())
        };
        let lacking: Vec<_> = self.file.iter().filter(is_lacking).cloned().collect();
        let kept = self.file.iter().filter(|old| is_unreplaced(old) || is_lacking(old));
        let kept: Vec<_> = kept.cloned().collect();
        let is_stray = |issuer: &Vec<u8>| {
            self.strays.contains(issuer) || self.file.iter().all(|old| old.issuer != *issuer)
        };
        let issuers = lists.iter().map(|list| list.issuer.clone());
        self.strays = issuers.filter(|issuer| !lacking.is_empty() && is_stray(issuer)).collect();
        lists.extend(kept);
        (self.file, self.lacking) = (lists, lacking);
    }

    /// Notes which signers of the file's lists are no longer trusted. An intermediate that only clients
    /// send counts until any authority leaves, because its root is not known here.
    fn follow(&mut self, authorities: &[Facts]) {
        let stays = |old: &Facts| {
            authorities.iter().any(|new| new.subject == old.subject && new.key == old.key)
        };
        let has_one_left = !self.authorities.iter().all(stays);
        let others = self.file.iter().filter(|list| !authorities.iter().any(|one| list.is_of(one)));
        let keys = others.filter_map(|list| list.signer()).map(<[u8]>::to_vec);
        self.departed = keys.filter(|key| has_one_left || self.departed.contains(key)).collect();
        self.authorities = authorities.into();
    }

    /// The lists of the URL with this number.
    pub(crate) fn of_url(&self, at: usize) -> &[Arc<List>] {
        self.fetched.get(at).map(|fetched| &fetched.lists[..]).unwrap_or_default()
    }

    /// When the first of them runs out.
    pub(crate) fn next_update(&self, at: usize) -> Option<i64> {
        self.of_url(at).iter().filter_map(|list| list.next_update).min()
    }

    /// Notes how a fetch has ended. After a failure the lists stay.
    pub(crate) fn set_url(&mut self, at: usize, result: Result<Vec<Arc<List>>, String>) {
        let Some(fetched) = self.fetched.get_mut(at) else { return };
        match result {
            Ok(lists) => (fetched.lists, fetched.failure) = (lists, None),
            Err(failure) => fetched.failure = Some(failure),
        }
    }

    /// The state of the file and of each URL.
    pub(crate) fn report(&self, authorities: &[Facts], now: i64) -> Vec<RevocationCheck> {
        let is_forged = |list: &&Arc<List>| {
            list.signer().is_none()
                && (authorities.iter().any(|one| one.subject == list.issuer)
                    || self.all().any(|one| one.issuer == list.issuer && one.signer().is_some()))
        };
        // An intermediate that only clients send can't be taken out of the CA file. Its alarm ends with
        // its last list.
        let is_over = |list: &Arc<List>| {
            self.lacking.iter().any(|kept| Arc::ptr_eq(kept, list))
                && list.is_stale(now)
                && !authorities.iter().any(|one| list.is_of(one))
        };
        let file = self.path.iter().map(|path| {
            let lacking = self.lacking.iter().find(|list| !is_over(list));
            let failure = self.file.iter().find(is_forged).map(|list| not_signed(list));
            let failure = failure.or_else(|| lacking.map(|list| lacks(path, &list.issuer_name)));
            (path.display().to_string(), &self.file, failure)
        });
        let urls =
            self.fetched.iter().map(|one| (shown(&one.url), &one.lists, one.failure.clone()));
        let reports = file.chain(urls).map(|(origin, lists, failure)| {
            let failure =
                failure.or_else(|| lists.iter().find_map(|list| unfit(list, authorities)));
            let mut lists: Vec<_> = lists.iter().filter(|list| !is_forged(list)).collect();
            let is_missing = lists.is_empty() && failure.is_some();
            lists.retain(|list| self.is_in_force(list, now) && !is_over(list));
            let stale = lists.iter().find(|list| list.is_stale(now)).map(|list| self.stale(list));
            RevocationCheck {
                check: "list".to_owned(),
                origin,
                revoked: lists.iter().map(|list| list.serials.len() as u64).sum(),
                next_update: lists.iter().filter_map(|list| list.next_update).min(),
                stale: stale.or_else(|| is_missing.then(|| self.missing())),
                failure,
                ..RevocationCheck::default()
            }
        });
        reports.collect()
    }

    fn stale(&self, list: &List) -> String {
        let follows = match self.when_stale {
            WhenStale::Keep => "it stays in force, and later revocations are not known",
            WhenStale::Refuse => "all its certificates are refused",
        };
        format!(
            "the list of \"{}\" is out of date since {}: {follows}. Publish a new list, or set the \
             broker's clock",
            list.issuer_name,
            date(list.next_update.unwrap_or_default()),
        )
    }

    fn missing(&self) -> String {
        let is_awaited = self.fetched.iter().any(|fetched| fetched.lists.is_empty());
        let follows = match self.when_stale {
            WhenStale::Keep if is_awaited => "admitted unchecked",
            _ => "refused",
        };
        format!("there is no list yet: certificates whose issuer has none are {follows}")
    }
}

fn lacks(path: &Path, issuer: &str) -> String {
    format!(
        "{} no longer has a list of \"{issuer}\", so the last one stays in force: add its list. If \
         that CA is no longer in use, take it out of the CA file, or restart the broker",
        path.display()
    )
}

/// Says so if the CA of a verified list may no longer sign lists.
fn unfit(list: &List, authorities: &[Facts]) -> Option<String> {
    let mut signers = authorities.iter().filter(|one| list.is_of(one)).peekable();
    (signers.peek().is_some() && !signers.any(Facts::may_sign_lists)).then(|| {
        format!(
            "the new certificate of \"{}\" may not sign lists, so its devices are refused after the \
             next restart: reissue it with the key usage cRLSign",
            list.issuer_name
        )
    })
}

fn not_signed(list: &List) -> String {
    if let Some(algorithm) = unknown_algorithm(&list.der) {
        return format!(
            "the list of \"{}\" is signed with {algorithm}, which is not accepted: publish it with \
             SHA-256, SHA-384 or SHA-512",
            list.issuer_name
        );
    }
    format!(
        "the list of \"{}\" is not signed by a trusted CA of that name that may sign lists: name the \
         right list, or add the certificate of its signer to the CA file",
        list.issuer_name
    )
}

/// The lists of a URL after a download. A list that the download lacks stays while its CA is trusted, so
/// that nobody can make room for an older one.
///
/// # Errors
/// Why the download is refused as a whole.
pub(crate) fn merge(
    old: &[Arc<List>],
    download: &[u8],
    authorities: &[Facts],
    now: i64,
) -> Result<Vec<Arc<List>>, String> {
    let is_trusted = |list: &List| authorities.iter().any(|one| list.is_of(one));
    let old: Vec<_> = old.iter().filter(|list| is_trusted(list)).collect();
    let too_many = || format!("it holds over {LISTS_MAX} lists: spread them over several URLs");
    let mut lists = List::all_of(download)?;
    if let Some(damage) = damage(download) {
        return Err(format!("it {damage}"));
    }
    // Each costs a signature, and a comparison with all others.
    if lists.len() > LISTS_MAX {
        return Err(too_many());
    }
    for list in &mut lists {
        if let Some(same) = old.iter().find(|old| old.der == list.der) {
            *list = Arc::clone(same);
        }
        if !is_trusted(list) {
            return Err(not_signed(list));
        }
        if list.this_update > now.saturating_add(AHEAD_MAX) {
            let date = date(list.this_update);
            return Err(format!("the list is dated {date}: set the clock of the broker or the CA"));
        }
    }
    let editions = lists.clone();
    lists.retain(|list| !editions.iter().any(|other| other.is_newer_than(list)));
    for list in &lists {
        if let Some(newer) = old.iter().find(|old| old.is_newer_than(list)) {
            return Err(format!(
                "the list of {} is older than the one in use, of {}: publish the newest one, and look \
                 for a cache in between",
                date(list.this_update),
                date(newer.this_update),
            ));
        }
    }
    let others = old.into_iter().filter(|old| !editions.iter().any(|list| list.is_like(old)));
    lists.extend(others.cloned());
    match lists.len() <= LISTS_MAX {
        true => Ok(lists),
        false => Err(too_many()),
    }
}
