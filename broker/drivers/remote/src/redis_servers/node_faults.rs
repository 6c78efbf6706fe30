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
    pub async fn node_faults(&self, commands: &[Cmd], replies: &mut [Result<Value>], passed: &Cmd) {
        let Some(good) = self.node_of(passed) else { return };
        let mut refusals = BTreeMap::<_, Vec<_>>::new();
        for (command, reply) in commands.iter().zip(replies) {
            if error_code(reply).is_some()
                && let Some(node) = self.node_of(command).filter(|node| *node != good)
            {
                refusals.entry(node).or_default().push((command, reply));
            }
        }
        for (node, mut refused) in refusals {
            let trial = self.probe_node(&node, vec![passed]).await.remove(0);
            let Some(trial) = trial else { continue };
            refused.retain(|(_, reply)| trial.is_err() || error_code(reply) == error_code(&trial));
            let commands = refused.iter().map(|(command, _)| *command).collect();
            for (second, (_, reply)) in
                self.probe_node(&good, commands).await.into_iter().zip(refused)
            {
                *reply = second.unwrap_or_else(|| {
                    let reason = redis_refusal(reply.as_ref().map_err(Clone::clone)?)?;
                    let reason = reason.unwrap_or_default();
                    Err(Failure::User(format!("{reason}; other nodes allow it")).context(&node))
                });
            }
        }
    }

    fn node_of(&self, command: &Cmd) -> Option<Arc<str>> {
        let map = self.topology();
        map.slots.get(&Slot::for_key(key_of(command))).or(map.contact.as_ref()).cloned()
    }

    /// Sends commands to a node that should not own their slots. `None` means a redirection.
    async fn probe_node(&self, node: &Arc<str>, commands: Vec<&Cmd>) -> Vec<Reply> {
        if commands.is_empty() {
            return Vec::new();
        }
        let group = Group::new(commands.iter().copied(), false, false);
        let replies = self.send(node, vec![group]).await;
        let replies = replies.unwrap_or_else(|failure| vec![Some(Err(failure)); commands.len()]);
        let read = |(command, reply): (&Cmd, Reply)| {
            if self.redirect_target(&reply, node).is_some() {
                return None;
            }
            if reply.as_ref().is_some_and(|reply| reply.is_ok() && error_code(reply).is_none()) {
                // The node does own the slot, so do not probe it this way again.
                self.topology().slots.insert(Slot::for_key(key_of(command)), node.clone());
            }
            reply
        };
        commands.into_iter().zip(replies).map(read).collect()
    }
}

fn error_code(reply: &Result<Value>) -> Option<&str> {
    match reply {
        Ok(Value::ServerError(error)) => Some(error.code()),
        _ => None,
    }
}
