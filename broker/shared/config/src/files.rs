//! The tables that name files: those of TLS, and those of the policy. Pure.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::path::KeyPath;
use crate::validate::named;

/// `[listeners.tls]`, and the same keys of `[tls]`: PEM files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TlsPaths {
    /// Certificate chain.
    pub server_certificate: PathBuf,
    /// Its private key.
    pub server_key: PathBuf,
    /// Trust anchors of clients' certificates; needed where the listener asks for them. A file, or a
    /// folder of files, whatever their names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<PathBuf>,
    /// A folder with more of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ca_folder: Option<PathBuf>,
    /// Revocation lists of the authorities that issue clients' certificates. With them a certificate
    /// whose issuer has no list here, or only one that is out of date, is refused too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_crl: Option<PathBuf>,
    /// Their lists by URL, what a stale list means, and their OCSP responder.
    #[serde(default, skip_serializing_if = "crate::raw::is_default")]
    pub client_revocation: crate::RevocationChecks,
    /// Where the OCSP responses for the server's certificates come from; absent: none is stapled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ocsp_stapling: Option<crate::OcspStapling>,
    /// Files and folders in which the intermediates are looked for that `server_certificate` leaves
    /// out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub server_issuers: Vec<PathBuf>,
    /// Clients with TLS 1.2 are refused too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls13_only: bool,
    /// Clients' certificates are taken although they have run out, or do not hold yet: for devices
    /// that can't be given new ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub client_dates_ignored: bool,
    /// More chains, for MQTT clients that ask for certain server names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_certificates: Vec<crate::NamedCertificate>,
}

impl TlsPaths {
    /// Whether trust anchors of clients' certificates are named.
    pub(crate) fn has_client_ca(&self) -> bool {
        self.client_ca.is_some() || self.client_ca_folder.is_some()
    }

    /// The table at this path, with its server names in their plain form.
    pub(crate) fn checked(mut self, at: KeyPath) -> Result<Self, ConfigError> {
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
            named(at.join(key), file, "a PEM file")?;
        }
        crate::named_certificate::validate(&at, &mut self.named_certificates)?;
        Ok(self)
    }
}

/// `[policy]` and `[listeners.policy]`: files that HUP reads again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyPaths {
    /// Anonymous clients may do everything, whatever the ACL file says; where a listener lets them
    /// in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trust_anonymous: bool,
    /// Clients that may do everything may also read the past of streams. Others need a rule.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_replay: bool,
    /// Users and the hashes of their passwords, as `mosquitto_passwd` writes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// Who may do what, as Mosquitto's `acl_file`; without it everybody may do everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acl_file: Option<PathBuf>,
    /// A document of Mosquitto's dynamic security. It is asked before the other two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub document: Option<PathBuf>,
    /// The password file and the ACL file are those of mosquitto-go-auth.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub go_auth: Option<crate::GoAuthPolicy>,
}

impl PolicyPaths {
    pub(crate) fn validate(&self, at: KeyPath) -> Result<(), ConfigError> {
        named(at.join("password_file"), self.password_file.as_ref(), "a file")?;
        named(at.join("acl_file"), self.acl_file.as_ref(), "a file")?;
        named(at.join("document"), self.document.as_ref(), "a file")?;
        if self.document.is_some() && self.go_auth.is_some() {
            return Err(ConfigError::TwoPolicies { path: at });
        }
        Ok(())
    }
}
