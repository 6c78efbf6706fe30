//! The CA rotation steps that depend on broker reports. Pure, except for a serial number.
//!
//! | phase | active while | ends when |
//! |---|---|---|
//! | Trusting | there are next CAs | every broker trusts them, and devices can verify the next root |
//! | Issuing | an old CA has no removal date | every broker serves leaves of the new CAs |
//! | Retiring | an old CA is trusted | its leaves have expired, or the user retires it |
//!
//! The phase is derived from the stored CAs, and its completion from broker reports. Each step is a
//! single write, so the operator can stop between any two.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use data_encoding::HEXLOWER;
use jiff::Timestamp;

use crate::ca_set::Authority;
use crate::certificate::{CertificateFacts, is_signed_by};
use crate::error::PkiError;
use crate::hierarchy::{Counters, Hierarchy};
use crate::purpose::Purpose;

/// The status message for the `Retiring` phase.
pub(crate) const OLD_CAS_STAY: &str = "old CAs remain trusted until their certificates have \
    expired, or until they are listed in spec.tls.authority.rotation.retire";

/// A broker's TLS state: fingerprints of its leaves, and digests of its trust bundles.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerTlsState {
    /// The server certificate.
    pub server: Option<String>,
    /// The peer certificate.
    pub peer: Option<String>,
    /// The client trust bundle; `None` if no listener requests certificates.
    pub client_trust: Option<String>,
    /// The admin API trust bundle.
    pub admin_trust: Option<String>,
    /// The peer trust bundle.
    pub peer_trust: Option<String>,
    /// The fingerprint of the CA that it enrols devices with.
    pub enrolment_ca: Option<String>,
    /// The fingerprints of the enrolment CAs that it trusts.
    pub enrolment_trust: BTreeSet<String>,
}

/// A broker that runs or should run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    /// Its name.
    pub name: String,
    /// `None` if the broker is unreachable.
    pub tls_state: Option<BrokerTlsState>,
}

/// The inputs to a rotation step, other than the CAs.
#[derive(Debug, Clone, Copy)]
pub struct RotationInputs<'a> {
    /// Every broker.
    pub brokers: &'a [Broker],
    /// The leaves in the Secrets of the brokers and of the operator, PEM. `None` unless all of
    /// those Secrets and the bundle for devices are up to date.
    pub leaves: Option<&'a [String]>,
    /// The longest lifetime of any leaf, those of users included.
    pub leaf_lifetime_max: Duration,
    /// The ID of the root that the user has confirmed all devices trust.
    pub trusted_root: Option<&'a str>,
    /// The counters of the spec.
    pub counters: Counters,
}

/// The phase of a CA rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// No rotation is under way.
    Stable,
    /// The next CAs are being distributed to all trust bundles.
    Trusting,
    /// Leaves from the new CAs are being rolled out.
    Issuing,
    /// Old CAs remain trusted for leaves that are still in use.
    Retiring,
}

/// A completed rotation step, with the IDs of the affected CAs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RotationEvent {
    /// Next CAs were added to the bundles.
    Started(Vec<String>),
    /// The next CAs were removed before they issued anything.
    Cancelled,
    /// The next CAs became the issuing CAs.
    Switched(Vec<String>),
    /// Every broker serves leaves from the new CAs.
    Served,
    /// Old CAs were removed from the bundles.
    Retired(Vec<String>),
    /// The user confirmed the replacement of lost CAs.
    Replaced,
}

impl RotationEvent {
    /// The reason of its Event.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Started(_) => "RotationStarted",
            Self::Cancelled => "RotationCancelled",
            Self::Switched(_) => "RotationSwitched",
            Self::Served => "RotationServed",
            Self::Retired(_) => "AuthorityRetired",
            Self::Replaced => "AuthorityReplaced",
        }
    }
}

impl fmt::Display for RotationEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started(ids) => write!(f, "CA rotation started: trusting {}", ids.join(", ")),
            Self::Cancelled => write!(f, "CA rotation cancelled: the current CAs remain active"),
            Self::Switched(ids) => write!(f, "certificates are now issued by {}", ids.join(", ")),
            Self::Served => write!(f, "every broker serves certificates from the new CAs"),
            Self::Retired(ids) => write!(f, "removed from the CA bundles: {}", ids.join(", ")),
            Self::Replaced => {
                write!(f, "a lost CA was replaced: its devices need new certificates")
            }
        }
    }
}

/// The result of evaluating a rotation.
#[derive(Debug)]
pub struct Progress<T = Authority> {
    /// The phase before the step.
    pub phase: Phase,
    /// Describes what the rotation is waiting for.
    pub message: String,
    /// The brokers that it waits for.
    pub waiting_for: Vec<String>,
    /// The CAs to store, if a step is due.
    pub step: Option<(T, RotationEvent)>,
}

/// The digest that a broker reports for a trust bundle.
#[must_use]
pub fn trust_digest(pem: &str) -> String {
    HEXLOWER.encode(ring::digest::digest(&ring::digest::SHA256, pem.as_bytes()).as_ref())
}

