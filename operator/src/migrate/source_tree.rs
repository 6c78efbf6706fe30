//! The files below a directory, for imports that follow references between them. IO.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use operator_migration::has_suffix;

const ENTRIES_MAX: usize = 20_000;
const TEXT_BYTES_MAX: u64 = 256 << 20;
const ARCHIVE_BYTES_MAX: u64 = 1 << 30;
/// Directories that hold other programs' files.
const SKIPPED: [&str; 6] = ["node_modules", "target", "vendor", "lib", "releases", "log"];

/// A directory's files by their relative paths. A link that leaves the directory cannot be read.
pub(super) struct SourceTree {
    files: BTreeMap<String, Option<PathBuf>>,
    /// The file that was named instead of the directory.
    pub(super) main: Option<String>,
    /// Whether the directory has more entries than were listed.
    pub(super) is_truncated: bool,
}

/// Enough of a directory's entries to exceed the limit. `None` is one that cannot be read.
fn first_entries(dir: fs::ReadDir) -> Vec<Option<fs::DirEntry>> {
    dir.take(ENTRIES_MAX + 1).map(Result::ok).collect()
}

impl SourceTree {
    pub(super) fn open(source: &Path) -> Result<Self> {
        let source =
            source.canonicalize().with_context(|| format!("cannot read {}", source.display()))?;
        let main = source
            .file_name()
            .filter(|_| !source.is_dir())
            .map(|name| name.to_string_lossy().into_owned());
        let root = source.parent().filter(|_| main.is_some()).unwrap_or(&source);
        let mut tree = Self { files: BTreeMap::new(), main, is_truncated: false };
        tree.files.extend(tree.main.clone().map(|name| (name, Some(source.clone()))));
        let (mut dirs, mut count) = (VecDeque::from([(root.to_owned(), String::new())]), 0);
        while let Some((dir, prefix)) = dirs.pop_front() {
            for entry in fs::read_dir(dir).map_or_else(|_| vec![None], first_entries) {
                // An unreadable entry stands for whatever the import cannot list.
                let Some(entry) = entry else {
                    tree.files.insert(format!("{prefix}(unreadable directory)"), None);
                    continue;
                };
                count += 1;
                if count > ENTRIES_MAX {
                    return Ok(Self { is_truncated: true, ..tree });
                }
                let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
                let is_wanted = !name.starts_with('.')
                    && (!SKIPPED.contains(&name.as_str()) || path.ends_with("var/lib"));
                if is_wanted && path.is_symlink() && !path.is_file() {
                    tree.files.insert(format!("{prefix}{name}/(symbolic link)"), None);
                }
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    dirs.extend(is_wanted.then(|| (path, format!("{prefix}{name}/"))));
                } else if !path.is_dir()
                    // macOS adds a metadata file for each file of an archive.
                    && !name.starts_with("._")
                {
                    let path =
                        path.canonicalize().ok().filter(|it| it.starts_with(root) && it.is_file());
                    tree.files.insert(format!("{prefix}{name}"), path);
                }
            }
        }
        Ok(tree)
    }

    /// Adds a file from the command line, and returns its name.
    pub(super) fn add(&mut self, path: &Path) -> Result<String> {
        let real =
            path.canonicalize().with_context(|| format!("cannot read {}", path.display()))?;
        let known = self
            .files
            .iter()
            .find(|(_, own)| own.as_ref() == Some(&real))
            .map(|(name, _)| name.clone());
        let name = known.unwrap_or_else(|| real.to_string_lossy().into_owned());
        self.files.insert(name.clone(), Some(real));
        Ok(name)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = String> {
        self.files.keys().cloned()
    }

    pub(super) fn read(&self, name: &str) -> Result<Vec<u8>, String> {
        let path = self.files.get(name).and_then(Option::as_ref);
        let path = path.ok_or("it is not a regular file inside the input: copy it there")?;
        let bytes_max = if has_suffix(name, "gz") { ARCHIVE_BYTES_MAX } else { TEXT_BYTES_MAX };
        let file = File::open(path).map_err(|error| error.to_string())?;
        if file.metadata().map_err(|error| error.to_string())?.len() > bytes_max {
            return Err(format!("it has more than {} MiB", bytes_max >> 20));
        }
        let mut content = Vec::new();
        file.take(bytes_max).read_to_end(&mut content).map_err(|error| error.to_string())?;
        Ok(content)
    }
}
