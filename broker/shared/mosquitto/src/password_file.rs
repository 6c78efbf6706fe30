//! Parser for password files, with one `name:hash` per line. Pure.
//!
//! As in Mosquitto, an invalid line locks out only its own user, and the last line for a user wins.
//! Both cases produce a warning.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_policy::{PasswordError, PasswordHash, ScramCredential, scram};

use crate::conf::{LINE_BYTES_MAX, Position};
use crate::translate::Warning;
use broker_config::text_decoding::{UNREADABLE, UNREADABLE_ADVICE};

/// A user of a password file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PasswordEntry {
    /// The user's name.
    pub username: String,
    /// The stored credential.
    pub password: StoredPassword,
}

/// A stored credential. A user may have one line of each kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredPassword {
    /// For a password sent in CONNECT.
    Hash(PasswordHash),
    /// For SCRAM-SHA-256. Written by `mqtt-broker scram-password` and PostgreSQL, not Mosquitto.
    Scram(ScramCredential),
}

impl PasswordEntry {
    const fn is_scram(&self) -> bool {
        matches!(self.password, StoredPassword::Scram(_))
    }
}

/// A parsed password file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PasswordFile {
    /// The users who may log in, in the order of their lines.
    pub entries: Vec<PasswordEntry>,
    /// A warning for each ignored line.
    pub warnings: Vec<Warning>,
}

/// Parses a password file. `path` is used in messages.
pub fn read_password_file(path: &str, text: &str) -> PasswordFile {
    read_hashes(path, text, PasswordHash::parse_any)
}

/// Reads the hash of one line.
pub(crate) type ParseHash = fn(&str) -> Result<PasswordHash, PasswordError>;

/// Like [`read_password_file`], with the hash formats that `parse` supports.
pub(crate) fn read_hashes(path: &str, text: &str, parse: ParseHash) -> PasswordFile {
    let name: Arc<str> = path.into();
    let mut file = PasswordFile::default();
    // Maps user and credential kind to line number and entry index.
    let mut seen: BTreeMap<(String, bool), (u32, usize)> = BTreeMap::new();
    for (index, line) in text.split('\n').enumerate() {
        let number = u32::try_from(index + 1).unwrap_or(u32::MAX);
        let mut warn = |line: u32, message: String| {
            let at = Position { file: Arc::clone(&name), line };
            file.warnings.push(Warning { at: Some(at), message });
        };
        if line.starts_with('#') || line.trim().is_empty() {
            continue;
        }
        let entry = match parse_entry(line, parse) {
            Ok(entry) => entry,
            Err(problem) => {
                warn(number, format!("{problem}; the line is ignored"));
                continue;
            }
        };
        let key = (entry.username.clone(), entry.is_scram());
        match seen.get_mut(&key) {
            Some((first, place)) => {
                let username = &entry.username;
                warn(
                    *first,
                    format!("user {username:?} is overridden by a duplicate on line {number}"),
                );
                *first = number;
                file.entries[*place] = entry;
            }
            None => {
                seen.insert(key, (number, file.entries.len()));
                file.entries.push(entry);
            }
        }
    }
    file
}

fn parse_entry(line: &str, parse: ParseHash) -> Result<PasswordEntry, String> {
    if line.len() > LINE_BYTES_MAX {
        return Err(format!("the line is longer than {LINE_BYTES_MAX} bytes; shorten it"));
    }
    let (username, rest) = line.split_once(':').unwrap_or((line, ""));
    let username = username.trim();
    if username.is_empty() {
        return Err("the line has no username before `:`; add one".to_owned());
    }
    if username.chars().any(char::is_control) {
        return Err("the username contains a control character; remove it".to_owned());
    }
    if username.contains(UNREADABLE) {
        return Err(format!("user {username:?}: {UNREADABLE_ADVICE}"));
    }
    if rest.trim().starts_with(scram::FORM) {
        return match ScramCredential::parse(rest.trim()) {
            Ok(own) => Ok(PasswordEntry {
                username: username.to_owned(),
                password: StoredPassword::Scram(own),
            }),
            Err(error) => Err(format!("user {username:?}: {error}")),
        };
    }
    // Mosquitto reads up to the next colon; hashes contain none.
    let text = rest.split(':').next().unwrap_or_default().trim();
    let hash = parse(text);
    if hash.is_err() && has_colon_in_name(rest) {
        return Err(
            "a username must not contain a colon (as a MAC address does), because the colon is the \
             field separator; choose another name"
                .to_owned(),
        );
    }
    if text.is_empty() {
        return Err(format!("user {username:?} has no password; set one with mosquitto_passwd"));
    }
    match hash {
        Ok(hash) => Ok(PasswordEntry {
            username: username.to_owned(),
            password: StoredPassword::Hash(hash),
        }),
        Err(PasswordError::UnknownForeignForm) if !text.starts_with(['$', '{']) => Err(format!(
            "the password of user {username:?} is not hashed; run mosquitto_passwd -U on the file"
        )),
        Err(error) => Err(format!("user {username:?}: {error}")),
    }
}

/// Whether another colon precedes the hash.
fn has_colon_in_name(rest: &str) -> bool {
    rest.trim_end()
        .rsplit_once(':')
        .is_some_and(|(_, hash)| PasswordHash::parse_any(hash.trim()).is_ok())
}
