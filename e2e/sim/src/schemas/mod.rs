//! The schema workload, with messages on every ingress path. One schema is permanent and diverts
//! invalid messages. The other is added, changed and removed, and rejects them.

mod extension;
mod hooks;
mod validation;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use broker_cluster::feeds::Feeds;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::feed::{Publication, PublishOutcome, Stamp};
use broker_core::hooks::{HookEvent, HookResult};
use broker_core::router::Message;
use broker_core::types::{Millis, QoS};
use broker_core::validation::Decision;
use broker_policy::records::{Opaque, Owner};
use broker_policy::{Edit, Record};

use extension::REJECTED_DIVISOR;
pub(crate) use extension::{Extension, HookFault};
pub(crate) use hooks::WorkerHooks;
pub(crate) use validation::gate_of;

use crate::client::{Numbers, inspect, report};
use crate::cluster::Cluster;
use crate::environment::{Simulated, sleep, spawn};
use crate::event::{Event, MessageId};
use crate::history::History;
use crate::liveness::within;
use crate::node::Node;
use crate::policy::commit;
use crate::random::Random;

/// The common prefix of the three topics below.
pub(crate) const PREFIX: &str = "checked/";

/// The permanent schema's topic.
pub(crate) const STEADY: &str = "checked/steady";

/// That schema diverts the multiples of this number.
pub(crate) const STEADY_DIVISOR: u64 = 2;

const DIVERTED: &str = "checked/diverted";

/// The changing schema's topic.
pub(crate) const CHANGING: &str = "checked/changing";

/// How long the cluster may take for its feature level, for a SUBACK, and for the last messages.
const PATIENCE: Duration = Duration::from_secs(30);

/// A shared handle that numbers messages and tracks outstanding deliveries.
#[derive(Clone)]
pub(crate) struct Ledger {
    history: History,
    extension: Extension,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    last: u64,
    is_subscribed: bool,
    promised: BTreeSet<u64>,
    arrived: BTreeSet<u64>,
    /// A message that has arrived without passing both hooks.
    unchecked: Option<u64>,
}

