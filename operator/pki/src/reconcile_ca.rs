//! Reconciles the current and next CAs with the spec, without querying brokers.
//!
//! Operator-managed CAs are stored in one Secret. With an external CA, the active CAs are stored in
//! another, so that editing the user's Secret starts a rotation instead of an immediate swap.

use jiff::Timestamp;

use crate::ca_loss::CasInUse;
use crate::ca_set::{Authority, read};
use crate::certificate::is_signed_by;
use crate::error::PkiError;
use crate::external_ca::ExternalCa;
use crate::external_ca_trial::refusal;
use crate::hierarchy::{Counters, Hierarchy, Names};
use crate::issue_outcome::{IssueReason, SecretData};
use crate::purpose::Purpose;
use crate::rotation::RotationEvent;

/// The data of the operator's Secrets; `None` if a Secret does not exist.
#[derive(Clone, Copy, Default)]
pub struct CaSecrets<'a> {
    /// The operator-managed CAs.
    pub own: Option<&'a SecretData>,
    /// The active CAs derived from an external CA.
    pub in_effect: Option<&'a SecretData>,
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

/// The active CAs. Store them before any leaf: as [`CaSecrets::own`] for [`Source::Own`], then delete
/// the other Secret; otherwise as [`CaSecrets::in_effect`].
#[derive(Debug)]
pub struct ReconciledCa<T = Authority> {
    /// The CAs.
    pub authority: T,
    /// Why the operator-managed CAs were created or renewed.
    pub issued: Option<IssueReason>,
    /// The steps of a rotation that were taken.
    pub news: Vec<RotationEvent>,
    /// Why the user's Secret was rejected.
    pub problem: Option<PkiError>,
}

/// Creates, validates and renews the CAs, starts a requested rotation, and removes old CAs when
/// due. [`crate::advance_rotation`] performs the steps in between.
///
/// # Errors
/// No CA is usable: the stored one is lost ([`PkiError::is_loss`]), or none is stored and the
/// external one is invalid ([`PkiError::is_of_given_authority`]).
pub fn keep_authority(
    stored: CaSecrets<'_>,
    wish: &CaSpec<'_>,
    now: Timestamp,
) -> Result<ReconciledCa, PkiError> {
    let (before, mut kept) = match wish.source {
        Source::Own => {
            let own = wish.in_use.usable(stored.own.map(read))?;
            let left = stored.in_effect.and_then(|data| read(data).ok());
            (own.clone(), keep_own(own, left, wish, now)?)
        }
        Source::Given(_) | Source::Missing => {
            let in_effect = wish.in_use.usable(stored.in_effect.map(read))?;
            (in_effect.clone(), keep_given(in_effect, stored, wish, now)?)
        }
    };
    let authority = &mut kept.authority;
    let dropped = authority.drop_retired(wish.retire, now);
    kept.news.extend((!dropped.is_empty()).then_some(RotationEvent::Retired(dropped)));
    let is_untouched = authority.revision == 0 && kept.news.is_empty();
    let stays_plain = is_untouched && matches!(wish.source, Source::Own);
    if !stays_plain && before.as_ref() != Some(&*authority) {
        authority.revision = authority.revision.saturating_add(1);
    }
    Ok(kept)
}

/// `left`: the CAs that were active while the spec referenced an external CA.
fn keep_own(
    own: Option<Authority>,
    left: Option<Authority>,
    wish: &CaSpec<'_>,
    now: Timestamp,
) -> Result<ReconciledCa, PkiError> {
    let (first, later) = (Names::First(wish.cluster_name), Names::Later(wish.cluster_name));
    let left = left.filter(|left| own.as_ref().is_none_or(|own| left.revision > own.revision));
    let stored = left.as_ref().or(own.as_ref()).map(Authority::listed);
    let replaced = wish.in_use.check(stored, wish.retire, now)?;
    let mut kept = match (own, left) {
        (own, Some(left)) => {
            // Devices may still trust the operator's previous root.
            let mut earlier =
                own.into_iter().flat_map(|own| own.next.into_iter().chain([own.current]));
            let mut wanted = match earlier.find(|earlier| earlier.root.key.is_some()) {
                Some(earlier) => earlier,
                None => Hierarchy::make(later, wish.counters, now)?,
            };
            wanted.renew(now)?;
            let mut kept = ReconciledCa::of(left);
            kept.aim_at(wanted, wish);
            kept
        }
        (Some(own), None) => ReconciledCa::of(own),
        (None, None) => {
            let names = if replaced.is_some() { later } else { first };
            let made = Authority::of(Hierarchy::make(names, wish.counters, now)?);
            ReconciledCa { issued: Some(IssueReason::Missing), ..ReconciledCa::of(made) }
        }
    };
    kept.news.extend(replaced);
    if wish.is_bootstrapped && kept.authority.next.is_none() {
        let current = &kept.authority.current;
        let wanted = if wish.counters.root > current.counters.root {
            Some(Hierarchy::make(later, wish.counters.at_least(current.counters), now)?)
        } else if let Some(root) = current.root.signer() {
            current.rotated(wish.counters, &root, wish.cluster_name, now)?
        } else {
            None
        };
        if let Some(wanted) = wanted {
            kept.aim_at(wanted, wish);
        }
    }
    if kept.authority.current.root.key.is_none() {
        kept.switch_if_unverifiable(wish, now)?;
    }
    kept.issued = kept.authority.current.renew(now)?.or(kept.issued);
    Ok(kept)
}

