//! Reconciles the current and next CAs with the spec, without querying brokers.
//!
//! Operator-managed CAs are stored in one Secret. With an external CA, the active CAs are stored in
//! another, so that editing the user's Secret starts a rotation instead of an immediate swap.

use jiff::Timestamp;

use crate::ca_loss::CasInUse;
use crate::ca_set::{Authority, read_authority};
use crate::certificate::is_signed_by;
use crate::error::PkiError;
use crate::external_ca::ExternalCa;
use crate::external_ca_trial::test_leaf_error;
use crate::hierarchy::{Counters, Hierarchy, Names};
use crate::issue_outcome::{IssueReason, SecretData};
use crate::purpose::Purpose;
use crate::rotation::RotationEvent;

/// The data of the operator's Secrets; `None` if a Secret does not exist.
#[derive(Clone, Copy, Default)]
pub struct CaSecrets<'a> {
    /// The operator-managed CAs.
    pub managed: Option<&'a SecretData>,
    /// The active CAs derived from an external CA.
    pub active_external: Option<&'a SecretData>,
    /// The operator's admin API certificate. Its issuer identifies the CA that brokers trust.
    pub admin: Option<&'a SecretData>,
}

/// Where the CAs come from.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    /// The operator creates them.
    Own,
    /// A user-provided Secret.
    Given(&'a SecretData),
    /// A user-provided Secret that does not exist.
    Missing,
}

/// The desired CA state, from the spec.
#[derive(Clone, Copy)]
pub struct CaSpec<'a> {
    /// Included in the subjects.
    pub cluster_name: &'a str,
    /// Included in the name that brokers verify their peers by.
    pub cluster_id: &'a str,
    /// The names in the brokers' server certificate.
    pub server_names: &'a [String],
    /// Where the CAs come from.
    pub source: Source<'a>,
    /// A CA created for a lower rotation counter is replaced.
    pub counters: Counters,
    /// The IDs of old CAs to remove now.
    pub retire: &'a [String],
    /// Whether the cluster is bootstrapped. Nothing depends on its CAs before that.
    pub is_bootstrapped: bool,
    /// The CAs that devices depend on.
    pub in_use: CasInUse<'a>,
}

/// The active CAs. Store them before any leaf: as [`CaSecrets::managed`] for [`Source::Own`], then delete
/// the other Secret; otherwise as [`CaSecrets::active_external`].
#[derive(Debug)]
pub struct ReconciledCa<T = Authority> {
    /// The CAs.
    pub authority: T,
    /// Why the operator-managed CAs were created or renewed.
    pub issued: Option<IssueReason>,
    /// The steps of a rotation that were taken.
    pub events: Vec<RotationEvent>,
    /// Why the user's Secret was rejected.
    pub problem: Option<PkiError>,
}

/// Creates, validates and renews the CAs, starts a requested rotation, and removes old CAs when
/// due. [`crate::advance_rotation`] performs the steps in between.
///
/// # Errors
/// No CA is usable: the stored one is lost ([`PkiError::is_ca_loss`]), or none is stored and the
/// external one is invalid ([`PkiError::is_external_ca_error`]).
pub fn reconcile_authority(
    stored: CaSecrets<'_>,
    desired: &CaSpec<'_>,
    now: Timestamp,
) -> Result<ReconciledCa, PkiError> {
    let (before, mut kept) = match desired.source {
        Source::Own => {
            let own = desired.in_use.discard_if_confirmed(stored.managed.map(read_authority))?;
            let left = stored.active_external.and_then(|data| read_authority(data).ok());
            (own.clone(), reconcile_managed(own, left, desired, now)?)
        }
        Source::Given(_) | Source::Missing => {
            let in_effect =
                desired.in_use.discard_if_confirmed(stored.active_external.map(read_authority))?;
            (in_effect.clone(), reconcile_external(in_effect, stored, desired, now)?)
        }
    };
    let authority = &mut kept.authority;
    let dropped = authority.drop_retired(desired.retire, now);
    kept.events.extend((!dropped.is_empty()).then_some(RotationEvent::Retired(dropped)));
    let is_untouched = authority.revision == 0 && kept.events.is_empty();
    let stays_plain = is_untouched && matches!(desired.source, Source::Own);
    if !stays_plain && before.as_ref() != Some(&*authority) {
        authority.revision = authority.revision.saturating_add(1);
    }
    Ok(kept)
}

/// `left`: the CAs that were active while the spec referenced an external CA.
fn reconcile_managed(
    own: Option<Authority>,
    left: Option<Authority>,
    desired: &CaSpec<'_>,
    now: Timestamp,
) -> Result<ReconciledCa, PkiError> {
    let (first, later) = (Names::First(desired.cluster_name), Names::Later(desired.cluster_name));
    let left = left.filter(|left| own.as_ref().is_none_or(|own| left.revision > own.revision));
    let stored = left.as_ref().or(own.as_ref()).map(Authority::list_cas);
    let replaced = desired.in_use.check_for_loss(stored, desired.retire, now)?;
    let mut kept = match (own, left) {
        (own, Some(left)) => {
            // Devices may still trust the operator's previous root.
            let mut earlier =
                own.into_iter().flat_map(|own| own.next.into_iter().chain([own.current]));
            let mut wanted = match earlier.find(|earlier| earlier.root.key.is_some()) {
                Some(earlier) => earlier,
                None => Hierarchy::generate(later, desired.counters, now)?,
            };
            wanted.renew(now)?;
            let mut kept = ReconciledCa::from_authority(left);
            kept.start_rotation_to(wanted, desired);
            kept
        }
        (Some(own), None) => ReconciledCa::from_authority(own),
        (None, None) => {
            let names = if replaced.is_some() { later } else { first };
            let made =
                Authority::from_hierarchy(Hierarchy::generate(names, desired.counters, now)?);
            ReconciledCa {
                issued: Some(IssueReason::Missing),
                ..ReconciledCa::from_authority(made)
            }
        }
    };
    kept.events.extend(replaced);
    if desired.is_bootstrapped && kept.authority.next.is_none() {
        let current = &kept.authority.current;
        let wanted = if desired.counters.root > current.counters.root {
            Some(Hierarchy::generate(later, desired.counters.max_each(current.counters), now)?)
        } else if let Some(root) = current.root.signer() {
            current.with_rotated_cas(desired.counters, &root, desired.cluster_name, now)?
        } else {
            None
        };
        if let Some(wanted) = wanted {
            kept.start_rotation_to(wanted, desired);
        }
    }
    if kept.authority.current.root.key.is_none() {
        kept.switch_if_unverifiable(desired, now)?;
    }
    kept.issued = kept.authority.current.renew(now)?.or(kept.issued);
    Ok(kept)
}

