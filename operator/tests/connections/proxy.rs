//! A TCP proxy that can stall connections, in front of the in-memory API server.

use std::net::SocketAddr;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use mock_api::MockApi;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Forwards connections to a server until dropped.
pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    silenced: watch::Sender<()>,
    _tasks: JoinSet<()>,
}

impl Proxy {
    pub(crate) async fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let silenced = watch::Sender::new(());
        let mut tasks = JoinSet::new();
        let silencer = silenced.clone();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(carry(client, server, silencer.subscribe()));
            }
        });
        Self { address, silenced, _tasks: tasks }
    }

    /// Stalls the existing connections without closing them. New connections work.
    pub(crate) fn silence(&self) {
        self.silenced.send_replace(());
    }
}

async fn carry(mut client: TcpStream, server: SocketAddr, mut silenced: watch::Receiver<()>) {
    let mut server = TcpStream::connect(server).await.expect("the server listens");
    tokio::select! {
        biased;
        _ = silenced.changed() => std::future::pending().await,
        // The connection closed or failed.
        _ = copy_bidirectional(&mut client, &mut server) => {}
    }
}

/// Serves the mock API server over HTTP.
pub(crate) async fn serve(api: &MockApi, tasks: &mut JoinSet<()>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let client = api.client();
    let answer = async move |request: Request| {
        let (head, body) = request.into_parts();
        let body = to_bytes(body, usize::MAX).await.expect("a body").to_vec();
        let request = Request::from_parts(head, body.into());
        client.send(request).await.expect("an answer").map(Body::new)
    };
    let routes = axum::Router::new().fallback(answer);
    tasks.spawn(async move { axum::serve(listener, routes).await.expect("served") });
    address
}
