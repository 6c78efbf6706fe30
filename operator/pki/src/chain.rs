//! Checks certificate chains of other CAs before brokers or devices get them. Pure.

use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use rustls::crypto::ring::default_provider;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::pem::{self, PemObject as _};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use x509_parser::oid_registry::OID_PKCS1_RSASSAPSS;
use x509_parser::prelude::{X509Certificate, X509Error};
use x509_parser::public_key::PublicKey;

use crate::certificate::{self, CertificateFacts};
use crate::ensure::SecretData;
use crate::trusted::whole;

/// How far the clock of a CA may be ahead. Its new certificate must not raise an alarm.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(60);

/// The SubjectPublicKeyInfo of the first certificate in a PEM text, DER.
#[must_use]
pub fn public_key_of(pem: &[u8]) -> Option<Vec<u8>> {
    let der = certificate::first_certificate(pem).ok()?;
    let key = certificate::parse(&der).ok()?.public_key().raw.to_vec();
    Some(key)
}

pub(crate) fn without_bom(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text)
}

pub(crate) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let damaged = "is cut off or damaged";
    let text = whole(pem).map_err(|_| damaged)?;
    let all = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    let all = all.map_err(|_| damaged)?;
    if all.is_empty() { Err("holds no certificate in PEM") } else { Ok(all) }
}

/// Checks that `tls.crt` and `tls.key` can serve these server names at `now`. Without names the
/// certificate must have some of its own. Returns both entries as brokers shall read them.
///
/// # Errors
/// Which entry is wrong and what to do, in words.
pub fn check_server_chain(
    data: &SecretData,
    server_names: &[String],
    now: Timestamp,
) -> Result<SecretData, String> {
    let entry = |name: &str| {
        let content = data.get(name).map(|content| without_bom(content));
        content.filter(|content| !content.trim_ascii().is_empty()).ok_or_else(|| {
            format!("{name} is missing or empty: write tls.crt and tls.key together")
        })
    };
    let (chain_pem, key_pem) = (entry("tls.crt")?, entry("tls.key")?);
    let chain = certificates(chain_pem)
        .map_err(|problem| format!("tls.crt {problem}: write the whole chain again"))?;
    check_key(&chain, key_pem)?;
    check_links(&chain, now)?;
    let facts = CertificateFacts::from_pem(chain_pem).map_err(|why| format!("tls.crt: {why}"))?;
    check_names(&facts.names, server_names)?;
    let entries = [("tls.crt", chain_pem), ("tls.key", key_pem)];
    Ok(entries.map(|(name, content)| (name.to_owned(), content.to_vec())).into())
}

pub(crate) fn check_key(chain: &[CertificateDer<'static>], pem: &[u8]) -> Result<(), String> {
    let key = PrivateKeyDer::from_pem_slice(pem).map_err(|error| match error {
        pem::Error::NoItemsFound => "tls.key holds no unencrypted private key in PEM: write one",
        _ => "tls.key is cut off or damaged: write it again",
    })?;
    let key = default_provider().key_provider.load_private_key(key).map_err(|_| {
        "brokers can't use tls.key: use ECDSA P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits"
    })?;
    let fits = |der: &CertificateDer<'static>| {
        CertifiedKey::new(vec![der.clone()], Arc::clone(&key)).keys_match().is_ok()
    };
    match chain.iter().position(fits) {
        Some(0) => Ok(()),
        Some(at) => Err(format!(
            "tls.key belongs to certificate {} in tls.crt: put that one first, and its issuers after it",
            at + 1
        )),
        None => Err("tls.key does not belong to tls.crt: write both together".to_owned()),
    }
}

