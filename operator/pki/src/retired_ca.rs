//! Retired CAs, which are trusted but no longer issue: their retirement and removal.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::ca_set::Authority;
use crate::certificate::{first_certificate, is_signed_by, parse};
use crate::error::PkiError;
use crate::hierarchy::{Ca, Hierarchy, ROOT, ca_id, not_after};
use crate::purpose::Purpose;

/// Maximum number of old roots that a broker's chain leads to. Verifiers limit path length.
const CROSS_CERTIFICATES_MAX: usize = 3;
/// The number of retired CAs that blocks the next rotation. They must fit in one Secret.
const RETIRED_MAX: usize = 64;
/// How long an old admin intermediate stays trusted: a personal certificate is valid for an hour,
/// and a backup Job keeps the certificate that it started with.
const ADMIN_STAYS: Duration = Duration::from_hours(24);
/// Added to leaf lifetimes to allow for clock skew.
pub(crate) const MARGIN: Duration = Duration::from_hours(1);

/// The stored metadata of a retired CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Record {
    pub(crate) id: String,
    /// The id of its root.
    below: String,
    /// Whether others than the operator may have issued with it.
    is_foreign: bool,
    /// When its last leaf expires, in Unix seconds. `None` while brokers may still serve one.
    until: Option<i64>,
    /// A root that has left the bundle. Brokers still serve its cross-certificate.
    pub(crate) is_cross_only: bool,
}

/// A CA that no longer issues certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Retired {
    pub(crate) record: Record,
    /// Only a client intermediate keeps its key, to sign its revocation list.
    pub(crate) ca: Ca,
    /// For a root: the cross-certificate that it signed for its successor.
    pub(crate) cross_certificate: Option<String>,
}

impl Retired {
    pub(crate) fn role(&self) -> &str {
        self.record.id.split('-').next().unwrap_or_default()
    }
}

/// A CA's state in the rotation lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaStage {
    /// Trusted, but not yet issuing.
    Next,
    /// Issuing.
    Current,
    /// Trusted, but no longer issuing.
    Retiring,
    /// An old root that was removed from the bundle. Devices that trust only it still connect.
    CrossSigning,
}

/// A CA as listed in the status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedCa {
    /// The ID used in the spec, such as `root-3fa2b1c4d5e6f708`.
    pub id: String,
    /// Its lifecycle state.
    pub stage: CaStage,
    /// The rotation counter that it was created for; `None` for a retired CA.
    pub counter: Option<u32>,
    /// When a retired CA will be removed automatically, if known.
    pub until: Option<Timestamp>,
}

impl ListedCa {
    pub(crate) fn role(&self) -> &str {
        self.id.split('-').next().unwrap_or_default()
    }

    /// Whether it is an enrolment CA, which has a Secret of its own.
    #[must_use]
    pub fn is_for_enrolment(&self) -> bool {
        self.role() == crate::enrolment::ENROLMENT
    }
}

impl Authority {
    /// All CAs: next, issuing and retired.
    #[must_use]
    pub fn list_cas(&self) -> Vec<ListedCa> {
        let list = |hierarchy: &Hierarchy, stage: CaStage| -> Vec<ListedCa> {
            let reached = hierarchy.counters;
            let counters =
                [reached.root].into_iter().chain(Purpose::ALL.map(|p| reached.for_purpose(p)));
            let all = hierarchy.ids().into_iter().zip(counters);
            all.map(|(id, at)| ListedCa { id, stage, counter: Some(at), until: None }).collect()
        };
        let mut all = self.next.as_ref().map(|next| list(next, CaStage::Next)).unwrap_or_default();
        let current = list(&self.current, CaStage::Current);
        all.retain(|next| current.iter().all(|current| current.id != next.id));
        all.extend(current);
        all.extend(self.retired.iter().map(|old| {
            let (stage, until) = if old.record.is_cross_only {
                (CaStage::CrossSigning, Some(not_after(&old.ca.certificate)))
            } else {
                let until = old.record.until.and_then(|at| Timestamp::from_second(at).ok());
                (CaStage::Retiring, until)
            };
            ListedCa { id: old.record.id.clone(), stage, counter: None, until }
        }));
        all
    }

    /// Whether a step of a rotation waits for the brokers or the user.
    #[must_use]
    pub fn is_rotating(&self) -> bool {
        self.next.is_some() || self.is_reissuing()
    }

    /// Whether brokers may still serve leaves of retired CAs.
    pub(crate) fn is_reissuing(&self) -> bool {
        self.retired.iter().any(|old| old.record.until.is_none())
    }

    pub(crate) fn has_retired_issuer_of(&self, leaf: &[u8]) -> bool {
        let signed = |old: &Retired| is_signed_by(leaf, old.ca.certificate.as_bytes());
        self.retired.iter().any(|old| signed(old) == Ok(true))
    }

