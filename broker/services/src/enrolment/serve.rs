//! The enrolment listener and its thread. IO.
//!
//! Handshakes and signing run on that thread, so they use at most one core and delay no worker.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_config::{Config, Enrolment};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::files::{EnrolmentFileError, Files};
use super::handler::{Handler, Peer};
use super::http::handle_request;
use crate::http::{ConnectionError, RequestPermit, serve};
use crate::proxy_protocol::client_address;
use crate::server_thread;
use broker_cluster::inter_thread::ReadinessGate;
use broker_cluster::records::Records;
use broker_process::poison_free_lock::lock;
use broker_tls::enrolment::server_config;
use broker_tls::{TlsStore, WATCH_INTERVAL};

/// The maximum lifetime of a connection, which carries one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// At the connection limit, a connection this old is evicted for a new one. A small device on a
/// mobile network needs several seconds for its handshake.
const CROWDED_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of the request headers.
const HEAD_BYTES_MAX: usize = 16 * 1024;

/// Why the endpoint cannot be opened.
#[derive(Debug)]
pub enum EndpointError {
    /// A configured file is missing or invalid.
    Files(EnrolmentFileError),
    /// The address cannot be bound.
    Bind(SocketAddr, io::Error),
}

/// The bound port and the files, before the thread runs.
pub struct Endpoint {
    config: Enrolment,
    is_tls13_only: bool,
    files: Files,
    socket: std::net::TcpListener,
}

impl Endpoint {
    /// Loads the files and binds the port; `None` if enrolment is disabled.
    ///
    /// # Errors
    /// The port cannot be bound, or a stand-alone broker cannot use a file.
    pub fn open(broker: &Config, tls: &TlsStore) -> Result<Option<Self>, EndpointError> {
        let Some(config) = broker.enrolment.clone() else { return Ok(None) };
        let files =
            Files::load(&config, broker.cluster.is_none(), tls).map_err(EndpointError::Files)?;
        let socket = server_thread::listen(config.listen)
            .map_err(|error| EndpointError::Bind(config.listen, error))?;
        let is_tls13_only = broker.tls.as_ref().is_some_and(|tls| tls.tls13_only);
        Ok(Some(Self { config, is_tls13_only, files, socket }))
    }

    /// Starts the thread, tied to a task in `tasks`, and returns the bound address. Without
    /// `records`, single-use tokens are rejected.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn start(
        self,
        tasks: &mut JoinSet<()>,
        tls: &Arc<TlsStore>,
        gate: &ReadinessGate,
        records: Option<Records>,
    ) -> io::Result<SocketAddr> {
        let connections_max = self.config.limits.connections as usize;
        let config = self.config.clone();
        let handler = Handler::new(self.config, self.files, Arc::clone(tls), gate.clone(), records);
        let handler = Mutex::new(handler);
        let (tls, is_tls13_only) = (Arc::clone(tls), self.is_tls13_only);
        let shared = Shared { handler, tls, is_tls13_only, config };
        let shared = Arc::new(shared);
        let serve = move |listener| async move {
            tokio::select! {
                () = accept(listener, &shared, connections_max) => {}
                () = reload_periodically(&shared.handler) => {}
            }
        };
        let address = server_thread::start(tasks, "enrolment", self.socket, serve)?;
        tracing::info!(%address, "serving enrolment");
        Ok(address)
    }
}

/// The state shared by all connections.
struct Shared {
    handler: Mutex<Handler>,
    tls: Arc<TlsStore>,
    is_tls13_only: bool,
    config: Enrolment,
}

async fn reload_periodically(handler: &Mutex<Handler>) {
    loop {
        tokio::time::sleep(WATCH_INTERVAL).await;
        lock(handler).reload();
    }
}

async fn accept(listener: TcpListener, shared: &Arc<Shared>, connections_max: usize) {
    let handle = |socket, address, permit: RequestPermit| {
        let (clock, shared) = (Arc::clone(shared.tls.clock()), Arc::clone(shared));
        let deadline = clock.steady() + CONNECTION_TIMEOUT;
        async move {
            tokio::select! {
                ended = permit.run(serve_connection(socket, address, shared)) => Ok::<_, ConnectionError>(ended??),
                () = clock.until(deadline) => Ok(()),
            }
        }
    };
    let grace = Some((CROWDED_TIMEOUT, &**shared.tls.clock()));
    serve("enrolment", listener, connections_max, grace, handle).await;
}

async fn serve_connection(
    mut socket: TcpStream,
    peer: IpAddr,
    shared: Arc<Shared>,
) -> io::Result<()> {
    let address = client_address(&mut socket, peer, shared.config.proxy()).await?;
    let config = server_config(&shared.tls, shared.is_tls13_only);
    let config = config.ok_or_else(|| io::Error::other("there is no server certificate"))?;
    let stream = TlsAcceptor::from(config).accept(socket).await?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
    let peer = Arc::new(Peer { address, chain });
    let service = service_fn(move |request| {
        let (shared, peer) = (Arc::clone(&shared), Arc::clone(&peer));
        async move { Ok::<_, Infallible>(handle_request(&shared.handler, &peer, request).await) }
    });
    // Some embedded clients treat header names as case-sensitive.
    let served = http1::Builder::new()
        .keep_alive(false)
        .title_case_headers(true)
        .header_read_timeout(None)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    served.await.map_err(io::Error::other)
}
