//! A CA hierarchy of one root and four intermediates: creation, renewal and rekeying.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use jiff::Timestamp;
use rcgen::{KeyPair, PublicKeyData as _};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::ca_set::generate_key;
use crate::ca_signing::{self, Signer};
use crate::certificate::{CertificateFacts, first_certificate, parse};
use crate::der;
use crate::error::PkiError;
use crate::issue_outcome::IssueReason;
use crate::purpose::Purpose;

/// The role name of the root. An intermediate's role name is its purpose.
pub(crate) const ROOT: &str = "root";

/// A rotation counter for each CA. Incrementing it replaces that CA.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counters {
    /// The root, and with it every intermediate.
    pub root: u32,
    /// The server intermediate.
    pub server: u32,
    /// The peer intermediate.
    pub peer: u32,
    /// The client intermediate.
    pub client: u32,
    /// The admin intermediate.
    pub admin: u32,
}

impl Counters {
    pub(crate) fn for_purpose(self, purpose: Purpose) -> u32 {
        match purpose {
            Purpose::Server => self.server,
            Purpose::Peer => self.peer,
            Purpose::Client => self.client,
            Purpose::Admin => self.admin,
        }
    }

    /// The intermediates whose counter is above the one `reached`.
    pub(crate) fn raised_above(self, reached: Self) -> Vec<Purpose> {
        Purpose::ALL
            .into_iter()
            .filter(|purpose| self.for_purpose(*purpose) > reached.for_purpose(*purpose))
            .collect()
    }

    /// The element-wise maximum, so that lowering and raising a counter does not rotate twice.
    pub(crate) fn max_each(self, other: Self) -> Self {
        Self {
            root: self.root.max(other.root),
            server: self.server.max(other.server),
            peer: self.peer.max(other.peer),
            client: self.client.max(other.client),
            admin: self.admin.max(other.admin),
        }
    }
}

/// A CA, with its key if available.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ca {
    pub(crate) certificate: String,
    pub(crate) key: Option<Zeroizing<String>>,
}

impl Ca {
    pub(crate) fn without_key(certificate: String) -> Self {
        Self { certificate, key: None }
    }

    fn new(certificate: String, key: &KeyPair) -> Self {
        Self { certificate, key: Some(Zeroizing::new(key.serialize_pem())) }
    }

    /// `None` without its key.
    pub(crate) fn signer(&self) -> Option<Signer> {
        let key = KeyPair::from_pem(self.key.as_ref()?).ok()?;
        Some(Signer { certificate: self.certificate.clone(), key })
    }

    pub(crate) fn facts(&self, role: &str) -> Result<CertificateFacts, PkiError> {
        CertificateFacts::from_pem(self.certificate.as_bytes())
            .map_err(|problem| PkiError::AuthorityBroken { entry: format!("{role}.crt"), problem })
    }
}

/// A CA's ID, such as `client-3fa2b1c4d5e6f708`. It depends only on subject and key, so it is
/// stable across renewals.
pub(crate) fn ca_id(role: &str, pem: &str) -> String {
    let der = first_certificate(pem.as_bytes()).ok();
    let parsed = der.as_ref().and_then(|der| parse(der).ok());
    let identity = parsed.map(|ca| [ca.subject().as_raw(), ca.public_key().raw].concat());
    format!("{role}-{}", short_digest(&identity.unwrap_or_default(), 8))
}

pub(crate) fn short_digest(content: &[u8], bytes: usize) -> String {
    HEXLOWER.encode(&ring::digest::digest(&ring::digest::SHA256, content).as_ref()[..bytes])
}

/// The certificate's expiry; the minimum timestamp if it is unreadable.
pub(crate) fn not_after(pem: &str) -> Timestamp {
    CertificateFacts::from_pem(pem.as_bytes()).map_or(Timestamp::MIN, |facts| facts.not_after)
}

/// Each certificate of a PEM text.
pub(crate) fn split_certificates(pem: &str) -> Vec<String> {
    let all = CertificateDer::pem_slice_iter(pem.as_bytes());
    all.map_while(Result::ok).map(|one| der::certificate_pem(&one)).collect()
}

/// The subjects of new CAs.
#[derive(Clone, Copy)]
pub(crate) enum Names<'a> {
    /// For the cluster's first CAs: `fleet peer CA`.
    First(&'a str),
    /// For later CAs, with a key digest appended, because CRLs and verifiers identify issuers by
    /// name.
    Later(&'a str),
}

impl Names<'_> {
    fn common_name(self, role: &str, key: &KeyPair) -> String {
        match self {
            Self::First(cluster) => format!("{cluster} {role} CA"),
            Self::Later(cluster) => {
                format!("{cluster} {role} CA {}", short_digest(key.der_bytes(), 4))
            }
        }
    }
}

/// A root and the intermediates below it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hierarchy {
    pub(crate) root: Ca,
    /// The certificates between the intermediates and the root, lowest first; mostly none.
    pub(crate) chain: String,
    /// One for each purpose.
    pub(crate) intermediates: BTreeMap<Purpose, Ca>,
    /// The ID of the external CA under which the operator created the intermediates.
    pub(crate) signer: Option<String>,
    /// The rotation counters that these CAs were created for.
    pub(crate) counters: Counters,
}

