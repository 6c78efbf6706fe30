//! A stand-alone broker has no admin API. It serves the routes of its integrations on a Unix socket
//! in its data folder, to its own user and to root.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use axum::{Extension, Router};
use broker_records::{Actor, Via};
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use super::routes::with_refusals;
use super::serve::{ACCEPT_PAUSE, OPEN_HEAD_TIMEOUT, requests};
use crate::forwarding::Integrations;

/// Connections at the same time. Further ones wait.
const CONNECTIONS_MAX: usize = 8;

/// Opens the socket with the first integration, and serves until the future is dropped.
pub(crate) async fn serve_socket(data_dir: PathBuf, integrations: Integrations) {
    integrations.any().await;
    let file = SocketFile(data_dir.join("admin.sock"));
    let path = file.0.display();
    match bind(&file.0) {
        Ok(listener) => {
            tracing::info!(%path, "the socket for integrations and dead letters is open");
            accept(listener, integrations).await;
        }
        Err(error) => {
            tracing::warn!(%path, %error, "the socket for dead letters can't be opened");
            std::future::pending::<()>().await;
        }
    }
}

fn bind(path: &Path) -> io::Result<UnixListener> {
    // This process has locked the folder, so a socket there is left from a crash.
    let _ = fs::remove_file(path);
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

async fn accept(listener: UnixListener, integrations: Integrations) {
    let routes = super::rules::routes().into_iter();
    let router = routes.fold(Router::new(), |router, (_, path, route)| router.route(path, route));
    let (router, mut open) = (with_refusals(router).with_state(integrations), JoinSet::new());
    loop {
        if open.len() >= CONNECTIONS_MAX {
            open.join_next().await;
        }
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        // Somebody may have connected before the file had its mode.
        let allowed = [0, rustix::process::geteuid().as_raw()];
        if let Some(peer) = socket.peer_cred().ok().filter(|peer| allowed.contains(&peer.uid())) {
            let actor = Actor::new(Via::AdminApi, format!("uid:{}", peer.uid()));
            open.spawn(requests(socket, router.clone().layer(Extension(actor)), OPEN_HEAD_TIMEOUT));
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
