//! The state of a password rotation, which the user's Secret stores. Pure.
//!
//! A higher `revision` starts a rotation, and so does a new password before the spec's deadline. Only
//! the deadline ends it, so reverting the edit locks nobody out. While the brokers can hold only one
//! password, the rotation waits, and the password stays as it is.

use broker_policy::PasswordHash;
use broker_policy::record::PreviousPassword;
use broker_policy::scram::ScramCredential;
use jiff::{SignedDuration, Timestamp};
use operator_api::MqttUser;
use serde::{Deserialize, Serialize};

use super::credentials::{USERNAME, stored_password};
use super::{PasswordRequest, SecretData};
use crate::policy::{Problem, ProblemReason, UserCredential};

/// The Secret's entry.
pub(super) const ROTATION: &str = "rotation";
/// For this long after the deadline, a later deadline makes the previous password valid again.
const KEPT_FOR: SignedDuration = SignedDuration::from_hours(24);

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Rotation {
    revision: u32,
    previous: Option<PreviousPassword>,
    /// Whether the deadline was ahead when this was written.
    is_overlapping: bool,
    /// The deadline of a rotation that could not start.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_until: Option<u64>,
}

impl Rotation {
    fn stored(data: Option<&SecretData>) -> Self {
        data.and_then(|it| serde_json::from_slice(it.get(ROTATION)?).ok()).unwrap_or_default()
    }

    /// Whether the spec asks for a new password in place of the stored one.
    pub(super) fn is_requested(user: &MqttUser, existing: Option<&SecretData>) -> bool {
        let stored = Self::stored(existing).revision;
        user.spec.password_rotation.as_ref().is_some_and(|it| it.revision > stored)
            && own_password(existing).is_some()
    }

    /// Whether the password must not become the one in `data` yet. If a deadline has passed while an
    /// earlier operator could not start the rotation, the devices had no time to change.
    pub(super) fn must_wait(request: &PasswordRequest<'_>, data: &SecretData) -> bool {
        let PasswordRequest { user, existing, now, .. } = *request;
        let Some((spec, (old, _))) =
            user.spec.password_rotation.as_ref().zip(own_password(existing))
        else {
            return false;
        };
        let is_new = stored_password(data).is_some_and(|(new, _)| new != old);
        (is_new || Self::is_requested(user, existing))
            && Self::stored(existing).waiting_until.is_some_and(|until| {
                until == seconds(spec.overlap_until.0) && until <= seconds(now)
            })
    }

    /// Applies the user's spec to the stored state, and adds the result to the new Secret `data`.
    pub(super) fn update(request: &PasswordRequest<'_>, data: &mut SecretData, waits: bool) {
        let PasswordRequest { user, existing, now, .. } = *request;
        let (mut next, now) = (Self::stored(existing), seconds(now));
        let (before, after) = (own_password(existing), stored_password(data).map(|it| it.0));
        let is_new = before.as_ref().map(|it| &it.0) != after.as_ref();
        let spec = user.spec.password_rotation.as_ref();
        let wanted = spec.map(|it| seconds(it.overlap_until.0));
        next.waiting_until = wanted.filter(|_| waits);
        let spec = spec.filter(|_| !waits);
        let starts = spec.is_some_and(|it| it.revision > next.revision)
            || (is_new && !next.is_overlapping && wanted > Some(now));
        // A return to the previous password swaps the two.
        let reverted = next
            .previous
            .as_ref()
            .filter(|it| is_new && next.is_overlapping && Some(&it.password) == after.as_ref());
        if let Some(until) = reverted.map(|it| it.until).or(starts.then_some(now)) {
            next.previous = before.map(|(password, scram)| PreviousPassword {
                password,
                scram,
                since: 0,
                until,
            });
        } else if is_new && spec.is_none() {
            next.previous = None;
        }
        let spec = spec.filter(|it| starts || it.revision >= next.revision);
        next.revision = spec.map_or(next.revision, |it| it.revision);
        if let Some(previous) = &mut next.previous {
            previous.since = if is_new { now } else { previous.since };
            // A deadline long ago must not delete the hash at once.
            let ended = if next.is_overlapping { now } else { previous.until.min(now) };
            if let Some(wanted) = spec.and(wanted) {
                previous.until = if wanted > now { wanted } else { ended };
            }
        }
        next.is_overlapping = next.previous.as_ref().is_some_and(|it| now < it.until);
        next.previous.take_if(|it| now >= it.until + KEPT_FOR.as_secs().unsigned_abs());
        if next.revision > 0 || waits {
            data.insert(ROTATION.into(), serde_json::to_vec(&next).unwrap_or_default());
        }
    }
}

