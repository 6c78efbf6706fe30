//! A server that checks logins and limits as AWS IoT Core and Azure IoT Hub document them.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use broker_core::codec::packet::{ConnAck, Connect, Publish, Subscribe};
use broker_core::codec::{DecodeLimits, Decoded, decode};
use mqtt_client::{Ack, Packet, ProtocolVersion, QoS, ReasonCode};
use ring::{digest, hmac};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};
use test_servers::Pki;
use tokio_tungstenite::tungstenite::handshake::server::{Request, Response};
use tokio_tungstenite::tungstenite::{Message, accept_hdr};

use super::rig::message;
use crate::support::client::packet;

const KEY: &str = "key";

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Service {
    AwsSigned,
    AwsCertified,
    Azure,
}

#[derive(Clone, Default)]
pub(crate) struct Log {
    pub(crate) logins: usize,
    pub(crate) topics: Vec<String>,
    breach: Option<String>,
}

pub(crate) struct Cloud {
    pub(crate) pki: Pki,
    dir: tempfile::TempDir,
    url: String,
    log: Arc<Mutex<Log>>,
}

impl Cloud {
    pub(crate) fn start(service: Service) -> Self {
        let (dir, listener) =
            (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
        let (pki, log) = (Pki::new(dir.path(), 1), Arc::<Mutex<Log>>::default());
        pki.write("root.crt", pki.root_pem().as_bytes());
        let scheme = if service == Service::AwsSigned { "wss" } else { "mqtts" };
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let (tls, shared) = (Arc::new(tls(&pki).unwrap()), Arc::clone(&log));
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let stream = StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), socket);
                let session = Session {
                    service,
                    log: &shared,
                    version: None,
                    input: Vec::new(),
                    since: Instant::now(),
                    published: 0,
                };
                if let Err(breach) = session.serve(stream) {
                    shared.lock().unwrap().breach = Some(breach.to_string());
                }
            }
        });
        Self { pki, dir, url, log }
    }

    /// The keys of `[bridge.remote]`. `FILES` expands to the certificate directory.
    pub(crate) fn remote(&self, more: &str) -> String {
        let keys = format!("address = '{}'\ntls.ca_file = 'FILES/root.crt'\n{more}", self.url);
        keys.replace("FILES", self.dir.path().to_str().unwrap())
    }

    /// Fails if a client has broken a rule.
    pub(crate) fn log(&self) -> Log {
        let log = self.log.lock().unwrap().clone();
        assert_eq!(log.breach, None);
        log
    }
}

fn tls(pki: &Pki) -> Result<ServerConfig> {
    let provider = test_kit::certificates::provider();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(pki.dir.join("peer-ca.crt"))?)?;
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let chain = CertificateDer::pem_file_iter(pki.dir.join("tls.crt"))?.flatten().collect();
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(clients.allow_unauthenticated().build()?)
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(pki.dir.join("tls.key"))?)?;
    config.alpn_protocols = vec![b"x-amzn-mqtt-ca".into()];
    Ok(config)
}

struct Session<'a> {
    service: Service,
    log: &'a Mutex<Log>,
    version: Option<ProtocolVersion>,
    input: Vec<u8>,
    since: Instant,
    published: u128,
}

