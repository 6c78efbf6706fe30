//! The PID file for process supervisors. IO.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;

use super::privileges::{Owner, Privileges};

/// A PID file that exists while the broker runs.
#[derive(Debug)]
pub(super) struct PidFile {
    path: PathBuf,
    file: File,
}

impl PidFile {
    /// Opens the file without truncating it. Failure is logged and is not fatal.
    pub(super) fn open(path: PathBuf, permissions: &Privileges) -> Option<Self> {
        let as_user = permissions.as_user(|| open(&path, OFlags::empty()));
        let opened = match (
            as_user.unwrap_or_else(|error| Err(io::Error::other(error))),
            permissions.owner(),
        ) {
            // A root-owned directory, such as /run.
            (Err(error), Some(owner)) if error.kind() == io::ErrorKind::PermissionDenied => {
                open_for_owner(&path, owner)
            }
            (opened, _) => opened,
        };
        match opened {
            Ok(file) => Some(Self { path, file }),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot write pid_file");
                None
            }
        }
    }

    /// Writes the process ID.
    pub(super) fn write(&mut self) {
        let written = self.file.set_len(0);
        let written = written.and_then(|()| writeln!(self.file, "{}", std::process::id()));
        if let Err(error) = written {
            tracing::warn!(path = %self.path.display(), %error, "cannot write pid_file");
        }
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        let path = self.path.display();
        match std::fs::remove_file(&self.path) {
            Ok(()) => {}
            // Another user owns the directory, so truncate the file instead.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                if let Err(error) = self.file.set_len(0) {
                    tracing::warn!(%path, %error, "cannot truncate pid_file");
                }
            }
            Err(error) => tracing::warn!(%path, %error, "cannot remove pid_file"),
        }
    }
}

/// Opens the file as root for `owner`, without following untrusted links.
fn open_for_owner(path: &Path, owner: Owner) -> io::Result<File> {
    let file = open(path, OFlags::NOFOLLOW)?;
    fchown(&file, Some(owner.user), Some(owner.group))?;
    Ok(file)
}

fn open(path: &Path, flags: OFlags) -> io::Result<File> {
    let flags = i32::try_from(flags.bits()).unwrap_or(0);
    File::options().write(true).create(true).truncate(false).custom_flags(flags).open(path)
}
