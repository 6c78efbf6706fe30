//! The PostgreSQL and MySQL identity providers: runs the queries and interprets their rows.

#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgresql")]
mod postgresql;

use std::time::Duration;

use broker_config::SqlSource;
use broker_logins::{Identity, ProviderRequest, ProviderResponse};
use futures::future::BoxFuture;
use serde_json::Value;

use crate::driver::ProviderClient;
use crate::restrictions;
use crate::user_entry::{
    self, Entry, EntryFormat, ITEMS_MAX, READ, SUBSCRIBE, SUPERUSER_FIELD, TOPICS_MAX, WRITE,
};
use broker_remote::failure::{Failure, Result};
use broker_remote::net::Login;
use broker_remote::pool::{Pool, Protocol};

/// Columns of EMQX's ACL tables that make a row deny, or limit what it allows.
const CONDITIONS: [&str; 7] =
    ["permission", "allow", "action", "access", "qos", "retain", "ipaddr"];

/// The columns that EMQX 5 reads from an ACL table. The first one identifies such a table.
const RULE_COLUMNS: [&str; 5] = ["permission", "action", "topic", "qos", "retain"];

/// A statement and the values that are bound to it.
struct Query {
    text: String,
    username: String,
    access: Option<u8>,
}

impl Query {
    const fn rows_max(&self) -> usize {
        if self.access.is_some() { TOPICS_MAX } else { ITEMS_MAX }
    }
}

/// Names and values of the columns, in their order.
type Row = Vec<(String, Value)>;

trait Database: Send + Sync {
    fn rows<'a>(&'a self, query: &'a Query) -> BoxFuture<'a, Result<Vec<Row>>>;
}

impl<P: Protocol<Request = Query, Reply = Vec<Row>>> Database for Pool<P> {
    fn rows<'a>(&'a self, query: &'a Query) -> BoxFuture<'a, Result<Vec<Row>>> {
        Box::pin(self.send(query))
    }
}

pub(crate) struct Sql {
    config: SqlSource,
    database: Box<dyn Database>,
    format: EntryFormat,
}

impl Sql {
    pub(crate) fn postgresql(config: &SqlSource, timeout: Duration) -> Result<Self> {
        if_built!(
            "postgresql",
            Self::new(config, postgresql::Server { config: config.clone(), timeout })
        )
    }

    pub(crate) fn mysql(config: &SqlSource, timeout: Duration) -> Result<Self> {
        if_built!("mysql", Self::new(config, mysql::Server { config: config.clone(), timeout }))
    }

    fn new(
        config: &SqlSource,
        server: impl Protocol<Request = Query, Reply = Vec<Row>> + 'static,
    ) -> Self {
        Self {
            config: config.clone(),
            database: Box::new(Pool::new(server, config.connections_max)),
            format: EntryFormat::default(),
        }
    }

    pub(crate) fn with_format(self, format: EntryFormat) -> Self {
        Self { format, ..self }
    }

    async fn query_rows(&self, text: &str, username: &str, access: Option<u8>) -> Result<Vec<Row>> {
        self.database.rows(&Query { text: text.into(), username: username.into(), access }).await
    }

    async fn is_count_positive(&self, text: &str, username: &str) -> Result<bool> {
        match self.query_rows(text, username, None).await?.first().and_then(|row| row.first()) {
            None | Some((_, Value::Null)) => Ok(false),
            Some((name, count)) => user_entry::as_flag(count)
                .ok_or_else(|| Failure::User(format!("the column {name} must be a count"))),
        }
    }

    /// Whether a token's user exists in the database.
    pub(crate) async fn has_user(&self, username: &str) -> Result<bool> {
        Ok(self.config.query.is_empty()
            || self.is_count_positive(&self.config.query, username).await?)
    }

