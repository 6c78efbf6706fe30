//! An index of sessions by user, so that a change to one user needs no full scan. Pure.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use broker_policy::realm::login_name;

use super::SessionSlot;

/// A hash of a username without realm or provider. Collisions are possible.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UserHash(u32);

impl UserHash {
    /// `None` for an anonymous user.
    pub(crate) fn of(username: Option<&str>) -> Option<Self> {
        Some(
            Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(login_name(username)?) as u32),
        )
    }

    /// The distinct hashes of these users.
    pub(crate) fn all<'a>(usernames: impl Iterator<Item = &'a str>) -> BTreeSet<Self> {
        usernames.filter_map(|username| Self::of(Some(username))).collect()
    }
}

/// Slots by user, in entries of eight bytes.
#[derive(Debug, Default)]
pub(crate) struct ByUser(BTreeSet<(UserHash, SessionSlot)>);

impl ByUser {
    pub(crate) fn insert(&mut self, username: Option<&str>, slot: SessionSlot) {
        self.0.extend(UserHash::of(username).map(|user| (user, slot)));
    }

    pub(crate) fn remove(&mut self, username: Option<&str>, slot: SessionSlot) {
        if let Some(user) = UserHash::of(username) {
            self.0.remove(&(user, slot));
        }
    }

    /// The slots of these users, and perhaps of others: the caller compares the names.
    pub(crate) fn slots(&self, users: &BTreeSet<UserHash>) -> impl Iterator<Item = SessionSlot> {
        users.iter().flat_map(|&user| self.slots_from(user, 0))
    }

    /// Like `slots`, for one user and starting at a given slot.
    pub(crate) fn slots_from(
        &self,
        user: UserHash,
        first: SessionSlot,
    ) -> impl Iterator<Item = SessionSlot> {
        self.0.range((user, first)..=(user, SessionSlot::MAX)).map(|(_, slot)| *slot)
    }
}