/// Without a username, the Secret is what a deleted user has left, whose password must not return.
fn own_password(data: Option<&SecretData>) -> Option<(PasswordHash, Option<ScramCredential>)> {
    data.filter(|it| it.contains_key(USERNAME)).and_then(stored_password)
}

/// Why the rotation in a user's Secret has not started, if it waits.
#[must_use]
pub fn waiting_problem(data: &SecretData) -> Option<Problem> {
    Rotation::stored(Some(data)).waiting_until?;
    let message = "spec.passwordRotation.overlapUntil: it passed before the rotation could start; set a \
                   later time. Until then, the password stays as it is";
    Some(Problem::new(ProblemReason::InvalidSpec, message))
}

/// Ends the overlap of a credential whose Secret cannot be updated. Returns when to check again.
pub fn expire_overlap(
    credential: &mut UserCredential,
    user: &MqttUser,
    now: Timestamp,
) -> Option<Timestamp> {
    let UserCredential::Rotating(hash, scram, previous) = credential else { return None };
    let wanted = user.spec.password_rotation.as_ref().map(|it| seconds(it.overlap_until.0));
    let until = previous.until.min(wanted.unwrap_or(u64::MAX));
    if until > seconds(now) {
        return Timestamp::from_second(until.try_into().ok()?).ok();
    }
    *credential = UserCredential::Password(hash.clone(), scram.clone());
    None
}

fn seconds(time: Timestamp) -> u64 {
    time.as_second().try_into().unwrap_or(0)
}

/// The passwords that a user's Secret admits.
#[must_use]
pub fn stored_credential(data: &SecretData) -> UserCredential {
    let Some((hash, scram)) = stored_password(data) else { return UserCredential::Missing };
    let Rotation { previous, is_overlapping, .. } = Rotation::stored(Some(data));
    match previous.filter(|it| is_overlapping && it.password != hash) {
        Some(previous) => UserCredential::Rotating(hash, scram, previous.into()),
        None => UserCredential::Password(hash, scram),
    }
}

