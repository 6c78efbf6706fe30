//! The files that an import may read. A path in a configuration never leaves them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use broker_config::text_decoding::decode;

use crate::{Error, embedded};

/// Reads a file of the input by its name.
pub type ReadFile<'a> = &'a dyn Fn(&str) -> Result<Vec<u8>, String>;

/// A line of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    /// The file's name in the input.
    pub file: Arc<str>,
    /// The line, from 1; 0 for the file as a whole.
    pub line: usize,
}

impl Location {
    /// A file as a whole.
    #[must_use]
    pub fn of_file(file: &str) -> Self {
        Self { file: file.into(), line: 0 }
    }

    /// The location that many lines further down.
    #[must_use]
    pub fn plus_lines(&self, lines: usize) -> Self {
        Self { file: Arc::clone(&self.file), line: self.line + lines }
    }

    /// An error at this location.
    pub fn error(&self, reason: impl Into<String>) -> Error {
        Error::File { path: self.to_string(), reason: reason.into() }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => f.write_str(&self.file),
            line => write!(f, "{}:{line}", self.file),
        }
    }
}

/// A tree of files, named by relative paths with `/`.
pub struct Input<'a> {
    /// The file that the user has named instead of its directory.
    pub main: Option<String>,
    /// The content of files that were found inside others, such as an archive.
    files: BTreeMap<String, Option<Vec<u8>>>,
    /// Paths in a container, and the file or directory of the input that is mounted there.
    /// `None` if the source is outside the input.
    mounts: BTreeMap<String, Option<String>>,
    read: ReadFile<'a>,
}

/// The last part of a path.
#[must_use]
pub fn file_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path)
}

/// Whether a file could start a broker or set its variables. Only documents, examples, logs,
/// backups, ignore files, archives and EMQX's tables cannot.
#[must_use]
pub fn may_deploy(name: &str) -> bool {
    const OTHERS: [&str; 14] = [
        ".md", ".adoc", ".rst", ".html", ".pdf", ".log", ".gz", ".tgz", ".zip", ".jar", ".bak",
        ".orig", "~", "ignore",
    ];
    let (is_table, name) = (name.contains("/mnesia/"), file_name(name).to_ascii_lowercase());
    !is_table
        && !OTHERS.iter().any(|end| name.ends_with(end))
        && !name.contains(".log.")
        && (name.ends_with("ml")
            || !name.split('.').any(|part| ["example", "sample", "readme", "dist"].contains(&part)))
}

/// Whether a name ends with this lower-case suffix, in any case.
#[must_use]
pub fn has_suffix(name: &str, suffix: &str) -> bool {
    name.to_ascii_lowercase().ends_with(suffix)
}

/// Resolves a path against a file's directory; `None` if it leaves the input.
#[must_use]
pub fn resolve(file: &str, path: &str) -> Option<String> {
    let mut parts: Vec<&str> = file.split('/').collect();
    parts.pop();
    for part in path.split(['/', '\\']).filter(|part| !["", "."].contains(part)) {
        match part {
            ".." => parts.pop().map(drop)?,
            _ => parts.push(part),
        }
    }
    (!path.starts_with('/')).then(|| parts.join("/"))
}

impl<'a> Input<'a> {
    /// An input with these files.
    pub fn new(
        names: impl IntoIterator<Item = String>,
        main: Option<String>,
        read: ReadFile<'a>,
    ) -> Self {
        let files = names.into_iter().map(|name| (name, None)).collect();
        Self { main, files, mounts: BTreeMap::new(), read }
    }

    /// Adds a file that was found inside another.
    pub fn add(&mut self, name: String, content: Vec<u8>) {
        self.files.insert(name, Some(content));
    }

    /// Records that a container sees the file or directory `name` at `path`, or, without a name,
    /// something from outside the input.
    pub fn mount(&mut self, path: &str, name: Option<String>) {
        self.mounts.insert(path.trim_end_matches('/').to_owned(), name);
    }

    /// The container's paths at which something is mounted.
    pub fn mount_points(&self) -> impl Iterator<Item = &str> {
        self.mounts.keys().map(String::as_str)
    }

    /// Whether something is mounted at exactly this path.
    #[must_use]
    pub fn is_mount_point(&self, path: &str) -> bool {
        self.mounts.contains_key(path)
    }

