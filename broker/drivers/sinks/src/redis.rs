//! The Redis sink. A batch is sent as one pipeline per server.

use std::collections::BTreeMap;

use broker_config::{RedisSink, SinkSpec};
use broker_remote::Failure;
use broker_remote::redis_servers::{RedisServers, redis_refusal};
use futures::future::BoxFuture;
use redis::{Cmd, Value, cmd};
use tokio::sync::Mutex;

use crate::{Driver, Item, Outcome, Result, timeout};

/// Maximum actions whose last command is cached. Overflow clears the cache.
const ACTIONS_MAX: usize = 256;

pub(crate) struct Redis {
    servers: RedisServers,
    /// For Redis Cluster, each action's last successful command.
    last_success: Option<Mutex<BTreeMap<String, Cmd>>>,
}

impl Redis {
    pub(crate) fn new(config: &RedisSink, spec: &SinkSpec) -> Self {
        let servers =
            RedisServers::new(config.clone(), Some(spec.connections_max), Some(timeout(spec)));
        Self { servers, last_success: config.cluster.then(Mutex::default) }
    }

    /// Success on one cluster node does not prove that another node is healthy.
    async fn node_faults(&self, action: &str, commands: &[Cmd], replies: &mut [Result<Value>]) {
        let Some(passed) = &self.last_success else { return };
        let has_passed =
            |reply: &Result<Value>| !matches!(reply, Err(_) | Ok(Value::ServerError(_)));
        let mut passed = passed.lock().await;
        if let Some(last) = replies.iter().rposition(has_passed) {
            if passed.len() > ACTIONS_MAX {
                passed.clear();
            }
            passed.insert(action.to_owned(), commands[last].clone());
        }
        let witness = passed.get(action).filter(|_| !replies.iter().all(has_passed)).cloned();
        drop(passed);
        if let Some(witness) = witness {
            self.servers.node_faults(commands, replies, &witness).await;
        }
    }
}

impl Driver for Redis {
    fn probe<'a>(&'a self, _: &'a [&str]) -> BoxFuture<'a, Result<()>> {
        // Any reply suffices, so the user needs no permission to run PING.
        Box::pin(async move { self.servers.run_one(&cmd("PING")).await.map(drop) })
    }

    fn write<'a>(
        &'a self,
        items: &'a [Item<'_>],
        ordered: bool,
    ) -> BoxFuture<'a, Result<Vec<Outcome>>> {
        Box::pin(async move {
            let mut commands = vec![Cmd::new(); items.len()];
            for (command, words) in commands.iter_mut().zip(requests!(items, Redis)) {
                for word in words.iter() {
                    command.arg(&word[..]);
                }
            }
            let mut replies = self.servers.run(&commands, ordered).await;
            self.node_faults(items[0].action, &commands, &mut replies).await;
            let mut outcomes: Vec<_> = replies.into_iter().map(classify_reply).collect();
            // Redis runs commands in order, so a success shows that it was healthy for earlier
            // ones.
            let last_pass = outcomes.iter().rposition(|o| *o == Outcome::Delivered);
            for outcome in &mut outcomes[..last_pass.unwrap_or(0)] {
                if let Outcome::Doubted(uncertainty) = outcome {
                    uncertainty.is_isolated = true;
                }
            }
            Ok(outcomes)
        })
    }
}

fn classify_reply(reply: Result<Value>) -> Outcome {
    match reply.and_then(|reply| redis_refusal(&reply)) {
        Ok(None) => Outcome::Delivered,
        Ok(Some(reason)) => Outcome::ambiguous(reason, true),
        Err(failure) => failure.into(),
    }
}
