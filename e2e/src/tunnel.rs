//! A loopback tunnel from plaintext MQTT to a broker's TLS listener. A third-party client then
//! needs no TLS stack, and the test controls which certificates are presented and trusted.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use rustls::pki_types::ServerName;
use test_kit::certificates::tls_client;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;

/// The trusted CAs and the client certificate.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The trusted CAs, in PEM.
    pub ca: Vec<u8>,
    /// The optional client chain and key, in PEM.
    pub certificate: Option<(Vec<u8>, Vec<u8>)>,
}

/// An open tunnel; it closes when dropped.
#[derive(Debug)]
pub struct Tunnel {
    /// The loopback port that plain clients connect to.
    pub port: u16,
    task: JoinHandle<()>,
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Tunnel {
    /// Opens a tunnel to `broker`, whose certificate must hold `server_name`.
    ///
    /// # Errors
    /// Credentials that are not PEM, or no free port on loopback.
    pub async fn open(broker: SocketAddr, server_name: &str, with: &Credentials) -> Result<Self> {
        let shows = with.certificate.as_ref().map(|(chain, key)| (&chain[..], &key[..]));
        let connector = TlsConnector::from(tls_client(&with.ca, shows)?);
        let name = ServerName::try_from(server_name.to_owned()).context("server name")?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let task = tokio::spawn(async move {
            while let Ok((plain, _)) = listener.accept().await {
                tokio::spawn(carry(plain, broker, connector.clone(), name.clone()));
            }
        });
        Ok(Self { port, task })
    }
}

async fn carry(
    mut plain: TcpStream,
    broker: SocketAddr,
    connector: TlsConnector,
    name: ServerName<'static>,
) {
    // Any failure closes the plain client's connection, as it would without a tunnel.
    let connected = async { connector.connect(name, TcpStream::connect(broker).await?).await };
    match connected.await {
        Ok(mut tls) => {
            let _ = tokio::io::copy_bidirectional(&mut plain, &mut tls).await;
        }
        Err(error) => eprintln!("     tunnel to {broker}: {error}"),
    }
}
