//! The sink `redis`. A batch is one pipeline for each server.

use broker_config::{RedisSink, SinkSpec};
use broker_remote::Failure;
use broker_sources::servers::{RedisServers, redis_refusal};
use futures::future::BoxFuture;
use redis::{Cmd, Value, cmd};

use crate::{Driver, Item, Outcome, Result, timeout};

pub(crate) struct Redis(RedisServers);

impl Redis {
    pub(crate) fn new(config: &RedisSink, spec: &SinkSpec) -> Self {
        Self(RedisServers::new(config.clone(), Some(spec.connections_max), Some(timeout(spec))))
    }
}

impl Driver for Redis {
    fn probe<'a>(&'a self, _: &'a [&str]) -> BoxFuture<'a, Result<()>> {
        // The user needs no right to PING, so any reply will do.
        Box::pin(async move { self.0.ask(&cmd("PING")).await.map(drop) })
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
            let mut outcomes: Vec<_> =
                self.0.run(&commands, ordered).await.into_iter().map(judge).collect();
            // Redis runs the commands in order, so one that passes clears the server for those before it.
            let last_pass = outcomes.iter().rposition(|o| *o == Outcome::Delivered);
            for outcome in &mut outcomes[..last_pass.unwrap_or(0)] {
                if let Outcome::Doubted(doubt) = outcome {
                    doubt.is_singled_out = true;
                }
            }
            Ok(outcomes)
        })
    }
}

fn judge(reply: Result<Value>) -> Outcome {
    match reply.and_then(|reply| redis_refusal(&reply)) {
        Ok(None) => Outcome::Delivered,
        Ok(Some(reason)) => Outcome::doubted(reason, true),
        Err(failure) => failure.into(),
    }
}
