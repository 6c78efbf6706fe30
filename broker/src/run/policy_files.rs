//! Loads a stand-alone broker's password, ACL and dynamic security files. IO.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_config::{Authentication, Config, Integrations, Listener, PolicyPaths};
use broker_mosquitto::{
    ConfError, ConfErrors, NamedText, ParsedPolicy, PolicyTexts, Warning, adapt_document,
    policy_records,
};
use broker_policy::realm::{RealmSettings, move_into_realm};
use broker_policy::{Edit, Policy, Record, RecordKey, RecordKind, RecordSet, Settings};
use broker_records::{Actor, Owner, Via};

use super::mosquitto_conf::TempDataDir;
use crate::control::{check_writable, create_document};
use broker_kinds::registry::records_of;
use broker_process::text_file::read_text;

/// The files that define the policy.
#[derive(Debug, Clone)]
pub(super) struct PolicyFiles {
    /// The default policy, followed by the per-listener policies.
    parts: Vec<Part>,
    /// The configuration's rules, sinks, bridges and schemas. Their records have the same owner.
    pub(super) integrations: Integrations,
    /// Whether `$CONTROL` edits the documents.
    is_dynamic: bool,
    /// Whether some listener has no policy of its own.
    is_base_used: bool,
    /// Whether the data directory is temporary.
    is_transient: bool,
}

/// The policy files for a set of listeners.
#[derive(Debug, Clone)]
struct Part {
    realm: Option<Arc<str>>,
    paths: PolicyPaths,
    admits_anonymous: bool,
    admits_guests: bool,
    has_providers: bool,
}

impl PolicyFiles {
    /// `None` in a cluster, where the operator supplies the policy.
    pub(super) fn of(config: &Config) -> Option<Self> {
        let base = config.policy.clone()?;
        let realm_of = |listener: &Listener| listener.policy.as_ref().map(|p| Arc::clone(&p.realm));
        let part = |realm: Option<Arc<str>>, paths| {
            let own = || config.listeners.iter().filter(|l| realm_of(l) == realm);
            let names_guests = |listener: &Listener| {
                // A certificate from a provider's CA identifies an external user, not a guest.
                let tls = listener.tls.as_ref().or(config.tls.as_ref());
                let has_own_ca = listener.proxy_tls
                    || tls.is_some_and(|tls| {
                        tls.client_ca.is_some() || tls.client_ca_folder.is_some()
                    });
                listener.allows(Authentication::Believed)
                    || listener.allows(Authentication::X509) && has_own_ca
            };
            Part {
                admits_anonymous: own().any(|listener| listener.anonymous),
                admits_guests: own().any(names_guests),
                has_providers: !config.authentication.is_empty(),
                realm,
                paths,
            }
        };
        let own = config.listeners.iter().filter_map(|listener| listener.policy.as_ref());
        let realms: BTreeMap<_, _> =
            own.map(|own| (Arc::clone(&own.realm), own.paths.clone())).collect();
        let own = realms.into_iter().map(|(realm, paths)| part(Some(realm), paths));
        let parts = std::iter::once(part(None, base)).chain(own).collect();
        Some(Self {
            parts,
            integrations: config.integrations.clone(),
            is_dynamic: config.control.as_ref().is_some_and(|control| control.dynamic_security),
            is_base_used: config.listeners.iter().any(|listener| listener.policy.is_none()),
            is_transient: TempDataDir::is_generated_path(&config.data_dir),
        })
    }

    /// Reads the files and logs skipped lines.
    pub(super) fn read(&self) -> Result<RecordSet, ConfErrors> {
        let mut warnings = Vec::new();
        let records = self.read_with_warnings(&mut warnings);
        log_warnings(&warnings);
        records
    }

    /// Reads the files as at start-up, but creates no document.
    pub(super) fn dry_run(mut self) -> Result<Vec<Warning>, ConfErrors> {
        let mut warnings = Vec::new();
        for path in self.edited_documents().iter().filter(|path| is_missing(path)) {
            let message = format!("{} is missing: it is created at start-up", path.display());
            warnings.push(Warning { at: None, message });
            for part in &mut self.parts {
                part.paths.document.take_if(|own| own == path);
            }
        }
        self.read_with_warnings(&mut warnings).map(|_| warnings)
    }

    /// The audit actor for these files.
    pub(super) fn audit_actor(&self) -> Actor {
        let files: BTreeSet<_> = self.parts.iter().flat_map(Part::files).collect();
        let mut names: Vec<_> = files.iter().map(|path| path.to_string_lossy()).collect();
        if names.is_empty() || self.integrations != Integrations::default() {
            names.push("the configuration".into());
        }
        Actor::new(Via::File, names.join(", "))
    }

