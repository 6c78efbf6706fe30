//! A cluster and its clients before an edit, while it stands, and after its reversal.

use anyhow::{Context as _, Result, ensure};
use mqtt_client::ProtocolVersion;
use serde_json::{Value, json};
use test_kit::{DEADLINE, Wait, within};
use test_servers::condition;

use super::client::{Client, Presence, Source, credentials};
use super::edits::{self, Edit, hash};
use super::model::{Model, items, reason};
use super::{FINAL, Loss};
use crate::local_platform::support::{LocalFixture, is_alive};

/// Each payload is a number. The MqttSchema rejects this one.
const INVALID: u32 = 0;
const WAIT: Wait = within(DEADLINE);
/// Parts of the reasons for which an object waits for another edit, without being `Stalled`.
const BLOCKED: [&str; 5] = ["Missing", "Unknown", "NotAllowed", "NotOffered", "NotAvailable"];

pub(super) struct Scenario {
    pub(super) env: LocalFixture,
    seed: u64,
    objects: Vec<Value>,
    /// The objects while the edit stands. They are unchanged if it is rejected.
    edited: Vec<Value>,
    /// The position of the edited object.
    index: usize,
    publisher: Option<Client>,
    clients: Vec<Client>,
    ports: Vec<u16>,
    /// Ten times the number of edits. The messages before, during and after one add 1, 2 and 3.
    round: u32,
}

impl Scenario {
    pub(super) fn new(env: LocalFixture, seed: u64) -> Self {
        let mut objects = edits::objects();
        let (replicas, durability) =
            [(3, "quorum"), (1, "local"), (1, "memory")][seed as usize % 3];
        objects[0]["spec"]["replicas"] = json!(replicas);
        objects[0]["spec"]["durability"] = json!(durability);
        let (edited, clients, ports) = Default::default();
        Self { env, seed, objects, edited, index: 0, publisher: None, clients, ports, round: 0 }
    }

    /// Applies and reverts an edit. Returns whether the cluster is fit for another.
    pub(super) fn run(&mut self, edit: &Edit) -> Result<bool> {
        let (object, is_admitted) = edit.apply(&self.objects[edit.index], self.seed);
        eprintln!("{} admitted: {is_admitted}, {:.600}", edit.name, object["spec"].to_string());
        (self.index, self.round) = (edit.index, self.round + 10);
        let mut publisher = self.publisher.take().map_or_else(|| self.start(), Ok)?;
        self.fill_queues(&mut publisher).context("before the edit")?;
        let pids = self.env.broker_pids();

        self.edited = self.objects.clone();
        self.edited[edit.index] = object;
        self.write(&self.edited);
        if !is_admitted {
            self.edited = self.objects.clone();
        }
        let model = self.check_enforced(&mut publisher).context("while the edit stands")?;

        self.write(&self.objects);
        self.settle(false).context("after the reversal")?;
        let is_final = self.accept_losses(&model, &mut publisher);
        self.check_restored(&mut publisher, &pids).context("after the reversal")?;
        self.publisher = Some(publisher);
        Ok(!is_final)
    }

    fn write(&self, objects: &[Value]) {
        let documents = objects.iter().filter(|it| !it.is_null()).map(|it| format!("---\n{it}\n"));
        self.env.write("cluster.yaml", &String::from_iter(documents));
    }

    /// Whether the edit changes this field of an object of this kind.
    fn changes(&self, kind: &str, field: &str) -> bool {
        let pointer = format!("/{}", field.replace('.', "/"));
        let [old, new] = [&self.objects, &self.edited].map(|it| &it[self.index]);
        old["kind"] == kind && !new.is_null() && old.pointer(&pointer) != new.pointer(&pointer)
    }

    fn may_lose(&self, loss: Loss) -> bool {
        FINAL.iter().any(|(kind, field, lost)| *lost == loss && self.changes(kind, field))
    }

