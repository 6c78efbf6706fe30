//! A cluster's CA set: the issuing CAs and, during a rotation, the next and the retired CAs.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use rcgen::{Issuer, KeyPair};

use crate::certificate::KeyPairPem;
use crate::error::PkiError;
use crate::hierarchy::{
    Ca, Counters, Hierarchy, Names, ROOT, ca_id, not_after, split_certificates,
};
use crate::issue_outcome::{Ensured, IssueReason, SecretData};
use crate::purpose::Purpose;
use crate::retired_ca::Retired;
use crate::secret_layout::{self, Keys};

/// Parameters for creating a cluster's CAs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthorityRequest {
    /// The cluster's name, included in the subjects to distinguish the CAs of different clusters.
    pub cluster_name: String,
}

/// The certificate authority of one cluster: a root, and an intermediate for each [`Purpose`].
///
/// The root's key may be absent (kept offline): leaves need the intermediates only. One without any
/// key ([`Authority::without_keys`]) keeps the leaves that are there and issues none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authority {
    /// The issuing CAs.
    pub(crate) current: Hierarchy,
    /// CAs that are trusted but not yet issuing. May overlap with `current`.
    pub(crate) next: Option<Hierarchy>,
    /// CAs that are trusted but no longer issuing, oldest first.
    pub(crate) retired: Vec<Retired>,
    /// Incremented by each stored change; 0 for an operator-managed CA that was never rotated.
    pub(crate) revision: u64,
}

