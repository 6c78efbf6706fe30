//! The shared test cluster, and helpers that start a separate one.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use anyhow::Result;
use e2e::local::LocalUp;
use serde_json::json;

/// The shared cluster. Tests use it one at a time because they share two users. Waiting tests keep
/// it alive, and the last one stops it.
static CLUSTER: Mutex<Weak<Mutex<Running>>> = Mutex::new(Weak::new());

pub(crate) struct Running {
    pub(crate) up: LocalUp,
    /// For `clients.py`.
    pub(crate) settings: serde_json::Value,
    pub(crate) manifests: PathBuf,
    _dir: tempfile::TempDir,
}

/// The binaries are in the parent of the test binary's directory.
pub(crate) fn binaries() -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_dunlin-e2e")).parent().expect("target directory").to_owned()
}

/// Installs `kubectl-mqtt` in a directory, as a link to the operator.
pub(crate) fn plugin_in(directory: &Path) -> Result<PathBuf> {
    let link = directory.join("kubectl-mqtt");
    std::os::unix::fs::symlink(binaries().join("mqtt-operator"), &link)?;
    Ok(link)
}

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("repository").to_owned()
}

pub(crate) fn cluster() -> Arc<Mutex<Running>> {
    let mut shared = CLUSTER.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(running) = shared.upgrade() {
        return running;
    }
    let running = Arc::new(Mutex::new(start().expect("a running cluster")));
    *shared = Arc::downgrade(&running);
    running
}

/// Serialises tests whose brokers use their manifests' ports, which would otherwise collide.
pub(crate) fn turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A copy of the quickstart's manifests. It names the oldest release, which all versions can run.
pub(crate) fn quickstart(dir: &Path) -> Result<PathBuf> {
    let manifests = dir.join("manifests");
    std::fs::create_dir(&manifests)?;
    for entry in std::fs::read_dir(root().join("examples/quickstart"))? {
        let entry = entry?;
        let text = std::fs::read_to_string(entry.path())?;
        let text = text.replace(concat!("version: ", env!("CARGO_PKG_VERSION")), "version: 0.1.0");
        std::fs::write(manifests.join(entry.file_name()), text)?;
    }
    Ok(manifests)
}

/// Runs `local up` on these manifests with the state in `dir`, until all is ready.
pub(crate) fn ready_in(dir: &Path, manifests: &Path) -> Result<LocalUp> {
    let up = LocalUp::start(&binaries().join("mqtt-operator"), manifests, &dir.join("state"))?;
    wait_until_ready(&up)?;
    Ok(up)
}

fn start() -> Result<Running> {
    let dir = tempfile::tempdir()?;
    let manifests = quickstart(dir.path())?;
    let up = ready_in(dir.path(), &manifests)?;
    let file = |secret: &str, key: &str| -> Result<String> {
        let bytes = up.secret(secret, key)?;
        let path = dir.path().join(format!("{secret}-{key}"));
        std::fs::write(&path, bytes)?;
        Ok(path.to_string_lossy().into_owned())
    };
    let ports: Vec<u16> = up.endpoints("fleet")?.iter().map(std::net::SocketAddr::port).collect();
    let settings = json!({
        "host": "localhost",
        "ports": ports,
        "ca": file("fleet-ca-bundle", "ca.crt")?,
        "username": "pump-17",
        "password": std::fs::read_to_string(file("pump-17-mqtt", "password")?)?,
        "certificate": file("control-room-mqtt", "tls.crt")?,
        "key": file("control-room-mqtt", "tls.key")?,
    });
    Ok(Running { up, settings, manifests, _dir: dir })
}

pub(crate) fn wait_until_ready(up: &LocalUp) -> Result<()> {
    // The state directory appears a moment after the start.
    test_kit::within(2 * test_kit::DEADLINE).until("all is ready", || up.wait_ready(20))
}
