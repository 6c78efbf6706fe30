//! Loads and validates manifest files for local mode.
//!
//! Validation uses the same schema and rules as the API server. A rejected object keeps its
//! previous version, and an unreadable file keeps all its objects. [`Folder`] reads the files, and
//! [`document`] parses one document.

mod anchors;
pub(crate) mod document;
mod folder;
mod ignored;
mod inputs;
mod list;
mod located;
mod object;
mod patience;
mod split;

#[cfg(test)]
mod folder_test;
#[cfg(test)]
mod inputs_test;

pub(crate) use folder::Folder;
pub(crate) use inputs::Inputs;
pub(crate) use object::{Identity, Kind, ManifestObject, Objects, Stored, scoped};
pub(crate) use patience::BELIEVED_AFTER;

/// An error or note about a location in a manifest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(crate) struct Complaint {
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

impl std::fmt::Display for Complaint {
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
