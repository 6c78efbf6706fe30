//! The enrolment CA, which brokers sign device certificates with, and its rotation.
//!
//! Brokers have its key, so it is a separate root: trusting the cluster's CAs does not imply
//! trusting it. Rotation follows the phases of [`crate::advance_rotation`].
//!
//! | entries | content |
//! |---|---|
//! | `tls.crt`, `tls.key` | the issuing CA |
//! | `next.crt`, `next.key` | the next CA |
//! | `old.<id>.crt` | a retired CA |
//! | `rotation.json` | counters and dates |

use std::collections::BTreeSet;
use std::time::Duration;

use data_encoding::HEXLOWER;
use jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use serde::{Deserialize, Serialize};

use crate::ca_loss::CasInUse;
use crate::ca_set::generate_key;
use crate::certificate::{self, CertificateFacts, KeyPairPem};
use crate::error::PkiError;
use crate::hierarchy::{ca_id, split_certificates};
use crate::issue_outcome::{IssueReason, SecretData};
use crate::reconcile_ca::ReconciledCa;
use crate::retired_ca::{CaStage, ListedCa, MARGIN};
use crate::rotation::{
    Broker, BrokerTlsState, OLD_CAS_STAY, Phase, Progress, RotationEvent, retire_instruction,
};
use crate::secret_layout::{STATE, broken_entry_error, is_authority_entry, read_certificate};

/// The prefix of enrolment CA IDs.
pub(crate) const ENROLMENT: &str = "enrolment";
/// A third remains at renewal, which exceeds the lifetime of most device certificates.
const LIFETIME: Duration = Duration::from_hours(20 * 365 * 24);
/// The number of retired CAs that blocks the next rotation.
const RETIRED_MAX: usize = 16;
/// The entry with the CAs that brokers trust in addition to the issuing CA.
const PREVIOUS: &str = "previous.crt";

/// The desired state of the enrolment CA.
#[derive(Clone, Copy, Default)]
pub struct EnrolmentCaSpec<'a> {
    /// Included in the subject.
    pub cluster_name: &'a str,
    /// A CA created for a lower rotation counter is replaced.
    pub counter: u32,
    /// The lifetime of device certificates.
    pub lifetime: Duration,
    /// The IDs of old CAs to remove now.
    pub retire: &'a [String],
    /// Whether the cluster is bootstrapped. No rotation starts before that.
    pub is_bootstrapped: bool,
    /// The CAs that devices depend on.
    pub in_use: CasInUse<'a>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct State {
    counter: u32,
    /// The counter of the next CA.
    next: Option<u32>,
    /// The longest device certificate lifetime since the last rotation.
    lifetime_seconds: u64,
    retired: Vec<Retired>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Retired {
    id: String,
    /// When its last certificate expires. `None` while brokers may still issue from it.
    until: Option<i64>,
    #[serde(skip)]
    certificate: String,
}

/// The operator-managed enrolment CA, with the next and the retired CAs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnrolmentCa {
    current: KeyPairPem,
    next: Option<KeyPairPem>,
    state: State,
    /// Earlier CAs that were added to the Secret manually.
    previous: String,
}

/// Creates, validates and renews the CA, starts a requested rotation, and removes old CAs when due.
/// Renewal keeps the key and name, so device certificates stay valid.
///
/// # Errors
/// [`PkiError::is_ca_loss`], [`PkiError::Issue`] and [`PkiError::TimeOutOfBounds`].
pub fn reconcile_enrolment_ca(
    stored: Option<&SecretData>,
    desired: &EnrolmentCaSpec<'_>,
    now: Timestamp,
) -> Result<ReconciledCa<EnrolmentCa>, PkiError> {
    let stored = stored.filter(|data| !data.is_empty());
    let stored = desired.in_use.discard_if_confirmed(stored.map(EnrolmentCa::read))?;
    let replaced = desired.in_use.check_for_loss(
        stored.as_ref().map(EnrolmentCa::list_cas),
        desired.retire,
        now,
    )?;
    let mut events = Vec::from_iter(replaced);
    let mut issued = stored.is_none().then_some(IssueReason::Missing);
    let mut ca = match stored {
        Some(stored) => stored,
        None => EnrolmentCa {
            current: generate_ca(desired.cluster_name, now)?,
            next: None,
            state: State { counter: desired.counter, ..State::default() },
            previous: String::new(),
        },
    };
    let facts = CertificateFacts::from_pem(ca.current.certificate.as_bytes());
    let facts = facts.map_err(|problem| broken_entry_error("tls.crt", problem))?;
    if let Some(reason) = facts.renewal_reason(now) {
        let key = KeyPair::from_pem(&ca.current.key).map_err(issue_error)?;
        ca.current = self_sign(&facts.common_name, &key, now)?;
        issued = Some(reason);
    }
    if desired.is_bootstrapped && desired.counter > ca.state.counter && !ca.is_rotating() {
        let next = generate_ca(desired.cluster_name, now)?;
        events.push(RotationEvent::Started(vec![ca_id(ENROLMENT, &next.certificate)]));
        (ca.next, ca.state.next) = (Some(next), Some(desired.counter));
    }
    ca.state.lifetime_seconds = ca.state.lifetime_seconds.max(desired.lifetime.as_secs());
    let leaves = |old: &mut Retired| {
        old.until.is_some_and(|until| until <= now.as_second() || desired.retire.contains(&old.id))
    };
    let dropped: Vec<_> = ca.state.retired.extract_if(.., leaves).map(|old| old.id).collect();
    events.extend((!dropped.is_empty()).then_some(RotationEvent::Retired(dropped)));
    Ok(ReconciledCa { authority: ca, issued, events, problem: None })
}

