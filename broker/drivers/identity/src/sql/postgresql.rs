//! Identity queries for PostgreSQL. Unnamed statements leave no state in a connection pooler.

use std::error::Error;
use std::pin::pin;
use std::time::Duration;

use broker_config::SqlSource;
use bytes::BytesMut;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::Value;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{Format, FromSql, IsNull, Kind, ToSql, Type, to_sql_checked};

use super::{Query, Row, login};
use crate::user_entry::{self, SUPERUSER_FIELD};
use broker_remote::failure::{Failure, Result};
use broker_remote::pool::Protocol;
use broker_remote::postgresql::{Connection, describe_error};

/// PostgreSQL counts time from the year 2000.
const EPOCH_UNIX_SECONDS: i64 = 946_684_800;
/// Errors for a username that is invalid for the column type, such as UUID or Latin-1 text.
const IMPOSSIBLE_VALUE: [SqlState; 4] = [
    SqlState::INVALID_TEXT_REPRESENTATION,
    SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
    SqlState::CHARACTER_NOT_IN_REPERTOIRE,
    SqlState::UNTRANSLATABLE_CHARACTER,
];

type Converted<T> = Result<T, Box<dyn Error + Send + Sync>>;

pub(super) struct Server {
    pub(super) config: SqlSource,
    pub(super) timeout: Duration,
}

impl Protocol for Server {
    type Connection = Connection;
    type Request = Query;
    type Reply = Vec<Row>;

    fn address(&self) -> &str {
        &self.config.address
    }

    async fn connect(&self) -> Result<Connection> {
        let SqlSource { database, query, superuser_query, acl_query, .. } = &self.config;
        let mut connection = Connection::open(login(&self.config), database, self.timeout).await?;
        connection.is_busy = true;
        let queries = [Some(query), superuser_query.as_ref(), acl_query.as_ref()];
        preload_types(&connection.client, queries.into_iter().flatten().collect()).await?;
        connection.is_busy = false;
        Ok(connection)
    }

    async fn exchange(&self, connection: &mut Connection, query: &Query) -> Result<Vec<Row>> {
        connection.is_busy = true;
        let outcome = select(&connection.client, query).await;
        user_entry::check_count(outcome.as_ref().map_or(0, Vec::len), query.rows_max())?;
        connection.is_busy = false;
        outcome.or_else(|error| {
            let Some(reply) = error.as_db_error() else { return Err(error.into()) };
            if IMPOSSIBLE_VALUE.contains(reply.code()) && is_parameter_error(&error) {
                return Ok(Vec::new());
            }
            let text = describe_error(reply).to_string();
            Err(match reply.code().code().get(..2) {
                // These classes depend on one user's data.
                Some("21" | "22" | "P0") => Failure::User(text),
                _ => Failure::Source(text),
            })
        })
    }
}

/// Preloads types such as `citext` within one transaction.
///
/// The library would otherwise look them up while rows are unread, which stalls a long reply. It
/// also uses a named statement, which a pooler loses between transactions.
async fn preload_types(
    client: &Client,
    queries: Vec<&String>,
) -> Result<(), tokio_postgres::Error> {
    client.batch_execute("BEGIN; SAVEPOINT types").await?;
    for query in queries {
        // An invalid query reports its error when it runs.
        if client.prepare(query).await.is_err() {
            client.batch_execute("ROLLBACK TO types").await?;
        }
    }
    client.batch_execute("DEALLOCATE ALL; COMMIT").await
}

/// Whether the parameter, rather than stored data, caused the error. Requires PostgreSQL 14.
fn is_parameter_error(error: &tokio_postgres::Error) -> bool {
    error.as_db_error().and_then(|error| error.where_()).is_some_and(|place| place.contains("$1"))
}