impl Ledger {
    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        act(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Creates a message for either schema, to be published through this entry point.
    pub(crate) fn offer(&self, entry: &'static str, random: &mut Random) -> MessageId {
        let seq = self.with(|state| {
            state.last += 1 + random.below(2);
            state.last
        });
        let topic = if random.percent(50) { STEADY } else { CHANGING };
        let message = MessageId { topic: topic.into(), seq };
        self.history.note(Event::Offered { entry, message: message.clone() });
        message
    }

    /// Records an acknowledgement. A message for the permanent schema must then be delivered.
    pub(crate) fn acknowledged(&self, message: &MessageId) {
        if &*message.topic == STEADY && !message.seq.is_multiple_of(REJECTED_DIVISOR) {
            self.with(|state| state.promised.insert(message.seq));
        }
    }

    pub(crate) fn subscribed(&self) {
        self.with(|state| state.is_subscribed = true);
    }

    pub(crate) fn arrived(&self, message: MessageId) {
        self.with(|state| state.arrived.insert(message.seq));
        if extension::is_hooked(&message.topic) && self.extension.is_bypassed(message.seq) {
            self.with(|state| state.unchecked = Some(message.seq));
        }
        self.history.note(Event::Arrived { message });
    }

    /// Waits until all acknowledged messages have arrived or are dead letters, and none awaits
    /// validation. On timeout, returns the unmet condition.
    pub(crate) async fn rest(&self, cluster: &Cluster) -> Option<String> {
        let missing = || {
            let is_lost = |seq: &u64| !self.extension.is_dead_letter(*seq);
            let lost = self.with(|it| it.promised.difference(&it.arrived).copied().find(is_lost));
            let lost = lost.filter(|_| !cluster.features.in_memory);
            let mut nodes = cluster.nodes().into_iter();
            let waiting = nodes.find(|node| node.raft.state().unvalidated_numbers().is_some());
            lost.map(|seq| format!("{STEADY}:{seq} was acknowledged and has not arrived"))
                .or(self
                    .with(|state| state.unchecked)
                    .map(|seq| format!("{STEADY}:{seq} has bypassed its hook")))
                .or(waiting.map(|node| format!("{} has a message without a verdict", node.id)))
        };
        // A client's poison will and delayed message become dead letters one after the other.
        let poison = u32::from(cluster.features.hook_fault == Some(HookFault::Poison));
        within(PATIENCE * (1 + 2 * poison), missing).await
    }
}

/// The entry point through which a node's rules and bridges publish.
pub(crate) fn entry_of(cluster: &Cluster, node: &Node) -> Feeds<Simulated> {
    let (policy, extension) = (node.raft.policy(), cluster.extension.clone());
    let gates = Arc::new(move || {
        let validator = gate_of(&policy.borrow().policy);
        Ok(validator.map(|mut validator| -> broker_cluster::feeds::Validator {
            let extension = extension.clone();
            Box::new(move |it, _| {
                let decision = validator.decide(it);
                let ask = |made: &Publish<'_>| extension.call(it.now, HookEvent::Publish(made));
                let result = Decision::with_validated(decision.as_deref(), it.now, it.publish, ask);
                Decision::with_hook_result(
                    decision,
                    result.unwrap_or(HookResult::Pass),
                    it,
                    Some(&mut validator),
                )
            })
        }))
    });
    Feeds::new(node.raft.clone()).with_validators(gates)
}

/// Applies the permanent schema, and starts the clients.
///
/// # Errors
/// The unmet condition, on timeout.
pub(crate) async fn start(
    cluster: &Cluster,
    mut random: Random,
    numbers: &Numbers,
) -> Result<Ledger, String> {
    commit(cluster, &put(STEADY, STEADY_DIVISOR, Some(DIVERTED))).await;
    let (history, extension) = (cluster.history.clone(), cluster.extension.clone());
    let ledger = Ledger { history, extension, state: Arc::default() };
    let mut next = |purpose| Random::new(random.number(), purpose);
    spawn(inspect(cluster.clone(), ledger.clone(), next("inspector"), numbers.clone()));
    let suback = || ledger.with(|state| !state.is_subscribed).then(|| "a SUBACK".to_owned());
    within(PATIENCE, suback).await.map_or(Ok(()), Err)?;
    for is_durable in [true, false] {
        spawn(report(cluster.clone(), ledger.clone(), is_durable, next("device"), numbers.clone()));
    }
    spawn(republish(cluster.clone(), ledger.clone(), next("rule")));
    spawn(keep_changing(cluster.clone(), next("schema")));
    spawn(extension::control(cluster.clone(), next("extension")));
    Ok(ledger)
}

fn put(topic: &str, divisor: u64, diversion: Option<&str>) -> Edit {
    let record = Opaque::of(&validation::schema(topic, divisor, diversion));
    record.into_iter().map(Record::Other).fold(Edit::new(Owner::Operator), Edit::put)
}

async fn keep_changing(cluster: Cluster, mut random: Random) {
    for divisor in [Some(2), Some(3), None].into_iter().cycle() {
        cluster.history.note(Event::SchemaChanging);
        let edit = match divisor {
            Some(divisor) => put(CHANGING, divisor, None),
            None => Edit::new(Owner::Operator).remove(validation::key_of(CHANGING)),
        };
        commit(&cluster, &edit).await;
        cluster.history.note(Event::SchemaEnforced { divisor });
        sleep(random.millis(1000, 6000)).await;
    }
}

/// Publishes as a rule or a bridge does, on any broker that serves.
async fn republish(cluster: Cluster, ledger: Ledger, mut random: Random) {
    while !cluster.is_ending() {
        sleep(random.millis(100, 600)).await;
        let place = random.place(cluster.size());
        let Some(node) = cluster.node(place).filter(|node| node.gate.is_open()) else {
            continue;
        };
        let offered = ledger.offer("a rule", &mut random);
        let payload = offered.seq.to_string();
        let publish = Publish {
            dup: false,
            qos: QoS::AtLeastOnce,
            retain: false,
            topic: &offered.topic,
            packet_id: None,
            properties: PublishProperties::default(),
            payload: payload.as_bytes(),
        };
        let Ok(message) = Message::new(&publish, Millis::NEVER) else { continue };
        let publication = Publication { feed: None, stamp: Stamp::default(), message };
        let entry = entry_of(&cluster, &node);
        let answers = tokio::select! {
            biased;
            () = node.life.ended() => continue,
            answers = entry.publish([&publication]) => answers,
        };
        if let Ok([PublishOutcome::Yes | PublishOutcome::Marked(_)]) = answers.as_deref() {
            ledger.acknowledged(&offered);
        }
    }
}