impl Session<'_> {
    fn serve(mut self, mut stream: StreamOwned<ServerConnection, TcpStream>) -> Result<()> {
        if self.service == Service::AwsSigned {
            let mut verdict = Ok(());
            let mut socket = accept_hdr(stream, |request: &Request, mut response: Response| {
                verdict = check_signature(request);
                response.headers_mut().insert("sec-websocket-protocol", "mqtt".parse().unwrap());
                Ok(response)
            })
            .ok()
            .context("no WebSocket")?;
            verdict?;
            while let Ok(Message::Binary(bytes)) = socket.read() {
                ensure!(bytes.len() <= 128 << 10);
                socket.send(Message::binary(self.answer(&bytes)?))?;
            }
            return Ok(());
        }
        let mut buffer = [0; 16 << 10];
        while let Ok(count @ 1..) = stream.read(&mut buffer) {
            let is_certified =
                stream.conn.alpn_protocol().and(stream.conn.peer_certificates()).is_some();
            ensure!(is_certified == (self.service == Service::AwsCertified));
            let _ = stream.write_all(&self.answer(&buffer[..count])?);
        }
        Ok(())
    }

    fn answer(&mut self, bytes: &[u8]) -> Result<Vec<u8>> {
        let (mut input, mut out) = ([&self.input, bytes].concat(), Vec::new());
        let limits = DecodeLimits { packet_bytes_max: 256 << 10, ..DecodeLimits::default() };
        while let Decoded::Packet { packet, consumed } = decode(&input, self.version, &limits)? {
            match packet {
                Packet::Connect(connect) => self.connect(&connect, &mut out)?,
                Packet::Subscribe(subscribe) => self.subscribe(&subscribe, &mut out)?,
                Packet::Publish(publish) => self.publish(&publish, &mut out)?,
                Packet::PubAck(_) | Packet::Disconnect(_) => {}
                other => bail!("unexpected {other:?}"),
            }
            input.drain(..consumed);
        }
        self.input = input;
        Ok(out)
    }

    fn connect(&mut self, connect: &Connect<'_>, out: &mut Vec<u8>) -> Result<()> {
        self.version = Some(connect.version);
        ensure!(!connect.is_bridge && connect.keep_alive_seconds <= 1200);
        if self.service == Service::Azure {
            ensure!(connect.version == ProtocolVersion::V311 && connect.keep_alive_seconds <= 1177);
            ensure!(connect.user_name == Some("127.0.0.1/plant/?api-version=2021-04-12"));
            if check_token(str::from_utf8(connect.password.context("no token")?.0)?).is_err() {
                return Ok(
                    ConnAck::refusal(ReasonCode::NotAuthorized).encode(connect.version, out)?
                );
            }
        }
        self.log.lock().unwrap().logins += 1;
        Ok(ConnAck::default().encode(connect.version, out)?)
    }

    fn subscribe(&self, subscribe: &Subscribe<'_>, out: &mut Vec<u8>) -> Result<()> {
        let (filters, version) = (subscribe.filters, self.version.context("no CONNECT")?);
        ensure!(filters.iter().count() <= 8);
        ensure!(filters.iter().all(|filter| filter.options.as_u8() <= 1));
        let mut body = subscribe.packet_id.get().to_be_bytes().to_vec();
        body.extend(version.is_v5().then_some(0));
        body.extend(filters.iter().map(|_| 1));
        out.extend(packet(0x90, &body));
        if self.service == Service::Azure {
            ensure!(filters.iter().all(|f| f.filter == "devices/plant/messages/devicebound/#"));
            let hello = message("devices/plant/messages/devicebound/a=b", "hello");
            Publish { qos: QoS::AtLeastOnce, ..hello }.encode(version, out)?;
        }
        Ok(())
    }

    fn publish(&mut self, publish: &Publish<'_>, out: &mut Vec<u8>) -> Result<()> {
        let topic = publish.topic;
        self.published += 1;
        // The rate counts from the start of the connection, so a slow server can't cause a breach.
        ensure!(self.published <= 2 + self.since.elapsed().as_millis() / 10, "over 100 a second");
        ensure!(publish.qos != QoS::ExactlyOnce);
        if self.service == Service::Azure {
            ensure!(topic.starts_with("devices/plant/messages/events/") && !publish.retain);
        } else {
            ensure!(topic.len() <= 256 && topic.split('/').count() <= 8 && !topic.starts_with('$'));
            ensure!(publish.payload.len() <= 128 << 10);
        }
        self.log.lock().unwrap().topics.push(topic.to_owned());
        Ack::for_publish(publish.qos, publish.packet_id).context("QoS 0")?.encode(out);
        Ok(())
    }
}

fn field(query: &str, name: &str) -> Result<String> {
    let value = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    Ok(value
        .context("a field is missing")?
        .replace("%2F", "/")
        .replace("%2B", "+")
        .replace("%3D", "="))
}

fn sign(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

fn check_token(token: &str) -> Result<()> {
    let query = token.strip_prefix("SharedAccessSignature ").context("no SAS token")?;
    let expiry: i64 = field(query, "se")?.parse()?;
    ensure!(field(query, "sr")? == "127.0.0.1/devices/plant");
    ensure!(expiry > jiff::Timestamp::now().as_second());
    let signature = base64::engine::general_purpose::STANDARD.decode(field(query, "sig")?)?;
    ensure!(signature == sign(KEY.as_bytes(), &format!("127.0.0.1%2Fdevices%2Fplant\n{expiry}")));
    Ok(())
}

fn check_signature(request: &Request) -> Result<()> {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let hash = |text: &str| hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref());
    let (query, host) =
        (request.uri().query().context("no query")?, request.headers()["host"].to_str()?);
    let time = field(query, "X-Amz-Date")?;
    let scope = [&time[..8], "eu-west-1", "iotdevicegateway", "aws4_request"];
    ensure!(request.uri().path() == "/mqtt" && field(query, "X-Amz-Security-Token")? == "a/b=");
    ensure!(field(query, "X-Amz-Credential")? == format!("AKID/{}", scope.join("/")));
    let is_signed = |pair: &&str| !pair.contains("-Signature=") && !pair.contains("-Token=");
    let mut signed: Vec<_> = query.split('&').filter(is_signed).collect();
    signed.sort_unstable();
    let canonical =
        ["GET", "/mqtt", &signed.join("&"), &format!("host:{host}\n"), "host", &hash("")]
            .join("\n");
    let text = ["AWS4-HMAC-SHA256", &time, &scope.join("/"), &hash(&canonical)].join("\n");
    let key = scope.iter().fold(format!("AWS4{KEY}").into_bytes(), |key, part| sign(&key, part));
    ensure!(field(query, "X-Amz-Signature")? == hex(&sign(&key, &text)));
    Ok(())
}
