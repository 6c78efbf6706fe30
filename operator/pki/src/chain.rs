//! Validates externally issued certificate chains before brokers or devices receive them. Pure.

use std::path::Path;

use broker_certificates::chain::{drops_intermediate, intermediate, lacks_intermediate};
use broker_certificates::hosts::matches_name;
use broker_certificates::name::common_name;
use broker_certificates::pem::{self, strip_boms};
use broker_certificates::{
    CertificateFields, ChainError, KeyPairError, Purpose, Trust, certified_key, is_anchor,
};
use jiff::{SignedDuration, Timestamp};
use rustls_pki_types::CertificateDer;

use crate::certificate::{self, CertificateFacts};
use crate::issue_outcome::SecretData;

/// How far the clock of a CA may be ahead. Its new certificate must not raise an alarm.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(60);

/// The SubjectPublicKeyInfo of the first certificate in a PEM text, DER.
#[must_use]
pub fn public_key_of(pem: &[u8]) -> Option<Vec<u8>> {
    let der = certificate::first_certificate(pem).ok()?;
    let key = certificate::parse(&der).ok()?.public_key().raw.to_vec();
    Some(key)
}

pub(crate) fn certificates(content: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let text = strip_boms(content);
    match pem::parse_blocks(&text).ok().filter(|_| pem::is_complete(&text)) {
        None => Err("is truncated or damaged"),
        Some(all) if all.is_empty() => Err("contains no PEM certificate"),
        Some(all) => Ok(all.into_iter().map(|(der, _)| der).collect()),
    }
}

/// Checks that `tls.crt` and `tls.key` are valid for these server names at `now`. Without names,
/// the certificate must contain at least one. Returns both entries normalised for brokers.
///
/// # Errors
/// A message with the invalid entry and the remedy.
pub fn check_server_chain(
    data: &SecretData,
    server_names: &[String],
    now: Timestamp,
) -> Result<SecretData, String> {
    let entry = |name: &str| {
        let content = data.get(name).map(|content| strip_boms(content));
        content.filter(|content| !content.trim_ascii().is_empty()).ok_or_else(|| {
            format!("{name} is missing or empty: write tls.crt and tls.key together")
        })
    };
    let (chain_pem, key_pem) = (entry("tls.crt")?, entry("tls.key")?);
    let chain = certificates(&chain_pem)
        .map_err(|problem| format!("tls.crt {problem}: write the whole chain again"))?;
    check_key(&chain, &key_pem)?;
    check_chain_validity(&chain, now)?;
    let facts = CertificateFacts::from_pem(&chain_pem).map_err(|why| format!("tls.crt: {why}"))?;
    check_names(&facts, server_names)?;
    let entries = [("tls.crt", chain_pem), ("tls.key", key_pem)];
    Ok(entries.map(|(name, content)| (name.to_owned(), content.to_vec())).into())
}

