//! Loads and validates manifest files for local mode.
//!
//! Validation uses the same schema and rules as the API server. A rejected object keeps its
//! previous version, and an unreadable file keeps all its objects. [`Loader`] reads the files, and
//! [`document`] parses one document.

mod alias_limits;
pub(crate) mod document;
mod grace_period;
mod ignored_fields;
mod inputs;
mod line_numbers;
mod list;
mod loader;
mod object;
mod split;

#[cfg(test)]
mod inputs_test;
#[cfg(test)]
mod loader_test;

pub(crate) use grace_period::BELIEVED_AFTER;
pub(crate) use inputs::Inputs;
pub(crate) use loader::Loader;
pub(crate) use object::{Identity, Kind, ManifestObject, Objects, Stored, scoped_name};

/// An error or note about a location in a manifest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(crate) struct Diagnostic {
    /// The file name, relative to the manifest directory.
    pub(crate) file: String,
    /// The 1-based line, if known.
    pub(crate) line: Option<usize>,
    /// The 1-based document number, if the file has several.
    pub(crate) document: Option<usize>,
    /// The affected object, such as `MqttAcl pumps`; empty if unknown.
    pub(crate) subject: String,
    /// The problem and how to fix it.
    pub(crate) message: String,
    /// Whether this is an error rather than a note.
    pub(crate) is_refusal: bool,
}

impl std::fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.file)?;
        if let Some(line) = self.line {
            write!(f, ":{line}")?;
        }
        if let Some(document) = self.document {
            write!(f, " (document {document})")?;
        }
        if !self.subject.is_empty() {
            write!(f, ": {}", self.subject)?;
        }
        write!(f, ": {}", self.message)
    }
}