    /// Runs the superuser and ACL queries.
    pub(crate) async fn add_permissions(&self, identity: &mut Identity) -> Result<()> {
        if let Some(text) = &self.config.superuser_query {
            identity.is_superuser = self.is_count_positive(text, &identity.name).await?;
        }
        let (Some(text), false) = (&self.config.acl_query, identity.is_superuser) else {
            return Ok(());
        };
        for access in [READ, WRITE, SUBSCRIBE] {
            let rows = self.query_rows(text, &identity.name, Some(access)).await?;
            let is_rule = |row: &Row| row.iter().any(|(name, _)| name == RULE_COLUMNS[0]);
            if self.format.is_emqx() && rows.first().is_some_and(is_rule) {
                return login_acl(rows).apply_restrictions(identity);
            }
            rows.first().map_or(Ok(()), check_unconditional)?;
            let cells = rows.iter().filter_map(|row| row.first());
            for (column, value) in cells.filter(|(_, value)| !value.is_null()) {
                let topic = user_entry::as_name(value).ok_or_else(|| {
                    Failure::User(format!("the column {column} must be a topic; cast it to text"))
                })?;
                identity.grants.extend(user_entry::grants(&topic, access));
            }
        }
        Ok(())
    }
}

impl ProviderClient for Sql {
    fn ask<'a>(
        &'a self,
        question: &'a ProviderRequest,
        _: u64,
    ) -> BoxFuture<'a, Result<ProviderResponse>> {
        Box::pin(async move {
            let mut rows = self.query_rows(&self.config.query, &question.username, None).await?;
            if self.config.first_row {
                rows.truncate(1);
            }
            let Some(entry) = merge_rows(rows, &self.format)? else {
                return Ok(ProviderResponse::NotMine);
            };
            let mut answer =
                entry.to_response(&question.username, self.config.salt_encoding, &self.format)?;
            if let ProviderResponse::Hash(_, identity) = &mut answer {
                self.add_permissions(identity).await?;
            }
            Ok(answer)
        })
    }
}

/// An entry whose `acl` has one rule for each row, in order.
fn login_acl(rows: Vec<Row>) -> Entry {
    let rule = |row: Row| {
        Value::from_iter(row.into_iter().filter(|(name, _)| RULE_COLUMNS.contains(&name.as_str())))
    };
    Entry([("acl".to_owned(), rows.into_iter().map(rule).collect())].into_iter().collect())
}

/// Rejects condition columns: an ACL row grants its first column unconditionally.
fn check_unconditional(row: &Row) -> Result<()> {
    let has = |name: &&str| row.iter().any(|(column, _)| column.eq_ignore_ascii_case(name));
    match CONDITIONS.into_iter().find(has).filter(|_| row.len() > 1) {
        Some(name) => Err(Failure::User(format!(
            "acl_query can't enforce the column {name}; select only allowed topics, or set emqx_fields and select permission, action and topic"
        ))),
        None => Ok(()),
    }
}

fn login(config: &SqlSource) -> Login<'_> {
    let SqlSource { address, username, password, tls, .. } = config;
    Login { address, username: username.as_ref(), password: password.as_ref(), tls }
}

/// Merges the rows of a join into one entry. They may differ only in their groups.
fn merge_rows(rows: Vec<Row>, format: &EntryFormat) -> Result<Option<Entry>> {
    let (mut merged, mut groups) = (None, Vec::new());
    for mut row in rows {
        let first = row.first().filter(|_| !format.is_emqx());
        let first = first.map(|(_, value)| value.clone()).unwrap_or_default();
        row.retain(|(name, _)| format.uses_field(name));
        let mut entry = Entry(row.into_iter().map(|(name, v)| (name.to_lowercase(), v)).collect());
        if !entry.0.contains_key("password") {
            entry.0.entry("password_hash").or_insert(first);
        }
        groups.extend(entry.groups()?);
        groups.extend(entry.field("group_name", "text", user_entry::as_name)?);
        entry.0.retain(|name, _| {
            name != "groups" && Entry::FIELDS.contains(&name.as_str())
                || name == SUPERUSER_FIELD && format.is_emqx()
                || restrictions::restriction_name(name).is_some()
        });
        if merged.as_ref().is_some_and(|other| *other != entry) {
            return Err(Failure::User(
                "the query returns several users; it must return one".into(),
            ));
        }
        merged = Some(entry);
    }
    if let Some(entry) = &mut merged {
        entry.0.insert("groups".into(), groups.into());
    }
    Ok(merged)
}
