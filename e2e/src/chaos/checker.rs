//! Checks a chaos history for the guarantees that `e2e/sim` checks, as clients observe them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use test_kit::stream_checker::{StreamChecker, StreamPosition};

use super::extension_versions::Versions;
use super::fencing::Fencing;
use super::history::Event;
use super::ownership::Ownership;
use super::wills::Wills;

/// A message's outcome, as seen by its publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PublishOutcome {
    Open,
    Acknowledged,
    Refused,
}

/// One publisher's messages of one topic and QoS.
#[derive(Debug, Default)]
struct Flow {
    qos: u8,
    /// Whether the streams store this flow.
    is_kept: bool,
    fates: Vec<PublishOutcome>,
    /// The first message sent after the last fault ended.
    ready_from: Option<usize>,
}

impl Flow {
    /// Whether a message was accepted, not merely answered, after the last fault.
    fn is_served(&self) -> bool {
        self.ready_from
            .is_none_or(|from| self.fates[from..].contains(&PublishOutcome::Acknowledged))
    }
}

/// A durable session, rule, bridge or shared subscription that must receive every acknowledged
/// message.
#[derive(Debug, Default)]
struct Receiver {
    is_ordered: bool,
    /// Delivery counts per message, by flow.
    received: BTreeMap<u32, Vec<u8>>,
    /// The first message that it must receive, by flow.
    owed_from: BTreeMap<u32, u64>,
}

impl Receiver {
    fn times(&self, flow: u32, number: u64) -> u8 {
        let received = self.received.get(&flow);
        received.and_then(|times| times.get(number as usize)).copied().unwrap_or(0)
    }
}

/// Counts of a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) sent: u64,
    pub(super) acknowledged: u64,
    pub(super) refused: u64,
    pub(super) received: u64,
    /// QoS 1 duplicates, which are allowed.
    pub(super) repeated: u64,
    /// Messages at the targets of rules and bridges.
    pub(super) arrived: u64,
    pub(super) arrived_again: u64,
    pub(super) connections: u64,
    /// Brokers that were isolated long enough to require fencing.
    pub(super) fenced: u64,
    /// Longest time between two acknowledgements, in microseconds.
    pub(super) longest_silence: u64,
}

/// Checks a history event by event.
#[derive(Debug, Default)]
pub(super) struct Checker {
    flows: BTreeMap<u32, Flow>,
    receivers: BTreeMap<String, Receiver>,
    /// The receiver that each client belongs to.
    receiver_of: BTreeMap<String, String>,
    /// The last non-duplicate message, by client and flow.
    last: BTreeMap<(String, u32), u64>,
    /// Clients that have connected before, and so have a session.
    known: BTreeSet<String>,
    /// The flow and number of the message that each `${id}` stands for.
    message_of: BTreeMap<u64, (u32, u64)>,
    /// The `${id}` of each QoS 2 message.
    id_of: BTreeMap<(u32, u64), u64>,
    ownership: Ownership,
    fencing: Fencing,
    pub(super) versions: Versions,
    pub(super) replays: StreamChecker,
    pub(super) wills: Wills,
    acknowledged_at: Option<u64>,
    is_healed: bool,
    pub(super) counts: Counts,
    /// The number of refused messages and their flows, by Reason Code.
    pub(super) refusals: BTreeMap<u8, (u64, BTreeSet<u32>)>,
}

