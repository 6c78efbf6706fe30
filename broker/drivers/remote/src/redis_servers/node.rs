//! Connections and command pipelines to a single Redis node.

use std::sync::Arc;

use broker_config::{RedisSentinel, RedisSink, TlsMode};
use futures::future::select_ok;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Cmd, FromRedisValue as _, Pipeline, RedisConnectionInfo, Value, cmd,
};

use super::reply::{Redirection, redis_refusal};
use crate::failure::{Failure, Result};
use crate::net::{self, Login, SocketTask, address_of};
use crate::pool::Protocol;
use crate::secret_files::read_optional_secret;

const PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26_379;

/// A command's result; `None` if another command prevented it from running.
pub(super) type Reply = Option<Result<Value>>;

/// Commands that go to a node together.
pub(super) struct Group {
    /// The flag marks commands supplied by the caller.
    commands: Vec<(Cmd, bool)>,
    is_transaction: bool,
}

impl Group {
    pub(super) fn new<'a>(
        own: impl IntoIterator<Item = &'a Cmd>,
        is_transaction: bool,
        is_importing: bool,
    ) -> Self {
        let step = |name, is_wanted: bool| is_wanted.then(|| (cmd(name), false));
        let mut commands = Vec::new();
        // `ASKING` applies to one command or one transaction.
        commands.extend(step("ASKING", is_importing && is_transaction));
        commands.extend(step("MULTI", is_transaction));
        for command in own {
            commands.extend(step("ASKING", is_importing && !is_transaction));
            commands.push((command.clone(), true));
        }
        commands.extend(step("EXEC", is_transaction));
        Self { commands, is_transaction }
    }

    /// Consumes the group's values and returns the replies to the caller's commands.
    fn take_replies(&self, values: &mut impl Iterator<Item = Value>, node: &Node) -> Vec<Reply> {
        let (mut own, mut last) = (Vec::new(), Value::Nil);
        for ((_, is_own), value) in self.commands.iter().zip(values) {
            if *is_own { own.push(value) } else { last = value }
        }
        let whole = match last {
            _ if !self.is_transaction => {
                return own.into_iter().map(|value| Some(Ok(value))).collect();
            }
            Value::Array(results) if results.len() == own.len() => {
                return results.into_iter().map(|value| Some(Ok(value))).collect();
            }
            abort if Redirection::from_reply(&abort, &node.address).is_some() => Ok(abort),
            abort => match own.iter().find_map(|value| node.failure(value)) {
                Some(failure) => Err(failure),
                None if own.iter().any(is_error) => {
                    return own
                        .into_iter()
                        .map(|value| is_error(&value).then_some(Ok(value)))
                        .collect();
                }
                None => redis_refusal(&abort).and_then(|reason| {
                    let reason =
                        reason.unwrap_or_else(|| "Redis did not run the transaction".into());
                    Err(Failure::Source(reason.to_string()))
                }),
            },
        };
        vec![Some(whole); own.len()]
    }
}

const fn is_error(value: &Value) -> bool {
    matches!(value, Value::ServerError(_))
}

/// A fixed server, or the current primary.
pub(super) struct Node {
    /// With Sentinels, all their addresses.
    pub(super) address: Arc<str>,
    pub(super) config: Arc<RedisSink>,
}

pub(super) struct Connection {
    server: Socket,
    /// The Sentinel that reported this server, and the reported address.
    sentinel: Option<(Socket, String)>,
}

type Socket = (MultiplexedConnection, SocketTask);

impl Node {
    /// Returns the server failure that a reply indicates, if any.
    fn failure(&self, reply: &Value) -> Option<Failure> {
        let is_followed =
            self.config.cluster && Redirection::from_reply(reply, &self.address).is_some();
        redis_refusal(reply).err().filter(|_| !is_followed)
    }

    async fn open(&self, address: &str) -> Result<Socket> {
        let RedisSink { username, password, tls, database, .. } = &*self.config;
        let login =
            Login { address, username: username.as_ref(), password: password.as_ref(), tls };
        connect(login, PORT, *database).await
    }

    async fn open_via_sentinel(
        &self,
        sentinel: &RedisSentinel,
        address: &str,
    ) -> Result<Connection> {
        let (username, password) = (sentinel.username.as_ref(), sentinel.password.as_ref());
        let login = Login { address, username, password, tls: &self.config.tls };
        let mut socket =
            connect(login, SENTINEL_PORT, 0).await.map_err(|f| f.context("Sentinel"))?;
        let primary = query_primary(&mut socket, sentinel).await?;
        let mut server = self.open(&primary).await.map_err(|failure| failure.context(&primary))?;
        // A Sentinel may be stale. Without permission to run `ROLE`, it must be trusted.
        if let Value::Array(role) = server.0.send_packed_command(&cmd("ROLE")).await?
            && role.first() != Some(&Value::BulkString(b"master".into()))
        {
            return Err(Failure::Source(format!("Sentinel reports {primary}, which is a replica")));
        }
        Ok(Connection { server, sentinel: Some((socket, primary)) })
    }
}