pub(crate) fn check_key(chain: &[CertificateDer<'static>], content: &[u8]) -> Result<(), String> {
    let text = strip_boms(content);
    let key =
        pem::private_key(Path::new("tls.key"), &text).map_err(|_| {
            match pem::is_complete(&text) {
                true => "tls.key contains no unencrypted PEM private key: provide one",
                false => "tls.key is truncated or damaged: write it again",
            }
        })?;
    certified_key(chain.to_vec(), key).map(drop).map_err(|fault| match fault {
        KeyPairError::Unusable(_) => "brokers can't use tls.key: use ECDSA P-256 or P-384, Ed25519, or RSA \
                                   with 2048 to 4096 bits"
            .to_owned(),
        KeyPairError::Misplaced(number) => format!(
            "tls.key belongs to certificate {number} in tls.crt: put that one first, and its issuers after it"
        ),
        KeyPairError::Foreign => "tls.key does not belong to tls.crt: write both together".to_owned(),
    })
}

/// Checks the dates and the purpose of the server's certificate, and the dates of its intermediate.
fn check_chain_validity(chain: &[CertificateDer<'static>], now: Timestamp) -> Result<(), String> {
    let all: Option<Vec<_>> = chain.iter().map(CertificateFields::parse).collect();
    let all = all.ok_or("tls.crt: the certificate is damaged: write it again")?;
    let Some(own) = all.first() else { return Ok(()) };
    check_dates("the certificate", own, now)?;
    if let Some((_, issuer)) = intermediate(chain) {
        check_dates("the intermediate", &issuer, now)?;
    }
    if !own.is_usable_for(Purpose::Server) {
        return Err("the certificate in tls.crt is not for servers: get one with the key usage \
                    digitalSignature and the extended key usage serverAuth"
            .to_owned());
    }
    Ok(())
}

pub(crate) fn check_dates(
    what: &str,
    link: &CertificateFields,
    now: Timestamp,
) -> Result<(), String> {
    let [begins, ends] = [link.not_before, link.not_after]
        .map(|time| Timestamp::from_second(time).unwrap_or(Timestamp::MAX));
    if now >= ends {
        return Err(format!("{what} in tls.crt expired at {ends}: renew it"));
    }
    if begins.duration_since(now) > CLOCK_SKEW {
        return Err(format!(
            "{what} in tls.crt is not valid before {begins}: wait until then, or check the \
                 clocks of the CA and the operator"
        ));
    }
    Ok(())
}

/// Checks that a renewed chain still includes an intermediate if the `last` chain did. Any chain
/// may replace one that has expired or also lacks it. A certificate issued directly by one of the
/// `roots` needs none.
///
/// # Errors
/// A message with the remedy.
pub fn check_renewed_chain(
    pem: &[u8],
    roots: &[u8],
    last: &[u8],
    now: Timestamp,
) -> Result<(), String> {
    let [new, roots, old] = [pem, roots, last].map(|pem| certificates(pem).unwrap_or_default());
    let is_valid = |own: CertificateFields| check_dates("", &own, now).is_ok();
    let was_good = old.first().and_then(CertificateFields::parse).is_some_and(is_valid)
        && lacks_intermediate(&old, &[]).is_none();
    let flaw = lacks_intermediate(&new, &old).or_else(|| drops_intermediate(&new, &old, &roots));
    if was_good && flaw.is_some() {
        return Err(
            "the certificate in tls.crt is not followed by the intermediate that issued it: \
            append the intermediate, as in fullchain.pem. If a root issued it, put the root into \
            ca.crt"
                .to_owned(),
        );
    }
    Ok(())
}

fn check_names(facts: &CertificateFacts, wanted: &[String]) -> Result<(), String> {
    // Without a subjectAltName, many devices verify the Common Name.
    let common_name = [facts.common_name.to_ascii_lowercase()];
    let certified = if facts.names.is_empty() { &common_name[..] } else { &facts.names };
    let mut names = wanted.iter().filter(|name| !name.is_empty());
    let uncovered = names.find(|name| !matches_name(certified, &name.to_ascii_lowercase()));
    if facts.names.iter().all(|name| name.parse::<std::net::IpAddr>().is_ok())
        && (wanted.is_empty() || uncovered.is_some())
    {
        return Err(
            "the certificate in tls.crt has no DNS name: get one with a subjectAltName".into()
        );
    }
    match uncovered {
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
    let Some((own, issuers)) = chain.split_first() else { return Err("it is empty".to_owned()) };
    if facts.common_name != username {
        return Err(format!("its common name is {:?}, not {username:?}", facts.common_name));
    }
    if common_name(own).is_none() {
        return Err("it needs exactly one common name, of at most 256 bytes".to_owned());
    }
    if public_key_of(pem).is_none_or(|key| key != public_key) {
        return Err("it is for another key".to_owned());
    }
    let mut anchors = certificates(anchors).unwrap_or_default();
    anchors.retain(is_anchor);
    let trust = Trust::strict(&anchors).ok().filter(|_| !anchors.is_empty());
    let trust = trust.ok_or("caSecretRef contains no CA certificate")?;
    let verdict = trust.verify(own, issuers, Purpose::Client, now.as_second());
    verdict.map_err(|fault| rejection_reason(&fault, &facts))?;
    Ok(facts)
}

/// The rejection reason without the current time, so that the status is stable across reconciles.
fn rejection_reason(fault: &ChainError, facts: &CertificateFacts) -> String {
    match fault {
        ChainError::UnknownIssuer | ChainError::BadSignature => {
            "it does not chain to a CA in caSecretRef: add the issuer's root there".to_owned()
        }
        ChainError::NotValidYet => {
            format!("it is not valid before {}: check the clocks", facts.not_before)
        }
        ChainError::Expired => "it or its CA has expired".to_owned(),
        ChainError::Purpose => {
            "it is not for clients: let the issuer grant the usage client auth".to_owned()
        }
        other => format!("it {other}"),
    }
}
