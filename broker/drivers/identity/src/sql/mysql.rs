//! Identity queries for MySQL and MariaDB.

use std::time::Duration;

use broker_config::SqlSource;
use mysql_async::consts::ColumnType;
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Error, Statement, Value as Cell};
use serde_json::Value;

use super::{Query, RULE_COLUMNS, Row, login};
use crate::user_entry;
use broker_remote::failure::{Failure, Result};
use broker_remote::http_client::REPLY_BYTES_MAX;
use broker_remote::mysql::{describe_error, options, set_if_supported};
use broker_remote::pool::Protocol;

/// Errors for a username that the column's character set cannot represent.
const IMPOSSIBLE_TEXT: [u16; 6] = [1267, 1270, 1271, 1300, 3854, 3988];
/// Errors that depend on one user's data: a subquery with several rows, and wrong values.
const WRONG_DATA: [u16; 5] = [1242, 1292, 1366, 1411, 1525];

pub(super) struct Server {
    pub(super) config: SqlSource,
    pub(super) timeout: Duration,
}

impl Protocol for Server {
    type Connection = Conn;
    type Request = Query;
    type Reply = Vec<Row>;

    fn address(&self) -> &str {
        &self.config.address
    }

    async fn connect(&self) -> Result<Conn> {
        let options = options(login(&self.config), &self.config.database).await?;
        let mut connection = Conn::new(options.max_allowed_packet(Some(REPLY_BYTES_MAX))).await?;
        // The server must abort abandoned queries and must not truncate group lists. MariaDB
        // supports the first variable, and MySQL the second.
        for setting in [
            format!("max_statement_time = {}", self.timeout.as_secs_f64()),
            format!("max_execution_time = {}", self.timeout.as_millis()),
            format!("group_concat_max_len = {REPLY_BYTES_MAX}"),
        ] {
            set_if_supported(&mut connection, &setting).await?;
        }
        Ok(connection)
    }

    async fn exchange(&self, connection: &mut Conn, query: &Query) -> Result<Vec<Row>> {
        let statement = connection.prep(query.text.as_str()).await?;
        match select(connection, statement, query).await {
            Ok(rows) => user_entry::check_count(rows.len(), query.rows_max()).map(|()| rows),
            Err(Error::Server(e))
                if IMPOSSIBLE_TEXT.contains(&e.code) && !query.username.is_ascii() =>
            {
                Ok(Vec::new())
            }
            Err(Error::Server(e)) if WRONG_DATA.contains(&e.code) => {
                Err(Failure::User(describe_error(e.code, &e.message).to_string()))
            }
            Err(Error::Server(e)) => {
                Err(Failure::Source(describe_error(e.code, &e.message).to_string()))
            }
            Err(error) => Err(error.into()),
        }
    }
}

async fn select(
    connection: &mut Conn,
    statement: Statement,
    query: &Query,
) -> Result<Vec<Row>, Error> {
    let mut parameters = vec![Cell::from(query.username.as_str()); statement.num_params().into()];
    // In a query for EMQX's rules, every parameter is the username.
    let has_rules = statement.columns().iter().any(|it| it.name_str() == RULE_COLUMNS[0]);
    if let (Some(access), Some(second), false) = (query.access, parameters.get_mut(1), has_rules) {
        *second = access.into();
    }
    let mut result = connection.exec_iter(statement, parameters).await?;
    let mut rows = Vec::new();
    while rows.len() <= query.rows_max()
        && let Some(row) = result.next().await?
    {
        let cells = row.columns_ref().iter().enumerate().map(|(index, column)| {
            (column.name_str().into_owned(), value(column.column_type(), row.as_ref(index)))
        });
        rows.push(cells.collect());
    }
    Ok(rows)
}

fn value(column: ColumnType, cell: Option<&Cell>) -> Value {
    match cell {
        Some(Cell::NULL) => Value::Null,
        // A word, because EMQX reads neither a word nor a BIT as true in `is_superuser`.
        Some(Cell::Bytes(bits)) if column == ColumnType::MYSQL_TYPE_BIT => {
            if bits.iter().any(|byte| *byte != 0) { "yes" } else { "no" }.into()
        }
        Some(Cell::Bytes(bytes)) => user_entry::value_from_bytes(bytes),
        Some(&Cell::Int(number)) => number.into(),
        Some(&Cell::UInt(number)) => number.into(),
        Some(&Cell::Double(number)) => number.into(),
        // A date arrives without its time zone.
        _ => user_entry::unreadable_value(),
    }
}