impl Authority {
    pub(crate) fn from_hierarchy(current: Hierarchy) -> Self {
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

    /// The bundle that devices verify brokers with (`ca.crt`): old, current and next roots, PEM.
    #[must_use]
    pub fn root_bundle_pem(&self) -> String {
        self.build_bundle(ROOT, |hierarchy| &hierarchy.root)
    }

    /// The trust anchors of the side that checks leaves of `purpose`: the old, current and next
    /// intermediates, PEM.
    #[must_use]
    pub fn trust_bundle_pem(&self, purpose: Purpose) -> String {
        self.build_bundle(purpose.as_str(), |hierarchy| hierarchy.intermediate(purpose))
    }

    /// Oldest first, so that no bundle changes when the next CAs begin to issue.
    fn build_bundle(&self, role: &str, of: impl Fn(&Hierarchy) -> &Ca) -> String {
        let old = self.retired.iter().filter(|old| old.role() == role && !old.record.is_cross_only);
        let new = std::iter::once(&self.current).chain(&self.next).map(of);
        let mut all: Vec<&str> =
            old.map(|old| &old.ca).chain(new).map(|ca| &*ca.certificate).collect();
        if all.len() > 1 {
            let mut seen = BTreeSet::new();
            all.retain(|pem| seen.insert(ca_id(role, pem)));
        }
        join_pem(all)
    }

    /// The chain appended to a leaf of `purpose`, PEM. Only the server certificate is verified up
    /// to a root, so only it includes the full path and the paths to old roots.
    #[must_use]
    pub fn chain_pem(&self, purpose: Purpose) -> String {
        let mut chain = vec![self.trust_anchor_pem(purpose)];
        if purpose == Purpose::Server {
            chain.push(self.upper_chain_pem());
            chain.extend(
                self.retired.iter().rev().filter_map(|old| old.cross_certificate.as_deref()),
            );
        }
        join_pem(chain)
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

    /// A marker that changes whenever the users' Secrets need updating.
    #[must_use]
    pub fn user_secret_marker(&self) -> String {
        self.root_bundle_pem() + self.trust_anchor_pem(Purpose::Client)
    }

    /// Whether the CAs are operator-managed and no rotation was ever requested.
    #[must_use]
    pub fn is_managed_unrotated(&self) -> bool {
        self.revision == 0 && self.current.counters == Counters::default()
    }

    /// Whether the intermediates are external, so that others may issue from them too.
    #[must_use]
    pub fn has_foreign_intermediates(&self) -> bool {
        self.current.root.key.is_none() && self.current.signer.is_none()
    }

    /// The issuing CAs' public certificates, PEM: `root.crt`, `<purpose>.crt` for each purpose, and
    /// `chain.crt` if there are CAs in between.
    #[must_use]
    pub fn certificates(&self) -> BTreeMap<String, String> {
        let all = self
            .current
            .cas_with_roles()
            .map(|(role, ca)| (format!("{role}.crt"), ca.certificate.clone()));
        let chain = Some(&self.current.chain).filter(|chain| !chain.is_empty());
        all.chain(chain.map(|chain| (secret_layout::CHAIN.to_owned(), chain.clone()))).collect()
    }

    /// Builds a keyless CA set from [`Authority::certificates`] or from the CA Secret's entries. It
    /// recognises and keeps existing leaves, but cannot issue any.
    ///
    /// # Errors
    /// [`PkiError::AuthorityBroken`] when an entry is missing, damaged or does not match the
    /// others.
    pub fn without_keys(certificates: &BTreeMap<String, String>) -> Result<Self, PkiError> {
        let data =
            certificates.iter().map(|(name, text)| (name.clone(), text.clone().into_bytes()));
        secret_layout::read_authority(&data.collect(), Keys::Ignored)
    }

    /// Serialises everything but the keys, for [`Authority::from_public_record`]; `None` if the
    /// root and the four intermediates are the complete state.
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

    /// The CA Secret's data: `root.crt`, `root.key`, and `<purpose>.crt`, `<purpose>.key` for each
    /// purpose. A rotation adds entries.
    #[must_use]
    pub fn secret_data(&self) -> SecretData {
        secret_layout::write_authority(self)
    }

    /// The inverse of [`Self::secret_data`]; `None` unless the certificates and keys fit together.
    #[must_use]
    pub fn from_secret_data(data: &SecretData) -> Option<Self> {
        read_authority(data).ok()
    }

    /// The earliest expiry among the issuing CAs and their chain.
    #[must_use]
    pub fn not_after(&self) -> Timestamp {
        let chain = split_certificates(&self.current.chain);
        let all = self.current.cas_with_roles().map(|(_, ca)| &ca.certificate).chain(&chain);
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

/// Concatenates PEM texts. External CA files may lack a trailing newline.
fn join_pem(texts: Vec<&str>) -> String {
    let mut all = String::new();
    for text in texts.into_iter().filter(|text| !text.is_empty()) {
        if !all.is_empty() && !all.ends_with('\n') {
            all.push('\n');
        }
        match is_well_formed_pem(text) {
            true => all.push_str(text),
            false => all.extend(split_certificates(text)),
        }
    }
    all
}

/// Whether brokers read this PEM text unchanged. They reject partial PEM blocks, and exclude
/// byte-order marks from the digest that a rotation waits for.
fn is_well_formed_pem(text: &str) -> bool {
    let edges: Vec<_> = text.split(['\r', '\n']).filter(|line| line.starts_with('-')).collect();
    let is_block = |pair: &[&str]| {
        matches!(pair, [begin, end] if begin.starts_with("-----BEGIN ")
            && end.starts_with("-----END ")
            && !end.contains("BEGIN"))
    };
    !text.contains('\u{feff}') && edges.chunks(2).all(is_block)
}

/// Creates the CAs if `existing` is `None`; otherwise validates and keeps them.
///
/// A root or intermediate past two thirds of its lifetime is re-signed with the same key and name,
/// so issued certificates and devices' trust stores remain valid.
///
/// # Errors
/// [`PkiError::AuthorityBroken`] if an entry is missing, damaged or inconsistent; the stored CAs
/// are left unchanged. [`PkiError::RootKeyMissing`] if an intermediate is due for renewal without
/// the root key. Also [`PkiError::Issue`] and [`PkiError::TimeOutOfBounds`].
pub fn ensure_authority(
    existing: Option<&SecretData>,
    wanted: &AuthorityRequest,
    now: Timestamp,
) -> Result<Ensured<Authority>, PkiError> {
    let Some(data) = existing else {
        let made =
            Hierarchy::generate(Names::First(&wanted.cluster_name), Counters::default(), now)?;
        return Ok(Ensured::Issued {
            value: Authority::from_hierarchy(made),
            reason: IssueReason::Missing,
        });
    };
    let mut authority = read_authority(data)?;
    Ok(match authority.current.renew(now)? {
        None => Ensured::Unchanged(authority),
        Some(reason) => Ensured::Issued { value: authority, reason },
    })
}

pub(crate) fn read_authority(data: &SecretData) -> Result<Authority, PkiError> {
    secret_layout::read_authority(data, Keys::Needed)
}

/// Generates a P-256 key. rcgen defaults to P-384, which makes a TLS handshake several times as
/// expensive, and which some devices don't support.
pub(crate) fn generate_key(what: &str) -> Result<KeyPair, PkiError> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .map_err(|source| PkiError::Issue { what: what.to_owned(), source })
}
