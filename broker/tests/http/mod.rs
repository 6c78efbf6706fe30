//! HTTP publishing tests with curl, and raw sockets for requests that curl cannot send.

mod bad_input;
mod cluster;
mod emqx_api;
mod logins;
mod standalone;
mod statuses;

use std::io::{BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use broker_config::{Protocol, RawConfig, RawListener};
use broker_core::codec::packet::{Packet, Publish};
use broker_core::codec::{DecodeLimits, Decoded, Sender, decode};
use broker_core::types::ProtocolVersion;
use serde_json::Value;
use test_kit::free_address;
use test_kit::http::HttpMessage;

use crate::rules::fixture::Single;
use crate::support::broker::Broker;
use crate::support::client::{Client, PUBLISH, connect_tcp, packet};
use crate::support::eventually;

/// A listener's URL, and the arguments that curl gets each time.
#[derive(Clone)]
pub(crate) struct Curl {
    url: String,
    arguments: Vec<String>,
}

impl Curl {
    pub(crate) fn plain(address: SocketAddr) -> Self {
        Self { url: format!("http://{address}"), arguments: Vec::new() }
    }

    fn secure(broker: &Broker) -> Self {
        let url = format!("https://{}", broker.process.listener("https"));
        Self { url, arguments: Vec::new() }.with("--cacert", broker.pki.path("ca.crt").display())
    }

    pub(crate) fn with(&self, option: &str, value: impl ToString) -> Self {
        let mut this = self.clone();
        this.arguments.extend([option.to_owned(), value.to_string()]);
        this
    }

    pub(crate) fn key(&self, key: &str) -> Self {
        self.with("-H", format!("Idempotency-Key: {key}"))
    }

    pub(crate) fn get(&self, path: &str) -> HttpMessage {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sSig", "--path-as-is", "--noproxy", "*", "-m", "90"]);
        let done = curl.args(&self.arguments).arg(format!("{}{path}", self.url)).output().unwrap();
        let complaint = String::from_utf8_lossy(&done.stderr);
        HttpMessage::read(&mut &done.stdout[..]).expect(&complaint)
    }

    pub(crate) fn post(&self, path: &str, body: &str) -> HttpMessage {
        self.with("--data-binary", body).get(path)
    }

    /// Posts again after each 503, as a backend does.
    fn insist(&self, path: &str, body: &str) -> HttpMessage {
        eventually("the broker serves", || {
            Some(self.post(path, body)).filter(|it| it.status() != 503)
        })
    }
}

/// A connection that sends any text.
struct Raw(BufReader<TcpStream>);

impl Raw {
    fn to(address: SocketAddr) -> Self {
        Self(BufReader::new(connect_tcp(address).unwrap()))
    }

    fn send(&mut self, text: &str) -> HttpMessage {
        self.0.get_mut().write_all(text.as_bytes()).unwrap();
        HttpMessage::read(&mut self.0).unwrap()
    }

    /// A request without a body. Each header ends with its line break.
    fn ask(&mut self, request: &str, headers: &str) -> HttpMessage {
        self.send(&format!("{request} HTTP/1.1\r\n{headers}\r\n"))
    }

    #[track_caller]
    fn until_closed(mut self) {
        assert_eq!(self.0.read(&mut [0]).unwrap(), 0);
    }
}

/// The table of an anonymous listener, with extra keys; `None` without curl.
pub(crate) fn listener(keys: &str) -> Option<(String, SocketAddr)> {
    test_kit::has(&["curl"]).then(|| listener_table(keys))
}

fn listener_table(keys: &str) -> (String, SocketAddr) {
    let address = free_address();
    let table = format!(
        "[[listeners]]\nname = 'web'\nprotocol = 'http'\nhttp_publish = true\naddress = '127.0.0.1'\n\
         port = {}\nanonymous = true\nacknowledge_plaintext = true\n{keys}\n",
        address.port()
    );
    (table, address)
}

/// A stand-alone broker with such a listener.
fn single(keys: &str) -> Option<(Single, Curl, SocketAddr)> {
    let (broker, address) = test_kit::has(&["curl"]).then(|| standalone(keys))?;
    Some((broker, Curl::plain(address), address))
}

/// The same, for tests that don't need curl.
fn standalone(keys: &str) -> (Single, SocketAddr) {
    let (table, address) = listener_table(keys);
    let broker = Single::started(&table);
    eventually("it listens", || TcpStream::connect(address).is_ok());
    (broker, address)
}

/// Brokers with the listeners `http` and `https`; `None` without curl.
fn brokers(size: usize, change: impl Fn(&mut RawConfig)) -> Option<Vec<Broker>> {
    test_kit::has(&["curl"]).then(|| http_cluster(size, change))
}

/// The same, for tests that don't need curl.
fn http_cluster(size: usize, change: impl Fn(&mut RawConfig)) -> Vec<Broker> {
    let add = |raw: &mut RawConfig| {
        for (like, protocol) in [Protocol::Http, Protocol::Https].into_iter().enumerate() {
            let (name, like) = (protocol.as_str().into(), raw.listeners[like].clone());
            raw.listeners.push(RawListener { name, protocol, http_publish: true, ..like });
        }
        change(raw);
    };
    Broker::cluster_with(size, add)
}

/// Checks the status, and that the headers or the body hold a text.
#[track_caller]
pub(crate) fn check(answer: &HttpMessage, status: u16, text: &str) {
    let whole = format!("{}{}", answer.head, answer.text());
    assert!(answer.status() == status && whole.contains(text), "no {status} {text:?}: {whole}");
}

/// One field from each line of a batch response.
fn column(answer: &HttpMessage, field: &str) -> Value {
    let field = |line: &str| serde_json::from_str::<Value>(line).unwrap()[field].take();
    answer.text().lines().map(field).collect()
}

/// Passes the client's next message to `look`.
fn next<T>(client: &mut Client, look: impl FnOnce(Publish<'_>) -> T) -> T {
    let got = client.expect(PUBLISH);
    let limits = DecodeLimits { sender: Sender::Server, ..DecodeLimits::default() };
    match decode(&packet(got.first, &got.body), Some(ProtocolVersion::V5), &limits).unwrap() {
        Decoded::Packet { packet: Packet::Publish(publish), .. } => look(publish),
        other => panic!("{other:?}"),
    }
}
