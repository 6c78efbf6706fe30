//! User credentials and password hashes. Pure: hashing is deterministic for a password and user, so
//! an operator restart changes nothing.

use std::num::NonZeroU32;

use broker_policy::password::{Argon2Cost, GENERATED_ITERATIONS};
use broker_policy::{Digest, PasswordError, PasswordHash};
use jiff::Timestamp;
use operator_api::{AccessObject as _, MqttUser};

use super::{Problem, ProblemReason, UserCredential};
use crate::cluster::ValidatedCluster;

const SALT_BYTES: usize = 16;
/// How many seconds a certificate may predate its user if the first issue time is unknown. The
/// operator backdates certificates by five minutes, and clocks differ.
const OLDER_BY_MAX: i64 = 600;
/// How many seconds after its user's creation the first certificate may be issued. A later date
/// means that a Secret was lost, so earlier certificates also belong to this user.
const FIRST_WITHIN: i64 = 600;

/// The users that refuse certificates older than themselves.
///
/// With an external CA, a deleted user's certificates are revoked instead, except a team's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cutoffs {
    /// The owner holds the `client` intermediate, and may issue a certificate before its user exists.
    Teams,
    /// Also the owner's users with a name that a removed team's user may have had.
    TeamNames,
    /// The operator manages the CA.
    Everybody,
}

impl Cutoffs {
    pub(crate) const fn of(cluster: &ValidatedCluster) -> Self {
        match cluster.authority_secret {
            None => Self::Everybody,
            Some(_) if cluster.has_parent_ca => Self::TeamNames,
            Some(_) => Self::Teams,
        }
    }

    pub(crate) fn applies_to(self, user: &MqttUser) -> bool {
        match self {
            Self::Teams => user.team().is_some(),
            Self::TeamNames => user.username().contains('.'),
            Self::Everybody => true,
        }
    }
}

impl UserCredential {
    /// Accepts certificates no older than the user's `first`, if that date is known.
    #[must_use]
    pub fn certificate_since(first: Option<Timestamp>) -> Self {
        let second = first.and_then(|first| u32::try_from(first.as_second()).ok());
        second.and_then(NonZeroU32::new).map_or(Self::Certificate, Self::CertificateSince)
    }

    /// Excludes certificates issued to an earlier user with the same name. This assumes that
    /// no certificate is issued before its user exists.
    #[must_use]
    pub fn with_creation_cutoff(self, user: &MqttUser) -> Self {
        let first = match self {
            Self::Certificate => None,
            Self::CertificateSince(first) => Some(first),
            Self::Pinned(key, own) => {
                return Self::Pinned(key, own.with_creation_cutoff(user).into());
            }
            other => return other,
        };
        let created = user.metadata.creation_timestamp.as_ref().map(|time| time.0.as_second());
        let Some(created) = created else { return self };
        let first = first.filter(|first| i64::from(first.get()) <= created + FIRST_WITHIN);
        let known = || NonZeroU32::new(u32::try_from(created - OLDER_BY_MAX).ok()?);
        first.or_else(known).map_or(Self::Certificate, Self::CertificateSince)
    }

    /// Removes the cut-off date, which accepts all certificates with the username.
    #[must_use]
    pub fn without_cutoff(self) -> Self {
        match self {
            Self::CertificateSince(_) => Self::Certificate,
            Self::Pinned(key, own) => Self::Pinned(key, own.without_cutoff().into()),
            other => other,
        }
    }
}

/// The origin of a password, which determines the hash cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PasswordOrigin {
    /// Generated with at least 160 random bits, so one round of a salted hash is enough.
    Generated,
    /// Provided in a Secret, so it needs a slow hash.
    Chosen,
}

/// A deterministic salt that is unique per user and cluster.
///
/// `user` is the username, so that a recreated user with the same password gets the same hash, and
/// with it its orphaned sessions.
pub fn salt_of_user(cluster_id: &str, user: &str) -> [u8; SALT_BYTES] {
    let digest = Digest::of(format!("dunlin user salt\0{cluster_id}\0{user}").as_bytes());
    let mut salt = [0; SALT_BYTES];
    salt.copy_from_slice(&digest.as_bytes()[..SALT_BYTES]);
    salt
}