    /// Reads the files, adding a warning for each skipped line.
    pub(super) fn read_with_warnings(
        &self,
        warnings: &mut Vec<Warning>,
    ) -> Result<RecordSet, ConfErrors> {
        let (mut records, mut realms, mut faults) = (Vec::new(), BTreeMap::new(), Vec::new());
        for part in &self.parts {
            let read = part.read().map(|ParsedPolicy { records, warnings: more }| {
                warnings.extend(more);
                records
            });
            match (read, &part.realm) {
                (Ok(own), None) => records.extend(own),
                (Ok(own), Some(realm)) => {
                    let (own, settings) = move_into_realm(realm, own);
                    records.extend(own);
                    realms.insert(realm.to_string(), settings);
                }
                (Err(more), _) => faults.extend(more.0),
            }
        }
        faults.extend(self.find_name_conflict(&records));
        ConfErrors(faults).into_result()?;
        add_realms(&mut records, realms);
        let invalid = |error: &dyn std::error::Error| {
            let path = self.parts[0].path().to_string_lossy().into_owned();
            ConfErrors(vec![ConfError::Unreadable { at: None, path, reason: error.to_string() }])
        };
        records.extend(records_of(&self.integrations).map_err(|error| invalid(&error))?);
        RecordSet::from_records(records).map_err(|error| invalid(&error))
    }

    /// Finds a role or group whose name conflicts with one in a realm.
    fn find_name_conflict(&self, records: &[Record]) -> Option<ConfError> {
        let mut seen = BTreeSet::new();
        let key = records.iter().map(Record::key).find(|key| !seen.insert(key.clone()))?;
        let path = self.parts[0].path().to_string_lossy().into_owned();
        let reason =
            format!("{key} conflicts with a name in another listener's policy: rename one");
        Some(ConfError::Unreadable { at: None, path, reason })
    }
}

/// The documents that `$CONTROL` edits.
impl PolicyFiles {
    fn edited_documents(&self) -> BTreeSet<PathBuf> {
        let parts = self.parts.iter().filter(|_| self.is_dynamic);
        parts.filter_map(|part| part.paths.document.clone()).collect()
    }

    /// The document that the admin API also edits. Only `$CONTROL` edits per-listener documents.
    pub(super) fn console_document(&self) -> Option<&PathBuf> {
        self.document_of(None).filter(|_| self.is_dynamic)
    }

    /// Why a record that the admin API creates would have no effect, or be lost.
    pub(super) fn create_refusal_reason(&self) -> Option<String> {
        let why = if !self.is_base_used {
            "each listener has its own users: add them to its files"
        } else if self.is_transient && self.console_document().is_none() {
            "the record would be lost on restart: enable persistence or dynamic security"
        } else {
            return None;
        };
        Some(why.to_owned())
    }

    /// Creates missing documents and warns about unwritable ones.
    pub(super) fn prepare_documents(&self, config: &Config) -> Result<(), ConfErrors> {
        let password_file = config.control.as_ref().and_then(|c| c.password_init_file.as_deref());
        for document in self.edited_documents() {
            let path = document.to_string_lossy().into_owned();
            if is_missing(&document) {
                create_document(&document, password_file).map_err(|reason| {
                    let reason = format!("it is missing and can't be created: {reason}");
                    ConfErrors(vec![ConfError::Unreadable { at: None, path, reason }])
                })?;
            } else if let Err(error) = check_writable(&document) {
                let advice = "let the broker's user write to the file's directory";
                tracing::warn!(path, %error, "$CONTROL will refuse every change: {advice}");
            }
        }
        Ok(())
    }

    /// The document that holds the users of a realm.
    pub(super) fn document_of(&self, realm: Option<&str>) -> Option<&PathBuf> {
        self.parts.iter().find(|part| part.realm.as_deref() == realm)?.paths.document.as_ref()
    }

    /// Whether the document is combined with a password or ACL file. Its records then depend on
    /// each other, and [`Self::translate_edit`] is correct only for removals.
    pub(super) fn has_password_or_acl_file(&self, document: &Path) -> bool {
        let is_own = |part: &&Part| part.paths.document.as_deref() == Some(document);
        self.parts.iter().filter(is_own).any(|part| part.files().count() > 1)
    }

    /// Name prefixes of generated groups and roles.
    pub(super) fn reserved_prefixes(&self) -> Vec<String> {
        let realms = self.parts.iter().filter_map(|part| part.realm.as_ref());
        realms.map(|realm| format!("{realm}/")).chain(["mosquitto:".to_owned()]).collect()
    }

