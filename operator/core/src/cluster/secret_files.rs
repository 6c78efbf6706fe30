//! The entries of user-provided Secrets that brokers read as files. Pure.
//!
//! Brokers read copies from a single cluster Secret, so a deleted or invalid Secret neither breaks
//! logins nor prevents a broker from starting.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use operator_api::{MqttCluster, SecretKeyRef};
use sha2::{Digest, Sha256};

use super::names::WATCH_LABEL;
use super::{Problem, ProblemReason, ValidatedCluster, authentication, enrolment};
use crate::condition::is_true;
use crate::user::SecretData;

/// The content that an entry must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// Any non-empty value.
    Text,
    /// A PEM block whose label has this suffix.
    Pem(&'static str),
    /// The CAs of clients, in PEM.
    ClientCas,
    /// A CRL in PEM or DER.
    RevocationList,
    /// Anything. This text replaces a missing entry.
    Optional(&'static str),
    /// An enrolment token file.
    Tokens,
    /// Earlier enrolment CAs, if there are any. The copy begins with the present one.
    EnrolmentCas,
    /// Content that the platform validates before the Secret is copied.
    Checked,
}

/// The PKI content of an entry. This crate checks only PEM markers; the platform parses the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PkiContent {
    /// Certificates. A server certificate may be used in place of its CA.
    Certificates,
    /// The CAs of clients.
    ClientCas,
    /// A private key.
    Key,
    /// Revocation lists.
    RevocationLists,
    /// Earlier enrolment CAs, if any. Their Secret has the present one in `tls.crt` and `tls.key`.
    EnrolmentCas,
}

/// An entry of a user's Secret with certificates, a key or revocation lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PkiEntry<'a> {
    /// The spec field that refers to the entry.
    pub field: &'a str,
    /// The name of the Secret.
    pub secret: &'a str,
    /// The name of the entry.
    pub key: &'a str,
    /// The required content.
    pub content: PkiContent,
}

/// One entry of a user's Secret.
#[derive(Debug)]
struct Entry {
    /// The spec field that refers to the entry.
    field: String,
    /// The prefix of the copy's name.
    prefix: &'static str,
    secret: String,
    key: String,
    content: Content,
}

impl Entry {
    /// The name of the copy. It depends on the Secret, so that during a rollout an old broker never
    /// sends a new server's password to the old server.
    fn file_name(&self) -> String {
        let digest = Sha256::digest(format!("{}/{}", self.secret, self.key));
        let digest = HEXLOWER.encode(&digest[..8]);
        let name = format!("{:.100}.{:.100}.{digest}", self.secret, self.key);
        let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
        format!("{}{name}", self.prefix)
    }

    fn read(&self, data: Option<&SecretData>) -> Result<Vec<u8>, Problem> {
        let Self { field, secret, key, .. } = self;
        let Some(data) = data else {
            let message = format!(
                "{field}: the Secret {secret:?} was not found: create it, with the label \
                 {WATCH_LABEL}=true"
            );
            return Err(Problem::new(ProblemReason::SecretMissing, message));
        };
        let incomplete = |lack: String| {
            let message = format!("{field}: the Secret {secret:?} needs {lack}");
            Problem::new(ProblemReason::SecretIncomplete, message)
        };
        let is_pem =
            |value, label| String::from_utf8_lossy(value).contains(&format!("{label}-----"));
        let value = data.get(key).filter(|value| !value.trim_ascii().is_empty());
        let lack = match (value, self.content) {
            (_, Content::Tokens) => return enrolment::tokens(data, key).map_err(incomplete),
            (_, Content::EnrolmentCas) => {
                return enrolment::trusted_cas(data, key).map_err(incomplete);
            }
            (None, Content::Optional(text)) => return Ok(text.into()),
            (None, _) => "a value".to_owned(),
            (Some(value), Content::Pem(label)) if !is_pem(value, label) => {
                format!("a {label} in PEM")
            }
            (Some(value), Content::ClientCas) if !is_pem(value, "CERTIFICATE") => {
                "a CERTIFICATE in PEM".to_owned()
            }
            (Some(value), Content::RevocationList)
                if !is_pem(value, "CRL") && !broker_certificates::der::is_der(value) =>
            {
                "a CRL in PEM or DER".to_owned()
            }
            (Some(value), _) => return Ok(value.clone()),
        };
        Err(incomplete(format!("{lack} under the key {key:?}")))
    }
}

/// The Secret entries that a cluster's configuration refers to.
#[derive(Debug, Default)]
pub struct SecretFiles {
    dir: PathBuf,
    /// Overrides the default prefix of the copies' names.
    prefix: Option<&'static str>,
    /// The spec field being processed.
    pub(super) field: String,
    /// An operator-managed Secret, which is never reported as missing.
    pub(super) made_by_operator: Option<String>,
    entries: Vec<Entry>,
}