/// The hash of a user's password: the one that is `known` if it still verifies, so that a hash
/// made elsewhere or at another cost stays, otherwise a new one.
///
/// A chosen password costs some 20 milliseconds, both to verify and to hash: keep the outcome.
///
/// # Errors
/// The hash could not be made; with the parameters here that does not happen.
pub fn hash_password(
    known: Option<&PasswordHash>,
    password: &[u8],
    salt: &[u8; SALT_BYTES],
    origin: PasswordOrigin,
) -> Result<PasswordHash, PasswordError> {
    if let Some(known) = known.filter(|known| known.verify(password)) {
        return Ok(known.clone());
    }
    match origin {
        PasswordOrigin::Generated => {
            PasswordHash::pbkdf2_sha512(password, salt, GENERATED_ITERATIONS)
        }
        PasswordOrigin::Chosen => PasswordHash::argon2id(password, salt, Argon2Cost::default()),
    }
}

/// Reads `given`, the content of the Secret that the user names, as a hash. `None` for a user without
/// `hashSecretRef`.
///
/// # Errors
/// The content is no hash.
pub fn provided_hash(
    user: &MqttUser,
    given: Option<&[u8]>,
) -> Result<Option<PasswordHash>, Problem> {
    let password = user.spec.authentication.password.as_ref();
    let Some(secret) = password.and_then(|password| password.hash_secret_ref.as_ref()) else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(given.unwrap_or_default());
    PasswordHash::parse_any(text.trim()).map(Some).map_err(|error| {
        Problem::new(ProblemReason::CredentialsMissing, format!("Secret {}: {error}", secret.name))
    })
}

#[cfg(test)]
mod tests {
    use broker_policy::VerificationCost;

    use super::*;

    #[test]
    fn the_same_password_gives_the_same_hash_and_users_differ() {
        let hash = |user: &str| {
            let salt = salt_of_user("01K", user);
            hash_password(None, b"p", &salt, PasswordOrigin::Generated).unwrap()
        };
        assert_eq!(hash("a"), hash("a"));
        assert_ne!(hash("a"), hash("b"));
        assert_eq!(hash("a").cost(), VerificationCost::Inline);
    }

    #[test]
    fn certificates_of_an_earlier_user_of_the_name_are_not_accepted() {
        let spec = serde_yaml::from_str("{clusterRef: {name: fleet}}").unwrap();
        let mut user = MqttUser::new("pump", spec);
        let of = |user: &MqttUser| UserCredential::Certificate.with_creation_cutoff(user);
        assert_eq!(of(&user), UserCredential::Certificate);
        user.metadata.creation_timestamp =
            Some(serde_yaml::from_str("1970-01-01T01:00:00Z").unwrap());
        assert_eq!(of(&user), UserCredential::CertificateSince(NonZeroU32::new(3_000).unwrap()));
        assert_eq!(UserCredential::Missing.with_creation_cutoff(&user), UserCredential::Missing);
        let first = |second| {
            let first = Some(Timestamp::from_second(second).unwrap());
            UserCredential::certificate_since(first).with_creation_cutoff(&user)
        };
        let since = |second| UserCredential::CertificateSince(NonZeroU32::new(second).unwrap());
        assert_eq!(first(3_301), since(3_301), "to the second, where the first one is known");
        assert_eq!(first(2_000), since(2_000), "the operator's clock is far behind");
        assert_eq!(
            first(90_000),
            since(3_000),
            "its Secret was lost, and there were others before"
        );
        assert_eq!(first(3_301).without_cutoff(), UserCredential::Certificate);
    }

    #[test]
    fn a_known_hash_stays_while_it_verifies() {
        let salt = salt_of_user("01K", "a");
        let known = PasswordHash::pbkdf2_sha512(b"p", b"another salt", 101).unwrap();
        let hash = |password: &[u8]| {
            hash_password(Some(&known), password, &salt, PasswordOrigin::Generated).unwrap()
        };
        assert_eq!(hash(b"p"), known);
        assert_ne!(hash(b"q"), known);
        assert!(hash(b"q").verify(b"q"));
    }
}
