//! Connections to PostgreSQL.

use std::time::Duration;

use broker_config::{RemoteTls, TlsMode};
use broker_redact::{Sensitive, known_phrase};
use tokio_postgres::config::SslMode;
use tokio_postgres::error::{DbError, ErrorPosition};
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::failure::Result;
use crate::{Login, SocketTask, client_config, host_and_port, read_optional_secret};

const PORT: u16 = 5432;

/// A connection to PostgreSQL.
pub struct Connection {
    /// Runs statements.
    pub client: Client,
    socket: Option<SocketTask>,
    tls: MakeRustlsConnect,
    timeout: Duration,
    /// Whether a statement is running. Dropping the connection then cancels it.
    pub is_busy: bool,
}

impl Connection {
    /// Connects and logs in. `timeout` limits the time that closing takes.
    pub async fn open(login: Login<'_>, database: &str, timeout: Duration) -> Result<Self> {
        let Login { address, username, password, tls } = login;
        let is_socket = address.starts_with('/');
        let (host, port) = match address.rsplit_once("/.s.PGSQL.") {
            Some((dir, port)) => (dir, port.parse()?),
            None if is_socket => (address, PORT),
            None => host_and_port(address, PORT)?,
        };
        let mut config = Config::new();
        config.host(host).port(port).dbname(database).application_name("dunlin");
        if let Some(username) = read_optional_secret(username).await? {
            config.user(username.as_str());
        }
        if let Some(password) = read_optional_secret(password).await? {
            config.password(password.as_bytes());
        }
        // The library always requires a connector. This one reads no files.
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
    /// Cancels an abandoned query. Blocked on a lock, such queries would exhaust server
    /// connections.
    fn drop(&mut self) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let cancel = self.is_busy.then(|| (self.client.cancel_token(), self.tls.clone()));
        let socket = self.socket.take();
        runtime.spawn(tokio::time::timeout(self.timeout, async move {
            if let Some((token, tls)) = cancel {
                let _ = token.cancel_query(tls).await;
            } else if let Some(socket) = socket {
                // Terminate cleanly, so that the server does not log a lost connection.
                socket.finish().await;
            }
        }));
    }
}

/// Descriptions by SQLSTATE prefix. The first match wins.
const MEANINGS: &[(&str, &str)] = &[
    ("08", "connection exception"),
    ("0A", "feature not supported"),
    ("21", "more rows than expected"),
    ("22001", "value too long"),
    ("22003", "number out of range"),
    ("22007", "invalid date or time"),
    ("22008", "date or time out of range"),
    ("22012", "division by zero"),
    ("22021", "invalid byte sequence for the encoding"),
    ("22P02", "invalid input syntax for the type"),
    ("22", "invalid data"),
    ("23502", "not-null constraint violated"),
    ("23503", "foreign key constraint violated"),
    ("23505", "duplicate key"),
    ("23514", "check constraint violated"),
    ("23", "constraint violated"),
    ("25006", "the server is read-only"),
    ("40P01", "deadlock detected"),
    ("40", "transaction rolled back"),
    ("42501", "permission denied"),
    ("42601", "syntax error"),
    ("42703", "a column does not exist"),
    ("42883", "a function does not exist"),
    ("42P01", "a table does not exist"),
    ("42", "invalid statement"),
    ("53100", "disk full"),
    ("53200", "out of memory"),
    ("53400", "configuration limit exceeded"),
    ("53", "insufficient resources"),
    ("54", "program limit exceeded"),
    ("55P03", "lock not available"),
    ("57014", "statement cancelled or timed out"),
    ("57", "the server is shutting down"),
    ("58", "system error"),
    ("P0", "a function raised an exception"),
    ("XX", "internal error"),
];
/// Message fragments that are more specific than their SQLSTATE.
const PHRASES: &[&str] = &[
    "database is not accepting commands",
    "no partition of relation",
    "violates row-level security policy",
    "no unique or exclusion constraint matching the ON CONFLICT specification",
    "tuple decompression limit exceeded",
];

/// Describes the error of a statement that ran on user data, which any error may quote.
pub fn describe_error(error: &DbError) -> Sensitive {
    let (code, message) = (error.code().code(), error.message());
    // Omit the detail field, which contains whole rows.
    let full = format!("{message} (SQLSTATE {code})");
    // An error in a function or a parameter has a context.
    let is_direct = error.where_().is_none();
    let is_about_statement = matches!(error.position(), Some(ErrorPosition::Original(_)))
        || error.routine() == Some("aclcheck_error");
    if is_direct && is_about_statement {
        return full.into();
    }
    let meaning = MEANINGS.iter().find(|(start, _)| code.starts_with(start));
    let meaning = meaning.map_or("the statement failed", |(_, meaning)| meaning);
    let mut text = known_phrase(message, PHRASES).unwrap_or_else(|| meaning.to_owned());
    let names =
        [("table", error.table()), ("column", error.column()), ("constraint", error.constraint())];
    for (kind, name) in names {
        text.extend(name.filter(|_| is_direct).map(|name| format!(", {kind} {name:?}")));
    }
    let parameter = error.where_().and_then(|it| it.strip_prefix("unnamed portal parameter $"));
    let number = parameter.and_then(|rest| rest.split(' ').next()?.parse::<u16>().ok());
    text.extend(number.map(|number| format!(", parameter ${number}")));
    Sensitive::new(format!("{text} (SQLSTATE {code})"), full)
}
