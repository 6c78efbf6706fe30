//! Sink transactions and error classification for PostgreSQL.
//!
//! Prepared statements last for one transaction, so they leave no state in a connection pooler and
//! use the current types after an `ALTER TABLE`.

use std::time::Duration;

use broker_config::SqlSink;
use broker_remote::postgresql::{Connection as PostgresConnection, describe_error};
use broker_remote::{Failure, Protocol};
use broker_sql::Value;
use futures::TryStreamExt as _;
use futures::future::join;
use futures::stream::FuturesOrdered;
use tokio_postgres::error::DbError;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error, Statement};

use super::parameter::{Parameter, widen_types};
use super::{Job, login};
use crate::{Outcome, Result};

/// SQLSTATE prefixes for errors that are transient or need an administrator: connections, a
/// standby, deadlocks, a full disk, locks, shutdown and corrupt files.
const UNAVAILABLE: [&str; 10] = ["08", "25", "28", "40", "53", "55", "57", "58", "XX001", "XX002"];
/// SQLSTATE prefixes that a probe without values reports: errors in the statement, the schema or
/// the privileges.
const SETUP: [&str; 5] = ["2200H", "26", "3D", "3F", "42"];
/// A per-statement or per-transaction limit, which a smaller batch may satisfy.
const LIMIT_EXCEEDED: &str = "53400";
/// A value is too long, or a duplicate key.
const REFUSED: [&str; 2] = ["22001", "23505"];
/// Forces a WAL record for a transaction that changed nothing. Otherwise `COMMIT` does not wait for
/// a synchronous standby, although the rows it found may come from a commit whose wait was
/// cancelled.
const WAIT_FOR_STANDBY: &str = "SELECT pg_logical_emit_message(true, 'dunlin', '') \
    WHERE current_setting('synchronous_standby_names') <> '' AND txid_current_if_assigned() IS NULL";
/// The statements that `EXPLAIN` supports.
const EXPLAINABLE: [&str; 6] = ["INSERT", "UPDATE", "DELETE", "MERGE", "SELECT", "WITH"];

pub(crate) struct Server {
    pub(crate) config: SqlSink,
    pub(crate) timeout: Duration,
}

pub(crate) struct Connection {
    link: PostgresConnection,
    /// The statements that end a transaction.
    commit: String,
}

impl Protocol for Server {
    type Connection = Connection;
    type Request = Job;
    type Reply = Outcome;

    fn address(&self) -> &str {
        &self.config.address
    }

    async fn connect(&self) -> Result<Connection> {
        let (login, database) = (login(&self.config), &self.config.database);
        let link = PostgresConnection::open(login, database, self.timeout).await?;
        // Other servers that speak this protocol lack the functions.
        let trial = format!("{WAIT_FOR_STANDBY} AND pg_backend_pid() = 0");
        let commit = match link.client.batch_execute(&trial).await {
            Ok(()) => format!("{WAIT_FOR_STANDBY}; COMMIT"),
            Err(error) => statement_error(&error).map(|_| "COMMIT".to_owned())?,
        };
        Ok(Connection { link, commit })
    }

    async fn exchange(&self, connection: &mut Connection, job: &Job) -> Result<Outcome> {
        let Connection { link, commit } = connection;
        link.is_busy = true;
        let outcome = self.transact(&link.client, job, commit).await;
        link.is_busy = false;
        outcome
    }
}

impl Server {
    async fn transact(&self, client: &Client, job: &Job, commit: &str) -> Result<Outcome> {
        // A crashed broker's locks would block the broker that retries its batch.
        let begin = format!(
            "BEGIN; SET LOCAL idle_in_transaction_session_timeout = {}",
            self.timeout.as_millis()
        );
        let (begun, prepared) =
            join(client.batch_execute(&begin), client.prepare(&job.statement)).await;
        begun?;
        let statement = match prepared {
            Ok(statement) => statement,
            Err(error) => return Err(Failure::User(reason(statement_error(&error)?))),
        };
        let outcome = run(client, statement, job).await?;
        if outcome != Outcome::Delivered || job.rows == 0 {
            client.batch_execute("ROLLBACK").await?;
            return Ok(outcome);
        }
        // Deferred constraints are checked here.
        classify_result(client.batch_execute(commit).await)
    }
}

