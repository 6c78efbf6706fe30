//! TCP, TLS and WebSocket transports to the remote broker.

use std::io;

use broker_config::{AwsLogin, BridgeAddress, BridgeProfile, BridgeRemote};
use broker_remote::net::{address_of, tls_handshake};
use broker_remote::{Failure, Stream, client_config_with, read_optional_secret, read_secret};
use jiff::Timestamp;
use tokio::net::{TcpSocket, TcpStream, lookup_host};

use super::cloud_auth::{self, AwsKey};
use super::websocket::WebSocket;

/// Returns `host:port`. The URL path is omitted because it may contain a token.
pub(super) fn authority(address: BridgeAddress<'_>) -> String {
    address_of(address.host, address.port)
}

async fn connect_tcp(remote: &BridgeRemote, address: BridgeAddress<'_>) -> io::Result<TcpStream> {
    let target = (address.host, address.port);
    let Some(local) = remote.bind_address else { return TcpStream::connect(target).await };
    let mut outcome = Err(io::Error::other("no host address matches the bind address family"));
    for peer in lookup_host(target).await?.filter(|peer| peer.is_ipv4() == local.is_ipv4()) {
        let socket = if local.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.bind((local, 0).into())?;
        outcome = socket.connect(peer).await;
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

/// Opens the stream that carries MQTT. It reads certificates and keys each time.
pub(super) async fn open(
    remote: &BridgeRemote,
    address: BridgeAddress<'_>,
) -> Result<Box<dyn Stream>, Failure> {
    let socket = connect_tcp(remote, address).await?;
    socket.set_nodelay(true)?;
    let stream: Box<dyn Stream> = if address.is_tls {
        let config = client_config_with(&remote.tls, remote.ca_dir.as_deref()).await;
        let mut config = config.map_err(|failure| failure.context("TLS"))?;
        config.alpn_protocols.extend(alpn(remote, address).map(Vec::from));
        let stream = tls_handshake(socket, address.host, config.into()).await;
        stream.map_err(|error| Failure::from(error).context("TLS"))?
    } else {
        Box::new(socket)
    };
    let Some(path) = address.websocket_path else { return Ok(stream) };
    let host = authority(address);
    let host = host.strip_suffix(if address.is_tls { ":443" } else { ":80" }).unwrap_or(&host);
    let path = match (&remote.aws, path) {
        (Some(aws), _) => signed_path(aws, host).await?,
        (None, "") if remote.profile == BridgeProfile::AzureIotHub => "/$iothub/websocket".into(),
        (None, "") => "/mqtt".into(),
        (None, path) => path.into(),
    };
    Ok(Box::new(WebSocket::open(stream, host, &path).await?))
}

/// AWS IoT Core distinguishes MQTT from HTTP by ALPN, except on the MQTT port.
fn alpn<'a>(remote: &'a BridgeRemote, address: BridgeAddress<'_>) -> Option<&'a str> {
    let is_needed = remote.profile == BridgeProfile::AwsIotCore
        && address.websocket_path.is_none()
        && address.port != 8883;
    let name = if remote.tls.certificate_file.is_some() { "x-amzn-mqtt-ca" } else { "mqtt" };
    remote.alpn.as_deref().or(is_needed.then_some(name))
}

async fn signed_path(aws: &AwsLogin, host: &str) -> Result<String, Failure> {
    let named = host.split('.').skip_while(|label| *label != "iot").nth(1);
    let Some(region) = aws.region.as_deref().or(named) else {
        return Err(Failure::Source("the hostname contains no AWS region: set the region".into()));
    };
    let (id, key) =
        (read_secret(&aws.access_key_id).await?, read_secret(&aws.secret_access_key).await?);
    let token = read_optional_secret(aws.session_token.as_ref()).await?;
    let session_token = token.as_ref().map(|token| token.trim()).filter(|token| !token.is_empty());
    let key = AwsKey { id: id.trim(), secret: key.trim(), session_token, region };
    Ok(cloud_auth::aws_path(&key, host, Timestamp::now()))
}
