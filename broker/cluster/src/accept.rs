//! Accepts inbound peer connections. IO.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use super::connection::Connection;
use super::handshake::{self, HandshakeError};
use super::links::{Registered, Shared};

/// Maximum concurrent handshakes. Further connections wait in the listen backlog.
const HANDSHAKES_MAX: usize = 32;

/// Delay after a failed accept, usually caused by file descriptor exhaustion.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts until the links stop.
pub(super) async fn run(shared: Arc<Shared>, listener: TcpListener) {
    let mut stop = shared.stop.subscribe();
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    loop {
        let accepted = tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            accepted = accept(&listener, &handshakes) => accepted,
        };
        match accepted {
            Ok((tcp, address, permit)) => {
                let shared = Arc::clone(&shared);
                tokio::spawn(async move {
                    let established = handshake_inbound(&shared, tcp, address).await;
                    drop(permit);
                    if let Some(established) = established {
                        serve(&shared, established).await;
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

type Permit = tokio::sync::OwnedSemaphorePermit;

async fn accept(
    listener: &TcpListener,
    handshakes: &Arc<Semaphore>,
) -> std::io::Result<(TcpStream, SocketAddr, Permit)> {
    let permit = Arc::clone(handshakes).acquire_owned().await.map_err(std::io::Error::other)?;
    let (tcp, address) = listener.accept().await?;
    Ok((tcp, address, permit))
}

async fn handshake_inbound(
    shared: &Shared,
    tcp: TcpStream,
    address: SocketAddr,
) -> Option<handshake::Established> {
    let tls = shared.tls.as_ref()?.load_full();
    match handshake::accept(shared, &tls, tcp, address).await {
        Ok(established) => Some(established),
        Err(HandshakeError::IsThisNode) => None,
        Err(HandshakeError::Refused(refusal)) => {
            shared.record_refusal("refused an inbound peer connection", *refusal);
            None
        }
        Err(HandshakeError::Broken(reason)) => {
            tracing::debug!(%address, reason, "peer handshake failed");
            None
        }
    }
}

async fn serve(shared: &Arc<Shared>, established: handshake::Established) {
    let connection = Connection::new(established.peer, Arc::clone(&shared.counters));
    if *shared.stop.borrow() || !shared.add_accepted(&connection) {
        return;
    }
    let _registered =
        Registered { shared, connection: &connection, remove: Shared::remove_accepted };
    let timing = &shared.config.timing;
    let end =
        connection.run(established.stream, established.received, &shared.handlers, timing).await;
    let peer = connection.peer();
    let reason = shared.record_link_end(peer, end);
    tracing::debug!(node_id = %peer.node, name = peer.name, reason, "inbound link closed");
}
