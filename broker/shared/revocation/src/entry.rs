//! Revocation list entries. Pure.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{CertificateId, IssuerId};
use crate::revoked_keys::KeyId;
use crate::serial::Serial;

/// How long an entry is kept after its certificate expires, to allow for clock skew.
pub const EXPIRY_GRACE_SECONDS: i64 = 86_400;

/// The revocation reason. Source: RFC 5280 section 5.3.1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "RevocationReason")]
pub enum Reason {
    /// No reason is given.
    #[default]
    Unspecified,
    /// The private key may be compromised.
    KeyCompromise,
    /// The subject's affiliation has changed.
    AffiliationChanged,
    /// The certificate has been replaced.
    Superseded,
    /// The subject is no longer in service.
    CessationOfOperation,
    /// The certificate is temporarily suspended.
    CertificateHold,
    /// The subject's privileges have been withdrawn.
    PrivilegeWithdrawn,
}

impl Reason {
    /// The permanent reasons.
    pub const FINAL: [Self; 6] = [
        Self::Unspecified,
        Self::KeyCompromise,
        Self::AffiliationChanged,
        Self::Superseded,
        Self::CessationOfOperation,
        Self::PrivilegeWithdrawn,
    ];

    /// Its name in RFC 5280 and in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unspecified => "unspecified",
            Self::KeyCompromise => "keyCompromise",
            Self::AffiliationChanged => "affiliationChanged",
            Self::Superseded => "superseded",
            Self::CessationOfOperation => "cessationOfOperation",
            Self::CertificateHold => "certificateHold",
            Self::PrivilegeWithdrawn => "privilegeWithdrawn",
        }
    }

    /// Its code in a CRL.
    pub const fn code(self) -> u8 {
        match self {
            Self::Unspecified => 0,
            Self::KeyCompromise => 1,
            Self::AffiliationChanged => 3,
            Self::Superseded => 4,
            Self::CessationOfOperation => 5,
            Self::CertificateHold => 6,
            Self::PrivilegeWithdrawn => 9,
        }
    }
}

/// The reason why a certificate cannot be revoked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotRevocable {
    /// The input is not a valid certificate.
    #[error("it is not an X.509 certificate in PEM or DER format")]
    Unreadable,
    /// It is a CA certificate.
    #[error("it is a CA certificate, not a client certificate")]
    Authority,
}

/// A revocation list entry. It contains no username, so it is not personal data.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Revocation {
    /// The certificate's serial number.
    pub serial: Serial,
    /// Its issuer; `None` for every issuer, which needs a [unique](Serial::is_unique) serial number.
    #[serde(default)]
    pub issuer: Option<IssuerId>,
    /// The revocation reason.
    #[serde(default)]
    pub reason: Reason,
    /// The revocation time in Unix seconds, set by the broker. Absent for declared entries.
    #[serde(default)]
    pub revoked_at: Option<i64>,
    /// The certificate's expiry in Unix seconds. If absent, the entry is never removed.
    #[serde(default)]
    pub expires_at: Option<i64>,
}

impl Revocation {
    /// An entry for this serial number from any issuer.
    pub const fn of_serial(serial: Serial, reason: Reason) -> Self {
        Self { serial, issuer: None, reason, revoked_at: None, expires_at: None }
    }

    /// An entry for a certificate in DER.
    ///
    /// # Errors
    /// See [`NotRevocable`].
    pub fn of_certificate(der: &[u8], reason: Reason) -> Result<Self, NotRevocable> {
        let parsed = x509_parser::parse_x509_certificate(der);
        let (_, certificate) = parsed.map_err(|_| NotRevocable::Unreadable)?;
        if certificate.is_ca() {
            return Err(NotRevocable::Authority);
        }
        let serial = Serial::from_bytes(certificate.raw_serial());
        Ok(Self {
            issuer: Some(IssuerId::of_name(certificate.issuer().as_raw())),
            expires_at: Some(certificate.validity().not_after.timestamp()),
            ..Self::of_serial(serial.map_err(|_| NotRevocable::Unreadable)?, reason)
        })
    }

    /// Whether it is the [entry of a key](KeyId::entry).
    pub fn is_key(&self) -> bool {
        self.issuer == Some(IssuerId::OF_KEYS)
    }

    /// The entry that also revokes this certificate's `key`; `None` if the certificate is
    /// superseded or on hold.
    pub fn with_key(&self, key: KeyId) -> Option<Self> {
        let is_spared = matches!(self.reason, Reason::Superseded | Reason::CertificateHold);
        (!is_spared).then(|| key.entry(self.reason))
    }

    /// The entry for the key [embedded](KeyId::serial) in the serial number.
    pub(crate) fn with_embedded_key(&self) -> Option<Self> {
        self.with_key(KeyId::in_serial(&self.serial)?)
    }

    /// The ID that brokers look up.
    pub fn id(&self) -> CertificateId {
        CertificateId::new(self.issuer, self.serial.as_bytes())
    }

    /// Checks that the entry identifies exactly one certificate.
    ///
    /// # Errors
    /// A message with the remedy.
    pub fn check(&self) -> Result<(), String> {
        if self.issuer.is_some() || self.serial.is_unique() {
            return Ok(());
        }
        Err(format!(
            "the serial number {} is too short to be unique across CAs: revoke the certificate by \
             its file",
            self.serial
        ))
    }

    /// Whether the entry can be removed at this Unix time.
    pub fn has_expired(&self, now: i64) -> bool {
        self.expires_at.is_some_and(|end| end.saturating_add(EXPIRY_GRACE_SECONDS) < now)
    }

    /// The sort key within a shard.
    pub(crate) const fn sort_key(&self) -> (&Serial, Option<IssuerId>) {
        (&self.serial, self.issuer)
    }
}

impl fmt::Display for Revocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", if self.is_key() { "key" } else { "certificate" }, self.serial)?;
        if let Some(issuer) = self.issuer.filter(|_| !self.is_key()) {
            write!(f, " of issuer {issuer}")?;
        }
        write!(f, " ({})", self.reason.as_str())
    }
}