    /// Translates a change to these document keys into an edit of the enforced records.
    pub(super) fn translate_edit(
        &self,
        document: &Path,
        keys: &[RecordKey],
        [before, after]: [&Policy; 2],
        enforced: &Policy,
    ) -> Edit {
        let (mut edit, mut settings) = (Edit::new(Owner::File), enforced.settings().clone());
        for part in self.parts.iter().filter(|p| p.paths.document.as_deref() == Some(document)) {
            edit.removals
                .extend(part.enforced_records(before, keys, &mut settings).iter().map(Record::key));
            edit.upserts.extend(part.enforced_records(after, keys, &mut settings));
        }
        let kept: BTreeSet<_> = edit.upserts.iter().map(Record::key).collect();
        edit.removals.retain(|key| !kept.contains(key));
        edit.upserts
            .extend((settings != *enforced.settings()).then_some(Record::Settings(settings)));
        edit
    }
}

fn is_missing(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}

/// Maximum skipped lines logged individually, so a wrong file cannot flood the log.
const WARNINGS_MAX: usize = 50;

fn log_warnings(warnings: &[Warning]) {
    for warning in warnings.iter().take(WARNINGS_MAX) {
        tracing::warn!("{warning}");
    }
    if let Some(more) = warnings.len().checked_sub(WARNINGS_MAX).filter(|more| *more > 0) {
        tracing::warn!(more, "more policy file lines were skipped");
    }
}

/// Adds the per-realm settings to the settings record.
fn add_realms(records: &mut Vec<Record>, realms: BTreeMap<String, RealmSettings>) {
    if realms.is_empty() {
        return;
    }
    let settings = records.iter_mut().find_map(|record| match record {
        Record::Settings(settings) => Some(settings),
        _ => None,
    });
    match settings {
        Some(settings) => settings.realms = realms,
        None => records.push(Record::Settings(Settings { realms, ..Settings::default() })),
    }
}

impl Part {
    fn read(&self) -> Result<ParsedPolicy, ConfErrors> {
        let mut faults = Vec::new();
        let mut text = |path: &Option<PathBuf>| {
            let path = path.as_ref()?;
            match read_text(path) {
                Ok(text) => Some((path.to_string_lossy().into_owned(), text)),
                Err(reason) => {
                    let path = path.to_string_lossy().into_owned();
                    faults.push(ConfError::Unreadable { at: None, path, reason });
                    None
                }
            }
        };
        let password_file = text(&self.paths.password_file);
        let acl_file = text(&self.paths.acl_file);
        let document = text(&self.paths.document);
        ConfErrors(faults).into_result()?;
        fn named(file: &Option<(String, String)>) -> Option<NamedText<'_>> {
            file.as_ref().map(|(path, text)| NamedText { path, text })
        }
        policy_records(&PolicyTexts {
            password_file: named(&password_file),
            acl_file: named(&acl_file),
            document: named(&document),
            admits_anonymous: self.admits_anonymous,
            admits_guests: self.admits_guests,
            trusts_anonymous: self.paths.trust_anonymous,
            allows_replay: self.paths.allow_replay,
            go_auth: self.paths.go_auth,
            has_providers: self.has_providers,
        })
    }

    fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let paths = &self.paths;
        [&paths.document, &paths.acl_file, &paths.password_file].into_iter().flatten()
    }

    /// Some records of this part's document, as they are enforced. Its settings are merged into
    /// `settings`.
    fn enforced_records(
        &self,
        document: &Policy,
        keys: &[RecordKey],
        settings: &mut Settings,
    ) -> Vec<Record> {
        let keys = keys.iter().filter(|key| key.kind() != RecordKind::Other);
        let records = keys.filter_map(|key| document.records().get(key));
        let mut records: Vec<_> = records.map(|record| Record::clone(record)).collect();
        adapt_document(&mut records, self.admits_anonymous, self.admits_guests);
        let at = records.iter().position(|record| matches!(record, Record::Settings(_)));
        if let Some(realm) = &self.realm {
            let (records, own) = move_into_realm(realm, records);
            settings.realms.extend(at.map(|_| (realm.to_string(), own)));
            return records;
        }
        if let Some(Record::Settings(own)) = at.map(|at| records.swap_remove(at)) {
            *settings = Settings { realms: std::mem::take(&mut settings.realms), ..own };
        }
        records
    }

    fn path(&self) -> &Path {
        self.files().next().map_or(Path::new("[policy]"), PathBuf::as_path)
    }
}
