//! Issues leaf certificates, and checks whether a stored one is still suitable.

use std::time::Duration;

use jiff::Timestamp;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyUsagePurpose};
use zeroize::Zeroizing;

use crate::ca_set::{self, Authority};
use crate::certificate::{self, CertificateFacts, KeyPairPem};
use crate::error::PkiError;
use crate::issue_outcome::{Ensured, IssueReason, SecretData};
use crate::purpose::Purpose;

const LIFETIME_MIN: Duration = Duration::from_secs(3_600);
const LIFETIME_MAX: Duration = Duration::from_secs(87_600 * 3_600);
/// Tolerance when comparing stored and desired lifetimes, to allow for backdating.
const LIFETIME_TOLERANCE: i64 = 600;

/// The desired properties of a leaf certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeafRequest {
    /// Determines the signing intermediate and the key usages.
    pub purpose: Purpose,
    /// The subject's common name; not empty.
    pub common_name: String,
    /// Subject alternative names: DNS names and IP addresses, in any order.
    pub names: Vec<String>,
    /// The validity period; 1 h to 87600 h.
    pub lifetime: Duration,
}

impl LeafRequest {
    /// The server certificate that brokers present to MQTT clients and on the admin API.
    #[must_use]
    pub fn server(cluster_name: &str, names: Vec<String>, lifetime: Duration) -> Self {
        Self { purpose: Purpose::Server, common_name: cluster_name.to_owned(), names, lifetime }
    }

    /// A broker's peer certificate: the common name is the broker's name, and the first alternative
    /// name is [`LeafRequest::peer_name`].
    #[must_use]
    pub fn peer(
        broker_name: &str,
        cluster_id: &str,
        dns_names: Vec<String>,
        lifetime: Duration,
    ) -> Self {
        let mut names = vec![Self::peer_name(cluster_id)];
        names.extend(dns_names);
        Self { purpose: Purpose::Peer, common_name: broker_name.to_owned(), names, lifetime }
    }

    /// The certificate of an MQTT client; the common name is its username.
    #[must_use]
    pub fn client(username: &str, lifetime: Duration) -> Self {
        let common_name = username.to_owned();
        Self { purpose: Purpose::Client, common_name, names: Vec::new(), lifetime }
    }

    /// The operator's own certificate for the brokers' admin API.
    #[must_use]
    pub fn admin(common_name: &str, lifetime: Duration) -> Self {
        let common_name = common_name.to_owned();
        Self { purpose: Purpose::Admin, common_name, names: Vec::new(), lifetime }
    }

    /// The name that every peer certificate of a cluster carries: `<clusterID>.peer.dunlin`, lower
    /// case.
    #[must_use]
    pub fn peer_name(cluster_id: &str) -> String {
        format!("{}.peer.dunlin", cluster_id.to_ascii_lowercase())
    }
}

/// A leaf certificate with its key and trust anchors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leaf {
    /// The leaf and its intermediate, and the leaf's key.
    pub pair: KeyPairPem,
    /// The trust anchors, PEM: the peer intermediates for a peer, otherwise the roots.
    pub ca: String,
    /// The parsed certificate.
    pub facts: CertificateFacts,
}

impl Leaf {
    /// The data of its Secret: `tls.crt` (leaf and intermediate), `tls.key`, `ca.crt`.
    #[must_use]
    pub fn secret_data(&self) -> SecretData {
        SecretData::from([
            ("tls.crt".to_owned(), self.pair.certificate.clone().into_bytes()),
            ("tls.key".to_owned(), self.pair.key.as_bytes().to_vec()),
            ("ca.crt".to_owned(), self.ca.clone().into_bytes()),
        ])
    }
}

/// Keeps the stored leaf if it is still suitable; otherwise issues a new one.
///
/// A leaf is kept if its certificate and key are readable and match, the current intermediate
/// signed it, its names and lifetime are as desired, and it is valid and not due for renewal. A change to only
/// `ca.crt` or the chain keeps the key.
///
/// # Errors
/// [`PkiError::InvalidName`], [`PkiError::EmptyCommonName`] or [`PkiError::LifetimeOutOfBounds`]
/// for an invalid request; also [`PkiError::Issue`] and [`PkiError::TimeOutOfBounds`].
pub fn ensure_leaf(
    existing: Option<&SecretData>,
    authority: &Authority,
    wanted: &LeafRequest,
    now: Timestamp,
) -> Result<Ensured<Leaf>, PkiError> {
    validate_request(wanted)?;
    let reason = match existing {
        None => IssueReason::Missing,
        Some(data) => match reusable_leaf(data, authority, wanted, now) {
            Ok(leaf) => return Ok(with_current_chain(leaf, data, authority, wanted.purpose)),
            Err(reason) => reason,
        },
    };
    let value = issue(authority, wanted, now)?;
    Ok(Ensured::Issued { value, reason })
}

pub(crate) fn validate_request(wanted: &LeafRequest) -> Result<(), PkiError> {
    if wanted.common_name.is_empty() {
        return Err(PkiError::EmptyCommonName);
    }
    if !(LIFETIME_MIN..=LIFETIME_MAX).contains(&wanted.lifetime) {
        return Err(PkiError::LifetimeOutOfBounds { hours: wanted.lifetime.as_secs() / 3_600 });
    }
    Ok(())
}

