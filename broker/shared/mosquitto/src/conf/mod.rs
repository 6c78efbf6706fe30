//! Splits `mosquitto.conf` into directive lines and resolves includes. Pure.
//!
//! As in Mosquitto, `#` starts a comment line (Dunlin allows leading whitespace), the directive
//! ends at the first space (not a tab), and the value is the rest of the line. `include_dir` is
//! valid only in the main file, and reads the directory's `*.conf` files in order.

mod include_order;

use std::fmt;
use std::sync::Arc;

use crate::error::{ConfError, ConfErrors};

pub use include_order::include_order;

/// Longest line, in bytes; Mosquitto's longest value is 65,535 bytes.
pub const LINE_BYTES_MAX: usize = 66_000;
/// The maximum number of files in a configuration.
pub const FILES_MAX: usize = 1_000;
/// The maximum number of directive lines across all files.
pub const LINES_MAX: usize = 100_000;

/// File and network look-ups, provided by the caller. Errors are shown after the path.
pub trait ConfSource {
    /// Reads a file and decodes it with [`decode`](broker_config::text_decoding::decode).
    ///
    /// # Errors
    /// The file cannot be read.
    fn read(&mut self, path: &str) -> Result<String, String>;

    /// Lists the file names in a directory, in any order.
    ///
    /// # Errors
    /// The directory cannot be read.
    fn list(&mut self, dir: &str) -> Result<Vec<String>, String>;

    /// Resolves a hostname to one address.
    ///
    /// # Errors
    /// Resolution fails.
    fn resolve(&mut self, host: &str) -> Result<std::net::IpAddr, String>;

    /// The addresses of a network interface. By default there are no interfaces.
    ///
    /// # Errors
    /// The addresses cannot be determined.
    fn interface(&mut self, _name: &str) -> Result<Vec<std::net::IpAddr>, String> {
        Ok(Vec::new())
    }
}

/// A file name and line number.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The file path, as specified.
    pub file: Arc<str>,
    /// The line, from 1.
    pub line: u32,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// A line that contains a directive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// The line's position.
    pub at: Position,
    /// The file's index, 0 for the main file. Listener and bridge sections end with their file.
    pub file: usize,
    /// The directive.
    pub name: String,
    /// The trimmed value, which may be empty.
    pub value: String,
}

/// Reads the main file and its includes. Returns the valid lines and all errors.
pub fn read(path: &str, source: &mut dyn ConfSource) -> (Vec<Line>, ConfErrors) {
    let mut reader = Reader { source, lines: Vec::new(), errors: Vec::new(), files: 0 };
    reader.read_file(path, None);
    (reader.lines, ConfErrors(reader.errors))
}

struct Reader<'a> {
    source: &'a mut dyn ConfSource,
    lines: Vec<Line>,
    errors: Vec<ConfError>,
    files: usize,
}

impl Reader<'_> {
    /// `included` is the position of the `include_dir` line; `None` for the main file.
    fn read_file(&mut self, path: &str, included: Option<&Position>) {
        let number = self.files;
        self.files += 1;
        let text = match self.source.read(path) {
            Ok(text) => text,
            Err(reason) => {
                let (at, path) = (included.cloned(), path.to_owned());
                return self.errors.push(ConfError::Unreadable { at, path, reason });
            }
        };
        let file: Arc<str> = path.into();
        for (index, text) in text.split('\n').enumerate() {
            let line = u32::try_from(index + 1).unwrap_or(u32::MAX);
            let at = Position { file: Arc::clone(&file), line };
            match split_directive(text) {
                _ if self.lines.len() >= LINES_MAX => {
                    return self.errors.push(ConfError::TooManyLines { at, max: LINES_MAX });
                }
                _ if text.len() > LINE_BYTES_MAX => {
                    self.errors.push(ConfError::LineTooLong { at, max: LINE_BYTES_MAX });
                }
                None => {}
                Some(("include_dir", dir)) => self.include_dir(&at, dir, included.is_some()),
                Some((name, value)) => {
                    let (name, value) = (name.to_owned(), value.to_owned());
                    self.lines.push(Line { at, file: number, name, value });
                }
            }
        }
    }

    fn include_dir(&mut self, at: &Position, dir: &str, is_included: bool) {
        if is_included {
            return self.errors.push(ConfError::NestedInclude { at: at.clone() });
        }
        if dir.is_empty() {
            return self
                .errors
                .push(ConfError::NoValue { at: at.clone(), name: "include_dir".into() });
        }
        let names = match self.source.list(dir) {
            Ok(names) => include_order(names),
            Err(reason) => {
                let (at, path) = (Some(at.clone()), dir.to_owned());
                return self.errors.push(ConfError::Unreadable { at, path, reason });
            }
        };
        if self.files + names.len() > FILES_MAX {
            return self.errors.push(ConfError::TooManyFiles { at: at.clone(), max: FILES_MAX });
        }
        for name in names {
            self.read_file(&format!("{}/{name}", dir.trim_end_matches('/')), Some(at));
        }
    }
}

/// The directive and its value; `None` for a comment or a blank line.
fn split_directive(line: &str) -> Option<(&str, &str)> {
    if line.trim_start().starts_with('#') {
        return None;
    }
    let line = line.trim_end_matches(['\r', '\n']).trim_start_matches(' ');
    let (name, value) = line.split_once(' ').unwrap_or((line, ""));
    let is_blank = |c: char| c == ' ' || c == '\t';
    if name.trim_matches(is_blank).is_empty() && value.trim_matches(is_blank).is_empty() {
        return None;
    }
    Some((name, value.trim_matches(is_blank)))
}
