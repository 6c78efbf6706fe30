//! A simulated client: connects over TLS, performs its role, and reconnects. IO.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use mqtt_client::{
    Ack, Connection, Error, Message, Options, Packet, PacketId, ProtocolVersion, QoS, Session,
    request,
};
use mqtt_protocol::codec::packet::Will;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::members::{Behaviour, Job, Member};
use crate::read;
use crate::readings::{chance, rounded};

/// The delay between the initial connections of consecutive clients.
const STAGGER: Duration = Duration::from_millis(20);
const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// The connection lifetime of a client that flaps or goes offline.
const SHORT_STAY: Duration = Duration::from_secs(3);
const KEEP_ALIVE_SECONDS: u16 = 60;

type Link = Connection<TlsStream<TcpStream>>;

pub(crate) struct Client {
    member: Member,
    /// Its index in the fleet, incremented on each attempt to select the next broker.
    number: usize,
    brokers: Arc<[String]>,
    tls: TlsConnector,
    password: Option<Vec<u8>>,
    packet_id: PacketId,
    turns: usize,
}

impl Client {
    /// Reads the credentials that the operator created under `secrets`.
    pub(crate) fn new(
        member: Member,
        number: usize,
        secrets: &Path,
        brokers: Arc<[String]>,
    ) -> Result<Self> {
        let entry = |name: &str| read(&secrets.join(format!("{}-mqtt/{name}", member.user)));
        let chain = |name: &str| -> Result<Vec<_>> {
            Ok(CertificateDer::pem_slice_iter(&entry(name)?).collect::<Result<_, _>>()?)
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(chain("ca.crt")?);
        let tls = ClientConfig::builder_with_provider(broker_certificates::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let (tls, password) = if member.has_certificate {
            let key = PrivateKeyDer::from_pem_slice(&entry("tls.key")?)?;
            (tls.with_client_auth_cert(chain("tls.crt")?, key)?, None)
        } else if member.habit == Behaviour::WrongPassword {
            (tls.with_no_client_auth(), Some(b"last-years-password".to_vec()))
        } else {
            (tls.with_no_client_auth(), Some(entry("password")?))
        };
        let tls = Arc::new(tls).into();
        Ok(Self { member, number, brokers, tls, password, packet_id: PacketId::MIN, turns: 0 })
    }

    pub(crate) async fn run(mut self) {
        sleep(STAGGER.mul_f64(self.number as f64)).await;
        loop {
            // The console shows why a connection failed.
            if self.stay().await.is_ok() && self.member.habit == Behaviour::Leaves {
                return;
            }
            self.number += 1;
            let seconds = if self.member.habit == Behaviour::WrongPassword { 15.0 } else { 1.0 };
            sleep(Duration::from_secs_f64(seconds + 2.0 * chance(self.number))).await;
        }
    }

    /// One connection. It ends without DISCONNECT, so the broker publishes the will.
    async fn stay(&mut self) -> Result<()> {
        let mut link = timeout(CONNECT_WITHIN, self.connect()).await??;
        let is_short = matches!(self.member.habit, Behaviour::Flaps | Behaviour::Leaves);
        let every = Duration::from_secs(match self.member.job {
            _ if is_short => 1,
            Job::Device(kind, _) => kind.every_seconds,
            Job::Reader(_) => u64::from(KEEP_ALIVE_SECONDS / 2),
            Job::Dispatcher(_) => 1,
        });
        let since = Instant::now();
        let mut turn_at = since + every.mul_f64(chance(self.number));
        // Messages are queued for an offline client only if it subscribed first.
        let mut may_leave = false;
        while !may_leave || since.elapsed() < SHORT_STAY {
            let Ok(frame) = timeout_at(turn_at, link.receive()).await else {
                self.take_turn(&mut link)?;
                turn_at = Instant::now() + every;
                continue;
            };
            let ack = match frame?.packet()? {
                Packet::Publish(got) => Ack::for_publish(got.qos, got.packet_id),
                Packet::SubAck(answer) if is_short => {
                    may_leave = answer.reason_codes.iter().all(|code| !code.is_error());
                    ensure!(may_leave, "the subscription was rejected");
                    None
                }
                end @ Packet::Disconnect(_) => return Err(Error::unexpected(&end).into()),
                _ => None,
            };
            ack.into_iter().for_each(|ack| ack.encode(link.output()));
        }
        Ok(())
    }

    /// Connects, subscribes, and announces a device.
    async fn connect(&mut self) -> Result<Link> {
        let member = &self.member;
        let stream = TcpStream::connect(&self.brokers[self.number % self.brokers.len()]).await?;
        let stream = self.tls.connect("localhost".try_into()?, stream).await?;
        let is_old = matches!(member.job, Job::Device(kind, _) if kind.name == "fridge");
        let version = if is_old { ProtocolVersion::V311 } else { ProtocolVersion::V5 };
        let mut link = Connection::new(stream, version);
        let mut options = Options::new(&member.client_id).keep_alive(KEEP_ALIVE_SECONDS);
        if let Some(password) = &self.password {
            options = options.login(Some(&member.user), Some(password));
        }
        if member.is_durable {
            options = options.session(Session::Resumed { seconds: 7 * 86_400 });
        }
        let (id, qos) = (PacketId::MIN, QoS::AtLeastOnce);
        match &member.job {
            Job::Device(kind, base) => {
                let (topic, payload) = (format!("{base}/state"), br#"{"online":false}"#);
                let properties = Default::default();
                let will = Will { topic: &topic, payload, qos, retain: true, properties };
                link.connect(&options.will(will)).await?;
                request::subscribe(version, id, &[format!("{base}/commands")], qos, link.output())?;
                let state = json!({"online": true, "firmware": kind.firmware, "since": now()});
                self.publish(&mut link, &topic, &state, qos)?;
            }
            Job::Reader(filters) => {
                link.connect(&options).await?;
                request::subscribe(version, id, filters, qos, link.output())?;
            }
            Job::Dispatcher(_) => drop(link.connect(&options).await?),
        }
        Ok(link)
    }

    fn take_turn(&mut self, link: &mut Link) -> Result<()> {
        self.turns += 1;
        let (topic, payload, qos) = match &self.member.job {
            Job::Reader(_) => {
                link.output().extend(request::PINGREQ);
                return Ok(());
            }
            Job::Dispatcher(topics) => {
                let percent = 40 + self.turns * 7 % 60;
                let command = json!({"command": "set_limit", "percent": percent, "id": self.turns});
                (topics[self.turns % topics.len()].clone(), command, QoS::AtLeastOnce)
            }
            Job::Device(kind, base) => {
                let mut readings = Value::Object(kind.readings(&self.member.client_id, now()));
                let mut topic = format!("{base}/telemetry");
                match self.member.habit {
                    Behaviour::WrongTopic => topic = format!("{base}/telemetry-v2"),
                    Behaviour::BrokenProbe if self.turns % 3 == 1 => {
                        readings["temperature_c"] = "E4".into();
                    }
                    Behaviour::Millivolts => readings["voltage_v"] = 230_400.into(),
                    Behaviour::NoClock if self.turns % 3 == 1 => readings["time"] = Value::Null,
                    Behaviour::TooWarm => {
                        readings["temperature_c"] = rounded(8.0 + chance(self.turns))
                    }
                    _ => {}
                }
                // Cold-chain readings must not be lost.
                let qos = if kind.name == "fridge" { QoS::AtLeastOnce } else { QoS::AtMostOnce };
                (topic, readings, qos)
            }
        };
        self.publish(link, &topic, &payload, qos)
    }

    /// State messages are retained.
    fn publish(&mut self, link: &mut Link, topic: &str, payload: &Value, qos: QoS) -> Result<()> {
        self.packet_id = self.packet_id.next();
        let payload = payload.to_string();
        let message = Message::new(topic, payload.as_bytes(), qos);
        let message = Message { retain: topic.ends_with("/state"), ..message };
        Ok(request::publish(link.version(), self.packet_id, message, link.output())?)
    }
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
