//! Determines whether a rejected command is the fault of a single Redis Cluster node.
//!
//! A node checks the command and the user's permissions before the slot. A redirection therefore
//! shows that the node would accept the command, without running it.

use std::collections::BTreeMap;
use std::sync::Arc;

use redis::cluster_routing::Slot;
use redis::{Cmd, Value};

use super::RedisServers;
use super::node::{Group, Reply};
use super::reply::{key_of, redis_refusal};
use crate::failure::{Failure, Result};

impl RedisServers {
    /// Converts rejections caused by a node into failures. `passed` is a similar command that
    /// succeeded.
    ///
    /// Each node is sent the other's command. A node is at fault if it rejects the good command
    /// with the same error, while the other node would accept the rejected one.
    pub async fn blame_nodes(&self, commands: &[Cmd], replies: &mut [Result<Value>], passed: &Cmd) {
        let Some(good) = self.node_of(passed) else { return };
        let mut refusals = BTreeMap::<_, Vec<_>>::new();
        for (command, reply) in commands.iter().zip(replies) {
            if code_of(reply).is_some()
                && let Some(node) = self.node_of(command).filter(|node| *node != good)
            {
                refusals.entry(node).or_default().push((command, reply));
            }
        }
        for (node, mut refused) in refusals {
            let trial = self.try_at(&node, vec![passed]).await.remove(0);
            let Some(trial) = trial else { continue };
            refused.retain(|(_, reply)| trial.is_err() || code_of(reply) == code_of(&trial));
            let commands = refused.iter().map(|(command, _)| *command).collect();
            for (second, (_, reply)) in self.try_at(&good, commands).await.into_iter().zip(refused)
            {
                *reply = second.unwrap_or_else(|| {
                    let reason = redis_refusal(reply.as_ref().map_err(Clone::clone)?)?;
                    let reason = reason.unwrap_or_default();
                    Err(Failure::User(format!("{reason}; other nodes allow it")).at(&node))
                });
            }
        }
    }

    fn node_of(&self, command: &Cmd) -> Option<Arc<str>> {
        let map = self.map();
        map.slots.get(&Slot::for_key(key_of(command))).or(map.contact.as_ref()).cloned()
    }

    /// Sends commands to a node that should not own their slots. `None` means a redirection.
    async fn try_at(&self, node: &Arc<str>, commands: Vec<&Cmd>) -> Vec<Reply> {
        if commands.is_empty() {
            return Vec::new();
        }
        let group = Group::new(commands.iter().copied(), false, false);
        let replies = self.send(node, vec![group]).await;
        let replies = replies.unwrap_or_else(|failure| vec![Some(Err(failure)); commands.len()]);
        let read = |(command, reply): (&Cmd, Reply)| {
            if self.follow(&reply, node).is_some() {
                return None;
            }
            if reply.as_ref().is_some_and(|reply| reply.is_ok() && code_of(reply).is_none()) {
                // The node does own the slot, so do not probe it this way again.
                self.map().slots.insert(Slot::for_key(key_of(command)), node.clone());
            }
            reply
        };
        commands.into_iter().zip(replies).map(read).collect()
    }
}

fn code_of(reply: &Result<Value>) -> Option<&str> {
    match reply {
        Ok(Value::ServerError(error)) => Some(error.code()),
        _ => None,
    }
}