    /// Waits until each object is Ready or, if it `may_fail`, reports why it will not be.
    fn settle(&mut self, may_fail: bool) -> Result<Model> {
        let with_status = |object: &Value| {
            let [kind, name] = [&object["kind"], &object["metadata"]["name"]].map(Value::as_str);
            let namespace = object["metadata"]["namespace"].as_str().unwrap_or("default");
            let path = format!("objects/{namespace}/{}s/{}.json", kind?.to_lowercase(), name?);
            let mut stored: Value = serde_json::from_str(&self.env.read(&path)).ok()?;
            stored["metadata"] = object["metadata"].clone();
            stored["spec"] = object["spec"].clone();
            Some(stored)
        };
        let is_settled = |object: &Value| {
            ["Ready", "Stalled"].iter().any(|it| condition(object, it)["status"] == "True")
                || BLOCKED.iter().any(|it| reason(object).contains(it))
        };
        // An edit may start a rolling update, which restarts one broker after another.
        let model = within(2 * DEADLINE).until("the statuses settle", || {
            let output = self.env.run("status", &[]);
            let text = String::from_utf8(output.stdout)?;
            let session: Value = serde_json::from_str(&self.env.read("session.json"))?;
            let objects = if may_fail { &self.edited } else { &self.objects };
            let objects = Vec::from_iter(objects.iter().filter_map(with_status));
            let has_failed = !text.contains(" yet\n")
                && session["is_applying"] == false
                && objects.iter().all(is_settled);
            ensure!(output.status.success() || may_fail && has_failed, "{text}");
            Ok(Model(objects))
        })?;
        let endpoints = Vec::from_iter(items(&model.0[0]["status"]["endpoints"]));
        let mqtt = endpoints.iter().filter(|it| it["listener"] == endpoints[0]["listener"]);
        let port = |it: &&Value| it["address"].as_str()?.rsplit(':').next()?.parse().ok();
        // A removed broker is listed until its process has ended.
        let replicas = model.0[0]["spec"]["replicas"].as_u64().unwrap_or(3) as usize;
        self.ports = mqtt.filter_map(port).take(replicas).collect();
        Ok(model)
    }

    /// Starts the cluster, and returns the publisher.
    fn start(&mut self) -> Result<Client> {
        use {Presence::*, Source::*};
        self.env.remove("users.yaml");
        self.env.remove("acl.yaml");
        self.write(&self.objects);
        self.env.up();
        self.settle(false)?;
        // One user has a client of each kind, and the others take turns.
        let mut others = ["generated", "certificate", "paint.team"].into_iter().cycle();
        others.nth(hash(self.seed) as usize % 3);
        for source in [Topic, Shared, Stream, Group, Rule] {
            for presence in [Clean, Connected, Returning, Offline] {
                let mut pair = ["own", others.next().unwrap()]
                    .map(|username| Client::new(&self.env, username, source, presence));
                pair[hash((self.seed, self.clients.len())) as usize % 2].version =
                    ProtocolVersion::V311;
                self.clients.extend(pair);
            }
        }
        Ok(Client::new(&self.env, "sensor", Topic, Clean))
    }

    fn fill_queues(&mut self, publisher: &mut Client) -> Result<()> {
        let before = self.round + 1;
        self.until_all(|client, ports| {
            client.resume(ports)?;
            if matches!(client.presence, Presence::Returning | Presence::Offline) {
                client.disconnect();
            }
            client.expected.insert(before);
            client.has_lost_session = false;
            Ok(())
        })?;
        WAIT.until("publishing", || publisher.publish(&self.ports, before))?;
        self.receive(before)
    }

    /// Waits until the check passes for all clients.
    fn until_all(&mut self, check: impl Fn(&mut Client, &[u16]) -> Result<()>) -> Result<()> {
        let mut pending = Vec::from_iter(&mut self.clients);
        WAIT.until("the clients", || {
            let mut errors = Vec::new();
            pending.retain_mut(|client| {
                let result = check(client, &self.ports);
                result.map_err(|error| errors.push(format!("{}: {error}", client.id))).is_err()
            });
            ensure!(errors.is_empty(), "{}", errors.join(", "));
            Ok(())
        })
    }

    /// Waits until the connected clients that expect a message have it.
    fn receive(&mut self, payload: u32) -> Result<()> {
        self.until_all(|client, _| {
            let is_due = client.ping() && client.expected.contains(&payload);
            ensure!(!is_due || client.received.contains(&payload), "lacks message {payload}");
            Ok(())
        })
    }

