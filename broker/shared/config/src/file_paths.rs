//! Paths of the TLS and access policy files. Pure.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::key_path::KeyPath;
use crate::validate::check_path;

/// `[listeners.tls]`, and the same keys of `[tls]`: PEM files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TlsPaths {
    /// Certificate chain.
    pub server_certificate: PathBuf,
    /// The certificate's private key.
    pub server_key: PathBuf,
    /// CA certificates for verifying clients; required if a listener requests client certificates.
    /// A file, or a directory whose files are all read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<PathBuf>,
    /// A directory of additional client CA certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ca_folder: Option<PathBuf>,
    /// CRLs of the client CAs. If set, a certificate is also rejected when its issuer's CRL is
    /// missing or stale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_crl: Option<PathBuf>,
    /// CRL download, stale CRL and OCSP settings for client CAs.
    #[serde(default, skip_serializing_if = "crate::raw::is_default")]
    pub client_revocation: crate::RevocationChecks,
    /// OCSP stapling for server certificates; default: disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ocsp_stapling: Option<crate::OcspStapling>,
    /// Files and directories searched for intermediates missing from `server_certificate`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub server_issuers: Vec<PathBuf>,
    /// Whether to require TLS 1.3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls13_only: bool,
    /// Accepts expired and not yet valid client certificates, for devices that cannot renew.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub client_dates_ignored: bool,
    /// Additional certificate chains, selected by SNI.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_certificates: Vec<crate::NamedCertificate>,
}

impl TlsPaths {
    /// Whether a client CA is configured.
    pub(crate) fn has_client_ca(&self) -> bool {
        self.client_ca.is_some() || self.client_ca_folder.is_some()
    }

    /// Validates the table at path `at` and normalises its server names.
    pub(crate) fn validated(mut self, at: KeyPath) -> Result<Self, ConfigError> {
        crate::revocation_checks::check_tls(&at, &self)?;
        if self.client_crl.is_some() && !self.has_client_ca() {
            return Err(ConfigError::RevocationWithoutCa { path: at });
        }
        for (key, file) in [
            ("server_certificate", Some(&self.server_certificate)),
            ("server_key", Some(&self.server_key)),
            ("client_ca", self.client_ca.as_ref()),
            ("client_ca_folder", self.client_ca_folder.as_ref()),
            ("client_crl", self.client_crl.as_ref()),
        ] {
            check_path(at.join(key), file, "a PEM file")?;
        }
        crate::named_certificate::validate(&at, &mut self.named_certificates)?;
        Ok(self)
    }
}

/// `[policy]` and `[listeners.policy]`: access policy files, reloaded on SIGHUP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyPaths {
    /// Exempts anonymous clients from the ACL file, on listeners that accept them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trust_anonymous: bool,
    /// Lets unrestricted clients replay streams. Other clients need an ACL rule.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_replay: bool,
    /// Usernames and password hashes, in `mosquitto_passwd` format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// ACLs in Mosquitto's `acl_file` format; if unset, all access is allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acl_file: Option<PathBuf>,
    /// A Mosquitto dynamic security file, consulted before the password and ACL files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub document: Option<PathBuf>,
    /// Reads the password and ACL files in mosquitto-go-auth format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub go_auth: Option<crate::GoAuthPolicy>,
}

impl PolicyPaths {
    pub(crate) fn validate(&self, at: KeyPath) -> Result<(), ConfigError> {
        check_path(at.join("password_file"), self.password_file.as_ref(), "a file")?;
        check_path(at.join("acl_file"), self.acl_file.as_ref(), "a file")?;
        check_path(at.join("document"), self.document.as_ref(), "a file")?;
        if self.document.is_some() && self.go_auth.is_some() {
            return Err(ConfigError::TwoPolicies { path: at });
        }
        Ok(())
    }
}
