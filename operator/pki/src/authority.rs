//! The authority of a cluster: the CAs that issue, and during a rotation the next and the old ones.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use rcgen::{Issuer, KeyPair};

use crate::certificate::KeyPairPem;
use crate::ensure::{Ensured, IssueReason, SecretData};
use crate::error::PkiError;
use crate::hierarchy::{Ca, Counters, Hierarchy, Names, ROOT, each_certificate, id, not_after};
use crate::layout::{self, Keys};
use crate::purpose::Purpose;
use crate::retired::Retired;

/// What is wanted of an authority.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthorityRequest {
    /// The cluster's name; stands in the subjects, so that a person can tell authorities apart.
    pub cluster_name: String,
}

/// The certificate authority of one cluster: a root, and an intermediate for each [`Purpose`].
///
/// The root's key may be absent (kept offline): leaves need the intermediates only. One without any
/// key ([`Authority::without_keys`]) keeps the leaves that are there and issues none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authority {
    /// The CAs that issue.
    pub(crate) current: Hierarchy,
    /// Those that are trusted and issue nothing yet. It may share CAs with `current`.
    pub(crate) next: Option<Hierarchy>,
    /// Those that are trusted and issue nothing any more, oldest first.
    pub(crate) retired: Vec<Retired>,
    /// Rises with each change that is stored; 0 for an own authority that was never rotated.
    pub(crate) revision: u64,
}

impl Authority {
    pub(crate) fn of(current: Hierarchy) -> Self {
        Self { current, next: None, retired: Vec::new(), revision: 0 }
    }

    /// The root of the CAs that issue, PEM. Verifiers get [`Authority::root_bundle_pem`].
    #[must_use]
    pub fn root_pem(&self) -> &str {
        &self.current.root.certificate
    }

    /// The intermediate that issues leaves of `purpose`, PEM. Verifiers get
    /// [`Authority::trust_bundle_pem`].
    #[must_use]
    pub fn trust_anchor_pem(&self, purpose: Purpose) -> &str {
        &self.current.intermediate(purpose).certificate
    }

    /// What a device needs to check a broker (`ca.crt`): the old, current and next roots, PEM.
    #[must_use]
    pub fn root_bundle_pem(&self) -> String {
        self.bundle(ROOT, |hierarchy| &hierarchy.root)
    }

    /// The trust anchors of the side that checks leaves of `purpose`: the old, current and next
    /// intermediates, PEM.
    #[must_use]
    pub fn trust_bundle_pem(&self, purpose: Purpose) -> String {
        self.bundle(purpose.as_str(), |hierarchy| hierarchy.intermediate(purpose))
    }

    /// Oldest first, so that no bundle changes when the next CAs begin to issue.
    fn bundle(&self, role: &str, of: impl Fn(&Hierarchy) -> &Ca) -> String {
        let old = self.retired.iter().filter(|old| old.role() == role && !old.record.is_cross_only);
        let new = std::iter::once(&self.current).chain(&self.next).map(of);
        let mut all: Vec<&str> =
            old.map(|old| &old.ca).chain(new).map(|ca| &*ca.certificate).collect();
        if all.len() > 1 {
            let mut seen = BTreeSet::new();
            all.retain(|pem| seen.insert(id(role, pem)));
        }
        joined(all)
    }

    /// What follows a leaf of `purpose` in its file, PEM. Only the brokers' certificate for clients
    /// is checked up to a root, so only it carries the whole path, and the paths to old roots.
    #[must_use]
    pub fn chain_pem(&self, purpose: Purpose) -> String {
        let mut chain = vec![self.trust_anchor_pem(purpose)];
        if purpose == Purpose::Server {
            chain.push(self.upper_chain_pem());
            chain.extend(self.retired.iter().rev().filter_map(|old| old.cross.as_deref()));
        }
        joined(chain)
    }

    /// The certificates between the intermediates and the root, PEM; empty if the root signed them.
    #[must_use]
    pub fn upper_chain_pem(&self) -> &str {
        &self.current.chain
    }

    /// The client intermediates whose leaves may be in use, with their keys: the one that issues,
    /// then the retiring ones. Empty for an authority without keys.
    #[must_use]
    pub fn client_authorities(&self) -> Vec<KeyPairPem> {
        let old = self.retired.iter().filter(|old| old.role() == Purpose::Client.as_str());
        let all = std::iter::once(self.current.intermediate(Purpose::Client));
        let pair = |ca: &Ca| {
            Some(KeyPairPem { certificate: ca.certificate.clone(), key: ca.key.clone()? })
        };
        all.chain(old.map(|old| &old.ca)).filter_map(pair).collect()
    }

    /// Changes whenever the Secrets of users must.
    #[must_use]
    pub fn mark_for_users(&self) -> String {
        self.root_bundle_pem() + self.trust_anchor_pem(Purpose::Client)
    }

