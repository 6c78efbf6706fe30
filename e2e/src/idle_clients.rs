//! Many idle clients that reconnect whenever they are disconnected.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use rustls::pki_types::ServerName;
use serde_json::Value;
use test_kit::certificates::tls_client;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use crate::tunnel::Credentials;

/// The reconnect delay.
const PAUSE: Duration = Duration::from_millis(100);
/// A Service may drop the packets for a pod that has gone.
const CONNECTS_WITHIN: Duration = Duration::from_secs(2);
/// Half the Keep Alive.
const PING_EVERY: Duration = Duration::from_secs(30);

/// Idle clients, which disconnect when this is dropped.
#[derive(Debug)]
pub struct IdleClients(JoinSet<()>);

impl IdleClients {
    /// Starts MQTT 3.1.1 clients that authenticate by certificate. Calls `address` for each
    /// connection.
    ///
    /// # Errors
    /// The credentials are not PEM, or the server name is invalid.
    pub fn start(
        count: usize,
        server_name: &str,
        credentials: &Credentials,
        address: impl Fn() -> SocketAddr + Send + Sync + 'static,
    ) -> Result<Self> {
        let shows = credentials.certificate.as_ref().map(|(chain, key)| (&chain[..], &key[..]));
        let connector = TlsConnector::from(tls_client(&credentials.ca, shows)?);
        let way = Arc::new((connector, ServerName::try_from(server_name.to_owned())?, address));
        let mut clients = JoinSet::new();
        for number in 0..count {
            let way = Arc::clone(&way);
            clients.spawn(async move {
                let (connector, name, address) = &*way;
                loop {
                    let _ = stay(number, address(), connector, name.clone()).await;
                    sleep(PAUSE).await;
                }
            });
        }
        Ok(Self(clients))
    }

    /// Parses the client count per broker from the JSON output of `rebalance`.
    ///
    /// # Errors
    /// Not all clients are connected.
    pub fn spread(&self, printed: &str) -> Result<Vec<u64>> {
        let answer: Value = serde_json::from_str(printed)?;
        let brokers = answer["brokers"].as_array().into_iter().flatten();
        let clients: Vec<u64> = brokers.filter_map(|broker| broker["clients"].as_u64()).collect();
        ensure!(clients.iter().sum::<u64>() >= self.0.len() as u64, "some are away: {clients:?}");
        Ok(clients)
    }
}

/// One connection, until the broker ends it.
async fn stay(
    number: usize,
    address: SocketAddr,
    connector: &TlsConnector,
    name: ServerName<'static>,
) -> Result<()> {
    let socket = timeout(CONNECTS_WITHIN, TcpStream::connect(address)).await??;
    let mut stream = connector.connect(name, socket).await?;
    // CONNECT with Clean Session, a Keep Alive of 60 s and an identifier of ten bytes.
    let connect = format!("\x10\x16\0\x04MQTT\x04\x02\0\x3c\0\x0aidle-{number:05}");
    stream.write_all(connect.as_bytes()).await?;
    loop {
        stream.flush().await?;
        match timeout(PING_EVERY, stream.read_u8()).await {
            Ok(read) => read.map(drop)?,
            Err(_) => stream.write_all(&[0xc0, 0]).await?,
        }
    }
}
