//! The files, directories and pipes from which `local up -f` reads manifests. IO.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use broker_config::FileVersion;
use serde::{Deserialize, Serialize};

use super::loader::FILE_BYTES_MAX;
use crate::manifest_files;

/// The name of all piped manifests in messages and annotations.
pub(super) const PIPED: &str = "<stdin>";

/// Absolute paths. Symbolic links stay unresolved, because their targets may change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inputs {
    directories: BTreeSet<PathBuf>,
    files: BTreeSet<PathBuf>,
    /// A copy of the piped manifests, which can be read only once.
    pub(crate) piped: Option<PathBuf>,
}

impl Inputs {
    /// Checks the values of `-f`. Also returns the content of standard input and other pipes.
    pub(crate) fn open(values: &[PathBuf]) -> Result<(Self, Vec<String>)> {
        let (mut inputs, mut piped) = (Self::default(), Vec::new());
        for path in
            BTreeSet::from_iter(values.iter().flat_map(|it| manifest_files::split_paths(it)))
        {
            let usage = "-f takes a manifest file, a directory, or - for standard input";
            piped.extend(
                inputs
                    .add(&path)
                    .with_context(|| format!("cannot read {} ({usage})", path.display()))?,
            );
        }
        Ok((inputs, piped))
    }

    fn add(&mut self, path: &Path) -> Result<Option<String>> {
        if path == "-" || path == "/dev/stdin" {
            return read_pipe(io::stdin()).map(Some);
        }
        let file = File::open(path)?;
        match file.metadata()? {
            found if found.is_dir() => self.directories.insert(std::path::absolute(path)?),
            found if found.is_file() => self.files.insert(std::path::absolute(path)?),
            _ => return read_pipe(file).map(Some),
        };
        Ok(None)
    }

    /// All directories and files.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        self.directories.iter().chain(&self.files).chain(&self.piped).cloned().collect()
    }

    /// A digest that changes whenever a manifest is edited, added or removed.
    pub(crate) fn version(&self) -> String {
        let version =
            |path: PathBuf| (path.metadata().ok().as_ref().map(FileVersion::from_metadata), path);
        let all = Vec::from_iter(self.list().0.into_values().map(version));
        broker_policy::Digest::of(format!("{all:?}").as_bytes()).to_string()
    }

    /// The closest directory that contains all inputs. Manifest names are relative to it.
    fn base(&self) -> &Path {
        let parents = self.files.iter().filter_map(|file| file.parent());
        let all = Vec::from_iter(self.directories.iter().map(PathBuf::as_path).chain(parents));
        let mut candidates = all.first().copied().into_iter().flat_map(Path::ancestors);
        candidates.find(|base| all.iter().all(|it| it.starts_with(base))).unwrap_or(Path::new("/"))
    }

    /// The directory against which relative paths in the named manifest are resolved.
    pub(crate) fn directory_of(&self, name: &str) -> PathBuf {
        match name {
            PIPED => PathBuf::from("."),
            _ => self.base().join(name).parent().map(Path::to_owned).unwrap_or_default(),
        }
    }

    /// The manifest files by name, and the directories that cannot be listed.
    pub(super) fn list(&self) -> (BTreeMap<String, PathBuf>, BTreeMap<PathBuf, io::Error>) {
        let (mut files, mut errors) = (Vec::from_iter(self.files.clone()), BTreeMap::new());
        for directory in &self.directories {
            match manifest_files::list_manifests(directory) {
                Ok(found) => files.extend(found),
                Err(error) => drop(errors.insert(directory.clone(), error)),
            }
        }
        manifest_files::deduplicate(&mut files);
        let base = self.base();
        let name = |path: &Path| path.strip_prefix(base).unwrap_or(path).display().to_string();
        let piped = self.piped.clone().map(|copy| (PIPED.to_owned(), copy));
        (files.into_iter().map(|path| (name(&path), path)).chain(piped).collect(), errors)
    }
}

fn read_pipe(pipe: impl Read) -> Result<String> {
    let text = io::read_to_string(pipe.take(FILE_BYTES_MAX + 1))?;
    ensure!(
        text.len() as u64 <= FILE_BYTES_MAX,
        "it exceeds {FILE_BYTES_MAX} bytes: use several files"
    );
    // A generator that has failed must not delete every object.
    ensure!(!text.trim().is_empty(), "it is empty: check the command that writes the manifests");
    Ok(text)
}