/// When the Secret must be updated next: to end the overlap, or to delete the previous hash.
#[must_use]
pub fn next_update(data: &SecretData) -> Option<Timestamp> {
    let Rotation { previous, is_overlapping, .. } = Rotation::stored(Some(data));
    let until = Timestamp::from_second(previous?.until.try_into().ok()?).ok()?;
    if is_overlapping { Some(until) } else { until.checked_add(KEPT_FOR).ok() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::user::credentials::tests::request;
    use crate::user::password_secret;

    const DAY: i64 = 86_400;

    /// The Secret after a reconcile at second `now`. `spec` has the revision and the deadline.
    fn step(existing: Option<&SecretData>, spec: Option<(u32, i64)>, now: i64) -> SecretData {
        step_with(existing, spec, now, None).0
    }

    fn step_with(
        existing: Option<&SecretData>,
        spec: Option<(u32, i64)>,
        now: i64,
        provided: Option<&[u8]>,
    ) -> (SecretData, MqttUser) {
        let at = |second| Timestamp::from_second(second).unwrap();
        let rotation = spec.map(|(revision, until)| serde_json::json!({"revision": revision, "overlapUntil": at(until)}));
        let spec =
            serde_json::json!({"clusterRef": {"name": "fleet"}, "passwordRotation": rotation});
        let user = &MqttUser::new("pump", serde_json::from_value(spec).unwrap());
        let (random, now, base) = ([now as u8; 24], at(now), request(user, existing));
        let request = PasswordRequest { provided, random, now, ..base };
        (password_secret(&request).unwrap(), user.clone())
    }

    /// Which of the `secrets`' passwords `data` admits.
    fn admitted<const N: usize>(data: &SecretData, secrets: [&SecretData; N]) -> [bool; N] {
        secrets.map(|secret| match stored_credential(data) {
            UserCredential::Rotating(_, _, it) if it.password.verify(&secret["password"]) => true,
            UserCredential::Rotating(hash, ..) | UserCredential::Password(hash, _) => {
                hash.verify(&secret["password"])
            }
            _ => false,
        })
    }

    #[test]
    fn both_passwords_work_until_the_deadline_even_if_the_edit_is_reverted() {
        let old = step(None, None, 1);
        let new = step(Some(&old), Some((1, 100)), 2);
        assert_ne!(new["password"], old["password"]);
        assert_eq!(step(Some(&new), Some((1, 100)), 3), new);
        assert_eq!(step(Some(&new), None, 4), new);
        assert_eq!(admitted(&new, [&old, &new]), [true, true]);
        assert_eq!(next_update(&new).unwrap().as_second(), 100);
        for spec in [None, Some((1, 100))] {
            assert_eq!(admitted(&step(Some(&new), spec, 100), [&old, &new]), [false, true]);
        }
    }

    #[test]
    fn an_ended_overlap_can_be_extended_for_a_day() {
        let old = step(None, None, 1);
        let new = step(Some(&old), Some((1, 9 * DAY)), 2);
        let ended = step(Some(&new), Some((1, 0)), 3 * DAY);
        assert_eq!(admitted(&ended, [&old, &new]), [false, true]);
        assert_eq!(step(Some(&ended), Some((1, 0)), 3 * DAY + 9), ended);
        assert_eq!(admitted(&step(Some(&ended), Some((1, 9 * DAY)), 3 * DAY + 9), [&old]), [true]);
        let purged = step(Some(&ended), Some((1, 0)), 4 * DAY);
        assert_eq!(
            admitted(&step(Some(&purged), Some((1, 9 * DAY)), 5 * DAY), [&old, &new]),
            [false, true]
        );
    }

    #[test]
    fn only_a_higher_revision_of_an_existing_password_starts_a_rotation() {
        let first = step(None, Some((2, 100)), 1);
        assert_eq!(step(Some(&first), Some((2, 100)), 2), first);
        assert_eq!(step(Some(&first), Some((1, 100)), 3), first);
        let mut of_deleted_user = first.clone();
        of_deleted_user.retain(|key, _| key == "passwordHash");
        assert_eq!(admitted(&step(Some(&of_deleted_user), Some((3, 100)), 4), [&first]), [false]);
    }

    #[test]
    fn a_provided_password_overlaps_with_a_used_revision_and_after_a_rollback() {
        let step =
            |before, spec, now, text: &str| step_with(before, spec, now, Some(text.as_bytes())).0;
        let a = step(None, Some((1, 0)), 1, "a");
        let b = step(Some(&a), Some((1, 100)), 2, "b");
        assert_eq!(admitted(&b, [&a, &b]), [true, true]);
        assert_eq!(admitted(&step(Some(&b), None, 3, "a"), [&a, &b]), [true, true]);
        assert_eq!(admitted(&step(Some(&b), None, 3, "c"), [&a, &b]), [false, false]);
        assert_eq!(admitted(&step(Some(&a), Some((1, 0)), 3, "b"), [&a, &b]), [false, true]);
    }

    #[test]
    fn an_overlap_also_ends_while_the_secret_cannot_be_updated() {
        let (new, user) = step_with(Some(&step(None, None, 1)), Some((1, 100)), 2, None);
        let (mut credential, at) =
            (stored_credential(&new), |it| Timestamp::from_second(it).unwrap());
        assert_eq!(expire_overlap(&mut credential, &user, at(99)), Some(at(100)));
        assert_eq!(expire_overlap(&mut credential, &user, at(100)), None);
        assert!(matches!(credential, UserCredential::Password(..)));
    }

    #[test]
    fn a_rotation_that_missed_its_deadline_while_it_waited_needs_a_later_one() {
        let mut old = step(None, None, 1);
        old.insert(
            ROTATION.into(),
            serde_json::to_vec(&Rotation { waiting_until: Some(100), ..Rotation::default() })
                .unwrap(),
        );
        let waiting = step(Some(&old), Some((1, 100)), DAY);
        assert_eq!(waiting["password"], old["password"]);
        assert!(waiting_problem(&waiting).unwrap().message.contains("set a later time"));
        let new = step(Some(&waiting), Some((1, 2 * DAY)), DAY);
        assert_eq!((admitted(&new, [&old, &new]), waiting_problem(&new)), ([true; 2], None));
        assert_ne!(new["password"], old["password"]);
    }
}
