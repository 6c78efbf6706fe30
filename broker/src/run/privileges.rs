//! Drops root privileges to the configured user. IO.
//!
//! Ports and keys are opened as root. Directories, the log and other writable files are opened as
//! the target user from the start, so root never owns them.

use std::ffi::CString;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use broker_mosquitto::Translation;
use nix::errno::Errno;
use nix::unistd::{Gid, Uid, User, getegid, setegid, seteuid, setgid, setuid};
#[cfg(target_os = "linux")]
use nix::unistd::{getgrouplist, initgroups};

/// `nix` has no calls for supplementary groups on macOS.
#[cfg(not(target_os = "linux"))]
fn getgrouplist(_: &CString, group: Gid) -> nix::Result<Vec<Gid>> {
    Ok(vec![group])
}

/// Refuses to switch users, because the broker would keep root's groups.
#[cfg(not(target_os = "linux"))]
fn initgroups(_: &CString, _: Gid) -> nix::Result<()> {
    Err(Errno::ENOTSUP)
}

/// A failure to switch user.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PrivilegeError {
    /// There is no such user.
    #[error("there is no user {name:?} here: create it, or set `user root` to run as root")]
    Unknown {
        /// The name.
        name: String,
    },
    /// The OS denied the switch.
    #[error(
        "cannot become the user {name:?}: grant CAP_SETUID and CAP_SETGID, or start as that user"
    )]
    Refused {
        /// The name.
        name: String,
        /// The OS error.
        source: std::io::Error,
    },
}

/// Mosquitto's default user.
const DEFAULT_USER: &str = "mosquitto";
/// File permission bits.
const READ: u32 = 4;
const WRITE: u32 = 2;
const ENTER: u32 = 1;

/// Selects Mosquitto's default user when started as root with none configured. Returns the reason
/// if the broker stays root.
pub(super) fn choose_user(translation: &mut Translation, file: &Path) -> Option<String> {
    if translation.sets_user || !Uid::effective().is_root() {
        return None;
    }
    let Ok(Some(user)) = User::from_name(DEFAULT_USER) else {
        return Some(format!(
            "user: the broker stays root, as there is no user {DEFAULT_USER} here"
        ));
    };
    let dir = translation.legacy_data_dir.as_ref().unwrap_or(&translation.config.data_dir);
    if !is_writable(dir, &user) {
        return Some(format!(
            "user: the broker stays root, as {} is not writable by Mosquitto's default user \
             {DEFAULT_USER}; make that user the directory's owner",
            dir.display()
        ));
    }
    // If HUP cannot reload these files, users removed from them keep their access.
    let own = translation.config.listeners.iter().filter_map(|listener| listener.policy.as_ref());
    let policies = translation.config.policy.iter().chain(own);
    let files = policies.flat_map(|it| [&it.password_file, &it.acl_file, &it.document]).flatten();
    if let Some(file) =
        files.map(PathBuf::as_path).chain([file]).find(|it| is_unreadable(it, &user))
    {
        return Some(format!(
            "user: the broker stays root, as the user {DEFAULT_USER} could not read {} at a reload; let \
             that user read it",
            file.display()
        ));
    }
    translation.config.user = Some(DEFAULT_USER.to_owned());
    None
}

/// Whether a user can write to a directory, or create it.
fn is_writable(dir: &Path, user: &User) -> bool {
    let dir = std::path::absolute(dir).unwrap_or_default();
    let found = dir.ancestors().find_map(|place| place.metadata().ok());
    found.is_some_and(|found| has_permissions(&found, user, WRITE | ENTER))
}

/// Whether a file exists, and a user can't read it.
fn is_unreadable(file: &Path, user: &User) -> bool {
    let Ok(file) = file.canonicalize() else { return false };
    let mut places = file.ancestors().zip(std::iter::once(READ).chain(std::iter::repeat(ENTER)));
    places.any(|(place, right)| {
        place.metadata().is_ok_and(|found| !has_permissions(&found, user, right))
    })
}

fn has_permissions(found: &Metadata, user: &User, permissions: u32) -> bool {
    let name = CString::new(user.name.as_str()).unwrap_or_default();
    let groups = getgrouplist(&name, user.gid).unwrap_or_else(|_| vec![user.gid]);
    let mode =
        match (found.uid() == user.uid.as_raw(), groups.contains(&Gid::from_raw(found.gid()))) {
            (true, _) => found.mode() >> 6,
            (_, true) => found.mode() >> 3,
            _ => found.mode(),
        };
    mode & permissions == permissions
}

/// A file owner.
#[derive(Debug, Clone, Copy)]
pub(super) struct Owner {
    pub(super) user: u32,
    pub(super) group: u32,
}

/// The user that the process runs as.
#[derive(Debug)]
pub(super) struct Privileges {
    /// `None` keeps the current user.
    user: Option<User>,
}

impl Privileges {
    /// Looks up the user. A non-root process keeps its current user.
    pub(super) fn of(name: Option<&str>) -> Result<Self, PrivilegeError> {
        let Some(name) = name.filter(|_| Uid::effective().is_root()) else {
            return Ok(Self { user: None });
        };
        let found = User::from_name(name).map_err(|error| privilege_error(name, error))?;
        let user = found.ok_or_else(|| PrivilegeError::Unknown { name: name.to_owned() })?;
        if user.uid.is_root() {
            return Ok(Self { user: None });
        }
        let text = CString::new(name).map_err(|_| privilege_error(name, Errno::EINVAL))?;
        // Root does not need its own supplementary groups.
        initgroups(&text, user.gid).map_err(|error| privilege_error(name, error))?;
        Ok(Self { user: Some(user) })
    }

    /// The target user's name.
    pub(super) fn user(&self) -> Option<&str> {
        self.user.as_ref().map(|user| user.name.as_str())
    }

    /// The target user as a file owner.
    pub(super) fn owner(&self) -> Option<Owner> {
        let user = self.user.as_ref()?;
        Some(Owner { user: user.uid.as_raw(), group: user.gid.as_raw() })
    }

    /// Runs `act` as the target user.
    pub(super) fn as_user<T>(&self, act: impl FnOnce() -> T) -> Result<T, PrivilegeError> {
        let Some(user) = &self.user else { return Ok(act()) };
        let failed = |error| privilege_error(&user.name, error);
        let group = getegid();
        setegid(user.gid).and_then(|()| seteuid(user.uid)).map_err(failed)?;
        let result = act();
        seteuid(Uid::from_raw(0)).and_then(|()| setegid(group)).map_err(failed)?;
        Ok(result)
    }

    /// Makes the target user the owner of an empty directory or a socket.
    pub(super) fn chown_to_user(&self, dir: &Path) -> Result<(), PrivilegeError> {
        let (Some(owner), Some(name)) = (self.owner(), self.user()) else { return Ok(()) };
        std::os::unix::fs::lchown(dir, Some(owner.user), Some(owner.group))
            .map_err(|source| PrivilegeError::Refused { name: name.to_owned(), source })
    }

    /// Permanently switches all threads to the target user.
    pub(super) fn drop_root(&self) -> Result<(), PrivilegeError> {
        let Some(User { name, uid, gid, .. }) = &self.user else { return Ok(()) };
        // For root, these calls set the real, effective and saved IDs.
        setgid(*gid).and_then(|()| setuid(*uid)).map_err(|error| privilege_error(name, error))
    }
}

fn privilege_error(name: &str, error: Errno) -> PrivilegeError {
    PrivilegeError::Refused { name: name.to_owned(), source: error.into() }
}