impl Checker {
    /// Checks an event that occurred at `at` microseconds.
    ///
    /// # Errors
    /// The violated rule and the reason.
    pub(super) fn observe(&mut self, at: u64, event: &Event) -> Result<(), String> {
        self.ownership.observe(at, event)?;
        self.fencing.observe(at, event)?;
        self.versions.observe(event)?;
        self.wills.observe(event)?;
        match event {
            Event::Connected { client, is_session_present, .. } => {
                self.counts.connections += 1;
                let is_new = self.known.insert(client.clone());
                if !is_new && !is_session_present {
                    return Err(format!("durable_session_stays: {client} has found no session"));
                }
            }
            Event::Subscribed { client, group } => {
                // A group member may receive another member's redelivered messages out of order.
                self.subscribe(client, group.as_ref().unwrap_or(client), group.is_none());
            }
            Event::Integrated { route, is_ordered } => self.subscribe(route, route, *is_ordered),
            Event::Arrived { route, flow, number, id } => {
                self.counts.arrived += 1;
                let is_repeated = self.count(route, *flow, *number)?;
                self.counts.arrived_again += u64::from(is_repeated);
                return id.map_or(Ok(()), |id| self.identify(id, *flow, *number));
            }
            Event::Sent { flow, number, qos, .. } => self.send(*flow, *number, *qos),
            Event::Acknowledged { flow, number, .. } => {
                let silence = at - self.acknowledged_at.replace(at).unwrap_or(at);
                // The final drain has its own deadline, and does not count as silence.
                if !self.is_healed {
                    self.counts.longest_silence = self.counts.longest_silence.max(silence);
                }
                self.counts.acknowledged += 1;
                self.answer(*flow, *number, PublishOutcome::Acknowledged);
            }
            Event::Refused { flow, number, code } => self.refuse(*flow, *number, *code),
            Event::Received { client, flow, number, .. } => {
                return self.receive(client, *flow, *number);
            }
            Event::Kept { flow } => self.flows.entry(*flow).or_default().is_kept = true,
            Event::Reads { reader } => self.replays.expect(reader),
            Event::Read { reader, id, missed, flow, number } => {
                let place = StreamPosition { id: *id, missed: *missed };
                return self.replays.read(reader, place, &(flow.to_string(), *number));
            }
            Event::Ready => {
                for flow in self.flows.values_mut() {
                    flow.ready_from = Some(flow.fates.len());
                }
            }
            Event::Healed => self.is_healed = true,
            Event::Ended => return self.end().and_then(|()| self.replays.verdict()),
            Event::Rejoining { .. } => self.counts.fenced = self.fencing.fenced,
            Event::Alive { .. }
            | Event::WillOwed { .. }
            | Event::WillArrived { .. }
            | Event::Swapping { .. }
            | Event::Parted { .. }
            | Event::FaultBegan { .. }
            | Event::FaultEnded { .. } => {}
        }
        Ok(())
    }

    fn subscribe(&mut self, client: &str, name: &str, is_ordered: bool) {
        self.receiver_of.insert(client.to_owned(), name.to_owned());
        let sent = || self.flows.iter().map(|(id, flow)| (*id, flow.fates.len() as u64));
        self.receivers.entry(name.to_owned()).or_insert_with(|| Receiver {
            is_ordered,
            received: BTreeMap::new(),
            owed_from: sent().collect(),
        });
    }

    fn send(&mut self, flow: u32, number: u64, qos: u8) {
        let flow = self.flows.entry(flow).or_default();
        flow.qos = qos;
        if number as usize >= flow.fates.len() {
            self.counts.sent += 1;
            flow.fates.resize(number as usize + 1, PublishOutcome::Open);
        }
    }

    fn refuse(&mut self, flow: u32, number: u64, code: u8) {
        self.counts.refused += 1;
        let (count, flows) = self.refusals.entry(code).or_default();
        *count += 1;
        flows.insert(flow);
        self.answer(flow, number, PublishOutcome::Refused);
    }

    fn answer(&mut self, flow: u32, number: u64, fate: PublishOutcome) {
        if fate == PublishOutcome::Acknowledged
            && self.flows.get(&flow).is_some_and(|it| it.is_kept)
        {
            self.replays.acknowledge((flow.to_string(), number), self.is_qos2(flow));
        }
        let fates = self.flows.get_mut(&flow).map(|flow| &mut flow.fates);
        if let Some(known) = fates.and_then(|fates| fates.get_mut(number as usize)) {
            *known = fate;
        }
    }

    fn receive(&mut self, client: &str, flow: u32, number: u64) -> Result<(), String> {
        self.counts.received += 1;
        if self.count(client, flow, number)? {
            self.counts.repeated += 1;
            if self.is_qos2(flow) {
                return Err(format!(
                    "qos2_once: {client} has received {} again",
                    name(flow, number)
                ));
            }
        }
        Ok(())
    }

    fn is_qos2(&self, flow: u32) -> bool {
        self.flows.get(&flow).is_some_and(|flow| flow.qos == 2)
    }

    /// Checks that a unique key on `${id}` would drop exactly a rule's duplicates.
    fn identify(&mut self, id: u64, flow: u32, number: u64) -> Result<(), String> {
        let (key, message) = ((flow, number), name(flow, number));
        if let Some(other) = self.message_of.insert(id, key).filter(|other| *other != key) {
            return Err(format!(
                "one_id: {message} and {} share the id {id}",
                name(other.0, other.1)
            ));
        }
        // A QoS 1 retransmission is a new message.
        if self.is_qos2(flow)
            && let Some(other) = self.id_of.insert(key, id).filter(|other| *other != id)
        {
            return Err(format!("one_id: {message} has the ids {other} and {id}"));
        }
        Ok(())
    }