    fn check_enforced(&mut self, publisher: &mut Client) -> Result<Model> {
        let (model, during) = (self.settle(true)?, self.round + 2);
        if self.edited[0].is_null() {
            // No status reports that a deleted cluster's brokers have stopped.
            WAIT.until("the brokers stop", || !self.env.broker_pids().into_iter().any(is_alive))?;
        }
        for client in self.clients.iter_mut().filter(|it| it.presence != Presence::Offline) {
            let _ = client.resume(&self.ports);
            ensure!(model.may_connect(client) || !client.ping(), "{} is connected", client.id);
        }
        let is_accepted = publisher.publish(&self.ports, during).is_ok();
        let may_publish = model.may_connect(publisher) && model.allows(publisher, "Publish");
        ensure!(may_publish || !is_accepted, "a denied message was accepted");

        // The model knows neither what these edits do to a message, nor when a queue is full.
        let is_queue_edit = self.changes("MqttCluster", "spec.sessions");
        let is_rule_edit = self.changes("MqttRule", "spec");
        let is_group_edit = self.changes("MqttStream", "spec.groups");
        let is_retention_edit = self.may_lose(Loss::StreamMessages);
        for client in &mut self.clients {
            let is_unknown = match client.source {
                Source::Topic | Source::Shared => is_queue_edit,
                Source::Rule => is_queue_edit || is_rule_edit,
                Source::Stream => is_retention_edit,
                Source::Group => is_retention_edit || is_group_edit,
            };
            // After an election, a message that was not acknowledged can still be committed, and a
            // rule can repeat its output. Either may then be published after the reversal.
            let may_be_late =
                self.ports.len() > 1 && (!is_accepted || client.source == Source::Rule);
            if !may_publish || !model.routes_to(client) && !may_be_late {
                client.forbidden.insert(during);
            } else if is_accepted && client.is_subscribed && !is_unknown {
                client.expected.extend(model.delivers_to(client).then_some(during));
            }
        }
        self.receive(during)?;
        for client in self.clients.iter_mut().filter(|it| !model.delivers_to(it)) {
            client.ping();
            ensure!(!client.received.contains(&during), "{} received a denied message", client.id);
        }
        Ok(model)
    }

    /// Stops expecting what a final edit has destroyed. Returns whether the cluster has changed.
    fn accept_losses(&mut self, model: &Model, publisher: &mut Client) -> bool {
        let [sessions, stream, denied, credential] =
            [Loss::Sessions, Loss::StreamMessages, Loss::DeniedMessages, Loss::Credential]
                .map(|loss| self.may_lose(loss));
        for client in self.clients.iter_mut().chain([publisher]) {
            let is_denied = client.presence == Presence::Returning
                && model.allows(client, "Subscribe")
                && !model.allows(client, "Receive");
            if sessions || stream && client.reads_stream() || denied && is_denied {
                client.expected.clear();
            }
            if credential && client.username != "own" && !model.may_connect(client) {
                (client.password, client.tls) = credentials(&self.env, client.username);
            }
        }
        sessions || self.may_lose(Loss::Other)
    }

    /// Runs the command that the manual prescribes for a recreated user with generated credentials.
    fn restore_credentials(&self) -> Result<()> {
        let object = &self.objects[self.index];
        let names = ["namespace", "name"].iter().filter_map(|it| object["metadata"][it].as_str());
        let orphan = format!("credentials/{}", Vec::from_iter(names).join("."));
        let ctl = |line: &str| {
            let output = self.env.ctl(line).output()?;
            ensure!(output.status.success(), "{output:?}");
            Ok(String::from_utf8(output.stdout)?)
        };
        WAIT.until("restoring the credentials", || {
            if object["kind"] == "MqttUser"
                && object["metadata"]["name"] != "own"
                && self.edited[self.index].is_null()
                && ctl("orphans list")?.contains(&orphan)
            {
                ctl(&format!("orphans restore {orphan}"))?;
            }
            anyhow::Ok(())
        })
    }

    fn check_restored(&mut self, publisher: &mut Client, pids: &[u32]) -> Result<()> {
        self.restore_credentials()?;
        let after = self.round + 3;
        self.until_all(|client, ports| {
            client.resume(ports)?;
            client.expected.insert(after);
            Ok(())
        })?;
        WAIT.until("connecting the publisher", || publisher.connect(&self.ports))?;
        ensure!(publisher.publish(&self.ports, INVALID).is_err(), "the schema is not enforced");
        WAIT.until("publishing", || publisher.publish(&self.ports, after))?;
        self.until_all(|client, ports| {
            client.resume(ports)?;
            client.expected.retain(|it| !client.received.contains(it));
            ensure!(client.expected.is_empty(), "lacks {:?}", client.expected);
            Ok(())
        })?;

        let cluster = &self.objects[0]["spec"];
        let has_restarted = self.env.broker_pids() != pids;
        let may_end =
            self.may_lose(Loss::Sessions) || has_restarted && cluster["durability"] == "memory";
        // Among several brokers, an election can close connections at any time.
        let may_disconnect = has_restarted
            || cluster["replicas"] != 1
            || ["MqttCluster", "MqttUser"]
                .iter()
                .any(|kind| self.objects[self.index]["kind"] == *kind);
        for client in &self.clients {
            let may_end = may_end || may_disconnect && client.presence == Presence::Clean;
            ensure!(may_end || !client.has_lost_session, "{} has lost its session", client.id);
            let is_leak = client.forbidden.iter().any(|it| client.received.contains(it));
            ensure!(!is_leak, "{} received a message from while it was denied", client.id);
        }
        Ok(())
    }
}
