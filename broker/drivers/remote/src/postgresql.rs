//! Connections to PostgreSQL.

use std::time::Duration;

use broker_config::{RemoteTls, TlsMode};
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::failure::Result;
use crate::{Login, SocketTask, client_config, host_and_port, optional_secret};

const PORT: u16 = 5432;

/// A connection to PostgreSQL.
pub struct Connection {
    /// Runs statements.
    pub client: Client,
    socket: Option<SocketTask>,
    tls: MakeRustlsConnect,
    timeout: Duration,
    /// Whether a statement runs. Dropping the connection then cancels it.
    pub is_busy: bool,
}

impl Connection {
    /// Connects and logs in. `timeout` limits the time that closing takes.
    pub async fn open(login: Login<'_>, database: &str, timeout: Duration) -> Result<Self> {
        let Login { address, username, password, tls } = login;
        let is_socket = address.starts_with('/');
        let (host, port) = match address.rsplit_once("/.s.PGSQL.") {
            Some((folder, port)) => (folder, port.parse()?),
            None if is_socket => (address, PORT),
            None => host_and_port(address, PORT)?,
        };
        let mut config = Config::new();
        config.host(host).port(port).dbname(database).application_name("dunlin");
        if let Some(username) = optional_secret(username).await? {
            config.user(username.as_str());
        }
        if let Some(password) = optional_secret(password).await? {
            config.password(password.as_bytes());
        }
        // The library wants a connector in any case. This one reads no files.
        let unused = RemoteTls { mode: TlsMode::Require, ..RemoteTls::default() };
        let is_plain = is_socket || tls.mode == TlsMode::Disable;
        let (mode, tls) =
            if is_plain { (SslMode::Disable, &unused) } else { (SslMode::Require, tls) };
        let tls = MakeRustlsConnect::new(client_config(tls).await?);
        let (client, socket) = config.ssl_mode(mode).connect(tls.clone()).await?;
        let socket = Some(SocketTask::spawn(socket));
        Ok(Self { client, socket, tls, timeout, is_busy: false })
    }
}

impl Drop for Connection {
    /// Cancels an abandoned query. Behind a lock, such queries would fill the server's connections.
    fn drop(&mut self) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let cancel = self.is_busy.then(|| (self.client.cancel_token(), self.tls.clone()));
        let socket = self.socket.take();
        runtime.spawn(tokio::time::timeout(self.timeout, async move {
            if let Some((token, tls)) = cancel {
                let _ = token.cancel_query(tls).await;
            } else if let Some(socket) = socket {
                // The task says goodbye, so that the server logs no lost connection.
                socket.finish().await;
            }
        }));
    }
}