    /// The names of all files, sorted.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.files.keys().map(String::as_str)
    }

    /// Whether the input has this file.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.files.contains_key(name)
    }

    /// A file's content.
    ///
    /// # Errors
    /// It is not in the input, or cannot be read.
    pub fn bytes(&self, name: &str) -> Result<Vec<u8>, Error> {
        match self.files.get(name) {
            Some(Some(content)) => Ok(content.clone()),
            Some(None) => (self.read)(name).map_err(Error::for_file(name)),
            None => Err(Location::of_file(name).error("it is not in the input: copy it there")),
        }
    }

    /// A file's text, without a byte-order mark and with LF line ends.
    ///
    /// # Errors
    /// As [`Self::bytes`].
    pub fn text(&self, name: &str) -> Result<String, Error> {
        Ok(decode(self.bytes(name)?).replace("\r\n", "\n"))
    }

    /// A container path's name in each mount that covers it. The first mount hides the others.
    fn names_in_mounts(&self, path: &str) -> impl Iterator<Item = Option<String>> {
        self.mounts.iter().rev().filter_map(move |(target, name)| {
            let rest =
                path.strip_prefix(target).filter(|it| it.is_empty() || it.starts_with('/'))?;
            Some(name.as_ref().map(|name| format!("{name}{rest}").trim_start_matches('/').into()))
        })
    }

    /// The path at which a container sees a file of the input, if it is mounted.
    #[must_use]
    pub fn container_path_of(&self, name: &str) -> Option<String> {
        let mut paths = self.mounts.iter().filter_map(|(target, source)| {
            let rest = name.strip_prefix(source.as_deref()?)?.trim_start_matches('/');
            Some(format!("{target}/{rest}").trim_end_matches('/').to_owned())
        });
        paths.rfind(|path| self.mounted_name(path).as_deref() == Some(name))
    }

    /// Whether a mount covers a container's path.
    #[must_use]
    pub fn is_mounted(&self, path: &str) -> bool {
        self.names_in_mounts(path).next().is_some()
    }

    /// The name that a container's path has in the input, if it is mounted from there. The file may
    /// be missing.
    #[must_use]
    pub fn mounted_name(&self, path: &str) -> Option<String> {
        self.names_in_mounts(path).next().flatten()
    }

    /// Finds the file that a configuration refers to: through a mount, or else the candidate
    /// with the longest common end of the paths.
    ///
    /// # Errors
    /// Several files match equally well.
    pub fn find_referenced(
        &self,
        path: &str,
        is_candidate: impl Fn(&str) -> bool,
    ) -> Result<Option<String>, Error> {
        if let Some(name) = self.mounted_name(path) {
            return Ok(self.has(&name).then_some(name));
        }
        let common = |name: &str| {
            name.rsplit('/').zip(path.rsplit(['/', '\\'])).take_while(|(a, b)| a == b).count()
        };
        let hidden = Vec::from_iter(self.names_in_mounts(path).flatten());
        let names = || {
            self.names().filter(|name| is_candidate(name) && !hidden.iter().any(|it| it == name))
        };
        let best = names().map(common).max().filter(|best| *best > 0);
        self.topmost(names().filter(|name| Some(common(name)) == best))
    }

    /// The files that [`may_deploy`], and whose own or [`embedded`] text satisfies `has`.
    pub fn deployment_files(&self, has: impl Fn(&str) -> bool) -> impl Iterator<Item = &str> {
        self.names().filter(move |name| {
            may_deploy(name)
                && self.text(name).is_ok_and(|text| {
                    has(&text)
                        || embedded::embedded_texts(self, name, &text).iter().any(|it| has(it))
                })
        })
    }

    /// Checks that the `others` have the same text as `name`, so that it does not matter which is in use.
    ///
    /// # Errors
    /// One of them differs.
    pub fn check_same_text<'n>(
        &self,
        name: &str,
        mut others: impl Iterator<Item = &'n str>,
    ) -> Result<(), Error> {
        let text = self.text(name).ok();
        let other = others.find(|other| self.text(other).ok() != text);
        other.map_or(Ok(()), |other| Err(Error::ambiguous(name, other)))
    }

    /// The file that is nearest to the top of the input.
    ///
    /// # Errors
    /// Several are equally near.
    pub fn topmost<'n>(
        &self,
        names: impl Iterator<Item = &'n str>,
    ) -> Result<Option<String>, Error> {
        let mut names: Vec<_> = names.map(|name| (name.matches('/').count(), name)).collect();
        names.sort_unstable();
        match names[..] {
            [(depth, one), (other_depth, other), ..] if depth == other_depth => {
                Err(Error::ambiguous(one, other))
            }
            _ => Ok(names.first().map(|(_, name)| (*name).to_owned())),
        }
    }
}
