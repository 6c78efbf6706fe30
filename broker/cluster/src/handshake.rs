//! The peer handshake: TLS, then one HELLO in each direction.
//!
//! The dialler sends first. The certificate's common name must match the name in the HELLO, and
//! both must contain the cluster ID. On a mismatch, a node sends the reason and closes.

use std::net::SocketAddr;
use std::time::Duration;

use broker_certificates::{alert_name, describe_tls_error};
use bytes::BytesMut;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::connection::Peer;
use super::frame::{Frame, FrameKind, append_frame, split_frame};
use super::hello::{Hello, HelloError, refusal};
use super::link_types::{Refusal, RefusalKind};
use super::links::Shared;
use super::version;
use broker_tls::{
    CertificateNames, PeerTls, alert_received, certificate_names, peer_server_name,
    refused_certificate,
};

/// Longest body of a HELLO or REFUSED frame.
const HELLO_BYTES_MAX: usize = 4096;

/// Why a handshake failed.
#[derive(Debug)]
pub(super) enum HandshakeError {
    /// The address is this node's own.
    IsThisNode,
    /// One side rejected the other.
    Refused(Box<Refusal>),
    /// The connection failed or timed out.
    Broken(String),
}

/// A completed handshake: the peer, its stream and any bytes read ahead.
pub(super) struct Established {
    pub(super) peer: Peer,
    pub(super) stream: TlsStream<BufReader<TcpStream>>,
    pub(super) received: BytesMut,
}

/// rustls reads 4 KiB at a time, which would cost a log entry dozens of system calls.
fn buffered(tcp: TcpStream) -> BufReader<TcpStream> {
    BufReader::with_capacity(super::connection::READ_BYTES, tcp)
}

/// Connects to `address` and performs the handshake.
pub(super) async fn dial(
    shared: &Shared,
    tls: &PeerTls,
    address: SocketAddr,
) -> Result<Established, HandshakeError> {
    let config = &shared.config;
    with_timeout(config.timing.handshake_timeout, async {
        let tcp = TcpStream::connect(address).await.map_err(broken_error)?;
        tcp.set_nodelay(true).map_err(broken_error)?;
        let server_name =
            ServerName::try_from(peer_server_name(&config.cluster_id)).map_err(|e| {
                HandshakeError::Broken(format!("cluster ID is not valid in a DNS name: {e}"))
            })?;
        let connector = TlsConnector::from(std::sync::Arc::clone(&tls.client));
        let stream = connector
            .connect(server_name, buffered(tcp))
            .await
            .map_err(|e| tls_failure(address, &e))?;
        let names = names_of(stream.get_ref().1.peer_certificates());
        let mut stream = TlsStream::from(stream);
        let mut received = BytesMut::new();

        send_hello(shared, &mut stream).await?;
        let frame = read_frame(&mut stream, &mut received, address, &names).await?;
        if frame.kind == FrameKind::REFUSED {
            let reason = format!("rejected by peer: {}", String::from_utf8_lossy(&frame.body));
            let kind = RefusalKind::TurnedAway;
            return Err(refusal_error(address, &names, None, kind, reason));
        }
        let hello = read_hello(address, &names, &frame)?;
        let peer = check_peer(shared, address, &names, hello)?;
        Ok(Established { peer, stream, received })
    })
    .await
}

/// Performs the handshake on an inbound connection.
pub(super) async fn accept(
    shared: &Shared,
    tls: &PeerTls,
    tcp: TcpStream,
    address: SocketAddr,
) -> Result<Established, HandshakeError> {
    let config = &shared.config;
    with_timeout(config.timing.handshake_timeout, async {
        tcp.set_nodelay(true).map_err(broken_error)?;
        let acceptor = TlsAcceptor::from(std::sync::Arc::clone(&tls.server));
        let stream = acceptor.accept(buffered(tcp)).await.map_err(|e| tls_failure(address, &e))?;
        let names = names_of(stream.get_ref().1.peer_certificates());
        let mut stream = TlsStream::from(stream);
        let mut received = BytesMut::new();

        let read = read_frame(&mut stream, &mut received, address, &names).await;
        let evaluated = read
            .and_then(|frame| read_hello(address, &names, &frame))
            .and_then(|hello| check_peer(shared, address, &names, hello));
        match evaluated {
            Ok(peer) => {
                send_hello(shared, &mut stream).await?;
                Ok(Established { peer, stream, received })
            }
            Err(HandshakeError::IsThisNode) => {
                // This process dialled itself. The HELLO lets the dialler detect that.
                send_hello(shared, &mut stream).await?;
                Err(HandshakeError::IsThisNode)
            }
            Err(HandshakeError::Refused(refusal)) if refusal.kind == RefusalKind::Epoch => {
                // A former member must learn of the recovery before it holds an election.
                let _ = send_hello(shared, &mut stream).await;
                Err(HandshakeError::Refused(refusal))
            }
            Err(HandshakeError::Refused(refusal)) => {
                let mut bytes = Vec::new();
                let reason = refusal.reason.as_bytes();
                append_frame(&mut bytes, version::HANDSHAKE, FrameKind::REFUSED, 0, reason);
                // The peer is rejected even if the reason cannot be sent.
                let _ = write(&mut stream, &bytes).await;
                let _ = stream.shutdown().await;
                Err(HandshakeError::Refused(refusal))
            }
            Err(error) => Err(error),
        }
    })
    .await
}