    /// Whether the current root can cross-sign the root of `next`.
    pub(crate) fn can_cross_sign(&self, next: &Hierarchy) -> bool {
        let root = &self.current.root;
        let limits_paths = first_certificate(root.certificate.as_bytes()).is_ok_and(|der| {
            parse(&der).is_ok_and(|root| crate::ca_validation::path_length(&root).is_some())
        });
        root.key.is_some() && next.root.key.is_some() && !limits_paths
    }

    /// The old CA that must be removed before `next` can issue.
    pub(crate) fn retired_ca_blocking(&self, next: &Hierarchy) -> Option<&str> {
        let crosses: Vec<&Retired> =
            self.retired.iter().filter(|old| old.cross_certificate.is_some()).collect();
        let adds_cross = next.root_id() != self.current.root_id() && self.can_cross_sign(next);
        let oldest = if adds_cross && crosses.len() >= CROSS_CERTIFICATES_MAX {
            crosses.first().copied()
        } else {
            self.retired.first().filter(|_| self.retired.len() >= RETIRED_MAX)
        };
        oldest.map(|old| old.record.id.as_str())
    }

    /// Activates the next CAs and retires those that they replace. Returns the new CAs' IDs.
    pub(crate) fn activate_next(&mut self, now: Timestamp) -> Result<Vec<String>, PkiError> {
        let Some(next) = self.next.clone() else { return Ok(Vec::new()) };
        let (before, after) = (self.current.ids(), next.ids());
        let (below, is_foreign) = (self.current.root_id(), self.has_foreign_intermediates());
        let mut cross = None;
        if below != next.root_id()
            && self.can_cross_sign(&next)
            && let (Some(old), Some(new)) = (self.current.root.signer(), next.root.signer())
        {
            cross = Some(old.cross_sign(&next.root.facts(ROOT)?.common_name, &new.key, now)?);
        }
        // A CA that the user has reinstated is no longer retired.
        self.retired.retain(|old| !after.contains(&old.record.id));
        for ((role, ca), id) in self.current.cas_with_roles().zip(before.clone()) {
            if after.contains(&id) {
                continue;
            }
            let below = below.clone();
            let key = ca.key.clone().filter(|_| role == Purpose::Client.as_str());
            self.retired.push(Retired {
                record: Record { id, below, is_foreign, until: None, is_cross_only: false },
                ca: Ca { certificate: ca.certificate.clone(), key },
                cross_certificate: cross.take_if(|_| role == ROOT),
            });
        }
        (self.current, self.next) = (next, None);
        self.prune_cross_certificates();
        Ok(after.into_iter().filter(|id| !before.contains(id)).collect())
    }

    /// Records that no broker still serves a leaf of a retired CA. Only brokers have server and
    /// peer leaves, so those intermediates are removed. `lifetime` is the longest leaf lifetime.
    pub(crate) fn finish_reissue(&mut self, lifetime: Duration, now: Timestamp) {
        let gone = [Purpose::Server, Purpose::Peer].map(Purpose::as_str);
        self.retired.retain(|old| !gone.contains(&old.role()));
        let after = |time: Duration| now.checked_add(time).unwrap_or(Timestamp::MAX);
        let last_leaf = after(lifetime.saturating_add(MARGIN));
        let mut latest = last_leaf.as_second();
        for old in self.retired.iter_mut().filter(|old| old.role() != ROOT) {
            let until = match old.role() == Purpose::Admin.as_str() {
                true => after(ADMIN_STAYS),
                false if old.record.is_foreign => last_leaf.max(not_after(&old.ca.certificate)),
                false => last_leaf,
            };
            latest = latest.max(*old.record.until.get_or_insert(until.as_second()));
        }
        for old in &mut self.retired {
            old.record.until.get_or_insert(latest);
        }
    }

    /// Removes the old CAs whose leaves have expired, and those that are `named` directly or by
    /// their root. Returns their IDs.
    pub(crate) fn drop_retired(&mut self, named: &[String], now: Timestamp) -> Vec<String> {
        let mut dropped = Vec::new();
        self.retired.retain_mut(|old| {
            let record = &mut old.record;
            let Some(until) = record.until else { return true };
            let is_named = named.contains(&record.id) || named.contains(&record.below);
            if !is_named && now.as_second() < until {
                return true;
            }
            // The roots that devices trust are unknown, so a valid cross-certificate is kept.
            let stays = !is_named
                && old.cross_certificate.is_some()
                && now < not_after(&old.ca.certificate);
            if !stays || !record.is_cross_only {
                dropped.push(record.id.clone());
            }
            record.is_cross_only = true;
            stays
        });
        self.prune_cross_certificates();
        dropped
    }

    /// Each cross-certificate continues the path of the one after it, and is useless without that.
    fn prune_cross_certificates(&mut self) {
        let mut top = self.current.root_id();
        for old in self.retired.iter_mut().rev() {
            old.cross_certificate.take_if(|cross| ca_id(ROOT, cross) != top);
            if old.cross_certificate.is_some() {
                top.clone_from(&old.record.id);
            }
        }
        self.retired.retain(|old| old.cross_certificate.is_some() || !old.record.is_cross_only);
    }
}