impl EnrolmentCa {
    fn read(data: &SecretData) -> Result<Self, PkiError> {
        let state = data.get(STATE).map(|json| serde_json::from_slice(json)).transpose();
        let mut state: State =
            state.map_err(|_| broken_entry_error(STATE, "it is damaged"))?.unwrap_or_default();
        let pair = |stem: &str| {
            let certificate = read_certificate(data, &format!("{stem}.crt"))?;
            let entry = format!("{stem}.key");
            let key = data.get(&entry).map_or(&[][..], Vec::as_slice);
            let read = certificate::read_pair(certificate.as_bytes(), key);
            read.map(|(pair, _)| pair).map_err(|problem| broken_entry_error(&entry, problem))
        };
        for old in &mut state.retired {
            old.certificate = read_certificate(data, &format!("old.{}.crt", old.id))?;
        }
        let previous = data.get(PREVIOUS).map(|pem| String::from_utf8_lossy(pem).into_owned());
        let (current, next) = (pair("tls")?, state.next.map(|_| pair("next")).transpose()?);
        Ok(Self { current, next, state, previous: previous.unwrap_or_default() })
    }

    /// The data of its Secret.
    #[must_use]
    pub fn secret_data(&self) -> SecretData {
        let mut data = SecretData::new();
        let mut put = |entry: String, text: &str| data.insert(entry, text.as_bytes().to_vec());
        for (stem, pair) in [("tls", Some(&self.current)), ("next", self.next.as_ref())] {
            let Some(pair) = pair else { continue };
            put(format!("{stem}.crt"), &pair.certificate);
            put(format!("{stem}.key"), &pair.key);
        }
        for old in &self.state.retired {
            put(format!("old.{}.crt", old.id), &old.certificate);
        }
        if !self.previous.is_empty() {
            put(PREVIOUS.into(), &self.previous);
        }
        put(STATE.into(), &serde_json::to_string(&self.state).unwrap_or_default());
        data
    }

    /// The brokers' files: `tls.crt`, `tls.key`, and all other CAs in `previous.crt`.
    #[must_use]
    pub fn broker_files(&self) -> SecretData {
        let mut data = self.secret_data();
        data.retain(|entry, _| !is_authority_entry(entry));
        data.insert(PREVIOUS.into(), self.non_issuing_pems().concat().into_bytes());
        data
    }

    /// The certificates that are trusted and issue nothing.
    fn non_issuing_pems(&self) -> Vec<String> {
        let old = self.state.retired.iter().map(|old| &old.certificate);
        let all = old.chain(self.next.iter().map(|next| &next.certificate)).chain([&self.previous]);
        all.flat_map(|pem| split_certificates(pem.trim_start_matches('\u{feff}'))).collect()
    }

    /// All CAs: next, issuing and retired.
    #[must_use]
    pub fn list_cas(&self) -> Vec<ListedCa> {
        let list = |pair: &KeyPairPem, stage, counter| ListedCa {
            id: ca_id(ENROLMENT, &pair.certificate),
            stage,
            counter,
            until: None,
        };
        let next = self.next.iter().map(|next| list(next, CaStage::Next, self.state.next));
        let current = list(&self.current, CaStage::Current, Some(self.state.counter));
        let old = self.state.retired.iter().map(|old| ListedCa {
            id: old.id.clone(),
            stage: CaStage::Retiring,
            counter: None,
            until: old.until.and_then(|at| Timestamp::from_second(at).ok()),
        });
        next.chain([current]).chain(old).collect()
    }