    /// Records a delivery, and returns whether it is a duplicate.
    fn count(&mut self, client: &str, flow: u32, number: u64) -> Result<bool, String> {
        let message = name(flow, number);
        if self.flows.get(&flow).is_none_or(|of| number >= of.fates.len() as u64) {
            return Err(format!("sent_is_received: {client} has received {message}, never sent"));
        }
        let receiver = self.receiver_of.get(client).and_then(|name| self.receivers.get_mut(name));
        let Some(receiver) = receiver else {
            return Err(format!("sent_is_received: {client}, which did not subscribe: {message}"));
        };
        let times = receiver.received.entry(flow).or_default();
        if times.len() <= number as usize {
            times.resize(number as usize + 1, 0);
        }
        let times = &mut times[number as usize];
        *times = times.saturating_add(1);
        if *times > 1 || !receiver.is_ordered {
            return Ok(*times > 1);
        }
        match self.last.insert((client.to_owned(), flow), number) {
            Some(last) if last > number => {
                Err(format!("order: {client} has received {message} after {}", name(flow, last)))
            }
            _ => Ok(false),
        }
    }

    /// Outstanding acknowledgements and deliveries. Those of all streams count as one.
    pub(super) fn due(&self) -> usize {
        let unread = usize::from(self.replays.verdict().is_err());
        self.unanswered().count() + self.undelivered().count() + self.wills.due().count() + unread
    }

    /// The number of acknowledged messages that each receiver lacks, if it lacks any.
    pub(super) fn missing(&self) -> BTreeMap<String, usize> {
        let mut missing = BTreeMap::new();
        for (receiver, ..) in self.undelivered() {
            *missing.entry(receiver.to_owned()).or_default() += 1;
        }
        missing
    }

    /// Flows with no acknowledged message sent after the last fault.
    pub(super) fn unserved(&self) -> impl Iterator<Item = u32> {
        self.flows.iter().filter(|(_, flow)| !flow.is_served()).map(|(id, _)| *id)
    }

    fn unanswered(&self) -> impl Iterator<Item = (u32, u64)> {
        self.of_fate(PublishOutcome::Open).map(|(flow, number, _)| (flow, number))
    }

    fn of_fate(&self, wanted: PublishOutcome) -> impl Iterator<Item = (u32, u64, u8)> {
        self.flows.iter().flat_map(move |(id, flow)| {
            let fates = (0..).zip(&flow.fates).filter(move |(_, fate)| **fate == wanted);
            fates.map(|(number, _)| (*id, number, flow.qos))
        })
    }

    /// Acknowledged but undelivered messages, with their QoS.
    fn undelivered(&self) -> impl Iterator<Item = (&str, u32, u64, u8)> {
        self.receivers.iter().flat_map(move |(name, receiver)| {
            let acknowledged = self.of_fate(PublishOutcome::Acknowledged);
            acknowledged.filter_map(move |(flow, number, qos)| {
                let is_owed = receiver.owed_from.get(&flow).is_none_or(|from| number >= *from);
                let is_missing = is_owed && receiver.times(flow, number) == 0;
                is_missing.then_some((name.as_str(), flow, number, qos))
            })
        })
    }

    fn end(&self) -> Result<(), String> {
        let lost: Vec<_> = self.undelivered().collect();
        if let Some((receiver, flow, number, qos)) = lost.first() {
            let rule = if *qos == 2 { "qos2_once" } else { "acknowledged_is_delivered" };
            return Err(format!(
                "{rule}: {} was acknowledged and has not reached {receiver} ({} such deliveries)",
                name(*flow, *number),
                lost.len()
            ));
        }
        if let Some((flow, number)) = self.unanswered().next() {
            return Err(format!(
                "liveness: {} has no answer though all faults are over ({} such messages)",
                name(flow, number),
                self.unanswered().count()
            ));
        }
        match self.unserved().next() {
            Some(flow) => Err(format!(
                "liveness: nothing of flow {flow} is acknowledged though all faults are over"
            )),
            None => Ok(()),
        }
    }
}

fn name(flow: u32, number: u64) -> String {
    format!("message {number} of flow {flow}")
}