/// Checks the dates and the purpose of the server's certificate, and the dates of its issuer. Clients
/// often have another way to a root than the rest of the chain, which may have expired on purpose.
fn check_links(chain: &[CertificateDer<'static>], now: Timestamp) -> Result<(), String> {
    let parsed = chain.iter().map(certificate::parse).collect::<Result<Vec<_>, _>>();
    let parsed = parsed.map_err(|problem| format!("tls.crt: {problem}: write it again"))?;
    let Some(own) = parsed.first() else { return Ok(()) };
    let issuers = parsed.iter().skip(1).filter(|other| other.subject() == own.issuer());
    let issuer = issuers.max_by_key(|issuer| issuer.validity().not_after.timestamp());
    for (what, link) in [("the certificate", Some(own)), ("the intermediate", issuer)] {
        link.map_or(Ok(()), |link| check_dates(what, link, now))?;
    }
    let usage = own.extended_key_usage().ok().flatten();
    if usage.is_some_and(|usage| !usage.value.server_auth) {
        return Err(
            "the certificate in tls.crt is not for servers: get one with the extended key \
                    usage serverAuth"
                .to_owned(),
        );
    }
    Ok(())
}

pub(crate) fn check_dates(
    what: &str,
    link: &X509Certificate<'_>,
    now: Timestamp,
) -> Result<(), String> {
    let [begins, ends] = [link.validity().not_before, link.validity().not_after]
        .map(|time| Timestamp::from_second(time.timestamp()).unwrap_or(Timestamp::MAX));
    if now >= ends {
        return Err(format!("{what} in tls.crt expired at {ends}: write a renewed one"));
    }
    if begins.duration_since(now) > CLOCK_SKEW {
        return Err(format!(
            "{what} in tls.crt is not valid before {begins}: wait until then, or check the \
                 clocks of the CA and the operator"
        ));
    }
    Ok(())
}

/// Checks that a server's chain has not lost the intermediate that the `last` one gave clients. Any
/// chain is better than one that has expired, or that lacks it too. A certificate of one of the `roots`
/// needs none.
///
/// # Errors
/// What to do, in words.
pub fn check_renewed_chain(
    pem: &[u8],
    roots: &[u8],
    last: &[u8],
    now: Timestamp,
) -> Result<(), String> {
    let [new, roots, old] = [pem, roots, last].map(|pem| certificates(pem).unwrap_or_default());
    let [new, roots, old] = [&new, &roots, &old].map(|chain| {
        chain.iter().filter_map(|der| certificate::parse(der).ok()).collect::<Vec<_>>()
    });
    let is_of_root = |own| roots.iter().any(|root| is_root(root) && has_issued(root, own));
    if new.first().is_some_and(is_of_root) {
        return Ok(());
    }
    let is_valid = old.first().is_some_and(|own| check_dates("", own, now).is_ok());
    if is_valid && !lacks_intermediate(&old, &[]) && lacks_intermediate(&new, &old) {
        return Err("the certificate in tls.crt is not followed by the intermediate that issued it: \
                    put that behind it, as in fullchain.pem. If a root issued it, put the root into ca.crt"
            .to_owned());
    }
    Ok(())
}

/// A certificate may stand alone if the chain `in_use` has no intermediate, or leads to its issuer.
fn lacks_intermediate(chain: &[X509Certificate<'_>], in_use: &[X509Certificate<'_>]) -> bool {
    let Some((own, behind)) = chain.split_first().filter(|(own, _)| !is_root(own)) else {
        return false;
    };
    if behind.is_empty() {
        let top = in_use.iter().skip(1).rfind(|one| !is_root(one));
        return top.is_some_and(|top| top.issuer().as_raw() != own.issuer().as_raw());
    }
    !behind.iter().any(|issuer| has_issued(issuer, own))
}

fn is_root(one: &X509Certificate<'_>) -> bool {
    one.subject().as_raw() == one.issuer().as_raw()
}

/// Clients know more algorithms, so the name decides where the signature can't be verified. The verifier
/// takes the salts of RSA-PSS and RSA keys of unusual sizes for wrong signatures.
fn has_issued(issuer: &X509Certificate<'_>, own: &X509Certificate<'_>) -> bool {
    let is_unusual = own.signature_algorithm.algorithm == OID_PKCS1_RSASSAPSS
        || matches!(issuer.public_key().parsed(),
            Ok(PublicKey::RSA(key)) if !(2_048..=8_192).contains(&key.key_size()));
    let verified = own.verify_signature(Some(issuer.public_key()));
    issuer.subject().as_raw() == own.issuer().as_raw()
        && (is_unusual || !matches!(verified, Err(X509Error::SignatureVerificationError)))
}

fn check_names(certified: &[String], wanted: &[String]) -> Result<(), String> {
    if certified.iter().all(|name| name.parse::<std::net::IpAddr>().is_ok()) {
        return Err(
            "the certificate in tls.crt has no DNS name: get one with a subjectAltName".into()
        );
    }
    let is_covered = |name: &&String| {
        let name = name.to_ascii_lowercase();
        let wildcard = name.split_once('.').map(|(_, rest)| format!("*.{rest}"));
        certified.contains(&name) || wildcard.is_some_and(|wildcard| certified.contains(&wildcard))
    };
    match wanted.iter().find(|name| !is_covered(name)) {
        None => Ok(()),
        Some(name) => Err(format!(
            "the certificate in tls.crt is for {}, not for {name}: change it or serverNames",
            certified.join(", ")
        )),
    }
}

/// Checks that brokers which trust `anchors` would accept a chain as this user with this public key.
///
/// # Errors
/// What is wrong with the certificate, in words.
pub fn check_client_chain(
    pem: &[u8],
    username: &str,
    public_key: &[u8],
    anchors: &[u8],
    now: Timestamp,
) -> Result<CertificateFacts, String> {
    let chain = certificates(pem).map_err(|problem| format!("it {problem}"))?;
    let facts = CertificateFacts::from_pem(pem)?;
    if facts.common_name != username {
        return Err(format!("its common name is {:?}, not {username:?}", facts.common_name));
    }
    if public_key_of(pem).is_none_or(|key| key != public_key) {
        return Err("it is for another key".to_owned());
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(anchors).unwrap_or_default());
    let verifier =
        WebPkiClientVerifier::builder_with_provider(roots.into(), default_provider().into());
    let verifier = verifier.build().map_err(|_| "caSecretRef names no CA certificate")?;
    let seconds = u64::try_from(now.as_second()).unwrap_or_default();
    let at = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    let Some((own, issuers)) = chain.split_first() else { return Err("it is empty".to_owned()) };
    match verifier.verify_client_cert(own, issuers, at) {
        Ok(_) => Ok(facts),
        Err(rustls::Error::InvalidCertificate(error)) => Err(refusal(&error, &facts)),
        Err(error) => Err(error.to_string()),
    }
}

/// The reason without the present time, so that a status doesn't change with every look.
fn refusal(error: &CertificateError, facts: &CertificateFacts) -> String {
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "it does not lead to a CA in caSecretRef: put the issuer's root there".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            format!("it is not valid before {}: check the clocks", facts.not_before)
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "it or its CA has expired".to_owned()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "it is not for clients: let the issuer grant the usage client auth".to_owned()
        }
        other => other.to_string(),
    }
}