fn reusable_leaf(
    data: &SecretData,
    authority: &Authority,
    wanted: &LeafRequest,
    now: Timestamp,
) -> Result<Leaf, IssueReason> {
    let broken = |problem: String| IssueReason::Broken { problem };
    let (Some(crt), Some(key)) = (data.get("tls.crt"), data.get("tls.key")) else {
        let problem = "tls.crt or tls.key is missing".to_owned();
        return Err(broken(problem));
    };
    let (pair, _) = certificate::read_pair(crt, key).map_err(broken)?;
    let facts = CertificateFacts::from_pem(crt).map_err(broken)?;
    let anchor = authority.trust_anchor_pem(wanted.purpose).as_bytes();
    if !certificate::is_signed_by(crt, anchor).map_err(broken)? {
        if authority.has_retired_issuer_of(crt) {
            return Err(IssueReason::Changed { what: "its CA was rotated".to_owned() });
        }
        return Err(IssueReason::ForeignIssuer);
    }
    if let Some(what) = describe_mismatch(&facts, wanted) {
        return Err(IssueReason::Changed { what });
    }
    if let Some(reason) = facts.renewal_reason(now) {
        return Err(reason);
    }
    Ok(Leaf { pair, ca: trust_anchors_pem(authority, wanted.purpose), facts })
}

/// Describes how the stored leaf's names or lifetime differ from the desired ones.
pub(crate) fn describe_mismatch(facts: &CertificateFacts, wanted: &LeafRequest) -> Option<String> {
    if facts.common_name != wanted.common_name {
        return Some(format!(
            "the common name is now {:?}, it was {:?}",
            wanted.common_name, facts.common_name
        ));
    }
    let names = normalise_names(&wanted.names);
    if facts.names != names {
        return Some(format!("the names are now {names:?}, they were {:?}", facts.names));
    }
    let wanted_seconds = i64::try_from(wanted.lifetime.as_secs()).unwrap_or(i64::MAX);
    let seconds = facts.not_after.duration_since(facts.not_before).as_secs();
    if (seconds - wanted_seconds).abs() > LIFETIME_TOLERANCE {
        return Some(format!(
            "the lifetime is now {} h, it was {} h",
            wanted_seconds / 3_600,
            seconds / 3_600
        ));
    }
    None
}

/// Normalises names as parsing does: lower case, IP addresses in short form, sorted.
fn normalise_names(names: &[String]) -> Vec<String> {
    let mut names: Vec<String> = names
        .iter()
        .map(|name| match name.parse::<std::net::IpAddr>() {
            Ok(address) => address.to_string(),
            Err(_) => name.to_ascii_lowercase(),
        })
        .collect();
    names.sort();
    names.dedup();
    names
}

/// Appends the current intermediate to the leaf. Renewing an intermediate with the same key leaves
/// the leaf valid and changes only the chain.
fn with_current_chain(
    mut leaf: Leaf,
    data: &SecretData,
    authority: &Authority,
    purpose: Purpose,
) -> Ensured<Leaf> {
    let first = first_block(&leaf.pair.certificate);
    leaf.pair.certificate = format!("{first}{}", authority.chain_pem(purpose));
    if leaf.secret_data().iter().all(|(name, content)| data.get(name) == Some(content)) {
        return Ensured::Unchanged(leaf);
    }
    let what = "its CA certificates changed".to_owned();
    Ensured::Issued { value: leaf, reason: IssueReason::Changed { what } }
}

/// The first PEM block of a text, with its closing line.
pub(crate) fn first_block(pem: &str) -> String {
    const END: &str = "-----END CERTIFICATE-----";
    match pem.find(END) {
        Some(at) => format!("{}{END}\n", &pem[..at]),
        None => pem.to_owned(),
    }
}

pub(crate) fn leaf_params(
    wanted: &LeafRequest,
    now: Timestamp,
) -> Result<CertificateParams, PkiError> {
    let mut params = CertificateParams::default();
    for name in normalise_names(&wanted.names) {
        params.subject_alt_names.push(alternative_name(&name)?);
    }
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, wanted.common_name.as_str());
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = wanted.purpose.extended_key_usages();
    params.use_authority_key_identifier_extension = true;
    params.serial_number = Some(certificate::random_serial_number()?);
    certificate::set_validity(&mut params, now, wanted.lifetime)?;
    Ok(params)
}

fn issue(authority: &Authority, wanted: &LeafRequest, now: Timestamp) -> Result<Leaf, PkiError> {
    let what = || format!("{} certificate of {}", wanted.purpose, wanted.common_name);
    let key = ca_set::generate_key("leaf key")?;
    let certificate = leaf_params(wanted, now)?
        .signed_by(&key, &authority.issuer(wanted.purpose)?)
        .map_err(|source| PkiError::Issue { what: what(), source })?;
    let chain = format!("{}{}", certificate.pem(), authority.chain_pem(wanted.purpose));
    let facts = CertificateFacts::from_pem(chain.as_bytes()).map_err(|_| PkiError::Issue {
        what: what(),
        source: rcgen::Error::CouldNotParseCertificate,
    })?;
    Ok(Leaf {
        pair: KeyPairPem { certificate: chain, key: Zeroizing::new(key.serialize_pem()) },
        ca: trust_anchors_pem(authority, wanted.purpose),
        facts,
    })
}

fn alternative_name(name: &str) -> Result<rcgen::SanType, PkiError> {
    if let Ok(address) = name.parse::<std::net::IpAddr>() {
        return Ok(rcgen::SanType::IpAddress(address));
    }
    let invalid = || PkiError::InvalidName { name: name.to_owned() };
    let plain = name.strip_prefix("*.").unwrap_or(name);
    let is_dns = rustls_pki_types::DnsName::try_from(plain).is_ok();
    if !is_dns {
        return Err(invalid());
    }
    Ok(rcgen::SanType::DnsName(name.try_into().map_err(|_| invalid())?))
}

fn trust_anchors_pem(authority: &Authority, purpose: Purpose) -> String {
    match purpose {
        Purpose::Peer => authority.trust_bundle_pem(Purpose::Peer),
        Purpose::Server | Purpose::Client | Purpose::Admin => authority.root_bundle_pem(),
    }
}
