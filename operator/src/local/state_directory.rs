//! The layout and locking of the state directory. IO.
//!
//! ```text
//! lock                         held by the running operator; contains its process ID
//! session.json                 inputs, manifest errors, and whether the first reconcile is done
//! piped/manifests.yaml         the manifests from standard input
//! objects/<namespace>/<kinds>/<name>.json    each object with its status
//! secrets/<name>/<entry>       generated Secrets, one file per entry
//! clusters/<cluster>/          cluster.json (ID, ports), trust anchors, broker configurations
//! data/<broker>/               broker data
//! logs/<broker>.log            broker log
//! volumes/<claim>/             the archives of MqttBackups with a volume claim
//! backup-requests/<name>       the latest request to run an MqttBackup now
//! ```

use std::fs::File;
use std::io::{Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::manifest::{Diagnostic, Inputs};

const LOCK: &str = "lock";
const SESSION: &str = "session.json";
const STOP: &str = "stop-requested";
/// Retry count and delay for acquiring the lock.
const LOCK_ATTEMPTS: u32 = 20;
const LOCK_PAUSE: Duration = Duration::from_millis(10);

/// Paths within a state directory.
#[derive(Debug, Clone)]
pub(crate) struct StateDir {
    /// Absolute, so that printed commands work from any directory.
    absolute: PathBuf,
}

/// Held while an operator uses a state directory.
#[derive(Debug)]
pub(crate) struct StateLock {
    _file: File,
    /// The previous operator's manifest paths, if known.
    pub(crate) manifests_before: Option<String>,
}

/// An error accessing the state directory.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StateError {
    #[error(
        "{state} is in use by process {pid}; stop it with `mqtt-operator local down --state {state}`, or use another --state"
    )]
    InUse { state: String, pid: String },
    #[error("cannot {act} {path}: {cause}")]
    Io { act: &'static str, path: String, cause: std::io::Error },
}

/// The status that the running operator publishes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Session {
    /// Its process id.
    pub(crate) pid: u32,
    /// The paths that it reads, for messages.
    pub(crate) manifests: String,
    /// The same paths. Absent if one is not UTF-8.
    pub(crate) inputs: Option<Inputs>,
    /// Whether every object has been reconciled since startup.
    pub(crate) is_started: bool,
    /// The [`Inputs::version`] that it has read, if any.
    pub(crate) files: Option<String>,
    /// Whether some of that is not enforced yet.
    #[serde(default)]
    pub(crate) is_applying: bool,
    /// Manifest errors and notes.
    pub(crate) complaints: Vec<Diagnostic>,
}

impl StateDir {
    /// Resolves a state directory, which need not exist.
    ///
    /// # Errors
    /// The working directory cannot be determined.
    pub(crate) fn new(path: &Path) -> Result<Self, StateError> {
        let absolute = std::path::absolute(path).map_err(|source| StateError::Io {
            act: "find",
            path: path.display().to_string(),
            cause: source,
        })?;
        Ok(Self { absolute })
    }

    pub(crate) fn path(&self, below: impl AsRef<Path>) -> PathBuf {
        self.absolute.join(below)
    }

    /// Formats a path for display.
    pub(crate) fn display_path(&self, below: impl AsRef<Path>) -> String {
        self.path(below).display().to_string()
    }

    /// The error message for when no operator is running.
    pub(crate) fn not_running_message(&self) -> String {
        format!(
            "no operator is running with state {self}: start it with `mqtt-operator local up -f \
             DIR`, or select another state directory with --state or DUNLIN_STATE"
        )
    }

    /// Creates the directory with owner-only permissions, and locks it.
    ///
    /// # Errors
    /// [`StateError::InUse`] when another process has it; [`StateError::Io`].
    pub(crate) fn lock(&self) -> Result<StateLock, StateError> {
        make_private_dir(&self.absolute)?;
        let path = self.path(LOCK);
        let failed = |act| {
            let path = path.display().to_string();
            move |source| StateError::Io { act, path, cause: source }
        };
        let mut file = File::options()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(&path)
            .map_err(failed("open"))?;
        match lock_with_retries(&file, || std::thread::sleep(LOCK_PAUSE)) {
            Ok(()) => {}
            Err(std::fs::TryLockError::WouldBlock) => {
                let mut pid = String::new();
                let _ = file.read_to_string(&mut pid);
                let state = self.to_string();
                return Err(StateError::InUse { state, pid: pid.trim().to_owned() });
            }
            Err(std::fs::TryLockError::Error(source)) => return Err(failed("lock")(source)),
        }
        let _ = std::fs::remove_file(self.path(STOP));
        let manifests_before = self.last_session().map(|session| session.manifests);
        let _ = std::fs::remove_file(self.path(SESSION));
        file.set_len(0)
            .and_then(|()| file.rewind())
            .and_then(|()| writeln!(file, "{}", std::process::id()))
            .map_err(failed("write"))?;
        Ok(StateLock { _file: file, manifests_before })
    }

    /// Whether an operator is using this directory.
    pub(crate) fn is_running(&self) -> bool {
        let Ok(file) = File::open(self.path(LOCK)) else { return false };
        matches!(file.try_lock_shared(), Err(std::fs::TryLockError::WouldBlock))
    }

