//! The steps of a rotation that wait for the brokers. Pure, but for a serial number.
//!
//! | phase | holds while | ends when |
//! |---|---|---|
//! | Trusting | there are next CAs | every broker trusts them, and devices can verify the next root |
//! | Issuing | an old CA has no date yet | every broker serves leaves of the new CAs |
//! | Retiring | an old CA is trusted | its leaves have ended, or the user names it |
//!
//! The phase follows from the stored authority, and its end from what brokers report. Each step is
//! one write, so the operator can stop between any two.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use data_encoding::HEXLOWER;
use jiff::Timestamp;

use crate::authority::Authority;
use crate::certificate::{CertificateFacts, is_signed_by};
use crate::error::PkiError;
use crate::hierarchy::{Counters, Hierarchy};
use crate::purpose::Purpose;

/// What `Retiring` waits for.
pub(crate) const OLD_CAS_STAY: &str = "old CAs stay until their certificates have ended, or until \
    spec.tls.authority.rotation.retire names them";

/// What a broker reports: fingerprints of its leaves, and digests of its files with trust anchors.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Seen {
    /// Its certificate for clients.
    pub server: Option<String>,
    /// Its certificate for other brokers.
    pub peer: Option<String>,
    /// `None`: no listener asks for certificates.
    pub client_trust: Option<String>,
    /// Of callers of the admin API.
    pub admin_trust: Option<String>,
    /// Of other brokers.
    pub peer_trust: Option<String>,
    /// The fingerprint of the CA that it enrols devices with.
    pub enrolment_ca: Option<String>,
    /// Those of the enrolment CAs whose devices it admits.
    pub enrolment_trust: BTreeSet<String>,
}

/// A broker that runs or should run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    /// Its name.
    pub name: String,
    /// `None`: it does not answer.
    pub seen: Option<Seen>,
}

/// What a step is derived from, beside the authority.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    /// Every broker.
    pub brokers: &'a [Broker],
    /// The leaves in the Secrets of the brokers and of the operator, PEM. `None` unless all of
    /// those Secrets and the bundle for devices are up to date.
    pub leaves: Option<&'a [String]>,
    /// The longest lifetime of any leaf, those of users included.
    pub leaf_lifetime_max: Duration,
    /// The id of the root that all devices trust, as the user says.
    pub trusted_root: Option<&'a str>,
    /// The counters of the spec.
    pub counters: Counters,
}

/// Where a rotation stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// No rotation is under way.
    Stable,
    /// The next CAs are being trusted everywhere.
    Trusting,
    /// Their leaves are being served everywhere.
    Issuing,
    /// Old CAs stay for the leaves that others hold.
    Retiring,
}

/// A step that was taken, with the ids of the CAs that it concerns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum News {
    /// Next CAs were added to the bundles.
    Started(Vec<String>),
    /// They were removed again, before they issued anything.
    Cancelled,
    /// They issue.
    Switched(Vec<String>),
    /// Every broker serves their leaves.
    Served,
    /// Old CAs left the bundles.
    Retired(Vec<String>),
    /// The user has given up CAs that were lost.
    Replaced,
}

impl News {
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

impl fmt::Display for News {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started(ids) => write!(f, "a rotation begins: trusting {}", ids.join(", ")),
            Self::Cancelled => write!(f, "the rotation is cancelled: the CAs in force stay"),
            Self::Switched(ids) => write!(f, "certificates now come from {}", ids.join(", ")),
            Self::Served => write!(f, "every broker serves certificates of the new CAs"),
            Self::Retired(ids) => write!(f, "removed from the bundles: {}", ids.join(", ")),
            Self::Replaced => write!(f, "a lost CA is given up: its devices need new certificates"),
        }
    }
}

/// What came of looking at a rotation.
#[derive(Debug)]
pub struct Progress<T = Authority> {
    /// The phase before the step.
    pub phase: Phase,
    /// What it waits for, in words.
    pub message: String,
    /// The brokers that it waits for.
    pub waiting_for: Vec<String>,
    /// The authority to store, if a step is due.
    pub step: Option<(T, News)>,
}

/// The digest that a broker reports of a file with trust anchors.
#[must_use]
pub fn trust_digest(pem: &str) -> String {
    HEXLOWER.encode(ring::digest::digest(&ring::digest::SHA256, pem.as_bytes()).as_ref())
}