impl Hierarchy {
    /// A new root with new intermediates.
    pub(crate) fn generate(
        names: Names<'_>,
        counters: Counters,
        now: Timestamp,
    ) -> Result<Self, PkiError> {
        let key = generate_key("root key")?;
        let root =
            Ca::new(ca_signing::self_sign_root(&names.common_name(ROOT, &key), &key, now)?, &key);
        let signer = Signer { certificate: root.certificate.clone(), key };
        let (chain, intermediates) = (String::new(), BTreeMap::new());
        let mut made = Self { root, chain, intermediates, signer: None, counters };
        made.replace(&Purpose::ALL, &signer, names, now)?;
        Ok(made)
    }

    /// Replaces the intermediates for these purposes, with new keys.
    pub(crate) fn replace(
        &mut self,
        purposes: &[Purpose],
        signer: &Signer,
        names: Names<'_>,
        now: Timestamp,
    ) -> Result<(), PkiError> {
        for &purpose in purposes {
            let key = generate_key("intermediate key")?;
            let name = names.common_name(purpose.as_str(), &key);
            let certificate = signer.intermediate(&name, purpose, &key, now)?;
            self.intermediates.insert(purpose, Ca::new(certificate, &key));
        }
        Ok(())
    }

    /// A copy with new intermediates for the incremented counters; `None` if there are none.
    pub(crate) fn with_rotated_cas(
        &self,
        wanted: Counters,
        signer: &Signer,
        cluster_name: &str,
        now: Timestamp,
    ) -> Result<Option<Self>, PkiError> {
        let raised = wanted.raised_above(self.counters);
        if raised.is_empty() {
            return Ok(None);
        }
        let counters = Counters { root: self.counters.root, ..wanted.max_each(self.counters) };
        let mut next = Self { counters, ..self.clone() };
        next.replace(&raised, signer, Names::Later(cluster_name), now)?;
        Ok(Some(next))
    }

    pub(crate) fn intermediate(&self, purpose: Purpose) -> &Ca {
        self.intermediates.get(&purpose).expect("invariant: a hierarchy has every intermediate")
    }

    pub(crate) fn root_id(&self) -> String {
        ca_id(ROOT, &self.root.certificate)
    }

    /// The root and the intermediates, each with its role.
    pub(crate) fn cas_with_roles(&self) -> impl Iterator<Item = (&'static str, &Ca)> {
        let intermediates = self.intermediates.iter().map(|(purpose, ca)| (purpose.as_str(), ca));
        std::iter::once((ROOT, &self.root)).chain(intermediates)
    }

    pub(crate) fn ids(&self) -> Vec<String> {
        self.cas_with_roles().map(|(role, ca)| ca_id(role, &ca.certificate)).collect()
    }

    /// Whether the server certificate's chain has expired, so that no broker can be verified.
    pub(crate) fn has_expired(&self, now: Timestamp) -> bool {
        let ends =
            [&self.root, self.intermediate(Purpose::Server)].map(|ca| ca.certificate.clone());
        ends.into_iter().chain(split_certificates(&self.chain)).any(|pem| not_after(&pem) <= now)
    }

    /// Re-signs the CAs that are due for renewal, keeping their keys and names.
    pub(crate) fn renew(&mut self, now: Timestamp) -> Result<Option<IssueReason>, PkiError> {
        let mut renewed = None;
        let facts = self.root.facts(ROOT)?;
        if let Some(reason) = facts.renewal_reason(now)
            && let Some(root) = self.root.signer()
        {
            self.root.certificate = ca_signing::self_sign_root(&facts.common_name, &root.key, now)?;
            renewed = Some(reason);
        }
        Ok(self.renew_intermediates(self.root.signer().as_ref(), now)?.or(renewed))
    }

    /// As [`Self::renew`], for the intermediates alone.
    pub(crate) fn renew_intermediates(
        &mut self,
        signer: Option<&Signer>,
        now: Timestamp,
    ) -> Result<Option<IssueReason>, PkiError> {
        let mut renewed = None;
        for (&purpose, ca) in &mut self.intermediates {
            let facts = ca.facts(purpose.as_str())?;
            let not_after = facts.not_after;
            let Some(reason) = facts.renewal_reason(now) else { continue };
            match signer {
                // Still valid: the user has until expiry to provide a new one.
                None if now < not_after => {}
                None => {
                    let intermediate = purpose.to_string();
                    return Err(PkiError::RootKeyMissing { intermediate, not_after });
                }
                Some(signer) => {
                    let missing = || PkiError::KeyMissing { purpose: purpose.to_string() };
                    let key = ca.signer().ok_or_else(missing)?.key;
                    ca.certificate = signer.intermediate(&facts.common_name, purpose, &key, now)?;
                    renewed = Some(reason);
                }
            }
        }
        Ok(renewed)
    }
}
