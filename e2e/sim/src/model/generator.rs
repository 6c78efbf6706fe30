//! Generates a script from a seed: random steps, mixed with the patterns of applications. Pure.

use mqtt_client::{ProtocolVersion, QoS, Session};

use super::script::{Action, CLIENTS, Filter, JOBS, Message, Script, Step, TOPICS, Wait};
use crate::random::Random;

const SECONDS: u32 = 3_600;

struct Generator {
    random: Random,
    script: Script,
    is_connected: [bool; CLIENTS],
    /// Brokers may send one copy per matching filter, so a client's filters do not overlap.
    has_wildcard: [bool; CLIENTS],
}

pub(super) fn generate(seed: u64) -> Script {
    let mut random = Random::new(seed, "script");
    let has_wildcard = [(); CLIENTS].map(|()| random.percent(40));
    let (length, mut client) = (20 + random.place(30), 0);
    let (script, fills_windows) = (Script(Vec::new()), random.percent(50));
    let mut it = Generator { random, script, is_connected: [false; CLIENTS], has_wildcard };
    while it.script.0.len() < length {
        if it.random.percent(45) {
            client = it.random.place(CLIENTS);
        }
        let other = (client + 1 + it.random.place(CLIENTS - 1)) % CLIENTS;
        match it.random.below(100) {
            0..10 => it.request_and_answer(client, other),
            10..14 if fills_windows => it.reconnect_at_full_window(client, other),
            _ => it.random_step(client),
        }
    }
    it.read_retained();
    it.script
}

impl Generator {
    fn random_step(&mut self, client: usize) {
        let topic = if self.random.percent(25) { JOBS } else { self.random.place(TOPICS) };
        let action = match if self.is_connected[client] { self.random.below(100) } else { 0 } {
            0..7 => self.random_connect(),
            7..32 => Action::Subscribe(self.filter(client, topic), self.subscription_qos(topic)),
            32..38 => Action::Unsubscribe(self.filter(client, topic)),
            38..43 => Action::Disconnect,
            43..48 => Action::Close,
            _ => Action::Publish(self.message(topic, 35)),
        };
        let wait = self.wait();
        self.push(wait, client, action);
    }

    /// Two clients take turns, each publishing as soon as it has received the other's message.
    fn request_and_answer(&mut self, mut client: usize, mut other: usize) {
        let (mut topic, turns) = (self.random.place(TOPICS), 2 + self.random.place(2));
        self.ensure_connected(client);
        for subscriber in [other, client].into_iter().take(turns - 1) {
            let qos = self.qos();
            self.subscribe(Wait::Millis(0), subscriber, topic, qos);
        }
        // An earlier retained value keeps the Raft log busy, which delays the request's commit.
        let (earlier, delay) = (self.message((topic + 1) % TOPICS, 80), self.random.below(4));
        self.push(Wait::Effect, client, Action::Publish(earlier));
        for turn in 0..turns {
            let request = Action::Publish(self.message(topic, 80));
            self.push(if turn == 0 { Wait::Millis(delay) } else { Wait::Receipt }, client, request);
            (client, other) = (other, client);
            if self.random.percent(20) {
                topic = self.random.place(TOPICS);
            }
        }
        if self.random.percent(50) {
            self.subscribe(Wait::Quiet, client, topic, QoS::AtLeastOnce);
        }
    }

    /// A client fills a subscriber's window, loses its connection, and publishes on the next one.
    fn reconnect_at_full_window(&mut self, client: usize, subscriber: usize) {
        let (topic, window) = (self.random.place(TOPICS), 1 + self.random.below(2) as u16);
        let (wait, connect) = (self.wait(), self.connect(None, Some(window)));
        self.push(wait, subscriber, connect);
        self.subscribe(Wait::Millis(0), subscriber, topic, QoS::AtLeastOnce);
        let will = self.message(topic, 20);
        let connect = self.connect(Some(will), None);
        self.push(Wait::Effect, client, connect);
        for _ in 0..window {
            let message = Message { qos: QoS::AtLeastOnce, ..self.message(topic, 0) };
            self.push(Wait::Effect, client, Action::Publish(message));
        }
        if self.random.percent(30) {
            self.push(Wait::Effect, client, Action::Close);
        }
        let (wait, connect) = (Wait::Millis(self.random.below(40)), self.connect(None, None));
        self.push(wait, client, connect);
        let birth = Action::Publish(self.message(topic, 20));
        self.push(Wait::Millis(0), client, birth);
    }

    /// A last round shows each connected client whether it has ended with the stored values.
    fn read_retained(&mut self) {
        let mut wait = Wait::Quiet;
        for (client, topic) in (0..CLIENTS).flat_map(|it| (0..TOPICS).map(move |at| (it, at))) {
            if self.is_connected[client] && (topic == 0 || !self.has_wildcard[client]) {
                let wait = std::mem::replace(&mut wait, Wait::Millis(0));
                self.subscribe(wait, client, topic, QoS::AtLeastOnce);
            }
        }
    }

    fn push(&mut self, wait: Wait, client: usize, action: Action) {
        self.is_connected[client] = !matches!(action, Action::Disconnect | Action::Close);
        self.script.0.push(Step { wait, client, action });
    }

    fn subscribe(&mut self, wait: Wait, client: usize, topic: usize, qos: QoS) {
        self.ensure_connected(client);
        self.push(wait, client, Action::Subscribe(self.filter(client, topic), qos));
    }

    fn ensure_connected(&mut self, client: usize) {
        if !self.is_connected[client] {
            self.random_step(client);
        }
    }

    fn random_connect(&mut self) -> Action {
        let topic = self.random.place(TOPICS);
        let will = self.random.percent(45).then(|| self.message(topic, 35));
        let receive_maximum = self.random.percent(10).then(|| 1 + self.random.below(3) as u16);
        self.connect(will, receive_maximum)
    }

    fn connect(&mut self, will: Option<Message>, receive_maximum: Option<u16>) -> Action {
        let is_v5 = receive_maximum.is_some() || self.random.percent(60);
        let version = if is_v5 { ProtocolVersion::V5 } else { ProtocolVersion::V311 };
        let session = match self.random.below(10) {
            0..4 => Session::Clean,
            4 if is_v5 => Session::Kept { seconds: SECONDS },
            _ => Session::Resumed { seconds: SECONDS },
        };
        Action::Connect { worker: self.random.place(6), version, session, receive_maximum, will }
    }

    fn message(&mut self, topic: usize, retain_percent: u64) -> Message {
        let retain = topic != JOBS && self.random.percent(retain_percent);
        let is_empty =
            retain && self.script.deletion_of(topic).is_none() && self.random.percent(25);
        Message { topic, qos: self.qos(), retain, is_empty }
    }

    const fn filter(&self, client: usize, topic: usize) -> Filter {
        match topic {
            JOBS => Filter::Shared,
            _ if self.has_wildcard[client] => Filter::Wildcard,
            _ => Filter::Topic(topic),
        }
    }

    fn subscription_qos(&mut self, topic: usize) -> QoS {
        if topic == JOBS { QoS::AtLeastOnce } else { self.qos() }
    }

    fn qos(&mut self) -> QoS {
        [QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce][self.random.place(3)]
    }

    fn wait(&mut self) -> Wait {
        match self.random.below(100) {
            0..14 => Wait::Quiet,
            14..29 => Wait::Effect,
            29..52 => Wait::Millis(self.random.below(40)),
            _ => Wait::Millis(0),
        }
    }
}
