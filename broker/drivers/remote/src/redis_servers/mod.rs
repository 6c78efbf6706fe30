//! Redis client for a single server, a Sentinel-managed primary, or a Redis Cluster.
//!
//! Slot ownership is learnt from redirections, so the Redis user needs no permission to run
//! `CLUSTER`. ADR 25 says why the `redis` crate's Cluster and Sentinel clients are not used.

mod node;
mod node_faults;
mod reply;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use broker_config::RedisSink;
use futures::future::{join_all, select_ok};
use redis::cluster_routing::Slot;
use redis::{Cmd, Value, cmd};

use self::node::{Group, Node, Reply};
pub use self::reply::redis_refusal;
use self::reply::{Redirection, key_of};
use crate::failure::{Failure, Result};
use crate::pool::Pool;

/// Maximum redirection rounds per set of commands.
const REDIRECTIONS_MAX: usize = 8;

/// The connections to Redis.
pub struct RedisServers {
    config: Arc<RedisSink>,
    /// Per node.
    connections_max: Option<u16>,
    timeout: Option<Duration>,
    topology: Mutex<Topology>,
}

/// The known cluster topology, by node address.
#[derive(Default)]
struct Topology {
    pools: BTreeMap<Arc<str>, Arc<Pool<Node>>>,
    slots: HashMap<Slot, Arc<str>>,
    /// The node that receives commands whose slot owner is unknown.
    contact: Option<Arc<str>>,
}

/// A node's address, and whether it is still importing the slot.
type Route = (Arc<str>, bool);

/// Drop guard that evicts a cluster node unless it responds, including on cancellation.
struct EvictionGuard<'a>(Option<(&'a RedisServers, &'a str)>);

impl Drop for EvictionGuard<'_> {
    fn drop(&mut self) {
        let Some((servers, address)) = self.0 else { return };
        let mut map = servers.topology();
        // Keep a pool that is still in use, so that its connection limit holds.
        if map.pools.get(address).is_some_and(|pool| Arc::strong_count(pool) == 1) {
            map.pools.remove(address);
        }
        map.slots.retain(|_, owner| **owner != *address);
        map.contact.take_if(|contact| **contact == *address);
    }
}

impl RedisServers {
    /// Creates the client without connecting. `timeout` applies per request.
    pub fn new(config: RedisSink, connections_max: Option<u16>, timeout: Option<Duration>) -> Self {
        // Without a cluster, all commands use the same address.
        let contact = (!config.cluster).then(|| config.address.trim_matches([',', ' ']).into());
        let topology = Mutex::new(Topology { contact, ..Topology::default() });
        Self { config: Arc::new(config), connections_max, timeout, topology }
    }

    /// Runs one command. The reply may be a command error.
    pub async fn run_one(&self, command: &Cmd) -> Result<Value> {
        self.run(std::slice::from_ref(command), false).await.remove(0)
    }

