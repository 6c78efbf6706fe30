//! Derives the credentials of a sink or bridge from the keys in its Secret. Pure.

use broker_config::{self as config, Secret};
use operator_api::SecretName;
use operator_api::remote::{RemoteTls, TlsMode};

use crate::cluster::SecretFiles;
use crate::cluster::authentication::{CERTIFICATE, from_file, tls};
use crate::cluster::secret_files::Content;
use crate::user::SecretData;

/// Finds a user's Secret by its name.
pub(super) type FindSecret<'a> = &'a dyn Fn(&str) -> Option<SecretData>;

/// The Secret of a `credentialsSecretRef`.
pub(super) struct Credentials<'a> {
    name: Option<&'a str>,
    data: SecretData,
    files: &'a mut SecretFiles,
    /// Whether any of its entries is in use.
    is_used: bool,
}

/// The login settings common to all targets.
pub(super) struct Login {
    pub(super) username: Option<Secret>,
    pub(super) password: Option<Secret>,
    pub(super) tls: config::RemoteTls,
}

impl<'a> Credentials<'a> {
    pub(super) fn new(
        at: Option<&'a SecretName>,
        files: &'a mut SecretFiles,
        find: FindSecret<'_>,
    ) -> Self {
        let name = at.map(|at| at.name.as_str());
        Self { name, data: name.and_then(find).unwrap_or_default(), files, is_used: false }
    }

    fn has(&self, key: &str) -> bool {
        self.data.get(key).is_some_and(|value| !value.trim_ascii().is_empty())
    }

    fn file(&mut self, key: &str, content: Content) -> Option<std::path::PathBuf> {
        self.is_used = true;
        Some(self.files.register(self.name?, key, content))
    }

    /// An entry that the Secret must have; `None` if the spec names no Secret.
    pub(super) fn required(&mut self, key: &str) -> Option<Secret> {
        self.file(key, Content::Text).map(from_file)
    }

    /// An entry, if the Secret has it.
    pub(super) fn optional(&mut self, key: &str) -> Option<Secret> {
        if self.has(key) { self.required(key) } else { None }
    }

    /// User, password and TLS. The references in `spec` take precedence over the certificates in
    /// this Secret. A Secret with nothing usable must have the key `expected`.
    pub(super) fn login(mut self, spec: &RemoteTls, expected: &str) -> Login {
        let mut tls = tls(spec, self.files);
        let verifies = matches!(spec.mode, TlsMode::VerifyFull | TlsMode::VerifyCa);
        if verifies && tls.ca_file.is_none() && self.has("ca.crt") {
            tls.ca_file = self.file("ca.crt", CERTIFICATE);
        }
        let has_certificate = self.has("tls.crt") || self.has("tls.key");
        if spec.mode != TlsMode::Disable && tls.certificate_file.is_none() && has_certificate {
            tls.certificate_file = self.file("tls.crt", CERTIFICATE);
            tls.key_file = self.file("tls.key", Content::Pem("PRIVATE KEY"));
        }
        let (username, password) = (self.optional("username"), self.optional("password"));
        if !self.is_used && !has_certificate {
            self.required(expected);
        }
        Login { username, password, tls }
    }
}
