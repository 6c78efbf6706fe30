//! Serves a stand-alone broker's admin API on a Unix socket in the data directory, for the broker's
//! user and root.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use broker_services::http::{ACCEPT_PAUSE, OPEN_HEAD_TIMEOUT, serve_requests};
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use super::AdminContext;
use super::auth_guard::{ConnectionAuth, Peer};
use super::router::routes;
use super::serve::with_peer;

/// Maximum concurrent connections. Others wait.
const CONNECTIONS_MAX: usize = 8;

/// The path of the admin socket.
pub fn socket_path(data_dir: &Path) -> PathBuf {
    data_dir.join("admin.sock")
}

/// Opens the socket now if `is_needed`, or with the first integration, schema, extension or orphan.
/// Serves until it is dropped.
pub async fn serve_socket(path: PathBuf, is_needed: bool, context: AdminContext) {
    if !is_needed {
        context.kinds.wait_for_any().await;
    }
    let file = SocketFile(path);
    let path = file.0.display();
    match bind(&file.0) {
        Ok(listener) => {
            tracing::info!(%path, "the socket of the admin API is open");
            accept(listener, context).await;
        }
        Err(error) => {
            tracing::warn!(%path, %error, "cannot open the admin API socket");
            std::future::pending::<()>().await;
        }
    }
}

fn bind(path: &Path) -> io::Result<UnixListener> {
    // This process holds the directory lock, so an existing socket is left from a crash.
    let _ = fs::remove_file(path);
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

async fn accept(listener: UnixListener, context: AdminContext) {
    let (router, mut open) = (routes(context), JoinSet::new());
    loop {
        if open.len() >= CONNECTIONS_MAX {
            open.join_next().await;
        }
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        // A client may have connected before the file mode was set.
        let allowed = [0, rustix::process::geteuid().as_raw()];
        if let Some(peer) = socket.peer_cred().ok().filter(|peer| allowed.contains(&peer.uid())) {
            let peer = Peer::new(None, Some(ConnectionAuth::User(peer.uid())));
            open.spawn(serve_requests(socket, with_peer(&router, peer), OPEN_HEAD_TIMEOUT));
        }
    }
}

/// Removes the file when it is dropped.
struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}
