//! Connections to MySQL and MariaDB.

use std::sync::Arc;
use std::time::Duration;

use broker_config::{RemoteTls, TlsMode};
use broker_redact::{Sensitive, known_phrase};
use mysql_async::prelude::Queryable as _;
use mysql_async::{ClientIdentity, Conn, Error, OptsBuilder, SslOpts};

use crate::failure::Result;
use crate::tls::anchors;
use crate::{Login, host_and_port, read_optional_secret};

const PORT: u16 = 3306;
/// The library closes an abandoned connection in the background, and waits for the server there.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// The settings of one connection to MySQL or MariaDB.
pub async fn options(login: Login<'_>, database: &str) -> Result<OptsBuilder> {
    let Login { address, username, password, tls } = login;
    let options = OptsBuilder::default()
        .user(read_optional_secret(username).await?.as_deref())
        .pass(read_optional_secret(password).await?.as_deref())
        .db_name(Some(database))
        .prefer_socket(false)
        .tcp_keepalive(Some(KEEPALIVE));
    Ok(if address.starts_with('/') {
        options.socket(Some(address))
    } else {
        let (host, port) = host_and_port(address, PORT)?;
        options.ip_or_hostname(host).tcp_port(port).ssl_opts(tls_options(tls).await?)
    })
}

/// Sets a session variable, ignoring a rejection by the server.
pub async fn set_if_supported(connection: &mut Conn, setting: &str) -> Result<()> {
    match connection.query_drop(format!("SET SESSION {setting}")).await {
        Ok(()) | Err(Error::Server(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

async fn tls_options(tls: &RemoteTls) -> Result<Option<SslOpts>> {
    // The library accepts no custom verifier: it uses webpki with the default crypto provider.
    let _ = Arc::unwrap_or_clone(broker_certificates::provider()).install_default();
    let files = tls.certificate_file.clone().zip(tls.key_file.clone());
    let identity = files.map(|(chain, key)| ClientIdentity::new(chain.into(), key.into()));
    let options = SslOpts::default().with_client_identity(identity);
    Ok(match tls.mode {
        TlsMode::Disable => None,
        TlsMode::Require => Some(options.with_danger_accept_invalid_certs(true)),
        // The library's option to skip only hostname verification has no effect with this rustls.
        TlsMode::VerifyFull | TlsMode::VerifyCa => {
            let anchors = anchors(tls).await?;
            let roots = anchors.iter().map(|anchor| anchor.to_vec().into()).collect();
            Some(options.with_disable_built_in_roots(!anchors.is_empty()).with_root_certs(roots))
        }
    })
}

/// Error message fragments that contain no user data.
const PHRASES: &[&str] = &[
    "Duplicate entry",
    "Incorrect {} value",
    "Column '{}' cannot be null",
    "Field '{}' doesn't have a default value",
    "Data too long for column '{}'",
    "Data truncated for column '{}'",
    "Out of range value for column '{}'",
    "Truncated incorrect {} value",
    "CONSTRAINT `{}` failed",
    "Check constraint '{}' is violated",
    "a foreign key constraint fails",
    "Table has no partition",
    "Invalid JSON text",
    "Illegal mix of collations",
    "Division by 0",
    "Subquery returns more than 1 row",
    "Unknown column",
    "Deadlock found",
    "Lock wait timeout exceeded",
    "execution was interrupted",
    "command denied",
    "doesn't exist",
    "is full",
    "out of range",
    "read-only",
];
/// A trigger or a procedure has used `SIGNAL`.
const SIGNALLED: u16 = 1644;

/// Describes an error or warning from a statement that ran on user data.
pub fn describe_error(code: u16, message: &str) -> Sensitive {
    let meaning = match code {
        SIGNALLED => "a trigger or procedure raised an error".to_owned(),
        _ => known_phrase(message, PHRASES).unwrap_or_else(|| "the statement failed".to_owned()),
    };
    Sensitive::new(meaning, message).map(|text| format!("{text} (error {code})"))
}