/// Advances the rotation by one step if possible; otherwise reports what it is waiting for.
///
/// # Errors
/// [`PkiError::Issue`] or [`PkiError::TimeOutOfBounds`]: the cross-certificate can't be made.
pub fn advance_rotation(
    authority: &Authority,
    facts: &RotationInputs<'_>,
    now: Timestamp,
) -> Result<Progress, PkiError> {
    let phase = match &authority.next {
        _ if authority.is_reissuing() => Phase::Issuing,
        Some(_) => Phase::Trusting,
        None if authority.retired.iter().any(|old| !old.record.is_cross_only) => Phase::Retiring,
        None => Phase::Stable,
    };
    let (waiting_for, mut waits): (Vec<_>, Vec<_>) =
        lagging_brokers(authority, facts, phase).into_iter().unzip();
    if !authority.is_rotating() {
        waits.extend(idle_messages(authority, facts, phase));
        return Ok(Progress { phase, message: waits.join("; "), waiting_for, step: None });
    }
    let is_published = facts.leaves.is_some_and(|leaves| {
        leaves.iter().any(|leaf| is_issued_by(authority, Purpose::Admin, leaf))
    });
    if !is_published {
        waits
            .insert(0, "certificates can't be written: see the condition CertificatesValid".into());
    }
    if facts.brokers.is_empty() {
        waits.push("no broker is running".into());
    }
    if let (Phase::Trusting, Some(next)) = (phase, &authority.next) {
        waits.extend(required_user_action(authority, next, facts));
    }
    if !waits.is_empty() {
        return Ok(Progress { phase, message: waits.join("; "), waiting_for, step: None });
    }
    let mut after = authority.clone();
    after.revision = after.revision.saturating_add(1);
    let news = if phase == Phase::Trusting {
        RotationEvent::Switched(after.activate_next(now)?)
    } else {
        after.finish_reissue(facts.leaf_lifetime_max, now);
        RotationEvent::Served
    };
    Ok(Progress { phase, message: news.to_string(), waiting_for, step: Some((after, news)) })
}

/// The brokers that are not ready for the next step, each with the reason.
fn lagging_brokers(
    authority: &Authority,
    facts: &RotationInputs<'_>,
    phase: Phase,
) -> Vec<(String, String)> {
    let digest = |purpose| Some(trust_digest(&authority.trust_bundle_pem(purpose)));
    let (client, admin, peer) =
        (digest(Purpose::Client), digest(Purpose::Admin), digest(Purpose::Peer));
    let is_new = |purpose, served: &Option<String>| {
        facts.leaves.unwrap_or_default().iter().any(|leaf| {
            let fingerprint = CertificateFacts::from_pem(leaf.as_bytes()).map(|it| it.fingerprint);
            fingerprint.is_ok_and(|it| Some(it) == *served)
                && is_issued_by(authority, purpose, leaf)
        })
    };
    let lacks = |tls_state: Option<&BrokerTlsState>| {
        let Some(tls_state) = tls_state.filter(|tls_state| tls_state.peer_trust.is_some()) else {
            return authority.is_rotating().then_some("does not answer");
        };
        let trusts_clients = tls_state.client_trust.is_none() || tls_state.client_trust == client;
        if !trusts_clients || tls_state.admin_trust != admin || tls_state.peer_trust != peer {
            return Some("has not loaded the CA bundles yet");
        }
        let serves =
            || is_new(Purpose::Server, &tls_state.server) && is_new(Purpose::Peer, &tls_state.peer);
        (phase == Phase::Issuing && !serves()).then_some("does not serve its new certificates yet")
    };
    let behind = facts.brokers.iter().filter_map(|Broker { name, tls_state }| {
        Some((name.clone(), format!("{name} {}", lacks(tls_state.as_ref())?)))
    });
    behind.collect()
}

fn is_issued_by(authority: &Authority, purpose: Purpose, leaf: &str) -> bool {
    is_signed_by(leaf.as_bytes(), authority.trust_anchor_pem(purpose).as_bytes()) == Ok(true)
}

/// The user action required before the next CAs can issue.
fn required_user_action(
    authority: &Authority,
    next: &Hierarchy,
    facts: &RotationInputs<'_>,
) -> Option<String> {
    let root = next.root_id();
    let is_verifiable = root == authority.current.root_id()
        || authority.can_cross_sign(next)
        || facts.trusted_root == Some(root.as_str());
    if !is_verifiable {
        return Some(format!(
            "devices need the next root: install the new ca.crt on them, then set \
             spec.tls.authority.rotation.trustedRoot to {root}"
        ));
    }
    authority.retired_ca_blocking(next).map(retire_instruction)
}

pub(crate) fn retire_instruction(oldest: &str) -> String {
    format!("too many old CAs are in use: add {oldest} to spec.tls.authority.rotation.retire")
}

/// The status messages while no step is pending.
fn idle_messages(authority: &Authority, facts: &RotationInputs<'_>, phase: Phase) -> Vec<String> {
    let mut said = Vec::new();
    if phase == Phase::Retiring {
        said.push(OLD_CAS_STAY.to_owned());
    }
    let current = &authority.current;
    let is_root_raised = facts.counters.root > current.counters.root && current.root.key.is_none();
    let is_other_raised = !facts.counters.raised_above(current.counters).is_empty();
    if is_root_raised || is_other_raised && authority.has_foreign_intermediates() {
        said.push("a rotation counter cannot replace an external CA: change its Secret".into());
    }
    said
}
