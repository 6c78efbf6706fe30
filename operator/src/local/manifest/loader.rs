//! Loads manifests incrementally, reparsing only those that changed. IO: reads files.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use broker_config::FileVersion;
use jiff::Timestamp;

use super::super::terminal::Progress;
use super::alias_limits::Anchors;
use super::document::{self, Outcome};
use super::grace_period::GracePeriod;
use super::inputs::PIPED;
use super::object::{Identity, Kind, ManifestObject, Objects, Stored};
use super::{Diagnostic, Inputs, list, split};

/// Maximum file size, enough for 100,000 users of 300 bytes each.
pub(super) const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The manifest loader and its cache.
#[derive(Debug)]
pub(crate) struct Loader {
    inputs: Inputs,
    /// The directories that could not be listed. Their objects stay.
    unreadable: BTreeMap<PathBuf, std::io::Error>,
    files: BTreeMap<String, File>,
    /// The names of all files that this process has seen.
    listed: HashSet<String>,
    /// Objects that no longer appear in any file.
    missing: GracePeriod<Identity>,
    /// Files that end mid-line, and so may still be being written.
    truncated: GracePeriod<String>,
    /// Whether this process has read the manifests before. Earlier deletions get no grace period.
    is_read: bool,
    /// Whether an earlier process read these manifests. Users deleted since lose their credentials.
    was_read: bool,
    /// Shows the progress of the next read.
    pub(crate) progress: Option<Progress>,
}

/// A cached file.
#[derive(Debug)]
struct File {
    stamp: Option<FileVersion>,
    documents: Vec<Read>,
    /// Why it could not be read.
    problem: Option<String>,
}

#[derive(Debug, Clone)]
struct Read {
    hash: u64,
    lines_before: usize,
    outcome: Outcome,
}

/// The result of loading the manifests.
#[derive(Debug)]
pub(crate) struct LoadResult {
    /// The applied objects. A rejected object keeps its previous version.
    pub(crate) objects: Objects,
    /// Errors and notes.
    pub(crate) diagnostics: Vec<Diagnostic>,
    /// Whether a deletion is still in its grace period. If so, reload after
    /// [`super::BELIEVED_AFTER`].
    pub(crate) is_deleting: bool,
}

impl Loader {
    pub(crate) fn new(inputs: Inputs) -> Self {
        Self {
            inputs,
            unreadable: BTreeMap::new(),
            files: BTreeMap::new(),
            listed: HashSet::new(),
            missing: GracePeriod::new(),
            truncated: GracePeriod::new(),
            is_read: false,
            was_read: false,
            progress: None,
        }
    }

    /// Marks these manifests as the source of the objects that an earlier process stored.
    pub(crate) fn mark_previously_read(self) -> Self {
        Self { was_read: true, ..self }
    }

    /// Reads the manifests. `before` holds the applied objects.
    pub(crate) fn read(&mut self, before: &Objects, now: Timestamp) -> LoadResult {
        let (paths, unreadable) = self.inputs.list();
        self.unreadable = unreadable;
        self.files.retain(|name, _| paths.contains_key(name));
        self.truncated.retain_missing(|name| paths.contains_key(name));
        for (name, path) in &paths {
            self.refresh(name, path, before, now);
        }
        self.listed.extend(paths.into_keys());
        let reading = self.merge_documents(before, now);
        self.is_read = true;
        reading
    }

    /// Reads the values of `-f` once, for a command that applies nothing.
    pub(crate) fn read_once(values: &[PathBuf]) -> anyhow::Result<LoadResult> {
        let (inputs, piped) = Inputs::open(values)?;
        let (mut loader, before, now) = (Self::new(inputs), Objects::new(), Timestamp::now());
        loader.read(&before, now);
        let documents = loader.documents(&piped.join("\n---\n"), PIPED, &HashMap::new(), &before);
        loader.files.insert(PIPED.to_owned(), File { stamp: None, documents, problem: None });
        Ok(loader.merge_documents(&before, now))
    }