fn keep_given(
    in_effect: Option<Authority>,
    stored: CaSecrets<'_>,
    wish: &CaSpec<'_>,
    now: Timestamp,
) -> Result<ReconciledCa, PkiError> {
    let own = stored.own.and_then(|data| read(data).ok());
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
    let given = match wish.source {
        Source::Given(data) => ExternalCa::read(data, now).and_then(|given| {
            let in_use = match (&base, &given) {
                (Some(base), _) => Some(&base.current),
                (None, ExternalCa::Four(four)) if is_known_to_brokers(four, stored) => {
                    Some(&**four)
                }
                (None, _) => None,
            };
            given.check(in_use, wish.server_names, now)?;
            let wanted = given.wanted(base.as_ref(), wish, now)?;
            given.try_out(&wanted, in_use, wish, now)?;
            Ok((wanted, given))
        }),
        Source::Own | Source::Missing => {
            Err(crate::ca_validation::unfit("the Secret", "it does not exist: create it"))
        }
    };
    let found = base.as_ref().map(Authority::listed);
    let mut kept = match (base, given) {
        (None, given) => {
            ReconciledCa::of(Authority { revision: own_revision, ..Authority::of(given?.0) })
        }
        (Some(base), Err(problem)) => {
            ReconciledCa { problem: Some(problem), ..ReconciledCa::of(base) }
        }
        (Some(mut base), Ok((wanted, given))) => {
            given.refresh(&mut base.current);
            let mut kept = ReconciledCa::of(base);
            kept.aim_at(wanted, wish);
            kept.switch_if_unverifiable(wish, now)?;
            kept
        }
    };
    // Four external intermediates can be re-read. Those under a single CA cannot be recreated.
    let four = || kept.authority.has_foreign_intermediates().then(|| kept.authority.listed());
    let replaced = wish.in_use.check(found.or_else(four), wish.retire, now)?;
    kept.news.extend(replaced);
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
    fn of(authority: Authority) -> Self {
        Self { authority, issued: None, news: Vec::new(), problem: None }
    }

    /// Makes `wanted` the next CAs, unless they are the current ones.
    fn aim_at(&mut self, wanted: Hierarchy, wish: &CaSpec<'_>) {
        let authority = &mut self.authority;
        let (ids, current) = (wanted.ids(), authority.current.ids());
        if ids == current {
            authority.current = wanted;
            self.news.extend(authority.next.take().map(|_| RotationEvent::Cancelled));
        } else if authority.next.as_ref().is_some_and(|next| next.ids() == ids) {
            authority.next = Some(wanted);
        } else if wish.is_bootstrapped {
            authority.next = Some(wanted);
            let new = ids.into_iter().filter(|id| !current.contains(id));
            self.news.push(RotationEvent::Started(new.collect()));
        } else {
            *authority = Authority { revision: authority.revision, ..Authority::of(wanted) };
        }
    }

    /// Switches at once if the brokers' chain has expired or forbids one of their names: they
    /// cannot be queried, so the rotation would wait forever.
    fn switch_if_unverifiable(
        &mut self,
        wish: &CaSpec<'_>,
        now: Timestamp,
    ) -> Result<(), PkiError> {
        let Authority { current, next: Some(next), .. } = &self.authority else { return Ok(()) };
        let is_refused = |cas: &Hierarchy| refusal(cas, Purpose::Server, wish, now).is_some();
        if current.has_ended(now) || is_refused(current) && !is_refused(next) {
            self.news.push(RotationEvent::Switched(self.authority.switch(now)?));
        }
        Ok(())
    }
}
