//! The broker under test: its address, TLS settings and credentials, and how to connect to it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mqtt_client::{Accepted, Options, PacketId, ProtocolVersion, QoS, ReasonCode, request};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde::Serialize;
use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;

use crate::stream::Stream;

/// The connect timeout.
const CONNECT_WITHIN: Duration = Duration::from_secs(20);
/// Connections from one source address: each needs a port of its own. Linux has about 28,000, and
/// searches for milliseconds once half of them are taken.
pub(crate) const PER_SOURCE: usize = 5_000;
/// The size of a device's session ticket cache.
const TICKETS_KEPT: usize = 16;

/// A connection of the generator.
pub type Connection = mqtt_client::Connection<Stream>;

/// The protocol version, as flags and reports name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize)]
pub enum Version {
    /// MQTT 3.1.1.
    #[value(name = "3.1.1")]
    #[serde(rename = "3.1.1")]
    V311,
    /// MQTT 5.0.
    #[value(name = "5.0", alias = "5")]
    #[serde(rename = "5.0")]
    V5,
}

impl From<Version> for ProtocolVersion {
    fn from(version: Version) -> Self {
        match version {
            Version::V311 => Self::V311,
            Version::V5 => Self::V5,
        }
    }
}

/// A username and an optional password.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The User Name.
    pub username: String,
    /// The password, which is never logged or reported.
    pub password: Option<String>,
}

impl Login {
    /// Adds this login to the options.
    #[must_use]
    pub fn add_to<'a>(&'a self, options: Options<'a>) -> Options<'a> {
        options.login(Some(&self.username), self.password.as_deref().map(str::as_bytes))
    }
}

/// The broker's address and the client's credentials.
#[derive(Clone, Debug, clap::Args)]
pub struct TargetArgs {
    /// The broker's host name or address.
    #[arg(long, short = 'H', default_value = "127.0.0.1", help_heading = "Broker")]
    pub host: String,
    /// The broker's port; default: 1883, with --ca 8883.
    #[arg(long, short = 'p', help_heading = "Broker")]
    pub port: Option<u16>,
    /// The MQTT protocol version.
    #[arg(long, value_enum, default_value = "3.1.1", help_heading = "Broker")]
    pub mqtt: Version,
    /// Use TLS, and trust the CAs in this PEM file.
    #[arg(long, value_name = "FILE", help_heading = "Broker")]
    pub ca: Option<PathBuf>,
    /// PEM file with the client certificate's chain.
    #[arg(long, value_name = "FILE", requires_all = ["ca", "key"], help_heading = "Broker")]
    pub cert: Option<PathBuf>,
    /// PEM file with the client certificate's key.
    #[arg(long, value_name = "FILE", requires = "cert", help_heading = "Broker")]
    pub key: Option<PathBuf>,
    /// The name to verify in the broker's certificate; default: the host.
    #[arg(long, value_name = "NAME", requires = "ca", help_heading = "Broker")]
    pub server_name: Option<String>,
    /// The username for all connections.
    #[arg(long, short = 'u', help_heading = "Broker")]
    pub username: Option<String>,
    /// The password. Prefer the environment variable, which other local users can't see.
    #[arg(
        long,
        env = "MQTT_BENCH_PASSWORD",
        hide_env_values = true,
        requires = "username",
        help_heading = "Broker"
    )]
    pub password: Option<String>,
    /// The process ID of a local broker, to report its CPU time and memory.
    #[arg(long, help_heading = "Broker")]
    pub pid: Option<u32>,
}

impl TargetArgs {
    /// Resolves the host and reads the certificates.
    ///
    /// # Errors
    /// The host can't be resolved, or the TLS settings are invalid.
    pub fn target(&self) -> Result<Target> {
        let port = self.port.unwrap_or(if self.ca.is_some() { 8883 } else { 1883 });
        let address = (self.host.as_str(), port)
            .to_socket_addrs()
            .with_context(|| format!("cannot resolve --host {}", self.host))?
            .next()
            .with_context(|| format!("--host {} has no address", self.host))?;
        let tls = match &self.ca {
            None => None,
            Some(ca) => {
                let pair = self.cert.as_deref().zip(self.key.as_deref());
                let name = self.server_name.as_deref().unwrap_or(&self.host);
                Some(Tls::read(ca, pair, name)?)
            }
        };
        let login = self
            .username
            .clone()
            .map(|username| Login { username, password: self.password.clone() });
        Ok(Target { address, tls, login, version: self.mqtt })
    }
}

/// A broker to connect to.
#[derive(Clone)]
pub struct Target {
    /// Its address.
    pub address: SocketAddr,
    /// The TLS settings, if TLS is used.
    pub tls: Option<Tls>,
    /// The credentials; `None` connects anonymously.
    pub login: Option<Login>,
    /// The MQTT protocol version.
    pub version: Version,
}

/// Client TLS settings.
#[derive(Clone)]
pub struct Tls {
    connector: TlsConnector,
    name: ServerName<'static>,
}