impl SecretFiles {
    /// No entries yet; brokers find the copies in `dir`.
    pub(super) fn in_dir(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), ..Self::default() }
    }

    /// As [`Self::in_dir`], for the entries of one `field` whose copies start with `prefix`.
    pub(crate) fn with_prefix(dir: &Path, prefix: &'static str, field: &str) -> Self {
        Self { prefix: Some(prefix), field: field.to_owned(), ..Self::in_dir(dir) }
    }

    /// The copies of all entries, or the first problem.
    pub(crate) fn read(
        &self,
        secret: impl Fn(&str) -> Option<SecretData>,
    ) -> Result<SecretData, Problem> {
        let read =
            |entry: &Entry| Ok((entry.file_name(), entry.read(secret(&entry.secret).as_ref())?));
        self.entries.iter().map(read).collect()
    }

    /// The entries that the brokers of a cluster read.
    #[must_use]
    pub fn of(cluster: &ValidatedCluster) -> Self {
        let mut files = Self::default();
        authentication::provider_configs(cluster, &mut files);
        authentication::control_config(cluster, &mut files);
        enrolment::register_files(cluster, &mut files);
        super::console::register_files(cluster, &mut files);
        super::server_certificates::named_certificates(cluster, &mut files);
        files
    }

    /// The source Secret and key of a copy; `None` if its name does not identify them.
    #[must_use]
    pub fn origin(file: &str) -> Option<(String, String)> {
        let (name, _) = file.split_once('.')?.1.rsplit_once('.')?;
        // Both parts may contain dots, and a key's `_` became `-`. The digest disambiguates.
        let readings = name.match_indices('.').flat_map(|(at, _)| {
            let (secret, key) = (&name[..at], &name[at + 1..]);
            [key.to_owned(), key.replace('-', "_")].map(|key| (secret.to_owned(), key))
        });
        let mut entries = readings.map(|(secret, key)| Entry {
            field: String::new(),
            prefix: ".",
            secret,
            key,
            content: Content::Text,
        });
        entries
            .find(|entry| file.ends_with(&entry.file_name()))
            .map(|entry| (entry.secret, entry.key))
    }

    /// Whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The Secret entries that the platform must validate before they are copied.
    pub fn pki_entries(&self) -> impl Iterator<Item = PkiEntry<'_>> {
        let given =
            self.entries.iter().filter(|e| Some(&e.secret) != self.made_by_operator.as_ref());
        given.filter_map(|Entry { field, secret, key, content, .. }| {
            let content = match *content {
                Content::Pem("CERTIFICATE") => PkiContent::Certificates,
                Content::Pem("PRIVATE KEY") => PkiContent::Key,
                Content::Pem("CRL") | Content::RevocationList => PkiContent::RevocationLists,
                Content::ClientCas => PkiContent::ClientCas,
                Content::EnrolmentCas => PkiContent::EnrolmentCas,
                _ => return None,
            };
            Some(PkiEntry { field, secret, key, content })
        })
    }

    /// The brokers' copy of an entry.
    #[must_use]
    pub fn find_copy<'a>(
        &self,
        copies: &'a SecretData,
        secret: &str,
        key: &str,
    ) -> Option<&'a [u8]> {
        let entry = self.entries.iter().find(|entry| entry.secret == secret && entry.key == key)?;
        copies.get(&entry.file_name()).map(Vec::as_slice)
    }

    /// Whether `copies` contains every required entry of a Secret.
    #[must_use]
    pub fn are_copied(&self, copies: &SecretData, secret: &str) -> bool {
        let mut entries = self.entries.iter().filter(|entry| entry.secret == secret);
        entries.all(|entry| copies.contains_key(&entry.file_name()))
    }

    /// Registers an entry, and returns the path of its copy.
    pub(crate) fn register(&mut self, secret: &str, key: &str, content: Content) -> PathBuf {
        let (field, secret, key) = (self.field.clone(), secret.to_owned(), key.to_owned());
        let entry = Entry { field, prefix: self.prefix.unwrap_or("secret."), secret, key, content };
        let path = self.dir.join(entry.file_name());
        self.entries.push(entry);
        path
    }

    /// As [`Self::register`], for a reference whose default key is `key`.
    pub(crate) fn add_ref(&mut self, at: &SecretKeyRef, key: &str, content: Content) -> PathBuf {
        self.register(&at.name, at.key.as_deref().unwrap_or(key), content)
    }

    /// Checks the entries. `secret` finds a user's Secret by its name.
    ///
    /// # Errors
    /// Each missing Secret, and each missing or broken entry.
    pub fn check(&self, secret: impl Fn(&str) -> Option<SecretData>) -> Result<(), Vec<Problem>> {
        let given =
            self.entries.iter().filter(|e| Some(&e.secret) != self.made_by_operator.as_ref());
        let given = given.filter(|entry| entry.content != Content::Checked);
        let read = given.map(|entry| entry.read(secret(&entry.secret).as_ref()));
        let mut problems: Vec<Problem> = read.filter_map(Result::err).collect();
        problems.sort();
        problems.dedup();
        if problems.is_empty() { Ok(()) } else { Err(problems) }
    }

    /// Updates the `copies`. A Secret with a broken entry keeps all its old copies, because a
    /// certificate and its key must change together.
    ///
    /// Copies that the spec no longer names stay until `cluster` is Ready: old brokers read them.
    #[must_use]
    pub fn copy(
        &self,
        cluster: &MqttCluster,
        mut copies: SecretData,
        secret: impl Fn(&str) -> Option<SecretData>,
    ) -> SecretData {
        let generation = cluster.metadata.generation;
        if cluster.status.as_ref().is_some_and(|s| is_true(&s.conditions, "Ready", generation)) {
            let named: Vec<String> = self.entries.iter().map(Entry::file_name).collect();
            copies.retain(|file, _| named.contains(file));
        }
        let names: BTreeSet<&str> = self.entries.iter().map(|entry| &*entry.secret).collect();
        for name in names {
            let data = secret(name);
            let entries = self.entries.iter().filter(|entry| entry.secret == name);
            let read: Option<SecretData> = entries
                .map(|entry| Some((entry.file_name(), entry.read(data.as_ref()).ok()?)))
                .collect();
            copies.extend(read.unwrap_or_default());
        }
        copies
    }
}
