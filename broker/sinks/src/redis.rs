//! The sink `redis`. A batch is one pipeline.

use broker_config::{RedisSink, SinkSpec};
use broker_sources::remote::{Failure, Login, Protocol, SocketTask, connect_redis};
use futures::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{Cmd, Pipeline, Value, cmd};

use crate::{Driver, Item, Link, Outcome, Result};

/// Errors that describe the state of the server.
const UNAVAILABLE: [&str; 11] = [
    "BUSY",
    "CLUSTERDOWN",
    "DENIED",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "NOAUTH",
    "NOREPLICAS",
    "OOM",
    "READONLY",
    "TRYAGAIN",
];

pub(crate) struct Redis(Link<Server>);

struct Server(RedisSink);

struct Job {
    commands: Pipeline,
    /// Whether the commands end with `EXEC`.
    is_transaction: bool,
}

impl Redis {
    pub(crate) fn new(config: &RedisSink, spec: &SinkSpec) -> Self {
        Self(Link::new(Server(config.clone()), spec))
    }

    /// Gives each command its outcome; `None` if it did not run because of another.
    ///
    /// A server that is short of memory may reject one command and run the next. A transaction
    /// prevents that, and so keeps the order.
    async fn run(
        &self,
        mut commands: Pipeline,
        is_transaction: bool,
    ) -> Result<Vec<Option<Outcome>>> {
        if is_transaction {
            commands.cmd("EXEC");
        }
        let mut replies = self.0.send(Job { commands, is_transaction }).await?;
        match replies.pop_if(|_| is_transaction) {
            None => {}
            Some(Value::Array(results)) if results.len() == replies.len() => replies = results,
            Some(abort) => {
                let queued = replies.iter().map(judge).collect::<Result<Vec<_>>>()?;
                if queued.iter().all(|outcome| *outcome == Outcome::Delivered) {
                    abort.extract_error()?;
                    return Err(Failure::Source("Redis did not run the transaction".into()));
                }
                return Ok(queued
                    .into_iter()
                    .map(|o| (o != Outcome::Delivered).then_some(o))
                    .collect());
            }
        }
        Ok(replies.iter().map(|reply| Some(judge(reply).unwrap_or_else(Outcome::from))).collect())
    }
}

impl Driver for Redis {
    fn probe<'a>(&'a self, _: &'a [&str]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let mut commands = Pipeline::new();
            commands.cmd("PING");
            match self.0.send(Job { commands, is_transaction: false }).await {
                // The user needs no right to PING.
                Ok(_) | Err(Failure::User(_)) => Ok(()),
                Err(failure) => Err(failure),
            }
        })
    }

    fn write<'a>(
        &'a self,
        items: &'a [Item<'_>],
        ordered: bool,
    ) -> BoxFuture<'a, Result<Vec<Outcome>>> {
        Box::pin(async move {
            let requests = requests!(items, Redis);
            let mut outcomes = vec![None; items.len()];
            // Each round settles at least one command.
            while outcomes.contains(&None) {
                let mut commands = Pipeline::new();
                for (request, _) in requests.iter().zip(&outcomes).filter(|(_, o)| o.is_none()) {
                    commands.add_command(Cmd::new());
                    for argument in request.iter() {
                        commands.arg(&argument[..]);
                    }
                }
                let round = self.run(commands, ordered).await?;
                for (open, outcome) in outcomes.iter_mut().filter(|o| o.is_none()).zip(round) {
                    *open = outcome;
                }
            }
            // Redis runs the commands in order, so one that passes clears the server for those before it.
            let last_pass = outcomes.iter().rposition(|o| *o == Some(Outcome::Delivered));
            for outcome in &mut outcomes[..last_pass.unwrap_or(0)] {
                if let Some(Outcome::Doubted(doubt)) = outcome {
                    doubt.is_singled_out = true;
                }
            }
            Ok(outcomes.into_iter().flatten().collect())
        })
    }
}

impl Protocol for Server {
    type Connection = (MultiplexedConnection, SocketTask);
    type Request = Job;
    type Reply = Vec<Value>;

    fn address(&self) -> &str {
        &self.0.address
    }

    async fn connect(&self) -> Result<Self::Connection> {
        let RedisSink { address, database, username, password, tls } = &self.0;
        let login =
            Login { address, username: username.as_ref(), password: password.as_ref(), tls };
        connect_redis(login, (*database).into()).await
    }

    async fn exchange(&self, (client, _): &mut Self::Connection, job: &Job) -> Result<Vec<Value>> {
        // Behind a rejected MULTI, pipelined commands would run at every retry.
        if job.is_transaction
            && let Outcome::Doubted(doubt) =
                judge(&client.send_packed_command(&cmd("MULTI")).await?)?
        {
            return Err(Failure::User(doubt.reason));
        }
        let count = job.commands.len();
        let replies = client.send_packed_commands(&job.commands, 0, count).await?;
        // If every command failed, a new connection may find the new primary or new credentials.
        let own = &replies[..replies.len().saturating_sub(job.is_transaction.into())];
        if own.iter().all(|reply| judge(reply).is_err()) {
            own.first().map(judge).transpose()?;
        }
        Ok(replies)
    }
}

fn judge(reply: &Value) -> Result<Outcome> {
    let Value::ServerError(error) = reply else { return Ok(Outcome::Delivered) };
    let (code, details) = (error.code(), error.details().unwrap_or_default());
    // The rest would show a message's data.
    let details = details.split(", with args").next().unwrap_or_default();
    let text = format!("{code} {details}");
    match code {
        _ if UNAVAILABLE.contains(&code) => Err(Failure::Source(text)),
        "ERR" if details.starts_with("max number of clients") => Err(Failure::Source(text)),
        "MOVED" | "ASK" => {
            Err(Failure::User("Redis Cluster is not supported; use one primary or a proxy".into()))
        }
        _ => Ok(Outcome::doubted(text, true)),
    }
}
