//! The Redis identity provider.

use std::collections::BTreeMap;
use std::sync::Once;

use broker_config::{RedisLayout, RedisSource};
use broker_logins::{Identity, ProviderRequest, ProviderResponse};
use broker_policy::login_acl::{self, LoginRule};
use futures::future::BoxFuture;
use redis::{Cmd, FromRedisValue, cmd};
use serde_json::{Value, json};

use crate::driver::ProviderClient;
use crate::restrictions;
use crate::user_entry::{
    self, Entry, EntryFormat, READ, SUBSCRIBE, SUPERUSER_FIELD, TOPICS_MAX, WRITE,
};
use broker_remote::failure::{Failure, Result};
use broker_remote::redis_servers::RedisServers;

/// The sets of topic filters in mosquitto-go-auth, and their access.
const SETS: [(&str, u8); 4] =
    [("racls", READ), ("wacls", WRITE), ("rwacls", READ | WRITE), ("sacls", SUBSCRIBE)];

pub(crate) struct Redis {
    config: RedisSource,
    servers: RedisServers,
    format: EntryFormat,
}

impl Redis {
    pub(crate) fn new(config: &RedisSource, format: EntryFormat) -> Self {
        let servers = RedisServers::new(config.servers(), config.connections_max, None);
        Self { config: config.clone(), servers, format }
    }

    async fn send<T: FromRedisValue>(&self, command: &Cmd) -> Result<T> {
        self.decode(self.servers.run_one(command).await?.extract_error())
    }

    fn decode<T: FromRedisValue>(&self, reply: redis::RedisResult<redis::Value>) -> Result<T> {
        let reply = reply.map_err(|error| {
            let failure = match error.code() {
                // The key depends on the username.
                Some("WRONGTYPE" | "NOPERM") => Failure::User(error.to_string()),
                _ => error.into(),
            };
            failure.context(&self.config.address)
        })?;
        // The library's message would show the reply.
        T::from_redis_value(reply)
            .map_err(|_| Failure::User("the Redis reply has an unexpected type".into()))
    }

    async fn read_entry(&self, key: &str) -> Result<Entry> {
        let mut names = [&Entry::FIELDS[..], &restrictions::NAMES[..]].concat();
        names.extend(self.format.is_emqx().then_some(SUPERUSER_FIELD));
        names.retain(|name| self.format.uses_field(name));
        let values: Vec<Option<Vec<u8>>> = match self.config.layout {
            RedisLayout::Hash => self.send(cmd("HMGET").arg(key).arg(&names)).await?,
            RedisLayout::GoAuth => vec![self.send(cmd("GET").arg(key)).await?],
        };
        let fields = names.into_iter().zip(values);
        Ok(Entry(
            fields
                .filter_map(|(name, v)| Some((name.into(), user_entry::value_from_bytes(&v?))))
                .collect(),
        ))
    }

    /// Reads the hash of EMQX's Redis authoriser.
    async fn read_acl(&self, key: &str) -> Result<Vec<LoginRule>> {
        static WARNING: Once = Once::new();
        let mut command = cmd("HGETALL");
        let reply = self.servers.run_one(command.arg(key)).await?.extract_error();
        // Earlier versions needed no access to these keys, and most servers have none of them.
        if reply.as_ref().is_err_and(|error| error.code() == Some("NOPERM")) {
            WARNING.call_once(|| {
                tracing::warn!("cannot read ACLs from Redis: allow HGETALL on mqtt_acl:*");
            });
            return Ok(Vec::new());
        }
        allow_list(self.decode(reply)?)
    }

    async fn add_permissions(&self, key: &str, identity: &mut Identity) -> Result<()> {
        if self.config.superusers {
            let flag: Option<String> = self.send(cmd("GET").arg(format!("{key}:su"))).await?;
            identity.is_superuser = flag.as_deref() == Some("true");
        }
        if !self.config.acls || identity.is_superuser {
            return Ok(());
        }
        for owner in [key, "common"] {
            let grants =
                if owner == "common" { user_entry::grants } else { user_entry::literal_grants };
            for (set, access) in SETS {
                // This command returns the whole set, up to a limit.
                let mut members = cmd("SRANDMEMBER");
                members.arg(format!("{owner}:{set}")).arg(TOPICS_MAX + 1);
                let topics: Vec<String> = self.send(&members).await?;
                user_entry::check_count(topics.len(), TOPICS_MAX)?;
                identity.grants.extend(topics.iter().flat_map(|topic| grants(topic, access)));
            }
        }
        Ok(())
    }
}

/// Each field is a topic filter. Its value is an action, EMQX 4's number for one, or a rule as JSON.
/// Unless the hash is empty, all other topics are denied.
fn allow_list(fields: BTreeMap<String, String>) -> Result<Vec<LoginRule>> {
    let parse =
        |acl| login_acl::parse(&acl).map_err(|error| Failure::User(format!("mqtt_acl: {error}")));
    let rule = |(topic, value): (String, String)| {
        let action = match &*value {
            "1" => "subscribe",
            "2" => "publish",
            "3" => "all",
            other => other,
        };
        let mut rule = json!({"permission": "allow", "action": action, "topic": topic});
        for (key, value) in
            serde_json::from_str::<BTreeMap<String, Value>>(&value).unwrap_or_default()
        {
            rule[key] = value;
        }
        rule
    };
    let mut rules: Vec<_> = fields.into_iter().map(rule).collect();
    // A hash has no order, so deny rules go first.
    rules.sort_by_key(|rule| rule["permission"] == "allow");
    match rules.is_empty() {
        true => Ok(Vec::new()),
        false => Ok([parse(Value::Array(rules))?, parse(json!({}))?].concat()),
    }
}

impl ProviderClient for Redis {
    fn ask<'a>(
        &'a self,
        question: &'a ProviderRequest,
        _: u64,
    ) -> BoxFuture<'a, Result<ProviderResponse>> {
        Box::pin(async move {
            let pattern = self.config.key.as_deref().unwrap_or(match self.config.layout {
                RedisLayout::Hash => "mqtt_user:{username}",
                RedisLayout::GoAuth => "{username}",
            });
            let key = pattern.replace("{username}", &question.username);
            let entry = self.read_entry(&key).await?;
            if entry.0.is_empty() {
                return Ok(ProviderResponse::NotMine);
            }
            let mut answer =
                entry.to_response(&question.username, self.config.salt_encoding, &self.format)?;
            if let ProviderResponse::Hash(_, identity) = &mut answer {
                self.add_permissions(&key, identity).await?;
                if self.config.layout == RedisLayout::Hash && pattern.contains("mqtt_user:") {
                    let pattern = pattern.replace("mqtt_user:", "mqtt_acl:");
                    let acl =
                        self.read_acl(&pattern.replace("{username}", &question.username)).await?;
                    restrictions::merge_restrictions(
                        identity,
                        Identity { acl, ..Identity::default() },
                    )?;
                }
            }
            Ok(answer)
        })
    }
}
