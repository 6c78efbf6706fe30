//! The user that the broker becomes, where the superuser starts it. IO.
//!
//! Ports and keys are the superuser's to open; folders, the log and whatever else is written to
//! are opened as that user from the start, so that nothing there is ever the superuser's.

use std::ffi::CString;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use broker_mosquitto::Translation;
use nix::errno::Errno;
use nix::unistd::{
    Gid, Uid, User, getegid, getgrouplist, initgroups, setegid, seteuid, setresgid, setresuid,
};

/// Why the broker can't become another user.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RightsError {
    /// There is no such user.
    #[error("there is no user {name:?} here: make one, or write `user root` to stay the superuser")]
    Unknown {
        /// The name.
        name: String,
    },
    /// The system does not let it.
    #[error(
        "become the user {name:?}: the process needs CAP_SETUID and CAP_SETGID, or start it as that \
         user"
    )]
    Refused {
        /// The name.
        name: String,
        /// What the system said.
        source: std::io::Error,
    },
}

/// The user that Mosquitto becomes where none is named.
const DEFAULT_USER: &str = "mosquitto";
/// The bits of a file's mode.
const READ: u32 = 4;
const WRITE: u32 = 2;
const ENTER: u32 = 1;

/// Has a broker that the superuser starts become Mosquitto's user, where its file names none. `Some`: why
/// it stays the superuser.
pub(super) fn choose_user(translation: &mut Translation, file: &Path) -> Option<String> {
    if translation.names_user || !Uid::effective().is_root() {
        return None;
    }
    let Ok(Some(user)) = User::from_name(DEFAULT_USER) else {
        return Some(format!(
            "user: the broker stays root, as there is no user {DEFAULT_USER} here"
        ));
    };
    let folder = translation.earlier_data_dir.as_ref().unwrap_or(&translation.config.data_dir);
    if !is_writable(folder, &user) {
        return Some(format!(
            "user: the broker stays root, as {} is not the user {DEFAULT_USER}'s, which Mosquitto would \
             become; give the folder to that user",
            folder.display()
        ));
    }
    // HUP reads these again. If it can't, a user who was removed from them stays admitted.
    let own = translation.config.listeners.iter().filter_map(|listener| listener.policy.as_ref());
    let policies = translation.config.policy.iter().chain(own);
    let files = policies.flat_map(|it| [&it.password_file, &it.acl_file, &it.document]).flatten();
    if let Some(file) = files.map(PathBuf::as_path).chain([file]).find(|it| is_hidden(it, &user)) {
        return Some(format!(
            "user: the broker stays root, as the user {DEFAULT_USER} could not read {} at a reload; let \
             that user read it",
            file.display()
        ));
    }
    translation.config.user = Some(DEFAULT_USER.to_owned());
    None
}

/// Whether a user can write into a folder, or make it.
fn is_writable(folder: &Path, user: &User) -> bool {
    let folder = std::path::absolute(folder).unwrap_or_default();
    let found = folder.ancestors().find_map(|place| place.metadata().ok());
    found.is_some_and(|found| allows(&found, user, WRITE | ENTER))
}

/// Whether a file exists, and a user can't read it.
fn is_hidden(file: &Path, user: &User) -> bool {
    let Ok(file) = file.canonicalize() else { return false };
    let mut places = file.ancestors().zip(std::iter::once(READ).chain(std::iter::repeat(ENTER)));
    places.any(|(place, right)| place.metadata().is_ok_and(|found| !allows(&found, user, right)))
}

fn allows(found: &Metadata, user: &User, rights: u32) -> bool {
    let name = CString::new(user.name.as_str()).unwrap_or_default();
    let groups = getgrouplist(&name, user.gid).unwrap_or_else(|_| vec![user.gid]);
    let mode =
        match (found.uid() == user.uid.as_raw(), groups.contains(&Gid::from_raw(found.gid()))) {
            (true, _) => found.mode() >> 6,
            (_, true) => found.mode() >> 3,
            _ => found.mode(),
        };
    mode & rights == rights
}

/// Whose files are.
#[derive(Debug, Clone, Copy)]
pub(super) struct Owner {
    pub(super) user: u32,
    pub(super) group: u32,
}

/// Who the process is to be.
#[derive(Debug)]
pub(super) struct Rights {
    /// `None`: who it is.
    user: Option<User>,
}

impl Rights {
    /// Looks the user up. Whoever is not the superuser stays who it is.
    pub(super) fn of(name: Option<&str>) -> Result<Self, RightsError> {
        let Some(name) = name.filter(|_| Uid::effective().is_root()) else {
            return Ok(Self { user: None });
        };
        let found = User::from_name(name).map_err(|error| refused(name, error))?;
        let user = found.ok_or_else(|| RightsError::Unknown { name: name.to_owned() })?;
        if user.uid.is_root() {
            return Ok(Self { user: None });
        }
        let text = CString::new(name).map_err(|_| refused(name, Errno::EINVAL))?;
        // The superuser's own groups give it nothing that it does not have.
        initgroups(&text, user.gid).map_err(|error| refused(name, error))?;
        Ok(Self { user: Some(user) })
    }

    /// The name of the user that the process is to become.
    pub(super) fn user(&self) -> Option<&str> {
        self.user.as_ref().map(|user| user.name.as_str())
    }

    /// Whose the files of that user are.
    pub(super) fn owner(&self) -> Option<Owner> {
        let user = self.user.as_ref()?;
        Some(Owner { user: user.uid.as_raw(), group: user.gid.as_raw() })
    }

    /// Does something as that user already.
    pub(super) fn as_user<T>(&self, act: impl FnOnce() -> T) -> Result<T, RightsError> {
        let Some(user) = &self.user else { return Ok(act()) };
        let failed = |error| refused(&user.name, error);
        let group = getegid();
        setegid(user.gid).and_then(|()| seteuid(user.uid)).map_err(failed)?;
        let result = act();
        seteuid(Uid::from_raw(0)).and_then(|()| setegid(group)).map_err(failed)?;
        Ok(result)
    }

    /// Gives that user an empty folder, or a socket.
    pub(super) fn give(&self, folder: &Path) -> Result<(), RightsError> {
        let (Some(owner), Some(name)) = (self.owner(), self.user()) else { return Ok(()) };
        std::os::unix::fs::lchown(folder, Some(owner.user), Some(owner.group))
            .map_err(|source| RightsError::Refused { name: name.to_owned(), source })
    }

    /// Becomes that user for good, with all threads.
    pub(super) fn give_up(&self) -> Result<(), RightsError> {
        let Some(User { name, uid, gid, .. }) = &self.user else { return Ok(()) };
        let become_user = |uid: Uid, gid: Gid| {
            setresgid(gid, gid, gid)?;
            setresuid(uid, uid, uid)
        };
        become_user(*uid, *gid).map_err(|error| refused(name, error))
    }
}

fn refused(name: &str, error: Errno) -> RightsError {
    RightsError::Refused { name: name.to_owned(), source: error.into() }
}
