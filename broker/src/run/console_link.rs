//! `mqtt-broker console-link`: requests a login link from a running stand-alone broker. IO.

use std::path::{Path, PathBuf};

use broker_admin_api::{ErrorBody, LinkRequest, LoginLink, path};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::Request;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tokio::time::{Duration, timeout};

use super::{LoadError, load, load_mosquitto};
use crate::args::{LinkArgs, MosquittoArgs};
use broker_admin::socket_path;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
const ANSWER_BYTES_MAX: usize = 64 * 1024;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// A failure to obtain a login link.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The configuration can't be read.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// A member of a cluster has no `admin.sock`.
    #[error(
        "this broker is in a cluster: use `kubectl mqtt console` or `mqtt-operator ctl console`"
    )]
    InCluster,
    /// The broker uses a temporary data directory.
    #[error(
        "without persistence the broker's socket is in a temporary directory: run `console-link \
         --socket FILE`, as logged at start-up"
    )]
    Transient,
    /// The broker does not answer.
    #[error(
        "cannot query {}: the broker must be running with a console, and you must be its user or root",
        socket.display()
    )]
    Socket {
        /// Its socket.
        socket: PathBuf,
        /// The cause.
        source: Cause,
    },
    /// The broker serves no console.
    #[error("this broker has no console: set console.listen, or DUNLIN_CONSOLE_LISTEN")]
    NoConsole,
}

/// Creates a login link and returns its URL.
///
/// # Errors
/// [`LinkError`].
pub fn console_link(args: &LinkArgs) -> Result<String, LinkError> {
    let socket = resolve_socket_path(args)?;
    match request_link(&socket, &LinkRequest { role: args.role }) {
        Ok(link) => link.url.ok_or(LinkError::NoConsole),
        Err(source) => Err(LinkError::Socket { socket, source }),
    }
}

fn resolve_socket_path(args: &LinkArgs) -> Result<PathBuf, LinkError> {
    let loaded = match (&args.socket, &args.conf, &args.config) {
        (Some(socket), _, _) => return Ok(socket.clone()),
        (_, Some(_), _) => {
            load_mosquitto(&MosquittoArgs { conf: args.conf.clone(), ..MosquittoArgs::default() })?
        }
        (_, _, Some(file)) => load(file)?,
        _ => return Err(LoadError::NoFile.into()),
    };
    if loaded.config.cluster.is_some() {
        return Err(LinkError::InCluster);
    }
    if loaded.temp_data_dir.is_some() {
        return Err(LinkError::Transient);
    }
    Ok(socket_path(&loaded.config.data_dir))
}

fn request_link(socket: &Path, request: &LinkRequest) -> Result<LoginLink, Cause> {
    let request = Request::post(path::LOGIN_LINKS)
        .header(HOST, "localhost")
        .header(CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(serde_json::to_vec(request)?)))?;
    let exchange = async {
        let stream = TokioIo::new(UnixStream::connect(socket).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        tokio::spawn(connection);
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await?.to_bytes();
        match head.status.is_success() {
            true => Ok::<_, Cause>(serde_json::from_slice(&body)?),
            false => Err(serde_json::from_slice::<ErrorBody>(&body)?.message.into()),
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { timeout(ANSWER_TIMEOUT, exchange).await })?
}
