//! One interface over rumqttc's MQTT 3.1.1 and 5.0 clients, driven step by step over a TLS tunnel,
//! so that each check is written once.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use e2e::device::{ANSWER_WITHIN, Received};
use e2e::tunnel::{Credentials, Tunnel};
use rumqttc::v5;
use rumqttc::v5::mqttbytes::v5 as packets5;
use rumqttc::{Outgoing, Packet as Packet4};
use tokio::time::{Instant, timeout_at};

/// The MQTT protocol version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V5,
    V311,
}

/// A client's connection options.
#[derive(Debug, Clone)]
pub(crate) struct Options<'a> {
    pub(crate) version: Version,
    pub(crate) client_id: &'a str,
    /// The username and password. Without them, the tunnel's certificate authenticates the client.
    pub(crate) login: Option<(&'a str, &'a str)>,
    /// Whether the session outlives the connection.
    pub(crate) keeps_session: bool,
    /// Topic and payload of a will of QoS 1.
    pub(crate) will: Option<(&'a str, &'a str)>,
}

enum Driver {
    V5(v5::AsyncClient, Box<v5::EventLoop>),
    V311(rumqttc::AsyncClient, Box<rumqttc::EventLoop>),
}

/// An event on the connection.
#[derive(Debug)]
enum ClientEvent {
    Connected {
        session_present: bool,
    },
    Subscribed {
        is_granted: bool,
    },
    /// A publish of QoS 0 was written.
    Written,
    /// The final acknowledgement of a publish arrived.
    Acknowledged {
        is_authorized: bool,
    },
    Message(Received),
    Other,
}

pub(crate) struct Client {
    driver: Driver,
    inbox: VecDeque<Received>,
    pub(crate) session_present: bool,
    _tunnel: Tunnel,
}

/// The client sends no PINGREQ while its test waits for something else.
const KEEP_ALIVE: Duration = Duration::from_secs(900);
const SESSION_SECONDS: u32 = u32::MAX;
const REQUESTS: usize = 64;

impl Driver {
    fn new(port: u16, with: &Options<'_>) -> Self {
        // By itself rumqttc waits only five seconds for CONNACK.
        let seconds = ANSWER_WITHIN.as_secs();
        match with.version {
            Version::V5 => {
                let mut options = v5::MqttOptions::new(with.client_id, "127.0.0.1", port);
                options.set_connection_timeout(seconds);
                options.set_keep_alive(KEEP_ALIVE).set_clean_start(!with.keeps_session);
                options.set_connect_properties(packets5::ConnectProperties {
                    session_expiry_interval: with.keeps_session.then_some(SESSION_SECONDS),
                    ..packets5::ConnectProperties::new()
                });
                if let Some((username, password)) = with.login {
                    options.set_credentials(username, password);
                }
                if let Some((topic, payload)) = with.will {
                    let qos = qos5(1);
                    options
                        .set_last_will(packets5::LastWill::new(topic, payload, qos, false, None));
                }
                let (client, events) = v5::AsyncClient::new(options, REQUESTS);
                Self::V5(client, Box::new(events))
            }
            Version::V311 => {
                let mut options = rumqttc::MqttOptions::new(with.client_id, "127.0.0.1", port);
                options.set_keep_alive(KEEP_ALIVE).set_clean_session(!with.keeps_session);
                if let Some((username, password)) = with.login {
                    options.set_credentials(username, password);
                }
                if let Some((topic, payload)) = with.will {
                    options.set_last_will(rumqttc::LastWill::new(topic, payload, qos4(1), false));
                }
                let (client, mut events) = rumqttc::AsyncClient::new(options, REQUESTS);
                events.network_options.set_connection_timeout(seconds);
                Self::V311(client, Box::new(events))
            }
        }
    }

    fn subscribe(&self, filter: &str, qos: u8) -> Result<()> {
        match self {
            Self::V5(client, _) => client.try_subscribe(filter, qos5(qos))?,
            Self::V311(client, _) => client.try_subscribe(filter, qos4(qos))?,
        }
        Ok(())
    }

    fn publish(&self, topic: &str, payload: &str, qos: u8, retain: bool) -> Result<()> {
        match self {
            Self::V5(client, _) => {
                client.try_publish(topic, qos5(qos), retain, payload.to_owned())?;
            }
            Self::V311(client, _) => client.try_publish(topic, qos4(qos), retain, payload)?,
        }
        Ok(())
    }

    fn disconnect(&self) -> Result<()> {
        match self {
            Self::V5(client, _) => client.try_disconnect()?,
            Self::V311(client, _) => client.try_disconnect()?,
        }
        Ok(())
    }

    async fn poll(&mut self) -> Result<ClientEvent> {
        Ok(match self {
            Self::V5(_, events) => match events.poll().await? {
                v5::Event::Incoming(packet) => of_5(packet)?,
                v5::Event::Outgoing(Outgoing::Publish(0)) => ClientEvent::Written,
                v5::Event::Outgoing(_) => ClientEvent::Other,
            },
            Self::V311(_, events) => match events.poll().await? {
                rumqttc::Event::Incoming(packet) => of_4(packet),
                rumqttc::Event::Outgoing(Outgoing::Publish(0)) => ClientEvent::Written,
                rumqttc::Event::Outgoing(_) => ClientEvent::Other,
            },
        })
    }
}