async fn select(client: &Client, query: &Query) -> Result<Vec<Row>, tokio_postgres::Error> {
    let mut parameters = vec![(Untyped(query.username.clone()), Type::UNKNOWN)];
    if let Some(access) = query.access.filter(|_| query.text.contains("$2")) {
        parameters.push((Untyped(access.to_string()), Type::UNKNOWN));
    }
    let mut stream =
        pin!(client.query_typed_raw(&query.text, parameters).await?.take(query.rows_max() + 1));
    let mut rows = Vec::new();
    while let Some(row) = stream.try_next().await? {
        let value = |index: usize| match row.try_get::<_, &str>(index) {
            // EMQX reads the padding of a `char(n)` as part of these values.
            Ok(text) if ["salt", SUPERUSER_FIELD].contains(&row.columns()[index].name()) => {
                text.into()
            }
            _ => row.try_get(index).map_or_else(|_| user_entry::unreadable_value(), |Cell(v)| v),
        };
        let columns = row.columns().iter().enumerate();
        rows.push(
            columns.map(|(index, column)| (column.name().to_owned(), value(index))).collect(),
        );
    }
    Ok(rows)
}

/// A parameter in text format, whose type the server infers.
#[derive(Debug)]
struct Untyped(String);

impl ToSql for Untyped {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Converted<IsNull> {
        out.extend_from_slice(self.0.as_bytes());
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}

/// The value of a column of any type.
struct Cell(Value);

impl FromSql<'_> for Cell {
    fn from_sql(ty: &Type, raw: &[u8]) -> Converted<Self> {
        let time = |seconds: i64| {
            Value::from((seconds + EPOCH_UNIX_SECONDS).clamp(0, user_entry::UNIX_SECONDS_MAX))
        };
        Ok(Self(match (ty, ty.kind()) {
            (&Type::BOOL, _) => bool::from_sql(ty, raw)?.into(),
            (&Type::INT2, _) => i16::from_sql(ty, raw)?.into(),
            (&Type::INT4, _) => i32::from_sql(ty, raw)?.into(),
            (&Type::INT8, _) => i64::from_sql(ty, raw)?.into(),
            (&Type::FLOAT8, _) => f64::from_sql(ty, raw)?.to_string().into(),
            (&Type::TIMESTAMP | &Type::TIMESTAMPTZ, _) => time(i64::from_sql(ty, raw)? / 1_000_000),
            (&Type::DATE, _) => time(i64::from(i32::from_sql(ty, raw)?) * 86_400),
            (&Type::UUID, _) => uuid(u128::from_be_bytes(raw.try_into()?)).into(),
            (&Type::NUMERIC, _) => {
                decode_numeric(raw).map_or_else(user_entry::unreadable_value, Value::from)
            }
            (&Type::JSON, _) => serde_json::from_slice(raw)?,
            // A version byte comes first.
            (&Type::JSONB, _) => serde_json::from_slice(raw.get(1..).unwrap_or_default())?,
            (&Type::BPCHAR, _) => user_entry::value_from_bytes(raw.trim_ascii_end()),
            (&Type::BYTEA, _) | (_, Kind::Enum(_)) => user_entry::value_from_bytes(raw),
            (_, Kind::Array(_)) => Vec::from_sql(ty, raw)?.into_iter().map(|Self(v)| v).collect(),
            _ if <&str as FromSql>::accepts(ty) => user_entry::value_from_bytes(raw),
            _ => user_entry::unreadable_value(),
        }))
    }

    fn from_sql_null(_: &Type) -> Converted<Self> {
        Ok(Self(Value::Null))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

fn uuid(bits: u128) -> String {
    let hex = format!("{bits:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

/// Decodes a non-negative integer `numeric`, whose digits are in base 10,000.
fn decode_numeric(raw: &[u8]) -> Option<u64> {
    let words = Vec::from_iter(raw.as_chunks().0.iter().map(|word| u16::from_be_bytes(*word)));
    let [_count, weight, 0, _scale, digits @ ..] = &words[..] else { return None };
    let places =
        Some(usize::from(*weight) + 1).filter(|places| (digits.len()..=5).contains(places));
    (0..places?).try_fold(0_u64, |number, place| {
        number.checked_mul(10_000)?.checked_add(digits.get(place).copied().unwrap_or(0).into())
    })
}