    fn phase(&self) -> Phase {
        match &self.state.retired[..] {
            _ if self.next.is_some() => Phase::Trusting,
            [] => Phase::Stable,
            [.., Retired { until: None, .. }] => Phase::Issuing,
            _ => Phase::Retiring,
        }
    }

    /// Whether a step of a rotation waits for the brokers.
    #[must_use]
    pub fn is_rotating(&self) -> bool {
        matches!(self.phase(), Phase::Trusting | Phase::Issuing)
    }

    /// Advances the rotation if every broker is ready; otherwise reports what it is waiting for.
    #[must_use]
    pub fn advance_rotation(&self, brokers: &[Broker], now: Timestamp) -> Progress<Self> {
        let phase = self.phase();
        let behind = brokers.iter().filter_map(|Broker { name, tls_state }| {
            Some((name.clone(), format!("{name} {}", self.not_ready_reason(tls_state.as_ref())?)))
        });
        let (waiting_for, mut waits): (Vec<_>, Vec<_>) = behind.unzip();
        match (phase, &self.state.retired[..]) {
            (Phase::Stable, _) => {}
            (Phase::Retiring, _) => waits.push(OLD_CAS_STAY.into()),
            _ if brokers.is_empty() => waits.push("no broker is running".into()),
            (Phase::Trusting, old @ [first, ..]) if old.len() >= RETIRED_MAX => {
                waits.push(retire_instruction(&first.id));
            }
            _ => {}
        }
        let step = (self.is_rotating() && waits.is_empty()).then(|| self.apply_next_step(now));
        let message = step.as_ref().map_or_else(|| waits.join("; "), |(_, news)| news.to_string());
        Progress { phase, message, waiting_for, step }
    }

    /// Why a broker is not ready for the next step.
    fn not_ready_reason(&self, seen: Option<&BrokerTlsState>) -> Option<&'static str> {
        let Some(seen) = seen else { return self.is_rotating().then_some("does not answer") };
        if seen.enrolment_ca.is_none() {
            let lack =
                "reports no enrolment CA: upgrade it, if its version is older than the operator's";
            return self.is_rotating().then_some(lack);
        }
        let fingerprint =
            |pem: &String| Some(CertificateFacts::from_pem(pem.as_bytes()).ok()?.fingerprint);
        let (own, others) = (fingerprint(&self.current.certificate), self.non_issuing_pems());
        let trusted: BTreeSet<_> =
            others.iter().filter_map(fingerprint).chain(own.clone()).collect();
        if seen.enrolment_trust != trusted {
            return Some("has not loaded the enrolment CAs yet");
        }
        (seen.enrolment_ca != own).then_some("does not enrol with the new CA yet")
    }

    fn apply_next_step(&self, now: Timestamp) -> (Self, RotationEvent) {
        let mut after = self.clone();
        if let Some((next, counter)) = after.next.take().zip(after.state.next.take()) {
            let news = RotationEvent::Switched(vec![ca_id(ENROLMENT, &next.certificate)]);
            let certificate = std::mem::replace(&mut after.current, next).certificate;
            let old = Retired { id: ca_id(ENROLMENT, &certificate), until: None, certificate };
            after.state.retired.push(old);
            after.state.counter = counter;
            return (after, news);
        }
        let longest = Duration::from_secs(std::mem::take(&mut after.state.lifetime_seconds));
        let until = now.checked_add(longest.saturating_add(MARGIN)).unwrap_or(Timestamp::MAX);
        for old in &mut after.state.retired {
            old.until.get_or_insert(until.as_second());
        }
        (after, RotationEvent::Served)
    }
}

fn generate_ca(cluster_name: &str, now: Timestamp) -> Result<KeyPairPem, PkiError> {
    // Revocations are keyed by issuer name, so each new CA needs a unique name.
    let mark = HEXLOWER.encode(&certificate::random_serial_number()?.to_bytes()[..4]);
    let key = generate_key("enrolment CA key")?;
    self_sign(&format!("{cluster_name} enrolment CA {mark}"), &key, now)
}

fn self_sign(name: &str, key: &KeyPair, now: Timestamp) -> Result<KeyPairPem, PkiError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Dunlin");
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.serial_number = Some(certificate::random_serial_number()?);
    certificate::set_validity(&mut params, now, LIFETIME)?;
    let certificate = params.self_signed(key).map_err(issue_error)?.pem();
    Ok(KeyPairPem { certificate, key: key.serialize_pem().into() })
}

fn issue_error(source: rcgen::Error) -> PkiError {
    PkiError::Issue { what: "enrolment CA".to_owned(), source }
}