fn of_5(packet: packets5::Packet) -> Result<ClientEvent> {
    use packets5::{Packet, PubAckReason, PubRecReason, SubscribeReasonCode};
    Ok(match packet {
        Packet::ConnAck(ack) if ack.code == packets5::ConnectReturnCode::Success => {
            ClientEvent::Connected { session_present: ack.session_present }
        }
        Packet::ConnAck(ack) => bail!("refused: {:?}", ack.code),
        Packet::SubAck(ack) => ClientEvent::Subscribed {
            is_granted: matches!(ack.return_codes[..], [SubscribeReasonCode::Success(_)]),
        },
        Packet::PubAck(ack) => {
            ClientEvent::Acknowledged { is_authorized: ack.reason != PubAckReason::NotAuthorized }
        }
        Packet::PubRec(ack) if ack.reason == PubRecReason::NotAuthorized => {
            ClientEvent::Acknowledged { is_authorized: false }
        }
        Packet::PubComp(_) => ClientEvent::Acknowledged { is_authorized: true },
        Packet::Publish(publish) => ClientEvent::Message(Received {
            topic: String::from_utf8(publish.topic.to_vec())?,
            payload: publish.payload.to_vec(),
            retain: publish.retain,
        }),
        _ => ClientEvent::Other,
    })
}

fn of_4(packet: Packet4) -> ClientEvent {
    match packet {
        Packet4::ConnAck(ack) => ClientEvent::Connected { session_present: ack.session_present },
        Packet4::SubAck(ack) => ClientEvent::Subscribed {
            is_granted: matches!(ack.return_codes[..], [rumqttc::SubscribeReasonCode::Success(_)]),
        },
        Packet4::PubAck(_) | Packet4::PubComp(_) => {
            ClientEvent::Acknowledged { is_authorized: true }
        }
        Packet4::Publish(publish) => ClientEvent::Message(Received {
            topic: publish.topic,
            payload: publish.payload.to_vec(),
            retain: publish.retain,
        }),
        _ => ClientEvent::Other,
    }
}

fn qos5(qos: u8) -> v5::mqttbytes::QoS {
    v5::mqttbytes::qos(qos).expect("0, 1 or 2")
}

fn qos4(qos: u8) -> rumqttc::QoS {
    rumqttc::qos(qos).expect("0, 1 or 2")
}

impl Client {
    /// Connects over TLS and waits for CONNACK.
    pub(crate) async fn connect(
        broker: SocketAddr,
        credentials: &Credentials,
        options: Options<'_>,
    ) -> Result<Self> {
        let tunnel = Tunnel::open(broker, "localhost", credentials).await?;
        let driver = Driver::new(tunnel.port, &options);
        let inbox = VecDeque::new();
        let mut client = Self { driver, inbox, session_present: false, _tunnel: tunnel };
        client.session_present = client
            .until("CONNACK", |happened| match happened {
                ClientEvent::Connected { session_present } => Some(*session_present),
                _ => None,
            })
            .await?;
        Ok(client)
    }

    /// Subscribes, and returns whether SUBACK granted the subscription.
    pub(crate) async fn subscribe(&mut self, filter: &str, qos: u8) -> Result<bool> {
        self.driver.subscribe(filter, qos)?;
        self.until("SUBACK", |happened| match happened {
            ClientEvent::Subscribed { is_granted } => Some(*is_granted),
            _ => None,
        })
        .await
    }

    /// Waits for the final acknowledgement, or for the write at QoS 0. Returns false on 0x87.
    pub(crate) async fn publish(
        &mut self,
        topic: &str,
        payload: &str,
        qos: u8,
        retain: bool,
    ) -> Result<bool> {
        self.driver.publish(topic, payload, qos, retain)?;
        self.until("the acknowledgement", |happened| match happened {
            ClientEvent::Acknowledged { is_authorized } => Some(*is_authorized),
            ClientEvent::Written => Some(true),
            _ => None,
        })
        .await
    }

    /// The next message.
    pub(crate) async fn receive(&mut self) -> Result<Received> {
        let deadline = Instant::now() + ANSWER_WITHIN;
        while self.inbox.is_empty() {
            self.step(deadline, "a message").await?;
        }
        self.inbox.pop_front().context("a message")
    }

    /// The payloads of the next messages.
    pub(crate) async fn payloads(&mut self, count: usize) -> Result<Vec<String>> {
        let mut payloads = Vec::new();
        for _ in 0..count {
            payloads.push(String::from_utf8(self.receive().await?.payload)?);
        }
        Ok(payloads)
    }

    /// Sends DISCONNECT, which dropping the client does not.
    pub(crate) async fn leave(mut self) {
        let _ = self.driver.disconnect();
        let deadline = Instant::now() + ANSWER_WITHIN;
        while self.step(deadline, "the end").await.is_ok() {}
    }

    async fn until<T>(
        &mut self,
        what: &str,
        found: impl Fn(&ClientEvent) -> Option<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + ANSWER_WITHIN;
        loop {
            if let Some(found) = found(&self.step(deadline, what).await?) {
                return Ok(found);
            }
        }
    }

    async fn step(&mut self, deadline: Instant, what: &str) -> Result<ClientEvent> {
        let happened = timeout_at(deadline, self.driver.poll())
            .await
            .with_context(|| format!("no {what} in time"))?
            .with_context(|| format!("the connection ended while waiting for {what}"))?;
        if let ClientEvent::Message(message) = &happened {
            self.inbox.push_back(message.clone());
        }
        Ok(happened)
    }
}