impl Protocol for Node {
    type Connection = Connection;
    type Request = Vec<Group>;
    type Reply = Vec<Reply>;

    fn address(&self) -> &str {
        &self.address
    }

    async fn connect(&self) -> Result<Connection> {
        let Some(sentinel) = &self.config.sentinel else {
            return Ok(Connection { server: self.open(&self.address).await?, sentinel: None });
        };
        // Query all Sentinels concurrently, so that an unresponsive one causes no delay.
        let mut attempts = Vec::new();
        for address in self.config.addresses() {
            attempts.push(Box::pin(self.open_via_sentinel(sentinel, address)));
        }
        if attempts.is_empty() {
            return Err(Failure::User("specify a Sentinel address".into()));
        }
        Ok(select_ok(attempts).await?.0)
    }

    async fn exchange(
        &self,
        connection: &mut Connection,
        groups: &Vec<Group>,
    ) -> Result<Vec<Reply>> {
        // A demoted primary accepts writes until a Sentinel reaches it, and then loses them.
        if let (Some((socket, named)), Some(sentinel)) =
            (&mut connection.sentinel, &self.config.sentinel)
            && query_primary(socket, sentinel).await? != *named
        {
            return Err(Failure::Source("Sentinel reports a different primary".into()));
        }
        let (client, mut pipeline) = (&mut connection.server.0, Pipeline::new());
        // After a rejected MULTI, the pipelined commands would run on every retry.
        if groups.iter().any(|group| group.is_transaction) {
            let trial =
                client.send_packed_commands(pipeline.cmd("MULTI").cmd("EXEC"), 0, 2).await?;
            if let Some(reason) = trial.first().map(redis_refusal).transpose()?.flatten() {
                return Err(Failure::User(reason.to_string()));
            }
            pipeline.clear();
        }
        for (command, _) in groups.iter().flat_map(|group| &group.commands) {
            pipeline.add_command(command.clone());
        }
        let mut values =
            client.send_packed_commands(&pipeline, 0, pipeline.len()).await?.into_iter();
        if values.len() != pipeline.len() {
            return Err(Failure::Source("Redis did not reply to every command".into()));
        }
        let replies: Vec<_> =
            groups.iter().flat_map(|group| group.take_replies(&mut values, self)).collect();
        // If every command failed, a new connection may find the new primary or new credentials.
        let failures = replies.iter().map(|reply| match reply.as_ref()? {
            Ok(value) => self.failure(value),
            Err(failure) => Some(failure.clone()),
        });
        match failures.collect::<Option<Vec<_>>>().and_then(|all| all.into_iter().next()) {
            Some(failure) => Err(failure),
            None => Ok(replies),
        }
    }
}

/// Asks a Sentinel for the primary's address.
async fn query_primary((client, _): &mut Socket, sentinel: &RedisSentinel) -> Result<String> {
    let mut question = cmd("SENTINEL");
    question.arg("get-master-addr-by-name").arg(&sentinel.primary);
    let reply = client.send_packed_command(&question).await.and_then(Value::extract_error);
    let reply = reply.map_err(|error| Failure::from(error).context("Sentinel"))?;
    let Ok((host, port)) = <(String, u16)>::from_redis_value(reply) else {
        let name = &sentinel.primary;
        return Err(Failure::Source(format!(
            "Sentinel does not monitor \"{name}\"; correct sentinel.primary"
        )));
    };
    Ok(address_of(&host, port))
}

/// Connects, logs in and selects the database.
async fn connect(server: Login<'_>, default_port: u16, database: u16) -> Result<Socket> {
    let mut login = RedisConnectionInfo::default().set_db(database.into()).set_skip_set_lib_name();
    if let Some(username) = read_optional_secret(server.username).await? {
        login = login.set_username(username.as_str());
    }
    if let Some(password) = read_optional_secret(server.password).await? {
        login = login.set_password(password.as_str());
    }
    let tls = (server.tls.mode != TlsMode::Disable).then_some(server.tls);
    let stream = net::connect(net::host_and_port(server.address, default_port)?, tls).await?;
    let patient = AsyncConnectionConfig::new().set_response_timeout(None);
    let opened = MultiplexedConnection::new_with_config(&login, stream, patient).await;
    let (client, socket) = opened.map_err(|error| {
        // A server without `AUTH` echoes the arguments in its error.
        let text = Failure::from(error).text();
        Failure::Source(text.split(", with args").next().unwrap_or_default().to_owned())
    })?;
    Ok((client, SocketTask::spawn(socket)))
}
