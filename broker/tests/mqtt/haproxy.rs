//! Brokers behind a real HAProxy. Each client has its own loopback address, and so has the proxy.

use std::net::{IpAddr, SocketAddr, TcpStream};

use broker_admin_api::{AuditPage, BanChanged, path};
use broker_config::{ForwardedHeader, Protocol, RawListener, TrustedProxies};
use serde_json::json;
use socket2::{Domain, Socket, Type};
use test_kit::http::Http;
use test_kit::{DEADLINE, Process, free_address};

use super::transports::websocket;
use crate::console::ask;
use crate::support::broker::Broker;
use crate::support::client::Client;
use crate::support::eventually;

/// The `Authorization` header of pump:secret.
const LOGIN: &str = "Basic cHVtcDpzZWNyZXQ=";

type Transport<'a> = &'a dyn Fn(TcpStream) -> Client;

/// The networks that contain only the proxy's source address.
pub(crate) fn trusted() -> TrustedProxies {
    TrustedProxies::try_from(vec!["127.0.0.2/31".to_owned()]).unwrap()
}

/// HAProxy in front of one port.
pub(crate) struct Haproxy {
    _process: Process,
    _dir: tempfile::TempDir,
    pub(crate) address: SocketAddr,
}

impl Haproxy {
    /// `mode` is `tcp` with the PROXY protocol, or `http` with `X-Forwarded-For`.
    pub(crate) fn start(mode: &str, backend: &str) -> Self {
        let (dir, address) = (tempfile::tempdir().unwrap(), free_address());
        let (option, flag) = match mode {
            "tcp" => ("", "send-proxy-v2"),
            _ => ("option forwardfor\nhttp-reuse always", ""),
        };
        let text = format!(
            "global\nmaxconn 50\nnbthread 1\nlisten a\nmode {mode}\nbind {address}\ntimeout connect 60s\n\
             timeout client 60s\ntimeout server 60s\n{option}\nserver b {backend} source 127.0.0.2 {flag}\n"
        );
        let file = dir.path().join("haproxy.cfg");
        std::fs::write(&file, text).unwrap();
        let mut command = std::process::Command::new(test_kit::program("haproxy").unwrap());
        let mut process =
            Process::logged(command.arg("-db").arg("-f").arg(file), &dir.path().join("log"))
                .unwrap();
        process.until_listening(address).unwrap();
        Self { _process: process, _dir: dir, address }
    }
}

/// Connects from 127.0.0.`host`.
fn from(host: u8, to: SocketAddr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::new(IpAddr::from([127, 0, 0, host]), 0).into()).unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    socket.connect(&to.into()).unwrap();
    socket.into()
}

/// A broker that allows one connection per address, and bans 127.0.0.9.
fn broker() -> Option<Broker> {
    test_kit::program("haproxy")?;
    let mut brokers = Broker::cluster_with(1, |raw| {
        let forwarded_header = Some(ForwardedHeader::XForwardedFor);
        for (name, protocol) in [("ws", Protocol::Ws), ("http", Protocol::Http)] {
            let (http_publish, like) = (protocol == Protocol::Http, raw.listeners[0].clone());
            raw.listeners.push(RawListener {
                name: name.into(),
                protocol,
                http_publish,
                forwarded_header,
                ..like
            });
        }
        for listener in &mut raw.listeners {
            (listener.proxy_protocol, listener.trusted_proxies) =
                (listener.forwarded_header.is_none(), trusted());
        }
        raw.limits.connections_per_address_max = 1;
        raw.console.listen = Some(free_address());
        (raw.console.forwarded_header, raw.console.trusted_proxies) = (forwarded_header, trusted());
    });
    let broker = brokers.remove(0);
    let until = jiff::Timestamp::now().as_second() + 3_600;
    let ban = json!({"kind": "address", "value": "127.0.0.9", "until": until, "reason": "noisy"});
    ask::<BanChanged>(&broker, path::BANS, &ban);
    Some(broker)
}

fn proxy(broker: &Broker, mode: &str, listener: &str) -> Haproxy {
    Haproxy::start(mode, &broker.process.listener(listener).to_string())
}

fn until_audited(broker: &Broker, address: &str) {
    eventually(&format!("the audit trail has {address}"), || {
        let page: AuditPage = serde_json::from_str(&broker.call("GET", path::AUDIT, "").1).unwrap();
        page.entries.iter().any(|line| line.address.as_deref() == Some(address))
    });
}

#[test]
fn bans_limits_and_the_audit_trail_use_the_address_of_an_mqtt_client() {
    let Some(broker) = broker() else { return };
    let tls = broker.pki.device();
    let transports: [(&str, &str, Transport<'_>); 3] = [
        ("tcp", "plain", &Client::Plain),
        ("tcp", "secure", &|tcp| Client::try_secure_over(tcp, &tls).unwrap()),
        ("http", "ws", &websocket),
    ];
    for (first, (mode, listener, client)) in [10, 20, 30].into_iter().zip(transports) {
        let proxy = proxy(&broker, mode, listener);
        let connect = |host, id: &str, password: &[u8]| {
            let mut client = client(from(host, proxy.address));
            (client.connect(id, Some("pump"), password), client)
        };
        let open = [connect(first, "a", b"secret"), connect(first + 1, "b", b"secret")];
        assert_eq!(open.each_ref().map(|it| it.0), [0, 0], "{listener}");
        assert_eq!(connect(first, "c", b"secret").0, 0x97, "{listener}");
        eventually("the banned client is told", || connect(9, "d", b"secret").0 == 0x8A);
        assert_eq!(connect(first + 2, listener, b"wrong").0, 0x86, "{listener}");
        until_audited(&broker, &format!("127.0.0.{}", first + 2));
    }
}

#[test]
fn each_http_request_has_its_own_client_and_no_client_chooses_its_address() {
    let Some(broker) = broker() else { return };
    let (proxy, direct) = (proxy(&broker, "http", "http"), broker.process.listener("http"));
    let status = |host, to, claimed: &str| {
        let http = Http::over(from(host, to)).with_header("Authorization", LOGIN);
        let http = http.with_header("X-Forwarded-For", claimed);
        let mut http = http.with_header("Content-Type", "text/plain");
        http.ask("POST", "/topics/a", b"x").unwrap().status()
    };
    for to in [proxy.address, direct] {
        let statuses =
            [(7, "127.0.0.9"), (9, "127.0.0.7"), (8, "\"")].map(|it| status(it.0, to, it.1));
        assert_eq!(statuses, [202, 403, 202], "{to}");
    }
    let mut forged = Client::Plain(from(6, broker.process.listener("plain")));
    forged.send(b"PROXY TCP4 127.0.0.7 127.0.0.1 1 2\r\n");
    forged.until_closed();
    assert_eq!(
        Client::Plain(from(5, broker.process.listener("plain"))).connect(
            "a",
            Some("pump"),
            b"secret"
        ),
        0
    );
}

#[test]
fn the_audit_trail_has_the_address_of_a_console_user() {
    let Some(broker) = broker() else { return };
    let console = broker.raw.console.listen.unwrap();
    let proxy = Haproxy::start("http", &console.to_string());
    let http = Http::over(from(7, proxy.address)).with_header("Authorization", "Bearer wrong");
    assert_eq!(http.call("GET", path::STATUS, "").unwrap().0, 401);
    until_audited(&broker, "127.0.0.7");
}