    /// The running operator's status; `None` until it is published.
    ///
    /// Just after startup the file may still belong to an earlier process. It is ignored then,
    /// because its readiness information is stale.
    pub(crate) fn session(&self) -> Option<Session> {
        let session = self.last_session()?;
        let is_alive = match cfg!(target_os = "linux") {
            true => Path::new("/proc").join(session.pid.to_string()).exists(),
            false => self.is_running(),
        };
        is_alive.then_some(session)
    }

    /// The errors of rejected manifests.
    pub(crate) fn manifest_errors(&self) -> Vec<String> {
        let complaints = self.session().unwrap_or_default().complaints;
        complaints.iter().filter(|one| one.is_refusal).map(ToString::to_string).collect()
    }

    fn last_session(&self) -> Option<Session> {
        serde_json::from_slice(&std::fs::read(self.path(SESSION)).ok()?).ok()
    }

    /// Publishes this operator's status.
    ///
    /// # Errors
    /// [`StateError::Io`].
    pub(crate) fn set_session(&self, session: &Session) -> Result<(), StateError> {
        let text = serde_json::to_vec_pretty(session).unwrap_or_default();
        write_private(&self.path(SESSION), &text)
    }

    /// Asks the operator that uses this directory to stop.
    ///
    /// # Errors
    /// [`StateError::Io`].
    pub(crate) fn request_stop(&self) -> Result<(), StateError> {
        write_private(&self.path(STOP), b"")
    }

    pub(crate) fn is_stop_requested(&self) -> bool {
        self.path(STOP).exists()
    }
}

/// Acquires the lock with retries, because processes that probe it hold it briefly.
fn lock_with_retries(file: &File, mut pause: impl FnMut()) -> Result<(), std::fs::TryLockError> {
    for _ in 0..LOCK_ATTEMPTS {
        match file.try_lock() {
            Err(std::fs::TryLockError::WouldBlock) => pause(),
            taken => return taken,
        }
    }
    file.try_lock()
}

impl std::fmt::Display for StateDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.absolute.display().fmt(f)
    }
}

/// Creates a directory and its parents with owner-only permissions.
///
/// # Errors
/// [`StateError::Io`].
pub(crate) fn make_private_dir(path: &Path) -> Result<(), StateError> {
    crate::os::create_private_dir(path).map_err(|source| StateError::Io {
        act: "create directory",
        path: path.display().to_string(),
        cause: source,
    })
}

/// Atomically writes a file with owner-only permissions.
///
/// # Errors
/// [`StateError::Io`].
pub(crate) fn write_private(path: &Path, content: &[u8]) -> Result<(), StateError> {
    let failed =
        |source| StateError::Io { act: "write", path: path.display().to_string(), cause: source };
    if let Some(dir) = path.parent()
        && !dir.is_dir()
    {
        make_private_dir(dir)?;
    }
    let mut name = path.file_name().unwrap_or_default().to_os_string();
    name.push(".new");
    let fresh = path.with_file_name(name);
    // An interrupted write may have left it.
    let _ = std::fs::remove_file(&fresh);
    let mut file = crate::os::create_private_file(&fresh).map_err(failed)?;
    file.write_all(content).map_err(failed)?;
    std::fs::rename(&fresh, path).map_err(failed)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_second_operator_is_refused_with_the_first_ones_process_id() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::new(dir.path()).unwrap();
        assert!(!state.is_running());
        let lock = state.lock().unwrap();
        assert!(state.is_running());
        let error = state.lock().unwrap_err().to_string();
        assert!(error.contains(&format!("process {}", std::process::id())), "{error}");
        assert!(error.contains("local down --state"), "{error}");
        drop(lock);
        assert!(!state.is_running());
        state.lock().unwrap();
    }

    #[test]
    fn checking_for_a_running_operator_does_not_prevent_one_from_starting() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::new(dir.path()).unwrap();
        drop(state.lock().unwrap());
        // The lock that `is_running` holds during its check.
        let mut looking = Some(File::open(state.path(LOCK)).unwrap());
        looking.as_ref().unwrap().try_lock_shared().unwrap();
        let lock = File::open(state.path(LOCK)).unwrap();
        lock_with_retries(&lock, || looking = None).unwrap();
        assert!(looking.is_none(), "it was waited for");
    }

    #[test]
    fn the_session_file_of_an_exited_operator_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::new(dir.path()).unwrap();
        let said = |pid| Session { pid, is_started: true, ..Session::default() };
        state.set_session(&said(std::process::id())).unwrap();
        assert_eq!(state.session(), Some(said(std::process::id())));
        let mut earlier = std::process::Command::new("true").spawn().unwrap();
        earlier.wait().unwrap();
        state.set_session(&Session { manifests: "/m".into(), ..said(earlier.id()) }).unwrap();
        assert_eq!(state.session(), None);
        assert_eq!(state.lock().unwrap().manifests_before.as_deref(), Some("/m"));
        assert_eq!(state.lock().unwrap().manifests_before, None);
    }

    #[test]
    fn files_are_for_their_owner_only() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("secrets/s/password");
        write_private(&path, b"x").unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o600);
        assert_eq!(mode(path.parent().unwrap()), 0o700);
    }

    #[test]
    fn a_stop_request_applies_only_to_the_operator_running_at_that_time() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::new(dir.path()).unwrap();
        state.request_stop().unwrap();
        let _lock = state.lock().unwrap();
        assert!(!state.is_stop_requested());
        state.request_stop().unwrap();
        assert!(state.is_stop_requested());
    }
}
