//! The CAs that devices depend on. A Secret that has lost one waits for its copy, or for the user's word. Pure.

use jiff::Timestamp;

use crate::error::PkiError;
use crate::hierarchy::{ROOT, short_digest};
use crate::purpose::Purpose;
use crate::retired::{Listed, Standing};
use crate::rotation::News;

/// What is known of the CAs of one Secret, from outside that Secret.
#[derive(Clone, Copy, Default)]
pub struct InUse<'a> {
    /// Whether anybody may hold a certificate of theirs.
    pub is_any: bool,
    /// As they were last listed; empty if that is not known. The list may be some steps behind.
    pub cas: &'a [Listed],
    /// Whether the user has answered with the [`loss_id`].
    pub is_given_up: bool,
}

/// What the user writes to give these CAs of a cluster up. It fits no later loss, so it may stay in a manifest.
#[must_use]
pub fn loss_id(cluster: &str, cas: &[Listed]) -> String {
    let ids: String = cas.iter().map(|ca| ca.id.as_str()).collect();
    format!("lost-{}", short_digest(format!("{cluster} {ids}").as_bytes(), 8))
}

impl InUse<'_> {
    /// What was read of a Secret. A damaged one that is given up counts as none.
    pub(crate) fn usable<T>(
        &self,
        read: Option<Result<T, PkiError>>,
    ) -> Result<Option<T>, PkiError> {
        read.filter(|read| read.is_ok() || !self.is_given_up).transpose()
    }

    /// Checks that the `stored` CAs lock no device out. The news is that the user has allowed it.
    pub(crate) fn check(
        &self,
        stored: Option<Vec<Listed>>,
        retire: &[String],
        now: Timestamp,
    ) -> Result<Option<News>, PkiError> {
        let loss = match stored {
            None => self.is_any.then_some(PkiError::CaGone),
            Some(stored) => self.lacking(&stored, retire, now).map(|id| PkiError::CaLacking { id }),
        };
        match loss {
            Some(loss) if !self.is_given_up => Err(loss),
            loss => Ok(loss.map(|_| News::Replaced)),
        }
    }

    /// A CA that devices depend on, and that no step of a rotation can have taken from `stored`.
    fn lacking(&self, stored: &[Listed], retire: &[String], now: Timestamp) -> Option<String> {
        let is_current = |ca: &&Listed| ca.standing == Standing::Current;
        let named = || self.cas.iter().filter(|ca| retire.contains(&ca.id));
        // A root that is retired takes others with it.
        if named().any(|ca| !is_current(&ca)) {
            return None;
        }
        // One that still issues stays, but old CAs below it leave.
        let old_ones_leave = named().next().is_some();
        let has_switched = || {
            let mut issuing = self.cas.iter().filter(is_current);
            issuing.any(|ca| stored.iter().filter(is_current).all(|it| it.id != ca.id))
        };
        let is_needed = |ca: &&Listed| {
            let is_for_devices =
                [ROOT, Purpose::Client.as_str()].contains(&ca.role()) || ca.is_for_enrolment();
            let stays = match ca.standing {
                Standing::Next => false,
                Standing::Current => true,
                Standing::Retiring => !old_ones_leave,
                // A switch to a root from outside ends the cross-certificates.
                Standing::CrossSigning => !old_ones_leave && !has_switched(),
            };
            is_for_devices && stays && ca.until.is_none_or(|until| now < until)
        };
        let mut needed = self.cas.iter().filter(is_needed);
        needed.find(|ca| stored.iter().all(|it| it.id != ca.id)).map(|ca| ca.id.clone())
    }
}