fn reconcile_external(
    in_effect: Option<Authority>,
    stored: CaSecrets<'_>,
    desired: &CaSpec<'_>,
    now: Timestamp,
) -> Result<ReconciledCa, PkiError> {
    let own = stored.managed.and_then(|data| read_authority(data).ok());
    let own_revision = own.as_ref().map_or(0, |own| own.revision);
    let base = match in_effect {
        Some(in_effect) if in_effect.revision >= own_revision => Some(in_effect),
        Some(_) => own,
        // It may have been unused since the spec switched to an external CA.
        None => own.filter(|own| {
            let retired = admin_leaf(stored).is_some_and(|leaf| own.has_retired_issuer_of(leaf));
            retired || is_known_to_brokers(&own.current, stored)
        }),
    };
    let given = match desired.source {
        Source::Given(data) => ExternalCa::read(data, now).and_then(|given| {
            let in_use = match (&base, &given) {
                (Some(base), _) => Some(&base.current),
                (None, ExternalCa::Four(four)) if is_known_to_brokers(four, stored) => {
                    Some(&**four)
                }
                (None, _) => None,
            };
            given.validate(in_use, desired.server_names, now)?;
            let wanted = given.desired_hierarchy(base.as_ref(), desired, now)?;
            given.verify_test_leaves(&wanted, in_use, desired, now)?;
            Ok((wanted, given))
        }),
        Source::Own | Source::Missing => {
            Err(crate::ca_validation::bad_ca("the Secret", "it does not exist: create it"))
        }
    };
    let found = base.as_ref().map(Authority::list_cas);
    let mut kept = match (base, given) {
        (None, given) => ReconciledCa::from_authority(Authority {
            revision: own_revision,
            ..Authority::from_hierarchy(given?.0)
        }),
        (Some(base), Err(problem)) => {
            ReconciledCa { problem: Some(problem), ..ReconciledCa::from_authority(base) }
        }
        (Some(mut base), Ok((wanted, given))) => {
            given.refresh_chain(&mut base.current);
            let mut kept = ReconciledCa::from_authority(base);
            kept.start_rotation_to(wanted, desired);
            kept.switch_if_unverifiable(desired, now)?;
            kept
        }
    };
    // Four external intermediates can be re-read. Those under a single CA cannot be recreated.
    let four = || kept.authority.has_foreign_intermediates().then(|| kept.authority.list_cas());
    let replaced = desired.in_use.check_for_loss(found.or_else(four), desired.retire, now)?;
    kept.events.extend(replaced);
    Ok(kept)
}

fn admin_leaf(stored: CaSecrets<'_>) -> Option<&[u8]> {
    stored.admin?.get("tls.crt").map(Vec::as_slice)
}

fn is_known_to_brokers(hierarchy: &Hierarchy, stored: CaSecrets<'_>) -> bool {
    let issuer = hierarchy.intermediate(Purpose::Admin).certificate.as_bytes();
    admin_leaf(stored).is_some_and(|leaf| is_signed_by(leaf, issuer) == Ok(true))
}

impl ReconciledCa {
    fn from_authority(authority: Authority) -> Self {
        Self { authority, issued: None, events: Vec::new(), problem: None }
    }

    /// Makes `wanted` the next CAs, unless they are the current ones.
    fn start_rotation_to(&mut self, wanted: Hierarchy, desired: &CaSpec<'_>) {
        let authority = &mut self.authority;
        let (ids, current) = (wanted.ids(), authority.current.ids());
        if ids == current {
            authority.current = wanted;
            self.events.extend(authority.next.take().map(|_| RotationEvent::Cancelled));
        } else if authority.next.as_ref().is_some_and(|next| next.ids() == ids) {
            authority.next = Some(wanted);
        } else if desired.is_bootstrapped {
            authority.next = Some(wanted);
            let new = ids.into_iter().filter(|id| !current.contains(id));
            self.events.push(RotationEvent::Started(new.collect()));
        } else {
            *authority =
                Authority { revision: authority.revision, ..Authority::from_hierarchy(wanted) };
        }
    }

    /// Switches at once if the brokers' chain has expired or forbids one of their names: they
    /// cannot be queried, so the rotation would wait forever.
    fn switch_if_unverifiable(
        &mut self,
        desired: &CaSpec<'_>,
        now: Timestamp,
    ) -> Result<(), PkiError> {
        let Authority { current, next: Some(next), .. } = &self.authority else { return Ok(()) };
        let is_refused =
            |cas: &Hierarchy| test_leaf_error(cas, Purpose::Server, desired, now).is_some();
        if current.has_expired(now) || is_refused(current) && !is_refused(next) {
            self.events.push(RotationEvent::Switched(self.authority.activate_next(now)?));
        }
        Ok(())
    }
}