async fn with_timeout<T>(
    timeout: Duration,
    handshake: impl Future<Output = Result<T, HandshakeError>>,
) -> Result<T, HandshakeError> {
    match tokio::time::timeout(timeout, handshake).await {
        Ok(result) => result,
        Err(_) => Err(HandshakeError::Broken("handshake timed out".to_owned())),
    }
}

fn broken_error(error: std::io::Error) -> HandshakeError {
    HandshakeError::Broken(error.to_string())
}

fn tls_failure(address: SocketAddr, error: &std::io::Error) -> HandshakeError {
    let kind = RefusalKind::Certificate;
    if let Some(found) = refused_certificate(error) {
        let reason = format!("certificate refused: {found}");
        return refusal_error(address, &found.names, None, kind, reason);
    }
    if let Some(alert) = alert_received(error).map(alert_name) {
        let reason = format!(
            "peer does not accept this broker's certificate (TLS alert {alert}): it trusts a \
             different peer CA, or its clock is wrong"
        );
        let unnamed = CertificateNames::default();
        return refusal_error(address, &unnamed, None, kind, reason);
    }
    let cause = describe_tls_error(error).unwrap_or_else(|| error.to_string());
    HandshakeError::Broken(format!("TLS handshake: {cause}"))
}

fn refusal_error(
    address: SocketAddr,
    names: &CertificateNames,
    hello: Option<&Hello>,
    kind: RefusalKind,
    reason: String,
) -> HandshakeError {
    HandshakeError::Refused(Box::new(refusal(address, names, hello, kind, reason)))
}

fn names_of(certificates: Option<&[CertificateDer<'static>]>) -> CertificateNames {
    certificates.and_then(|chain| chain.first()).map(certificate_names).unwrap_or_default()
}

fn read_hello(
    address: SocketAddr,
    names: &CertificateNames,
    frame: &Frame,
) -> Result<Hello, HandshakeError> {
    Hello::decode(frame).ok_or_else(|| {
        let reason =
            "the first frame is not a HELLO of a supported version: check the peer's version"
                .to_owned();
        refusal_error(address, names, None, RefusalKind::Hello, reason)
    })
}

/// Accepts the peer, or returns the reason for rejecting it.
fn check_peer(
    shared: &Shared,
    address: SocketAddr,
    names: &CertificateNames,
    hello: Hello,
) -> Result<Peer, HandshakeError> {
    let expected = shared.peer_requirements(hello.node_id);
    match expected.check(names, &hello) {
        Ok(version) => Ok(Peer {
            node: hello.node_id,
            name: hello.name,
            address,
            version,
            epoch: expected.epoch.number,
            feature_level_max: hello.versions.feature_level_max,
        }),
        Err(HelloError::IsThisNode) => Err(HandshakeError::IsThisNode),
        Err(HelloError::Refused(kind, reason)) => {
            if kind == RefusalKind::Epoch && hello.epoch > expected.epoch {
                shared.newer_epoch.send_modify(|seen| *seen = hello.epoch.max(*seen));
            }
            Err(refusal_error(address, names, Some(&hello), kind, reason))
        }
    }
}

async fn send_hello(
    shared: &Shared,
    stream: &mut (impl AsyncWrite + Unpin),
) -> Result<(), HandshakeError> {
    let body = Hello::from_config(&shared.config, shared.epoch())
        .encode()
        .map_err(|e| HandshakeError::Broken(format!("cannot encode HELLO: {e}")))?;
    let mut bytes = Vec::new();
    append_frame(&mut bytes, version::HANDSHAKE, FrameKind::HELLO, 0, &body);
    write(stream, &bytes).await
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<(), HandshakeError> {
    stream.write_all(bytes).await.map_err(broken_error)?;
    stream.flush().await.map_err(broken_error)
}

async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    received: &mut BytesMut,
    address: SocketAddr,
    names: &CertificateNames,
) -> Result<Frame, HandshakeError> {
    loop {
        match split_frame(received, version::HANDSHAKE, HELLO_BYTES_MAX) {
            Ok(Some(frame)) => return Ok(frame),
            Ok(None) => {}
            Err(error) => {
                let (kind, reason) = (RefusalKind::Frame, error.to_string());
                return Err(refusal_error(address, names, None, kind, reason));
            }
        }
        match stream.read_buf(received).await {
            Ok(0) => return Err(HandshakeError::Broken("peer closed".to_owned())),
            Ok(_) => {}
            Err(error) => return Err(broken_error(error)),
        }
    }
}