    fn refresh(&mut self, name: &str, path: &Path, before: &Objects, now: Timestamp) {
        let metadata = std::fs::metadata(path).ok();
        let stamp = metadata.as_ref().map(FileVersion::from_metadata);
        let known = self.files.get(name);
        if known.is_some_and(|file| file.stamp.is_some() && file.stamp == stamp) {
            return;
        }
        let is_too_large = stamp.is_some_and(|version| version.bytes > FILE_BYTES_MAX);
        let text = match std::fs::read_to_string(path) {
            _ if is_too_large => {
                Err(format!("the file has more than {FILE_BYTES_MAX} bytes: split it"))
            }
            Ok(text) => Ok(text),
            Err(error) => Err(format!("cannot read the file: {error}")),
        };
        // Some editors remove a file before they write its replacement.
        let is_cut = text
            .as_ref()
            .map_or_else(|_| path.symlink_metadata().is_err(), |text| !text.ends_with('\n'));
        let is_known = known.is_some_and(|file| file.problem.is_none());
        let name = name.to_owned();
        if is_cut && is_known && self.truncated.is_within_grace(&name, now) {
            return;
        }
        self.truncated.retain_missing(|cut| *cut != name);
        let known = self.files.get(&name);
        let file = match text {
            Err(problem) => File { stamp: None, documents: Vec::new(), problem: Some(problem) },
            Ok(text) => {
                let empty = Vec::new();
                let documents = known.map_or(&empty, |file| &file.documents);
                let known: HashMap<u64, &Read> =
                    documents.iter().map(|read| (read.hash, read)).collect();
                let documents = self.documents(&text, &name, &known, before);
                File { stamp, documents, problem: None }
            }
        };
        self.files.insert(name, file);
    }

    fn documents(
        &self,
        text: &str,
        name: &str,
        known: &HashMap<u64, &Read>,
        before: &Objects,
    ) -> Vec<Read> {
        let (mut all, mut anchors) = (Vec::new(), Anchors::default());
        let documents = Vec::from_iter(split::documents(text));
        for (done, document) in documents.iter().enumerate() {
            if let Some(progress) = &self.progress {
                progress.report(done, documents.len(), &format!("documents in {name} validated"));
            }
            if let Err(problem) = anchors.check_limits(document.text) {
                let outcome = Outcome::Refused { identity: None, problems: vec![(None, problem)] };
                all.push(Read { hash: 0, lines_before: document.lines_before, outcome });
                // Skip the rest, and keep this file's applied objects.
                break;
            }
            match list::items(document.text) {
                None => {
                    all.push(self.document(
                        document.text,
                        document.lines_before,
                        name,
                        known,
                        before,
                    ));
                }
                Some(items) => all.extend(items.iter().map(|(text, line)| {
                    self.document(text, document.lines_before + line - 1, name, known, before)
                })),
            }
        }
        all
    }

    fn document(
        &self,
        text: &str,
        lines_before: usize,
        name: &str,
        known: &HashMap<u64, &Read>,
        before: &Objects,
    ) -> Read {
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        let hash = hasher.finish();
        let unchanged = known.get(&hash).map(|read| &read.outcome);
        // A rejection may depend on the previously applied version, so it is not cached.
        let outcome = match unchanged {
            Some(outcome @ (Outcome::Accepted { .. } | Outcome::Skipped { .. })) => outcome.clone(),
            _ => document::read(text, name, |identity| {
                // A reference to a missing cluster can be corrected.
                let object = &before.get(identity)?.object;
                object.cluster().is_none_or(|it| before.contains_key(&it)).then(|| object.clone())
            }),
        };
        Read { hash, lines_before, outcome }
    }