async fn run(client: &Client, mut statement: Statement, job: &Job) -> Result<Outcome> {
    if job.rows == 0 {
        let plan = explain(client, &job.statement, statement.params()).await;
        if let Some(error) = plan.as_ref().err().and_then(Error::as_db_error)
            && has_sqlstate_prefix(error, &SETUP)
        {
            return Err(Failure::User(reason(error)));
        }
        return classify_result(plan);
    }
    let types = widen_types(statement.params(), &job.values);
    if types != statement.params() {
        statement = match client.prepare_typed(&job.statement, &types).await {
            Ok(statement) => statement,
            Err(error) => {
                let reason = reason(statement_error(&error)?);
                return Ok(Outcome::refused(format!(
                    "a value is out of range for type integer: {reason}"
                )));
            }
        };
    }
    classify_result(write(client, &statement, job).await)
}

/// Privileges and the `ON CONFLICT` target are checked only during planning.
async fn explain(client: &Client, text: &str, types: &[Type]) -> Result<(), Error> {
    let verb = text.split_whitespace().next().unwrap_or_default();
    if EXPLAINABLE.iter().any(|known| known.eq_ignore_ascii_case(verb)) {
        execute(client, &format!("EXPLAIN {text}"), types, &vec![Value::Null; types.len()]).await?;
    }
    Ok(())
}

async fn write(client: &Client, statement: &Statement, job: &Job) -> Result<(), Error> {
    if let Some(merged) = job.merge_rows() {
        for (text, values) in merged {
            execute(client, &text, statement.params(), values).await?;
        }
        return Ok(());
    }
    // Pipeline the rows in order.
    let mut replies = FuturesOrdered::new();
    for row in job.each_row() {
        replies.push_back(
            client.execute_raw(statement, row.iter().map(Parameter).collect::<Vec<_>>()),
        );
    }
    while replies.try_next().await?.is_some() {}
    Ok(())
}

/// Runs an unnamed statement. `types` are those of one row.
async fn execute(
    client: &Client,
    text: &str,
    types: &[Type],
    values: &[Value],
) -> Result<u64, Error> {
    let parameters: Vec<_> = values.iter().map(Parameter).collect();
    let typed: Vec<_> = parameters
        .iter()
        .map(|p| p as &(dyn ToSql + Sync))
        .zip(types.iter().cloned().cycle())
        .collect();
    client.execute_typed(text, &typed).await
}

fn classify_result(result: Result<(), Error>) -> Result<Outcome> {
    let Err(error) = result else { return Ok(Outcome::Delivered) };
    if let Some(error) =
        error.as_db_error().filter(|error| has_sqlstate_prefix(error, &[LIMIT_EXCEEDED]))
    {
        return Ok(Outcome::ambiguous(describe_error(error), false));
    }
    let error = statement_error(&error)?;
    let names_a_value = error.where_().is_some_and(|place| place.contains("portal parameter $"));
    Ok(match names_a_value || has_sqlstate_prefix(error, &REFUSED) {
        true => Outcome::refused(describe_error(error)),
        false => Outcome::ambiguous(describe_error(error), true),
    })
}

/// Extracts a statement error from a healthy server. Any other error is a failure.
fn statement_error(error: &Error) -> Result<&DbError> {
    match error.as_db_error() {
        Some(error) if has_sqlstate_prefix(error, &UNAVAILABLE) => {
            Err(Failure::Source(describe_error(error).to_string()))
        }
        Some(error) => Ok(error),
        None => Err(Failure::from_error(error)),
    }
}

fn has_sqlstate_prefix(error: &DbError, starts: &[&str]) -> bool {
    starts.iter().any(|start| error.code().code().starts_with(start))
}

/// Formats the error of a statement without values, which needs no redaction.
fn reason(error: &DbError) -> String {
    format!("{} (SQLSTATE {})", error.message(), error.code().code())
}
