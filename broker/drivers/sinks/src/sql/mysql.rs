//! Sink transactions and error classification for MySQL and MariaDB.

use std::time::Duration;

use broker_config::SqlSink;
use broker_remote::mysql::{describe_error, options, set_if_supported};
use broker_remote::{Failure, Protocol};
use broker_sql::Value;
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Error, ServerError, Statement, Value as Cell};

use super::{Job, login};
use crate::{Outcome, Result};

/// SQLSTATE classes that indicate bad data. Triggers signal 45.
const DATA_CLASSES: [&str; 6] = ["01", "21", "22", "23", "44", "45"];
/// Data errors outside those classes: sizes, character sets, function arguments, partitions, checks
/// and JSON.
const DATA_ERRORS: [u16; 22] = [
    1118, 1210, 1267, 1270, 1271, 1300, 1301, 1366, 1369, 1411, 1525, 1526, 1977, 3819, 3854, 3988,
    4035, 4036, 4037, 4038, 4039, 4040,
];
/// A value is too long, invalid for its column type, or a duplicate key.
const REFUSED: [u16; 5] = [1062, 1264, 1265, 1366, 1406];
/// SQLSTATE prefixes for server problems: connections, read-only transactions, deadlocks and
/// interrupted queries.
const UNAVAILABLE: [&str; 4] = ["08", "25", "40", "70"];
/// The server is read-only.
const READ_ONLY: u16 = 1290;
/// A column has neither a value nor a default.
const NO_DEFAULT: u16 = 1364;
/// Further warnings that indicate data loss: NULL, range, truncation, foreign keys and checks.
const LOSS_WARNINGS: [u16; 9] = [1048, 1216, 1263, 1264, 1265, 1292, 1406, 1452, 4025];
/// Maximum packet overhead per parameter, in bytes.
const PARAMETER_OVERHEAD: usize = 24;
/// Server-side idle timeout, which releases the locks of a crashed broker. It exceeds the pool's
/// maximum connection age.
const IDLE_SECONDS_MAX: u32 = 90;

pub(crate) struct Server {
    pub(crate) config: SqlSink,
    pub(crate) timeout: Duration,
}

pub(crate) struct Connection {
    client: Conn,
    packet_bytes_max: usize,
}

impl Protocol for Server {
    type Connection = Connection;
    type Request = Job;
    type Reply = Outcome;

    fn address(&self) -> &str {
        &self.config.address
    }

    async fn connect(&self) -> Result<Connection> {
        let options = options(login(&self.config), &self.config.database).await?;
        // A cached statement would hide a dropped column from the probe.
        let mut client = Conn::new(options.stmt_cache_size(0)).await?;
        let seconds = self.timeout.as_secs() + 1;
        let settings = format!(
            "SET NAMES utf8mb4, autocommit = 0, wait_timeout = {IDLE_SECONDS_MAX},
             lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds},
             sql_mode = CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'STRICT_ALL_TABLES')"
        );
        client.query_drop(settings).await?;
        set_if_supported(&mut client, "max_error_count = 65535").await?;
        let packet_bytes_max = client.query_first("SELECT @@max_allowed_packet").await?;
        Ok(Connection { client, packet_bytes_max: packet_bytes_max.unwrap_or(usize::MAX) })
    }

    async fn exchange(&self, connection: &mut Connection, job: &Job) -> Result<Outcome> {
        let Connection { client, packet_bytes_max } = connection;
        let parts = match job.merge_rows() {
            Some(merged) => {
                merged.into_iter().map(|(text, values)| (text, vec![cells(values)])).collect()
            }
            None => {
                vec![(job.statement.to_string(), job.each_row().map(cells).collect::<Vec<_>>())]
            }
        };
        // The server would close the connection, which looks like an outage.
        let is_too_long = |(text, rows): &(String, Vec<Vec<Cell>>)| {
            rows.iter().any(|row| text.len() + row_bytes(row) > *packet_bytes_max)
        };
        if parts.iter().any(is_too_long) {
            return Ok(Outcome::refused(format!(
                "the row exceeds max_allowed_packet, {packet_bytes_max} bytes"
            )));
        }
        for (text, rows) in parts {
            let statement = client.prep(text).await.map_err(failure)?;
            let written = write(client, &statement, rows).await;
            let refusal = match written {
                Ok(refusal) => refusal,
                Err(Error::Server(error)) if !is_unavailable(&error) => {
                    Some(classify_error(error.code, &error.message, is_data_error(&error)))
                }
                Err(error) => return Err(redacted_failure(error)),
            };
            client.close(statement).await?;
            if let Some(outcome) = refusal {
                client.query_drop("ROLLBACK").await?;
                return Ok(outcome);
            }
        }
        client.query_drop("COMMIT").await.map_err(redacted_failure)?;
        Ok(Outcome::Delivered)
    }
}

/// Runs the statement for each row. Returns the warning if the server altered or skipped a value,
/// which `INSERT IGNORE` does even in strict mode.
async fn write(
    client: &mut Conn,
    statement: &Statement,
    rows: Vec<Vec<Cell>>,
) -> Result<Option<Outcome>, Error> {
    for row in rows {
        client.exec_drop(statement, row).await?;
        if client.get_warnings() == 0 {
            continue;
        }
        for warning in client.query("SHOW WARNINGS").await? {
            if let Ok((level, code, text)) =
                mysql_async::from_row_opt::<(String, u16, Vec<u8>)>(warning)
                && level != "Note"
                && (LOSS_WARNINGS.contains(&code) || DATA_ERRORS.contains(&code))
            {
                return Ok(Some(classify_error(code, &String::from_utf8_lossy(&text), true)));
            }
        }
    }
    Ok(None)
}

fn cells(values: &[Value]) -> Vec<Cell> {
    let cell = |value: &Value| match *value {
        Value::Undefined | Value::Null => Cell::NULL,
        Value::Bool(flag) => Cell::Int(flag.into()),
        Value::Int(number) => Cell::Int(number),
        Value::Float(number) => Cell::Double(number),
        _ => Cell::Bytes(value.to_bytes().into_owned()),
    };
    values.iter().map(cell).collect()
}

fn row_bytes(row: &[Cell]) -> usize {
    let content = |cell: &Cell| if let Cell::Bytes(bytes) = cell { bytes.len() } else { 0 };
    row.iter().map(|cell| PARAMETER_OVERHEAD + content(cell)).sum()
}

fn classify_error(code: u16, message: &str, is_firm: bool) -> Outcome {
    match REFUSED.contains(&code) {
        true => Outcome::refused(describe_error(code, message)),
        false => Outcome::ambiguous(describe_error(code, message), is_firm),
    }
}

fn is_unavailable(error: &ServerError) -> bool {
    error.code == READ_ONLY || UNAVAILABLE.iter().any(|class| error.state.starts_with(class))
}

fn is_data_error(error: &ServerError) -> bool {
    DATA_ERRORS.contains(&error.code)
        || DATA_CLASSES.iter().any(|class| error.state.starts_with(class))
}

/// Converts the error of a statement without values, which needs no redaction.
fn failure(error: Error) -> Failure {
    let Error::Server(error) = error else { return error.into() };
    let text = format!("{} (error {})", error.message, error.code);
    if error.state.starts_with("42") || error.code == NO_DEFAULT || is_data_error(&error) {
        Failure::User(text)
    } else {
        Failure::Source(text)
    }
}

/// Converts a server failure that occurred after values were sent.
fn redacted_failure(error: Error) -> Failure {
    let Error::Server(error) = error else { return error.into() };
    Failure::Source(describe_error(error.code, &error.message).to_string())
}
