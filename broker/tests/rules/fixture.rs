//! Test fixture: a stand-alone broker with rules, and its admin socket.

use std::path::PathBuf;

use broker_admin_api::{DeadLetter, DeadLetterList, DeadLettersTaken, IntegrationStatus, path};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::support::client::Client;
use crate::support::eventually;
use crate::support::standalone::Standalone;

pub(crate) struct Single {
    pub(crate) alone: Standalone,
    /// The configuration, with a placeholder for the tables of the test.
    rest: String,
}

impl Single {
    pub(crate) fn new(tables: &str) -> Self {
        let alone = Standalone::new("# tables");
        let rest = std::fs::read_to_string(alone.path("broker.toml")).unwrap();
        let this = Self { alone, rest };
        this.write(tables);
        this
    }

    pub(crate) fn started(tables: &str) -> Self {
        let mut this = Self::new(tables);
        this.start();
        this
    }

    pub(crate) fn start(&mut self) {
        self.alone.start();
        self.client("first");
        // Listeners open one after another.
        if std::fs::read_to_string(self.path("broker.toml"))
            .unwrap()
            .contains("name = 'web'\nprotocol")
        {
            self.alone.log(r#""listener":"web""#);
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.alone.path(name)
    }

    /// Changes the rest of the configuration, from the next [`Self::write`] on.
    pub(crate) fn replace(&mut self, old: &str, new: &str) {
        self.rest = self.rest.replace(old, new);
    }

    pub(crate) fn write(&self, tables: &str) {
        std::fs::write(self.path("broker.toml"), self.rest.replace("# tables", tables)).unwrap();
    }

    /// Replaces the tables, sends HUP, and waits for a new log line with this text.
    pub(crate) fn reload(&self, tables: &str, logged: &str) {
        self.write(tables);
        self.alone.forget_lines();
        self.alone.signal("HUP");
        self.alone.log(logged);
    }

    pub(crate) fn edit(&self, tables: &str) {
        self.reload(tables, "policy files applied");
    }

    pub(crate) fn client(&self, client_id: &str) -> Client {
        let mut client = Client::plain(self.alone.address);
        assert_eq!(client.connect(client_id, None, b""), 0);
        client
    }

    pub(crate) fn subscriber(&self, filter: &str) -> Client {
        let mut client = self.client("subscriber");
        client.subscribe(filter, 0);
        client
    }

    /// Publishes with QoS 1, as `pump`.
    pub(crate) fn publish(&self, topic: &str, payloads: &[&str]) {
        let mut client = self.client("pump");
        for payload in payloads {
            assert_eq!(client.publish_acknowledged(topic, payload.as_bytes()), 0);
        }
    }

    pub(crate) fn call<T: DeserializeOwned>(&self, method: &str, path: &str, body: &str) -> T {
        let (_, answer) = self.alone.call(method, path, body);
        serde_json::from_str(&answer).expect(&answer)
    }

    /// Waits until the status of the integration meets a condition.
    pub(crate) fn until(
        &self,
        name: &str,
        is_met: impl Fn(&IntegrationStatus) -> bool,
    ) -> IntegrationStatus {
        eventually(&format!("the status of {name} meets the condition"), || {
            let all: Vec<IntegrationStatus> = self.call("GET", path::INTEGRATIONS, "");
            let found = all.iter().find(|status| status.name == name && is_met(status));
            found.cloned().ok_or_else(|| anyhow::anyhow!("{all:?}"))
        })
    }

    pub(crate) fn until_problem(&self, name: &str, text: &str) -> IntegrationStatus {
        self.until(name, |status| status.problem.as_ref().is_some_and(|it| it.contains(text)))
    }

    pub(crate) fn drained(&self, name: &str) -> IntegrationStatus {
        self.until(name, |status| status.queue.is_some_and(|queue| queue.messages == 0))
    }

    /// The rule's dead letters, once its queue is empty.
    pub(crate) fn dead_letters(&self, name: &str) -> Vec<DeadLetter> {
        self.drained(name);
        let request = json!({"name": name}).to_string();
        self.call::<DeadLetterList>("POST", path::DEAD_LETTERS_LIST, &request).letters
    }

    /// Replays or discards dead letters. Returns the processed and remaining counts.
    pub(crate) fn take(&self, path: &str, name: &str) -> (u64, u64) {
        let answer: DeadLettersTaken = self.call("POST", path, &json!({"name": name}).to_string());
        (answer.taken, answer.remaining)
    }
}
