//! One root with four intermediates below it: made, renewed with its keys, or given new ones.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use jiff::Timestamp;
use rcgen::{KeyPair, PublicKeyData as _};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::authority::generate;
use crate::certificate::{CertificateFacts, first_certificate, parse};
use crate::der;
use crate::ensure::IssueReason;
use crate::error::PkiError;
use crate::purpose::Purpose;
use crate::signing::{self, Signer};

/// What stands for the root where an intermediate has its purpose.
pub(crate) const ROOT: &str = "root";

/// A counter for each CA. Raising one replaces that CA.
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
    pub(crate) fn of(self, purpose: Purpose) -> u32 {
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
            .filter(|purpose| self.of(*purpose) > reached.of(*purpose))
            .collect()
    }

    /// The higher one of each: a counter that is lowered and raised again replaces nothing twice.
    pub(crate) fn at_least(self, other: Self) -> Self {
        Self {
            root: self.root.max(other.root),
            server: self.server.max(other.server),
            peer: self.peer.max(other.peer),
            client: self.client.max(other.client),
            admin: self.admin.max(other.admin),
        }
    }
}

/// A certificate authority, with its key where that is at hand.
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

/// What names a CA, as `client-3fa2b1c4d5e6f708`. It depends on its subject and key alone, so a CA
/// that is reissued with both stays the same one.
pub(crate) fn id(role: &str, pem: &str) -> String {
    let der = first_certificate(pem.as_bytes()).ok();
    let parsed = der.as_ref().and_then(|der| parse(der).ok());
    let identity = parsed.map(|ca| [ca.subject().as_raw(), ca.public_key().raw].concat());
    format!("{role}-{}", short_digest(&identity.unwrap_or_default(), 8))
}

pub(crate) fn short_digest(content: &[u8], bytes: usize) -> String {
    HEXLOWER.encode(&ring::digest::digest(&ring::digest::SHA256, content).as_ref()[..bytes])
}

/// When the certificate ends; the earliest time for one that can't be read.
pub(crate) fn not_after(pem: &str) -> Timestamp {
    CertificateFacts::from_pem(pem.as_bytes()).map_or(Timestamp::MIN, |facts| facts.not_after)
}

/// Each certificate of a PEM text.
pub(crate) fn each_certificate(pem: &str) -> Vec<String> {
    let all = CertificateDer::pem_slice_iter(pem.as_bytes());
    all.map_while(Result::ok).map(|one| der::certificate_pem(&one)).collect()
}

/// The subjects of new CAs.
#[derive(Clone, Copy)]
pub(crate) enum Names<'a> {
    /// Of the first CAs of this cluster: `fleet peer CA`.
    First(&'a str),
    /// Of later ones, which end in a digest of the key. Revocation lists and verifiers tell
    /// issuers apart by their names.
    Later(&'a str),
}

impl Names<'_> {
    fn of(self, role: &str, key: &KeyPair) -> String {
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
    /// The id of the user's CA below which the operator made the intermediates.
    pub(crate) signer: Option<String>,
    /// The counters that its CAs were made for.
    pub(crate) counters: Counters,
}

impl Hierarchy {
    /// A new root with new intermediates.
    pub(crate) fn make(
        names: Names<'_>,
        counters: Counters,
        now: Timestamp,
    ) -> Result<Self, PkiError> {
        let key = generate("root key")?;
        let root = Ca::new(signing::root(&names.of(ROOT, &key), &key, now)?, &key);
        let signer = Signer { certificate: root.certificate.clone(), key };
        let (chain, intermediates) = (String::new(), BTreeMap::new());
        let mut made = Self { root, chain, intermediates, signer: None, counters };
        made.replace(&Purpose::ALL, &signer, names, now)?;
        Ok(made)
    }

    /// Gives these purposes new intermediates, with new keys.
    pub(crate) fn replace(
        &mut self,
        purposes: &[Purpose],
        signer: &Signer,
        names: Names<'_>,
        now: Timestamp,
    ) -> Result<(), PkiError> {
        for &purpose in purposes {
            let key = generate("intermediate key")?;
            let name = names.of(purpose.as_str(), &key);
            let certificate = signer.intermediate(&name, purpose, &key, now)?;
            self.intermediates.insert(purpose, Ca::new(certificate, &key));
        }
        Ok(())
    }

    /// This one with new intermediates for the counters that were raised; `None` if none was.
    pub(crate) fn rotated(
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
        let counters = Counters { root: self.counters.root, ..wanted.at_least(self.counters) };
        let mut next = Self { counters, ..self.clone() };
        next.replace(&raised, signer, Names::Later(cluster_name), now)?;
        Ok(Some(next))
    }

    pub(crate) fn intermediate(&self, purpose: Purpose) -> &Ca {
        self.intermediates.get(&purpose).expect("invariant: a hierarchy has every intermediate")
    }

    pub(crate) fn root_id(&self) -> String {
        id(ROOT, &self.root.certificate)
    }

    /// The root and the intermediates, each with its role.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&'static str, &Ca)> {
        let intermediates = self.intermediates.iter().map(|(purpose, ca)| (purpose.as_str(), ca));
        std::iter::once((ROOT, &self.root)).chain(intermediates)
    }

    pub(crate) fn ids(&self) -> Vec<String> {
        self.all().map(|(role, ca)| id(role, &ca.certificate)).collect()
    }

    /// Whether the path from the brokers' certificate to the root has ended, so that nobody can
    /// verify a broker.
    pub(crate) fn has_ended(&self, now: Timestamp) -> bool {
        let ends =
            [&self.root, self.intermediate(Purpose::Server)].map(|ca| ca.certificate.clone());
        ends.into_iter().chain(each_certificate(&self.chain)).any(|pem| not_after(&pem) <= now)
    }

    /// Signs anew what is due, with the keys and names that are there.
    pub(crate) fn renew(&mut self, now: Timestamp) -> Result<Option<IssueReason>, PkiError> {
        let mut renewed = None;
        let facts = self.root.facts(ROOT)?;
        if now >= facts.renew_at()
            && let Some(root) = self.root.signer()
        {
            self.root.certificate = signing::root(&facts.common_name, &root.key, now)?;
            renewed = Some(IssueReason::RenewalDue { not_after: facts.not_after });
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
            match signer {
                _ if now < facts.renew_at() => {}
                // Still valid: its owner has until then to bring a new one.
                None if now < not_after => {}
                None => {
                    let intermediate = purpose.to_string();
                    return Err(PkiError::RootKeyMissing { intermediate, not_after });
                }
                Some(signer) => {
                    let missing = || PkiError::KeyMissing { purpose: purpose.to_string() };
                    let key = ca.signer().ok_or_else(missing)?.key;
                    ca.certificate = signer.intermediate(&facts.common_name, purpose, &key, now)?;
                    renewed = Some(IssueReason::RenewalDue { not_after });
                }
            }
        }
        Ok(renewed)
    }
}
