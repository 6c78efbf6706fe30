//! Detects the loss of a CA that devices depend on. The user must restore it or confirm its
//! replacement. Pure.

use jiff::Timestamp;

use crate::error::PkiError;
use crate::hierarchy::{ROOT, short_digest};
use crate::purpose::Purpose;
use crate::retired_ca::{CaStage, ListedCa};
use crate::rotation::RotationEvent;

/// The state of one Secret's CAs, as recorded outside that Secret.
#[derive(Clone, Copy, Default)]
pub struct CasInUse<'a> {
    /// Whether certificates from these CAs may be in use.
    pub may_be_in_use: bool,
    /// The CAs as last listed; empty if unknown. The list may lag by several rotation steps.
    pub cas: &'a [ListedCa],
    /// Whether the user has confirmed the replacement with the [`loss_id`].
    pub is_loss_confirmed: bool,
}

/// The token that confirms replacing these lost CAs. It matches no later loss, so it may stay in a
/// manifest.
#[must_use]
pub fn loss_id(cluster: &str, cas: &[ListedCa]) -> String {
    let ids: String = cas.iter().map(|ca| ca.id.as_str()).collect();
    format!("lost-{}", short_digest(format!("{cluster} {ids}").as_bytes(), 8))
}

impl CasInUse<'_> {
    /// Treats a damaged Secret as absent once its replacement is confirmed.
    pub(crate) fn discard_if_confirmed<T>(
        &self,
        read: Option<Result<T, PkiError>>,
    ) -> Result<Option<T>, PkiError> {
        read.filter(|read| read.is_ok() || !self.is_loss_confirmed).transpose()
    }

    /// Checks that the `stored` CAs lock out no device. Returns an event for a confirmed loss.
    pub(crate) fn check_for_loss(
        &self,
        stored: Option<Vec<ListedCa>>,
        retire: &[String],
        now: Timestamp,
    ) -> Result<Option<RotationEvent>, PkiError> {
        let loss = match stored {
            None => self.may_be_in_use.then_some(PkiError::CaGone),
            Some(stored) => {
                self.find_missing(&stored, retire, now).map(|id| PkiError::CaLacking { id })
            }
        };
        match loss {
            Some(loss) if !self.is_loss_confirmed => Err(loss),
            loss => Ok(loss.map(|_| RotationEvent::Replaced)),
        }
    }

    /// An in-use CA that is missing from `stored`, and that no rotation step can have removed.
    fn find_missing(
        &self,
        stored: &[ListedCa],
        retire: &[String],
        now: Timestamp,
    ) -> Option<String> {
        let is_current = |ca: &&ListedCa| ca.stage == CaStage::Current;
        let named = || self.cas.iter().filter(|ca| retire.contains(&ca.id));
        // Retiring a root also removes other CAs.
        if named().any(|ca| !is_current(&ca)) {
            return None;
        }
        // An issuing root stays, but the old CAs under it are removed.
        let old_ones_leave = named().next().is_some();
        let has_switched = || {
            let mut issuing = self.cas.iter().filter(is_current);
            issuing.any(|ca| stored.iter().filter(is_current).all(|it| it.id != ca.id))
        };
        let is_needed = |ca: &&ListedCa| {
            let is_for_devices =
                [ROOT, Purpose::Client.as_str()].contains(&ca.role()) || ca.is_for_enrolment();
            let stays = match ca.stage {
                CaStage::Next => false,
                CaStage::Current => true,
                CaStage::Retiring => !old_ones_leave,
                // Switching to an external root removes the cross-certificates.
                CaStage::CrossSigning => !old_ones_leave && !has_switched(),
            };
            is_for_devices && stays && ca.until.is_none_or(|until| now < until)
        };
        let mut needed = self.cas.iter().filter(is_needed);
        needed.find(|ca| stored.iter().all(|it| it.id != ca.id)).map(|ca| ca.id.clone())
    }
}
