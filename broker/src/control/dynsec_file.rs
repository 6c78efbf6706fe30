//! Creates, reads and replaces a stand-alone broker's dynamic security JSON file. IO.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_control::{FIRST_USERS, State, default_records, hash_password};
use broker_policy::Policy;
use broker_policy::dynsec_json::{DocumentForm, export_at, import};

use super::random;
use broker_process::atomic_file::sync_parent;
use broker_process::logging::ErrorChain;
use broker_process::text_file::read_text;

/// Holds the password of `admin` in a new document.
const PASSWORD_VARIABLE: &str = "MOSQUITTO_DYNSEC_PASSWORD";
const PASSWORD_CHARACTERS_MIN: usize = 12;
const NO_RANDOM: &str = "cannot generate random bytes";

/// A document as stored on disk. The enforced records differ: see `adapt_document`.
pub(crate) struct Document {
    pub(crate) policy: Policy,
    pub(crate) path: PathBuf,
    form: DocumentForm,
    stamp: Option<Stamp>,
    /// Whether the file has entries that `policy` lacks, because they are unusable.
    has_skipped: bool,
}

/// Changes when a file is written or replaced.
type Stamp = (u64, u64, i64, i64);

fn file_stamp(path: &Path) -> Option<Stamp> {
    let file = fs::metadata(path).ok()?;
    Some((file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
}

impl Document {
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let stamp = file_stamp(path);
        let mut read = import(&read_text(path)?).map_err(|error| ErrorChain(&error).to_string())?;
        read.records
            .push(State { change_index: read.change_index, ..State::default() }.to_record());
        let policy = Policy::from_records(read.records).map_err(|error| error.to_string())?;
        let has_skipped = !read.skipped.is_empty();
        Ok(Self { policy, path: path.to_owned(), form: read.form, stamp, has_skipped })
    }

    /// Whether the file is unchanged since it was last read or written.
    pub(crate) fn is_current(&self) -> bool {
        file_stamp(&self.path) == self.stamp
    }

    /// Stores new records, in the form that the file had. Skipped entries survive in a copy.
    pub(crate) fn write(&mut self, policy: Policy) -> io::Result<()> {
        if self.has_skipped {
            let text = read_text(&self.path).map_err(io::Error::other)?;
            let checksum = crc32fast::hash(text.as_bytes());
            let copy = self.path.with_added_extension(format!("{checksum:08x}.bak"));
            replace_atomically(&copy, &text)?;
            let copy = copy.display();
            tracing::warn!(%copy, "removing unusable entries from the file; a copy preserves them");
            self.has_skipped = false;
        }
        replace_atomically(
            &self.path,
            &export_at(&policy, self.form, Some(State::from_policy(&policy).change_index)),
        )?;
        (self.policy, self.stamp) = (policy, file_stamp(&self.path));
        Ok(())
    }
}

/// Writes a new document with the user `admin`, as Mosquitto 2.1 does.
pub(crate) fn create_document(path: &Path, password_file: Option<&Path>) -> Result<(), String> {
    let passwords = match configured_password(password_file)? {
        Some(password) => vec![password],
        None => generate_passwords(&path.with_added_extension("pw"))?,
    };
    let hashes = passwords.iter().map(|password| Some(hash_password(password, &random()?)));
    let policy = default_records(hashes.collect::<Option<_>>().ok_or(NO_RANDOM)?);
    replace_atomically(path, &export_at(&policy, DocumentForm::V2_0, Some(0)))
        .map_err(|e| e.to_string())?;
    tracing::warn!(path = %path.display(), "created the missing dynamic-security file");
    Ok(())
}

fn configured_password(file: Option<&Path>) -> Result<Option<String>, String> {
    if let Some(file) = file {
        let text = read_text(file).map_err(|reason| format!("{}: {reason}", file.display()))?;
        return match text.lines().next().unwrap_or_default().trim_end() {
            "" => Err(format!("{}: write the password on the first line", file.display())),
            password => Ok(Some(password.to_owned())),
        };
    }
    match std::env::var(PASSWORD_VARIABLE) {
        Err(std::env::VarError::NotPresent) => Ok(None),
        Ok(password) if password.chars().count() >= PASSWORD_CHARACTERS_MIN => Ok(Some(password)),
        _ => Err(format!("{PASSWORD_VARIABLE} needs {PASSWORD_CHARACTERS_MIN} characters or more")),
    }
}

/// Generates a 20-character password for each initial user and writes them to a file.
fn generate_passwords(list: &Path) -> Result<Vec<String>, String> {
    let (mut passwords, mut lines) = (Vec::new(), String::new());
    for (username, _) in FIRST_USERS {
        let password = STANDARD.encode(random::<15>().ok_or(NO_RANDOM)?);
        lines.extend([username, " ", &password, "\n"]);
        passwords.push(password);
    }
    replace_atomically(list, &lines).map_err(|error| error.to_string())?;
    tracing::warn!(path = %list.display(), "this file has the initial passwords: delete it after use");
    Ok(passwords)
}

/// Fails if directory permissions prevent replacing the file.
pub(crate) fn check_writable(path: &Path) -> io::Result<()> {
    fs::remove_file(create_temporary(&fs::canonicalize(path)?)?.0)
}

/// Atomically replaces a file, preserving symbolic links, mode and owner. A new file is accessible
/// only to its owner.
fn replace_atomically(path: &Path, text: &str) -> io::Result<()> {
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let (name, mut file) = create_temporary(&path)?;
    let mut write = || {
        // Only root may change the owner. If the group cannot be set, the file stays private.
        if let Ok(old) = fs::metadata(&path)
            && [Some(old.uid()), None]
                .iter()
                .any(|uid| fchown(&file, *uid, Some(old.gid())).is_ok())
        {
            file.set_permissions(old.permissions())?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&name, &path)
    };
    write().inspect_err(|_| drop(fs::remove_file(&name)))?;
    sync_parent(&path)
}

/// Creates a sibling temporary file, replacing any stale one and following no symlink.
fn create_temporary(path: &Path) -> io::Result<(PathBuf, File)> {
    let name = path.with_added_extension("dunlin-new");
    let _ = fs::remove_file(&name);
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&name)?;
    Ok((name, file))
}