    /// Merges the documents of all files, keeping the applied version of rejected objects.
    fn merge_documents(&mut self, before: &Objects, now: Timestamp) -> LoadResult {
        let mut reading =
            LoadResult { objects: Objects::new(), diagnostics: Vec::new(), is_deleting: false };
        for (directory, error) in &self.unreadable {
            let (name, problem) =
                (directory.to_string_lossy(), format!("cannot read the directory: {error}"));
            reading.diagnostics.push(diagnostic(&name, None, None, "", &problem, true));
        }
        let mut kept_files: Vec<String> = Vec::new();
        for (name, file) in &mut self.files {
            if let Some(problem) = &file.problem {
                reading.diagnostics.push(diagnostic(name, None, None, "", problem, true));
                kept_files.push(name.clone());
            }
            let count = file.documents.len();
            for (at, read) in file.documents.iter_mut().enumerate() {
                let number = (count > 1).then_some(at + 1);
                let is_whole = add_document(read, name, number, before, now, &mut reading);
                if !is_whole {
                    kept_files.push(name.clone());
                }
            }
        }
        self.missing.retain_missing(|identity| !reading.objects.contains_key(identity));
        for (identity, stored) in before {
            if reading.objects.contains_key(identity) {
                continue;
            }
            let is_kept = self.is_source_unreadable(&stored.source, &kept_files);
            let may_wait = self.is_read
                || self.was_read && deletion_loses_data(&reading.objects, identity, stored);
            if is_kept || may_wait && self.missing.is_within_grace(identity, now) {
                reading.objects.insert(identity.clone(), stored.clone());
            }
        }
        reading.is_deleting = self.missing.is_waiting() || self.truncated.is_waiting();
        reading
    }

    /// Whether an object's manifest is unreadable, so that its absence is not a deletion.
    fn is_source_unreadable(&self, source: &str, broken_files: &[String]) -> bool {
        if self.files.contains_key(source) {
            return broken_files.iter().any(|name| name == source);
        }
        // A restart with other `-f` values may have changed the directory part of the name.
        let is_namesake =
            |name: &String| Path::new(name).file_name() == Path::new(source).file_name();
        self.unreadable.contains_key(&self.inputs.directory_of(source))
            || !self.listed.contains(source) && broken_files.iter().any(is_namesake)
    }
}

/// Whether deleting an object loses data: it is a user or has a queue, and its cluster exists.
fn deletion_loses_data(objects: &Objects, identity: &Identity, stored: &Stored) -> bool {
    let has_data = identity.kind == Kind::User
        || matches!(&stored.object, ManifestObject::Declared(it) if it.traits().has_queue);
    has_data && stored.object.cluster().is_some_and(|cluster| objects.contains_key(&cluster))
}

/// Adds one document. Returns false if its object cannot be identified, in which case all of the
/// file's objects must be kept.
fn add_document(
    read: &mut Read,
    name: &str,
    number: Option<usize>,
    before: &Objects,
    now: Timestamp,
    reading: &mut LoadResult,
) -> bool {
    let place = |line: Option<usize>| line.map(|line| line + read.lines_before);
    match &mut read.outcome {
        Outcome::Skipped { message } => {
            let line = Some(read.lines_before + 1);
            reading.diagnostics.push(diagnostic(name, line, number, "", message, false));
        }
        Outcome::Refused { identity, problems } => {
            let subject = identity.as_ref().map(Identity::to_string).unwrap_or_default();
            for (line, message) in problems {
                let line = place(*line);
                reading.diagnostics.push(diagnostic(name, line, number, &subject, message, true));
            }
            let Some(identity) = identity else { return false };
            if let Some(stored) = before.get(identity) {
                reading.objects.entry(identity.clone()).or_insert_with(|| stored.clone());
            }
        }
        Outcome::Accepted { identity, object, notes } => {
            let subject = identity.to_string();
            if let Some(first) = reading.objects.get(identity) {
                let message = format!(
                    "already defined in {}, which takes precedence: rename or remove one",
                    first.source
                );
                reading.diagnostics.push(diagnostic(
                    name,
                    place(Some(1)),
                    number,
                    &subject,
                    &message,
                    true,
                ));
                return true;
            }
            for (line, note) in notes {
                reading.diagnostics.push(diagnostic(
                    name,
                    place(*line),
                    number,
                    &subject,
                    note,
                    false,
                ));
            }
            let earlier = before.get(identity).map(|stored| &stored.object);
            let succeeding = object.clone().inherit_from(earlier, now);
            *object = succeeding.clone();
            let stored = Stored { object: succeeding, source: name.to_owned() };
            reading.objects.insert(identity.clone(), stored);
        }
    }
    true
}

fn diagnostic(
    file: &str,
    line: Option<usize>,
    document: Option<usize>,
    subject: &str,
    message: &str,
    is_refusal: bool,
) -> Diagnostic {
    Diagnostic {
        file: file.to_owned(),
        line,
        document,
        subject: subject.to_owned(),
        message: message.to_owned(),
        is_refusal,
    }
}