/// Takes the next step of a rotation if the facts allow it, and otherwise says what it waits for.
///
/// # Errors
/// [`PkiError::Issue`] or [`PkiError::TimeOutOfBounds`]: the cross-certificate can't be made.
pub fn advance_rotation(
    authority: &Authority,
    facts: &Facts<'_>,
    now: Timestamp,
) -> Result<Progress, PkiError> {
    let phase = match &authority.next {
        _ if authority.is_reissuing() => Phase::Issuing,
        Some(_) => Phase::Trusting,
        None if authority.retired.iter().any(|old| !old.record.is_cross_only) => Phase::Retiring,
        None => Phase::Stable,
    };
    let (waiting_for, mut waits): (Vec<_>, Vec<_>) =
        behind(authority, facts, phase).into_iter().unzip();
    if !authority.is_rotating() {
        waits.extend(at_rest(authority, facts, phase));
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
        waits.push("no broker runs".into());
    }
    if let (Phase::Trusting, Some(next)) = (phase, &authority.next) {
        waits.extend(user_must(authority, next, facts));
    }
    if !waits.is_empty() {
        return Ok(Progress { phase, message: waits.join("; "), waiting_for, step: None });
    }
    let mut after = authority.clone();
    after.revision = after.revision.saturating_add(1);
    let news = if phase == Phase::Trusting {
        News::Switched(after.switch(now)?)
    } else {
        after.end_reissue(facts.leaf_lifetime_max, now);
        News::Served
    };
    Ok(Progress { phase, message: news.to_string(), waiting_for, step: Some((after, news)) })
}

/// The brokers that are behind, each with what it lacks.
fn behind(authority: &Authority, facts: &Facts<'_>, phase: Phase) -> Vec<(String, String)> {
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
    let lacks = |seen: Option<&Seen>| {
        let Some(seen) = seen.filter(|seen| seen.peer_trust.is_some()) else {
            return authority.is_rotating().then_some("does not answer");
        };
        let trusts_clients = seen.client_trust.is_none() || seen.client_trust == client;
        if !trusts_clients || seen.admin_trust != admin || seen.peer_trust != peer {
            return Some("has not loaded the bundles of CAs yet");
        }
        let serves = || is_new(Purpose::Server, &seen.server) && is_new(Purpose::Peer, &seen.peer);
        (phase == Phase::Issuing && !serves()).then_some("does not serve its new certificates yet")
    };
    let behind = facts.brokers.iter().filter_map(|Broker { name, seen }| {
        Some((name.clone(), format!("{name} {}", lacks(seen.as_ref())?)))
    });
    behind.collect()
}

fn is_issued_by(authority: &Authority, purpose: Purpose, leaf: &str) -> bool {
    is_signed_by(leaf.as_bytes(), authority.trust_anchor_pem(purpose).as_bytes()) == Ok(true)
}

/// What the user must do before the next CAs can issue.
fn user_must(authority: &Authority, next: &Hierarchy, facts: &Facts<'_>) -> Option<String> {
    let root = next.root_id();
    let is_verifiable = root == authority.current.root_id()
        || authority.can_cross_sign(next)
        || facts.trusted_root == Some(root.as_str());
    if !is_verifiable {
        return Some(format!(
            "devices need the next root: give them the new ca.crt, then set \
             spec.tls.authority.rotation.trustedRoot to {root}"
        ));
    }
    authority.in_the_way_of(next).map(must_retire)
}

pub(crate) fn must_retire(oldest: &str) -> String {
    format!("too many old CAs are in use: add {oldest} to spec.tls.authority.rotation.retire")
}

/// What there is to say while no step waits.
fn at_rest(authority: &Authority, facts: &Facts<'_>, phase: Phase) -> Vec<String> {
    let mut said = Vec::new();
    if phase == Phase::Retiring {
        said.push(OLD_CAS_STAY.to_owned());
    }
    let current = &authority.current;
    let is_root_raised = facts.counters.root > current.counters.root && current.root.key.is_none();
    let is_other_raised = !facts.counters.raised_above(current.counters).is_empty();
    if is_root_raised || is_other_raised && authority.has_foreign_intermediates() {
        said.push("a raised counter can't replace a CA that you brought: change its Secret".into());
    }
    said
}