impl Tls {
    /// Reads the trusted CAs and the optional client chain and key from PEM files.
    ///
    /// # Errors
    /// A file is unreadable or invalid, or `name` is not a valid server name.
    pub fn read(ca: &Path, pair: Option<(&Path, &Path)>, name: &str) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates(ca)? {
            roots.add(certificate).with_context(|| format!("{}: trust anchor", ca.display()))?;
        }
        let provider = test_kit::certificates::provider();
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let config = match pair {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => {
                let read = PrivateKeyDer::from_pem_file(key)
                    .with_context(|| format!("{} contains no PEM private key", key.display()))?;
                builder.with_client_auth_cert(certificates(chain)?, read)?
            }
        };
        let name = ServerName::try_from(name.to_owned())
            .with_context(|| format!("invalid server name {name:?}"))?;
        Ok(Self { connector: TlsConnector::from(Arc::new(config)), name })
    }

    /// A copy with a separate session ticket cache.
    pub(crate) fn with_own_tickets(&self) -> Self {
        let mut config = ClientConfig::clone(self.connector.config());
        config.resumption = rustls::client::Resumption::in_memory_sessions(TICKETS_KEPT);
        Self { connector: TlsConnector::from(Arc::new(config)), name: self.name.clone() }
    }

    /// Makes every handshake a full one, like a device's first.
    pub(crate) fn without_resumption(self) -> Self {
        let mut config = ClientConfig::clone(self.connector.config());
        config.resumption = rustls::client::Resumption::disabled();
        Self { connector: TlsConnector::from(Arc::new(config)), ..self }
    }
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let what = || format!("{} contains no PEM certificates", file.display());
    let found = CertificateDer::pem_file_iter(file)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
        .with_context(what)?;
    ensure!(!found.is_empty(), what());
    Ok(found)
}

impl Target {
    /// A broker that needs neither TLS nor credentials.
    pub(crate) const fn anonymous(address: SocketAddr, version: Version) -> Self {
        Self { address, tls: None, login: None, version }
    }

    /// Opens connection number `n`, logs in and waits for CONNACK. On loopback, every 5,000
    /// connections have their own source address, so that ports don't run out.
    ///
    /// # Errors
    /// The system, TLS or the broker refused, or CONNACK did not come in time.
    pub async fn connect(&self, n: usize, options: Options<'_>) -> Result<(Connection, Accepted)> {
        let connecting = async {
            let mut connection = self.open(n).await?;
            let accepted = connection.connect(&self.with_login(options)).await?;
            anyhow::Ok((connection, accepted))
        };
        let Ok(opened) = tokio::time::timeout(CONNECT_WITHIN, connecting).await else {
            bail!("no CONNACK within {CONNECT_WITHIN:?}");
        };
        opened
            .with_context(|| format!("cannot connect {} to {}", options.client_id(), self.address))
    }

    /// Adds the target's login, if it has one.
    pub(crate) fn with_login<'a>(&'a self, options: Options<'a>) -> Options<'a> {
        self.login.as_ref().map_or(options, |login| login.add_to(options))
    }

    /// Opens connection `n`, with TLS if configured, without sending CONNECT. Uses the same source
    /// addresses as [`Target::connect`].
    ///
    /// # Errors
    /// The connection or the TLS handshake fails.
    pub async fn open(&self, n: usize) -> Result<Connection> {
        Ok(Connection::new(self.open_stream(n).await?, self.version.into()))
    }

    /// The socket of [`Target::open`].
    pub(crate) async fn open_stream(&self, n: usize) -> Result<Stream> {
        let socket = match self.address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        if let Some(source) = source(self.address.ip(), n) {
            socket.bind(SocketAddr::from((source, 0)))?;
        }
        let stream = socket.connect(self.address).await?;
        stream.set_nodelay(true)?;
        Ok(match &self.tls {
            None => Stream::Plain(stream),
            Some(tls) => {
                let stream = tls.connector.connect(tls.name.clone(), stream).await;
                Stream::Tls(Box::new(stream.context("TLS handshake")?))
            }
        })
    }
}

/// Subscribes to one filter, waits for SUBACK, and returns the code that grants it.
///
/// # Errors
/// The connection fails, or the broker rejects the subscription.
pub(crate) async fn subscribe(
    connection: &mut Connection,
    filter: &str,
    qos: QoS,
) -> Result<ReasonCode> {
    request::subscribe(connection.version(), PacketId::MIN, &[filter], qos, connection.output())?;
    let codes = connection.receive().await.and_then(|frame| frame.suback());
    let codes = codes.with_context(|| format!("cannot subscribe to {filter}"))?;
    let reason = codes.iter().next().context("an empty SUBACK")?;
    let code = reason.as_u8();
    ensure!(
        !reason.is_error(),
        "the broker rejected the subscription to {filter} with code {code:#04x}"
    );
    Ok(reason)
}

/// Numbers the connections of all rounds and brokers, so that each round has its own source addresses.
/// The ports of earlier ones stay in use for a minute.
pub(crate) fn next_connection() -> usize {
    static OPENED: AtomicUsize = AtomicUsize::new(PER_SOURCE);
    OPENED.fetch_add(1, Ordering::Relaxed)
}

/// The source address of connection `n`. The OS chooses it for the first connections, and for all
/// non-loopback brokers.
fn source(broker: IpAddr, n: usize) -> Option<Ipv4Addr> {
    let last = 1 + n / PER_SOURCE;
    match broker {
        IpAddr::V4(address) if address.is_loopback() && n >= PER_SOURCE => {
            Some(Ipv4Addr::new(127, 0, (last >> 8) as u8, (last & 0xFF) as u8))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_connections_on_loopback_come_from_several_addresses() {
        let broker = IpAddr::from([127, 0, 0, 1]);
        let sources: Vec<_> =
            [0, 4_999, 5_000, 1_500_000].map(|n| source(broker, n)).into_iter().collect();
        assert_eq!(
            sources,
            [None, None, Some(Ipv4Addr::new(127, 0, 0, 2)), Some(Ipv4Addr::new(127, 0, 1, 45))]
        );
        assert_eq!(source(IpAddr::from([10, 0, 0, 1]), 50_000), None);
    }
}
