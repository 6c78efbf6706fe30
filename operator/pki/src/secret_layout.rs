//! The layout of a CA Secret. Pure.
//!
//! | entries | content |
//! |---|---|
//! | `root.*`, `<purpose>.*`, `chain.crt` | the issuing CAs |
//! | the same, prefixed with `next.` | the next CAs |
//! | `old.<id>.crt`, `.key`, `.cross.crt` | a retired CA |
//! | `rotation.json` | counters and dates |

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::ca_set::Authority;
use crate::certificate;
use crate::error::PkiError;
use crate::hierarchy::{Ca, Counters, Hierarchy, ROOT, split_certificates};
use crate::issue_outcome::SecretData;
use crate::purpose::Purpose;
use crate::retired_ca::{Record, Retired};

pub(crate) const CHAIN: &str = "chain.crt";
pub(crate) const STATE: &str = "rotation.json";
const NEXT: &str = "next.";
const MISSING: &str = "it is missing";

/// Whether keys are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keys {
    Needed,
    Ignored,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct State {
    revision: u64,
    current: Marks,
    next: Option<Marks>,
    retired: Vec<Record>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Marks {
    signer: Option<String>,
    counters: Counters,
}

/// Whether CA rotations add and remove entries of this name.
#[must_use]
pub fn is_authority_entry(name: &str) -> bool {
    let is_of_rotation = name.starts_with(NEXT) || name.starts_with("old.");
    is_of_rotation && (name.ends_with(".crt") || name.ends_with(".key"))
        || [CHAIN, STATE, "root.key"].contains(&name)
}

pub(crate) fn write_authority(authority: &Authority) -> SecretData {
    let mut data = SecretData::new();
    let current = write_hierarchy(&mut data, "", &authority.current);
    let next = authority.next.as_ref().map(|next| write_hierarchy(&mut data, NEXT, next));
    for old in &authority.retired {
        let stem = format!("old.{}", old.record.id);
        write_ca(&mut data, &stem, &old.ca);
        data.extend(
            old.cross_certificate
                .clone()
                .map(|pem| (format!("{stem}.cross.crt"), pem.into_bytes())),
        );
    }
    let retired = authority.retired.iter().map(|old| old.record.clone()).collect();
    let state = State { revision: authority.revision, current, next, retired };
    if state != State::default() {
        data.insert(STATE.to_owned(), serde_json::to_vec(&state).unwrap_or_default());
    }
    data
}

fn write_hierarchy(data: &mut SecretData, prefix: &str, hierarchy: &Hierarchy) -> Marks {
    for (role, ca) in hierarchy.cas_with_roles() {
        write_ca(data, &format!("{prefix}{role}"), ca);
    }
    if !hierarchy.chain.is_empty() {
        data.insert(format!("{prefix}{CHAIN}"), hierarchy.chain.clone().into_bytes());
    }
    Marks { signer: hierarchy.signer.clone(), counters: hierarchy.counters }
}

fn write_ca(data: &mut SecretData, stem: &str, ca: &Ca) {
    data.insert(format!("{stem}.crt"), ca.certificate.clone().into_bytes());
    if let Some(key) = &ca.key {
        data.insert(format!("{stem}.key"), key.as_bytes().to_vec());
    }
}

/// # Errors
/// [`PkiError::AuthorityBroken`] with the first entry that is missing, damaged or does not match.
pub(crate) fn read_authority(data: &SecretData, keys: Keys) -> Result<Authority, PkiError> {
    let state: State = match data.get(STATE) {
        None => State::default(),
        Some(json) => {
            serde_json::from_slice(json).map_err(|_| broken_entry_error(STATE, "it is damaged"))?
        }
    };
    let current = read_hierarchy(data, "", state.current, keys)?;
    let next = state.next.map(|marks| read_hierarchy(data, NEXT, marks, keys)).transpose()?;
    let retired = state.retired.into_iter().map(|record| {
        let stem = format!("old.{}", record.id);
        let cross_certificate = optional_certificate(data, &format!("{stem}.cross.crt"))?;
        Ok(Retired { ca: read_ca(data, &stem, keys)?, cross_certificate, record })
    });
    let retired = retired.collect::<Result<_, PkiError>>()?;
    Ok(Authority { current, next, retired, revision: state.revision })
}

pub(crate) fn read_hierarchy(
    data: &SecretData,
    prefix: &str,
    marks: Marks,
    keys: Keys,
) -> Result<Hierarchy, PkiError> {
    let root = read_ca(data, &format!("{prefix}{ROOT}"), keys)?;
    let mut above = (format!("{prefix}{ROOT}.crt"), root.certificate.clone());
    let entry = format!("{prefix}{CHAIN}");
    let chain = optional_certificate(data, &entry)?.unwrap_or_default();
    for link in split_certificates(&chain).into_iter().rev() {
        check_signed(&entry, &link, &above)?;
        above = (entry.clone(), link);
    }
    let mut intermediates = BTreeMap::new();
    for purpose in Purpose::ALL {
        let stem = format!("{prefix}{purpose}");
        let entry = format!("{stem}.crt");
        let certificate = read_certificate(data, &entry)?;
        check_signed(&entry, &certificate, &above)?;
        let key = read_key(data, &stem, &certificate, keys)?;
        if keys == Keys::Needed && key.is_none() {
            return Err(broken_entry_error(&format!("{stem}.key"), MISSING));
        }
        intermediates.insert(purpose, Ca { certificate, key });
    }
    Ok(Hierarchy { root, chain, intermediates, signer: marks.signer, counters: marks.counters })
}

fn read_ca(data: &SecretData, stem: &str, keys: Keys) -> Result<Ca, PkiError> {
    let certificate = read_certificate(data, &format!("{stem}.crt"))?;
    Ok(Ca { key: read_key(data, stem, &certificate, keys)?, certificate })
}

fn read_key(
    data: &SecretData,
    stem: &str,
    certificate: &str,
    keys: Keys,
) -> Result<Option<Zeroizing<String>>, PkiError> {
    let entry = format!("{stem}.key");
    let Some(key) = data.get(&entry).filter(|_| keys == Keys::Needed) else { return Ok(None) };
    let read = certificate::read_pair(certificate.as_bytes(), key);
    Ok(Some(read.map_err(|problem| broken_entry_error(&entry, problem))?.0.key))
}

fn optional_certificate(data: &SecretData, entry: &str) -> Result<Option<String>, PkiError> {
    data.contains_key(entry).then(|| read_certificate(data, entry)).transpose()
}

/// Reads a CA certificate as text.
pub(crate) fn read_certificate(data: &SecretData, entry: &str) -> Result<String, PkiError> {
    let content = data.get(entry).ok_or_else(|| broken_entry_error(entry, MISSING))?;
    if !certificate::is_ca(content).map_err(|problem| broken_entry_error(entry, problem))? {
        return Err(broken_entry_error(entry, "it is not a CA certificate"));
    }
    String::from_utf8(content.clone()).map_err(|_| broken_entry_error(entry, "it is not text"))
}

/// `above`: the entry and the certificate of its issuer.
fn check_signed(entry: &str, pem: &str, above: &(String, String)) -> Result<(), PkiError> {
    match certificate::is_signed_by(pem.as_bytes(), above.1.as_bytes()) {
        Ok(true) => Ok(()),
        Ok(false) => Err(broken_entry_error(entry, format!("{} did not sign it", above.0))),
        Err(problem) => Err(broken_entry_error(entry, problem)),
    }
}

pub(crate) fn broken_entry_error(entry: &str, problem: impl Into<String>) -> PkiError {
    PkiError::AuthorityBroken { entry: entry.to_owned(), problem: problem.into() }
}
