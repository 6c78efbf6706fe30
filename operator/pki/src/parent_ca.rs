//! Reads a single external CA in cert-manager's format: `tls.crt`, `tls.key` and `ca.crt`. Pure.

use broker_certificates::name::printable;
use broker_certificates::pem::strip_boms;
use jiff::Timestamp;
use rcgen::PublicKeyData as _;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use zeroize::Zeroizing;

use crate::ca_signing::Signer;
use crate::ca_validation::{ChainLink, bad_ca};
use crate::certificate::{first_certificate, is_signed_by, parse};
use crate::der::{certificate_pem, parse_private_key};
use crate::error::PkiError;
use crate::hierarchy::ca_id;
use crate::issue_outcome::SecretData;
use crate::purpose::Purpose;

pub(crate) const CERTIFICATE: &str = "tls.crt";
pub(crate) const KEY: &str = "tls.key";
const ROOTS: &str = "ca.crt";
/// Maximum chain length from the external CA to its root. Verifiers limit path length.
const PATH_MAX: usize = 5;
/// Maximum number of certificates read from one entry.
const CERTIFICATES_MAX: usize = 256;

/// A certificate, PEM, with the entry that holds it.
type Found = (&'static str, String);

/// An external CA with its key and chain.
pub(crate) struct ParentCa {
    pub(crate) signer: Signer,
    /// Itself and the CAs above it, without the root; empty if it is a root.
    chain: Vec<Found>,
    root: Found,
}

impl ParentCa {
    /// The certificates may be in any order, and in either entry.
    ///
    /// # Errors
    /// [`PkiError::GivenAuthorityUnfit`].
    pub(crate) fn read(data: &SecretData, now: Timestamp) -> Result<Self, PkiError> {
        let missing = |entry: &str| {
            bad_ca(entry, "it is missing or empty: the Secret needs tls.crt, tls.key and ca.crt")
        };
        let mut known = entry_certificates(data, CERTIFICATE)?;
        if known.is_empty() {
            return Err(missing(CERTIFICATE));
        }
        let key = parse_private_key(&entry_content(data, KEY).ok_or_else(|| missing(KEY))?)
            .ok_or_else(|| {
                let kinds = "ECDSA P-256 or P-384, Ed25519, or RSA of 2048 to 4096 bits";
                bad_ca(KEY, format!("it contains no readable key: use {kinds}, not encrypted"))
            })?;
        let public = key.subject_public_key_info();
        let is_of_key = |found: &&Found| {
            let der = first_certificate(found.1.as_bytes());
            der.is_ok_and(|der| parse(&der).is_ok_and(|ca| ca.public_key().raw == public))
        };
        let mut top = select(known.iter().filter(is_of_key), now).ok_or_else(|| {
            bad_ca(KEY, "the key matches no certificate in tls.crt: update both entries together")
        })?;
        let signer = Signer { certificate: top.1.clone(), key };
        // ca.crt comes first, because it determines which root devices trust.
        known.splice(0..0, entry_certificates(data, ROOTS)?);
        let signs =
            |issuer: &str, pem: &str| is_signed_by(pem.as_bytes(), issuer.as_bytes()) == Ok(true);
        let mut chain = Vec::new();
        while !signs(&top.1, &top.1) {
            let issuer = select(known.iter().filter(|issuer| signs(&issuer.1, &top.1)), now);
            let issuer = issuer.ok_or_else(|| missing_issuer_error(&top.1))?;
            chain.push(std::mem::replace(&mut top, issuer));
            if chain.len() >= PATH_MAX {
                let problem = format!("more than {PATH_MAX} certificates lead to the root");
                return Err(bad_ca(CERTIFICATE, problem + ": provide a CA closer to the root"));
            }
        }
        Ok(Self { signer, chain, root: top })
    }

    /// An ID that is stable when the CA is reissued with the same key.
    pub(crate) fn id(&self) -> String {
        ca_id("signer", &self.signer.certificate)
    }

    pub(crate) fn root_pem(&self) -> &str {
        &self.root.1
    }

    pub(crate) fn chain_pem(&self) -> String {
        self.chain.iter().map(|(_, pem)| pem.as_str()).collect()
    }

    pub(crate) fn chain_links(&self) -> Vec<ChainLink> {
        let path = self.chain.iter().chain([&self.root]).enumerate();
        let place = |(at, (entry, pem)): (usize, &Found)| ChainLink {
            entry: (*entry).to_owned(),
            pem: pem.clone(),
            // Peers need both usages, so this covers all four purposes.
            purpose: (at < self.chain.len()).then_some(Purpose::Peer),
            tiers_below: at + 1,
            is_above_server: true,
        };
        path.map(place).collect()
    }
}

/// Selects the first unexpired match, or its currently valid reissue with the latest expiry. A
/// certificate for the same key from another issuer does not count: it chains to another root.
fn select<'a>(matches: impl Iterator<Item = &'a Found>, now: Timestamp) -> Option<Found> {
    let read = |found: &'a Found| {
        let der = first_certificate(found.1.as_bytes()).ok()?;
        let ca = parse(&der).ok()?;
        let place = (found.0, ca.subject().as_raw().to_vec(), ca.issuer().as_raw().to_vec());
        let validity = ca.validity();
        Some((found, place, validity.not_before.timestamp()..validity.not_after.timestamp()))
    };
    let (all, now) = (matches.filter_map(read).collect::<Vec<_>>(), now.as_second());
    let (_, first, _) = all.iter().find(|(_, _, valid)| now < valid.end).or(all.first())?;
    let editions = all.iter().rev().filter(|(_, place, _)| place == first);
    let (found, ..) = editions.max_by_key(|(_, _, valid)| (valid.contains(&now), valid.end))?;
    Some(Found::clone(found))
}

fn missing_issuer_error(pem: &str) -> PkiError {
    let der = first_certificate(pem.as_bytes()).ok();
    let issuer = der.as_ref().and_then(|der| Some(printable(parse(der).ok()?.issuer())));
    let problem = format!(
        "the certificate of the issuer \"{}\" is missing: put the root into ca.crt, and the CAs \
         below it into tls.crt",
        issuer.unwrap_or_default()
    );
    bad_ca(ROOTS, problem)
}

/// An entry without byte-order marks; `None` if it is missing or blank.
fn entry_content(data: &SecretData, entry: &str) -> Option<Zeroizing<Vec<u8>>> {
    Some(strip_boms(data.get(entry)?)).filter(|content| !content.trim_ascii().is_empty())
}

/// The certificates of an entry, which is PEM or DER.
fn entry_certificates(data: &SecretData, entry: &'static str) -> Result<Vec<Found>, PkiError> {
    let Some(content) = entry_content(data, entry) else { return Ok(Vec::new()) };
    let damaged = || bad_ca(entry, "it is damaged or truncated: write the whole certificate again");
    let all = CertificateDer::pem_slice_iter(&content).take(CERTIFICATES_MAX);
    let mut all = all.collect::<Result<Vec<_>, _>>().map_err(|_| damaged())?;
    if all.is_empty() {
        all.push(CertificateDer::from(content.to_vec()));
    }
    let found = all.iter().map(|der| parse(der).map(|_| (entry, certificate_pem(der))));
    found.collect::<Result<_, _>>().map_err(|_| damaged())
}
