//! One revoked certificate. Pure.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{CertificateId, IssuerId};
use crate::key::KeyId;
use crate::serial::Serial;

/// How long an entry outlives its certificate, because clocks differ.
pub const EXPIRY_GRACE_SECONDS: i64 = 86_400;

/// Why a certificate is revoked. Source: RFC 5280 section 5.3.1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "RevocationReason")]
pub enum Reason {
    /// No reason is given.
    #[default]
    Unspecified,
    /// Somebody else may have its key.
    KeyCompromise,
    /// Its holder belongs elsewhere now.
    AffiliationChanged,
    /// Another certificate replaces it.
    Superseded,
    /// Its holder is out of service.
    CessationOfOperation,
    /// It may become valid again.
    CertificateHold,
    /// Its holder has lost the right to it.
    PrivilegeWithdrawn,
}

impl Reason {
    /// The reasons that hold for good.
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

/// Why a certificate gives no entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotRevocable {
    /// It is damaged, or something else.
    #[error("it is no X.509 certificate in PEM or DER")]
    Unreadable,
    /// It is a CA's.
    #[error("it is the certificate of a CA, not of a client")]
    Authority,
}

/// An entry of the list. It names no user, so it is no personal data.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Revocation {
    /// The certificate's serial number.
    pub serial: Serial,
    /// Its issuer; `None` for every issuer, which needs a [unique](Serial::is_unique) serial number.
    #[serde(default)]
    pub issuer: Option<IssuerId>,
    /// Why.
    #[serde(default)]
    pub reason: Reason,
    /// When, in Unix seconds. The broker sets it. Declared entries have none.
    #[serde(default)]
    pub revoked_at: Option<i64>,
    /// The end of the certificate's validity, in Unix seconds. Without it the entry stays for ever.
    #[serde(default)]
    pub expires_at: Option<i64>,
}

impl Revocation {
    /// An entry for this serial number of every issuer.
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

    /// The entry that revokes this certificate's `key` with it. A certificate that is superseded or on
    /// hold leaves its key alone.
    pub fn with_key(&self, key: KeyId) -> Option<Self> {
        let is_spared = matches!(self.reason, Reason::Superseded | Reason::CertificateHold);
        (!is_spared).then(|| key.entry(self.reason))
    }

    /// The same, for a key that the serial number [names](KeyId::serial).
    pub(crate) fn with_named_key(&self) -> Option<Self> {
        self.with_key(KeyId::in_serial(&self.serial)?)
    }

    /// What a broker looks for.
    pub fn id(&self) -> CertificateId {
        CertificateId::new(self.issuer, self.serial.as_bytes())
    }

    /// Checks that the entry names one certificate only.
    ///
    /// # Errors
    /// A sentence that says what to change.
    pub fn check(&self) -> Result<(), String> {
        if self.issuer.is_some() || self.serial.is_unique() {
            return Ok(());
        }
        Err(format!(
            "the serial number {} is so short that several CAs may have issued it: revoke the \
             certificate by its file",
            self.serial
        ))
    }

    /// Whether the entry may leave the list at this Unix second.
    pub fn has_lapsed(&self, now: i64) -> bool {
        self.expires_at.is_some_and(|end| end.saturating_add(EXPIRY_GRACE_SECONDS) < now)
    }

    /// The order of a shard.
    pub(crate) const fn key(&self) -> (&Serial, Option<IssuerId>) {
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