    /// Runs the commands and returns their replies.
    ///
    /// A server that is short of memory may reject one command and run the next. With `ordered`, a
    /// transaction prevents that. A cluster gets one for each key.
    pub async fn run(&self, commands: &[Cmd], ordered: bool) -> Vec<Result<Value>> {
        let key = |command| if self.config.cluster { key_of(command) } else { &[][..] };
        let mut replies: Vec<Reply> = vec![None; commands.len()];
        let (mut detours, mut redirections) = (BTreeMap::<&[u8], Route>::new(), 0);
        // Each round settles or redirects at least one command.
        while replies.iter().any(Option::is_none) {
            let contact = match redirections {
                0..=REDIRECTIONS_MAX => self.contact_node().await,
                _ => Err(Failure::Source("the Redis nodes disagree about a slot".into())),
            };
            let contact = match contact {
                Ok(contact) => contact,
                Err(failure) => {
                    return replies
                        .into_iter()
                        .map(|r| r.unwrap_or_else(|| Err(failure.clone())))
                        .collect();
                }
            };
            let mut jobs = BTreeMap::<Route, BTreeMap<&[u8], Vec<usize>>>::new();
            for at in (0..commands.len()).filter(|at| replies[*at].is_none()) {
                let key = key(&commands[at]);
                let way = detours.get(key).cloned().unwrap_or_else(|| {
                    (
                        self.topology().slots.get(&Slot::for_key(key)).unwrap_or(&contact).clone(),
                        false,
                    )
                });
                jobs.entry(way).or_default().entry(key).or_default().push(at);
            }
            let mut requests = Vec::new();
            for ((address, is_importing), by_key) in &jobs {
                let group = |all: &Vec<usize>| {
                    Group::new(all.iter().map(|at| &commands[*at]), ordered, *is_importing)
                };
                requests.push(self.send(address, by_key.values().map(group).collect()));
            }
            let mut is_redirected = false;
            for (((address, _), by_key), answer) in jobs.iter().zip(join_all(requests).await) {
                let mut answer = answer.map(Vec::into_iter);
                for &at in by_key.values().flatten() {
                    let reply = answer
                        .as_mut()
                        .map_or_else(|f| Some(Err(f.clone())), |all| all.next().flatten());
                    match self.redirect_target(&reply, address) {
                        Some(way) => {
                            detours.insert(key(&commands[at]), way);
                            is_redirected = true;
                        }
                        None => replies[at] = reply,
                    }
                }
            }
            redirections += usize::from(is_redirected);
        }
        replies.into_iter().flatten().collect()
    }

    /// Returns the redirection target of a reply, if any.
    fn redirect_target(&self, reply: &Reply, from: &str) -> Option<Route> {
        let reply = reply.as_ref().filter(|_| self.config.cluster)?.as_ref().ok()?;
        let Redirection { slot, address, is_permanent } = Redirection::from_reply(reply, from)?;
        let address = Arc::<str>::from(address);
        if is_permanent {
            self.topology().slots.insert(slot, address.clone());
        }
        Some((address, !is_permanent))
    }

    async fn contact_node(&self) -> Result<Arc<str>> {
        let addresses: BTreeSet<Arc<str>> = {
            let map = self.topology();
            if let Some(contact) = &map.contact {
                return Ok(contact.clone());
            }
            self.config.addresses().map(Arc::from).chain(map.pools.keys().cloned()).collect()
        };
        if addresses.is_empty() {
            return Err(Failure::User("specify the address of a cluster node".into()));
        }
        // Query all nodes concurrently, so that an unresponsive one causes no delay.
        let mut attempts = Vec::new();
        for address in addresses {
            attempts.push(Box::pin(async move {
                let ping = vec![Group::new([&cmd("PING")], false, false)];
                self.send_to(&address, ping).await.map(|_| address)
            }));
        }
        let (address, _) = select_ok(attempts).await?;
        Ok(self.topology().contact.insert(address).clone())
    }

    async fn send(&self, address: &Arc<str>, groups: Vec<Group>) -> Result<Vec<Reply>> {
        let mut uncertainty = EvictionGuard(self.config.cluster.then_some((self, address)));
        let replies = self.send_to(address, groups).await?;
        uncertainty.0.take();
        Ok(replies)
    }

    async fn send_to(&self, address: &Arc<str>, groups: Vec<Group>) -> Result<Vec<Reply>> {
        let new = || {
            let node = Node { address: address.clone(), config: self.config.clone() };
            Arc::new(Pool::new(node, self.connections_max))
        };
        let pool = self.topology().pools.entry(address.clone()).or_insert_with(new).clone();
        match self.timeout {
            Some(timeout) => pool.send_within(timeout, &groups).await,
            None => pool.send(&groups).await,
        }
    }

    fn topology(&self) -> MutexGuard<'_, Topology> {
        broker_process::poison_free_lock::lock(&self.topology)
    }
}
