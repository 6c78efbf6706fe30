//! Extensions in real broker processes.

mod admin;
mod cluster;
mod confined;
mod deliver;
mod examples;
mod failure_matrix;
mod hooks;
mod http;
mod lifecycle;
mod logins;
mod no_bypass;
mod presence;
mod services;
mod waiting;

use std::collections::BTreeMap;
use std::io::{BufReader, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::{Deref, DerefMut};

use broker_admin_api::IntegrationState::Running;
use broker_admin_api::{ExtensionDetail, ExtensionSummary, Gathered, path};
use broker_config::ExtensionSpec;
use broker_extension::{ExtensionRecord, ModuleMetadata};
use broker_policy::{Policy, Record};
use broker_records::{Opaque, RecordKey};
use mqtt_client::{Options, ProtocolVersion};
use serde::Deserialize as _;
use serde_json::{Value, json};
use test_kit::http::HttpMessage;

use crate::console::ask;
use crate::rules::fixture::Single;
use crate::support::broker::Broker;
use crate::support::peer::Peer;
use crate::support::{DEADLINE, eventually};

/// The keys of a table, with limits that suit a busy machine where the test gives none.
fn table_keys(name: &str, keys: &str) -> String {
    let usual = [("limits.timeout_ms", 120_000), ("limits.fuel", 1_000_000)];
    let usual = usual.iter().filter(|(key, _)| !keys.contains(key));
    let usual = String::from_iter(usual.map(|(key, value)| format!("{key} = {value}\n")));
    format!("name = {name:?}\n{usual}{keys}\n")
}

/// A stand-alone broker with extensions. It has one worker, so a stall affects all clients.
struct Rig(Single);

impl Rig {
    /// Does not start the broker.
    fn new() -> Self {
        let mut single = Single::new("");
        single.replace("workers = 2", "workers = 1");
        single.replace("[policy]", "[mqtt]\nconnect_timeout_seconds = 60\n[policy]");
        Self(single)
    }

    /// Runs these extensions: each is a name, a module and further keys of its table.
    fn started(extensions: &[(&str, &[u8], &str)]) -> Self {
        let mut this = Self::new();
        let tables = extensions.iter().map(|(name, module, keys)| this.table(name, module, keys));
        let tables = String::from_iter(tables);
        this.start_with(&tables);
        extensions.iter().for_each(|(name, module, _)| this.until_runs(name, module));
        this
    }

    /// Writes the module to `NAME.wasm`, and returns its `[[extension]]` table.
    fn table(&self, name: &str, module: &[u8], keys: &str) -> String {
        let file = self.path(&format!("{name}.wasm"));
        std::fs::write(&file, module).unwrap();
        format!("[[extension]]\nfile = {file:?}\n{}", table_keys(name, keys))
    }

    /// Starts the broker with these tables, and waits until it listens.
    fn start_with(&mut self, tables: &str) {
        self.write(tables);
        self.alone.start();
        drop(Peer::open(self.alone.address));
    }

    /// Kills the broker, and starts it again.
    fn restart(&mut self) {
        self.alone.kill();
        self.alone.start();
        drop(Peer::open(self.alone.address));
    }

    /// A client with a clean session.
    fn peer(&self, client_id: &str) -> Peer {
        self.peer_with(&Options::new(client_id))
    }

    fn peer_with(&self, options: &Options<'_>) -> Peer {
        Peer::open(self.alone.address).accepted(options)
    }

    /// A client of MQTT 3.1.1.
    fn old_peer(&self, client_id: &str) -> Peer {
        Peer::open_as(self.alone.address, ProtocolVersion::V311).accepted(&Options::new(client_id))
    }

    /// A client with a subscription of QoS 2.
    fn reader(&self, client_id: &str, filter: &str) -> Peer {
        self.peer(client_id).subscribed(filter)
    }

    /// The extension's state, counters and log.
    fn status(&self, name: &str) -> ExtensionSummary {
        let request = json!({"name": name}).to_string();
        eventually("the broker knows the extension", || {
            let answer: Value = self.call("POST", path::EXTENSION, &request);
            let read = Gathered::<ExtensionDetail>::deserialize(&answer);
            read.map(|read| read.answer.summary).map_err(|why| anyhow::anyhow!("{why}: {answer}"))
        })
    }

    fn until_status(
        &self,
        name: &str,
        is_met: impl Fn(&ExtensionSummary) -> bool,
    ) -> ExtensionSummary {
        until_met(|| self.status(name), is_met)
    }

    /// Waits for this text in the extension's log, and returns the whole line.
    fn until_logged(&self, name: &str, text: &str) -> String {
        let find = |it: &ExtensionSummary| {
            it.tally.log.iter().find(|line| line.text.contains(text)).map(|line| line.text.clone())
        };
        find(&self.until_status(name, |it| find(it).is_some())).unwrap()
    }

    /// Waits until the extension runs this module.
    fn until_runs(&self, name: &str, module: &[u8]) {
        let digest = digest(module);
        self.until_status(name, |it| it.state == Running && it.tally.digest == digest);
    }

    fn metrics(&self, name: &str) -> BTreeMap<String, i64> {
        self.status(name).tally.metrics
    }
}

impl Deref for Rig {
    type Target = Single;
    fn deref(&self) -> &Single {
        &self.0
    }
}

impl DerefMut for Rig {
    fn deref_mut(&mut self) -> &mut Single {
        &mut self.0
    }
}

/// Guest code that publishes with QoS 1.
fn publishing(topic: &str, payload: &str) -> String {
    format!("(call $publish '{topic}' '{payload}' '' '' '' 1 0)")
}

/// A rule that passes payloads on.
fn relay(name: &str, from: &str, to: &str) -> String {
    format!(
        "[[rule]]\nname = {name:?}\nsql = 'SELECT payload FROM {from:?}'\n\
         actions = [{{ republish = {{ topic = {to:?}, payload = '${{payload}}' }} }}]\n"
    )
}

fn digest(module: &[u8]) -> String {
    ModuleMetadata::of(module, Vec::new()).sha256
}

fn until_met(
    status: impl Fn() -> ExtensionSummary,
    is_met: impl Fn(&ExtensionSummary) -> bool,
) -> ExtensionSummary {
    eventually("the extension's status meets the condition", || {
        let status = status();
        anyhow::ensure!(is_met(&status), "{status:?}");
        Ok(status)
    })
}

/// Waits until the status of the whole cluster, as this broker gathers it, meets a condition.
fn until_in_cluster(
    broker: &Broker,
    name: &str,
    is_met: impl Fn(&ExtensionSummary) -> bool,
) -> ExtensionSummary {
    let read = || ask::<Gathered<ExtensionDetail>>(broker, path::EXTENSION, &json!({"name": name}));
    until_met(|| read().answer.summary, is_met)
}

/// The records of an extension, as the operator makes them. `keys` are those of its table.
pub(crate) fn records(name: &str, module: &[u8], hooks: &[&str], keys: &str) -> Vec<Record> {
    let spec: ExtensionSpec = toml::from_str(&table_keys(name, keys)).unwrap();
    let facts = ModuleMetadata::of(module, hooks.iter().map(|&hook| hook.to_owned()).collect());
    let mut all = facts.chunk_records(module).unwrap();
    all.push(Opaque::of(&ExtensionRecord::new(&spec, facts)).unwrap());
    all.into_iter().map(Record::Other).collect()
}

/// Changes the records of a cluster, and waits until all brokers enforce them.
fn change(brokers: &[Broker], before: &Policy, set: Vec<Record>, gone: Vec<RecordKey>) -> Policy {
    let after = brokers[0].edit_policy(before, set, gone);
    brokers.iter().for_each(|broker| broker.until_enforced(&after.revision().to_string()));
    after
}

/// Adds or replaces an extension, record by record, and waits until all brokers run it.
fn install(
    brokers: &[Broker],
    before: &Policy,
    name: &str,
    (module, hooks): (&[u8], &[&str]),
    keys: &str,
) -> Policy {
    let records = records(name, module, hooks, keys).into_iter();
    let after = records.fold(before.clone(), |now, it| change(brokers, &now, vec![it], Vec::new()));
    let digest = digest(module);
    for broker in brokers {
        eventually("the broker runs the module", || {
            let all = broker.status().integrations;
            let mut running = all.iter().filter(|it| it.name == name && it.state == Running);
            let runs =
                running.any(|it| it.extension.as_ref().is_some_and(|it| it.digest == digest));
            anyhow::ensure!(runs, "{all:?}");
            Ok(())
        });
    }
    after
}

/// An HTTP service whose responses the test releases. `test_servers::Web` responds immediately.
struct Service {
    listener: TcpListener,
    address: SocketAddr,
}

/// A pending request.
struct Held {
    request: HttpMessage,
    stream: TcpStream,
}

impl Service {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        Self { address: listener.local_addr().unwrap(), listener }
    }

    fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The key of a table that lets an extension call it.
    fn grant(&self) -> String {
        format!("allow.http = [{:?}]\n", self.url())
    }

    /// Guest code that posts `body` to the service, and leaves the status on the stack.
    fn post(&self, body: &str) -> String {
        format!("(call $http 'POST' '{}/ask' '' {body})", self.url())
    }

    /// Waits for the next request.
    fn next(&self) -> Held {
        let (stream, _) = eventually("the service is called", || self.listener.accept().ok());
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        Held { request: HttpMessage::read(&mut BufReader::new(&stream)).unwrap(), stream }
    }

    /// The same, for a request that must have this body.
    #[track_caller]
    fn asked(&self, body: &str) -> Held {
        let held = self.next();
        assert_eq!(held.request.text(), body);
        held
    }

    /// Whether no connection has arrived since the last request.
    fn is_idle(&self) -> bool {
        self.listener.accept().is_err()
    }
}

impl Held {
    fn answer(self, status: u16, body: &str) {
        self.answer_with(status, "", body);
    }

    /// Responds and closes the connection. Each header must end with a line break.
    fn answer_with(mut self, status: u16, headers: &str, body: &str) {
        let head = format!("{headers}connection: close\r\ncontent-length: {}\r\n", body.len());
        self.stream
            .write_all(format!("HTTP/1.1 {status} Test\r\n{head}\r\n{body}").as_bytes())
            .unwrap();
    }
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{text:?} lacks one of {parts:?}");
}