    /// Whether it is the operator's own, and no rotation was ever asked for.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.revision == 0 && self.current.counters == Counters::default()
    }

    /// Whether the user brought the intermediates, so that others may issue with them too.
    #[must_use]
    pub fn has_foreign_intermediates(&self) -> bool {
        self.current.root.key.is_none() && self.current.signer.is_none()
    }

    /// The CAs that issue, PEM, without keys: `root.crt`, `<purpose>.crt` for each purpose, and
    /// `chain.crt` if anything stands between them. Nothing in it is secret.
    #[must_use]
    pub fn certificates(&self) -> BTreeMap<String, String> {
        let all =
            self.current.all().map(|(role, ca)| (format!("{role}.crt"), ca.certificate.clone()));
        let chain = Some(&self.current.chain).filter(|chain| !chain.is_empty());
        all.chain(chain.map(|chain| (layout::CHAIN.to_owned(), chain.clone()))).collect()
    }

    /// What is left of an authority whose keys can't be used, from what
    /// [`Authority::certificates`] gave, or from the entries of its Secret: leaves that it signed
    /// are recognised and kept, none is issued.
    ///
    /// # Errors
    /// [`PkiError::AuthorityBroken`] when an entry is missing, damaged or does not match the others.
    pub fn without_keys(certificates: &BTreeMap<String, String>) -> Result<Self, PkiError> {
        let data =
            certificates.iter().map(|(name, text)| (name.clone(), text.clone().into_bytes()));
        layout::read(&data.collect(), Keys::Ignored)
    }

    /// All but its keys as one text, for [`Authority::from_public_record`]; `None` where the root
    /// and the four intermediates say all.
    #[must_use]
    pub fn public_record(&self) -> Option<String> {
        if self.next.is_none() && self.retired.is_empty() && self.current.chain.is_empty() {
            return None;
        }
        let data = self.secret_data();
        let public = data.iter().filter(|(name, _)| !name.ends_with(".key"));
        let texts: BTreeMap<_, _> =
            public.map(|(name, content)| (name, String::from_utf8_lossy(content))).collect();
        serde_json::to_string(&texts).ok()
    }

    /// As [`Authority::without_keys`]; `None` if the record is damaged.
    #[must_use]
    pub fn from_public_record(record: &str) -> Option<Self> {
        Self::without_keys(&serde_json::from_str(record).ok()?).ok()
    }

    /// What the authority's Secret holds: `root.crt`, `root.key`, and `<purpose>.crt`,
    /// `<purpose>.key` for each purpose. A rotation adds entries.
    #[must_use]
    pub fn secret_data(&self) -> SecretData {
        layout::write(self)
    }

    /// The inverse of [`Self::secret_data`]; `None` unless the certificates and keys fit together.
    #[must_use]
    pub fn from_secret_data(data: &SecretData) -> Option<Self> {
        read(data).ok()
    }

    /// When the first of the CAs that issue, or of those above them, ends.
    #[must_use]
    pub fn not_after(&self) -> Timestamp {
        let chain = each_certificate(&self.current.chain);
        let all = self.current.all().map(|(_, ca)| &ca.certificate).chain(&chain);
        all.map(|pem| not_after(pem)).min().unwrap_or(Timestamp::MIN)
    }

    pub(crate) fn issuer(&self, purpose: Purpose) -> Result<Issuer<'static, KeyPair>, PkiError> {
        let Ca { certificate, key } = self.current.intermediate(purpose);
        let key =
            key.as_ref().ok_or_else(|| PkiError::KeyMissing { purpose: purpose.to_string() })?;
        KeyPair::from_pem(key)
            .and_then(|key| Issuer::from_ca_cert_pem(certificate, key))
            .map_err(|source| PkiError::Issue { what: format!("{purpose} certificate"), source })
    }
}

/// PEM texts one after the other. The files of a given authority may lack their last line break.
fn joined(texts: Vec<&str>) -> String {
    let mut all = String::new();
    for text in texts.into_iter().filter(|text| !text.is_empty()) {
        if !all.is_empty() && !all.ends_with('\n') {
            all.push('\n');
        }
        match is_regular(text) {
            true => all.push_str(text),
            false => all.extend(each_certificate(text)),
        }
    }
    all
}

/// Whether brokers read a user's text as it stands. They refuse a stray piece of a PEM block, and leave
/// byte-order marks out of the digest that a rotation waits for.
fn is_regular(text: &str) -> bool {
    let edges: Vec<_> = text.split(['\r', '\n']).filter(|line| line.starts_with('-')).collect();
    let is_block = |pair: &[&str]| {
        matches!(pair, [begin, end] if begin.starts_with("-----BEGIN ")
            && end.starts_with("-----END ")
            && !end.contains("BEGIN"))
    };
    !text.contains('\u{feff}') && edges.chunks(2).all(is_block)
}

/// Makes the authority when `existing` is `None`, and otherwise checks and keeps it.
///
/// A root or an intermediate that is past two thirds of its life is signed anew with the key and the
/// name it has, so that every certificate below it and every device that trusts it go on.
///
/// # Errors
/// [`PkiError::AuthorityBroken`] when an entry is missing, damaged or does not match the others: the
/// stored authority is then left as it is. [`PkiError::RootKeyMissing`] when an intermediate is due
/// and the root's key is not there. [`PkiError::Issue`] and [`PkiError::TimeOutOfBounds`] as named.
pub fn ensure_authority(
    existing: Option<&SecretData>,
    wanted: &AuthorityRequest,
    now: Timestamp,
) -> Result<Ensured<Authority>, PkiError> {
    let Some(data) = existing else {
        let made = Hierarchy::make(Names::First(&wanted.cluster_name), Counters::default(), now)?;
        return Ok(Ensured::Issued { value: Authority::of(made), reason: IssueReason::Missing });
    };
    let mut authority = read(data)?;
    Ok(match authority.current.renew(now)? {
        None => Ensured::Unchanged(authority),
        Some(reason) => Ensured::Issued { value: authority, reason },
    })
}

pub(crate) fn read(data: &SecretData) -> Result<Authority, PkiError> {
    layout::read(data, Keys::Needed)
}

pub(crate) fn generate(what: &str) -> Result<KeyPair, PkiError> {
    KeyPair::generate().map_err(|source| PkiError::Issue { what: what.to_owned(), source })
}
