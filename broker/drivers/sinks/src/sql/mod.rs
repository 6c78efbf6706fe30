//! The PostgreSQL and MySQL sinks. Each batch is one transaction.

mod multi_row_insert;
#[cfg(feature = "mysql")]
pub(crate) mod mysql;
#[cfg(feature = "postgresql")]
mod parameter;
#[cfg(feature = "postgresql")]
pub(crate) mod postgresql;

use std::sync::Arc;

use broker_config::SqlSink;
use broker_remote::{Failure, Login, Protocol};
use broker_sql::Value;
use futures::future::BoxFuture;

use crate::{Driver, Item, Link, Outcome, Result, bisect};

/// Maximum parameters per statement. The protocols use a 16-bit count.
const PARAMETERS_MAX: usize = 32_000;

/// A statement with its rows. Without rows, the server only checks the statement.
pub(crate) struct Job {
    statement: Arc<str>,
    rows: usize,
    /// The parameters of all rows, in row-major order.
    values: Vec<Value>,
}

impl Job {
    /// The number of parameters in a row.
    fn width(&self) -> usize {
        self.values.len().checked_div(self.rows).unwrap_or(0)
    }

    fn each_row(&self) -> impl Iterator<Item = &[Value]> {
        let width = self.width();
        (0..self.rows).map(move |row| &self.values[row * width..][..width])
    }

    /// Merges the rows into a few multi-row statements, if that is equivalent.
    fn merge_rows(&self) -> Option<Vec<(String, &[Value])>> {
        let width = self.width();
        let rows_max = PARAMETERS_MAX.checked_div(width).filter(|max| *max > 1 && self.rows > 1)?;
        let insert = multi_row_insert::Insert::parse(&self.statement)?;
        let parts = self.values.chunks(rows_max * width);
        Some(
            parts
                .map(|values| (insert.render_for_rows(values.len() / width, width), values))
                .collect(),
        )
    }
}

pub(crate) struct Sql<P: Protocol>(pub(crate) Link<P>);

impl<P: Protocol<Request = Job, Reply = Outcome>> Driver for Sql<P> {
    fn probe<'a>(&'a self, statements: &'a [&str]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let statements = if statements.is_empty() { &["SELECT 1"] } else { statements };
            for &statement in statements {
                // Ignore rejections: they result from the probe's missing values.
                self.0
                    .send(Job { statement: statement.into(), rows: 0, values: Vec::new() })
                    .await?;
            }
            Ok(())
        })
    }

    fn write<'a>(&'a self, items: &'a [Item<'_>], _: bool) -> BoxFuture<'a, Result<Vec<Outcome>>> {
        Box::pin(async move {
            let requests = requests!(items, Sql);
            let runs = bisect::adjacent_ranges(&requests, |a, b| a.statement == b.statement);
            let written = bisect::write(runs, |run| {
                let rows = &requests[run];
                let values = rows.iter().flat_map(|row| &row.parameters).cloned().collect();
                self.0.send(Job { statement: rows[0].statement.clone(), rows: rows.len(), values })
            });
            Ok(written.await)
        })
    }
}

fn login(config: &SqlSink) -> Login<'_> {
    let SqlSink { address, username, password, tls, .. } = config;
    Login { address, username: username.as_ref(), password: password.as_ref(), tls }
}
