//! A test device: an MQTT 5.0 client (rumqttc), driven step by step so that a test can match
//! responses to requests.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Error, Result, bail};
use rumqttc::v5::mqttbytes::QoS;
use rumqttc::v5::mqttbytes::v5::{
    ConnectProperties, ConnectReturnCode, DisconnectReasonCode, Packet, PubAckReason,
    SubscribeReasonCode,
};
use rumqttc::v5::{AsyncClient, ConnectionError, Event, EventLoop, MqttOptions, StateError};
use tokio::time::{Instant, timeout_at};

use crate::tunnel::{Credentials, Tunnel};

/// The timeout for each broker response.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(15);

/// An application message as a device received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// The Topic Name.
    pub topic: String,
    /// The Application Message's payload.
    pub payload: Vec<u8>,
    /// Whether it came from the retained store.
    pub retain: bool,
}

/// A connected client.
pub struct Device {
    client: AsyncClient,
    events: EventLoop,
    inbox: VecDeque<Received>,
    /// Whether the broker had a session for this client ID.
    pub session_present: bool,
    _tunnel: Option<Tunnel>,
}

/// A client's connection options.
#[derive(Clone, Debug)]
pub struct Identity<'a> {
    /// The Client Identifier.
    pub client_id: &'a str,
    /// The optional username and password.
    pub login: Option<(&'a str, &'a str)>,
    /// The Session Expiry Interval in seconds; 0 starts clean and ends with the connection.
    pub session_expiry_seconds: u32,
}

/// The CONNACK reason code of a rejected [`Device::connect`]; `None` for any other failure.
#[must_use]
pub fn refusal(error: &Error) -> Option<ConnectReturnCode> {
    match error.downcast_ref::<ConnectionError>()? {
        ConnectionError::ConnectionRefused(code) => Some(*code),
        _ => None,
    }
}

impl Device {
    /// Connects through a tunnel's port (or a plain listener's) and waits for CONNACK.
    ///
    /// # Errors
    /// The broker refused the connection, or none answered in time.
    pub async fn connect(port: u16, who: Identity<'_>) -> Result<Self> {
        let mut options = MqttOptions::new(who.client_id, "127.0.0.1", port);
        options.set_keep_alive(Duration::from_secs(10));
        options.set_clean_start(who.session_expiry_seconds == 0);
        options.set_connect_properties(ConnectProperties {
            session_expiry_interval: Some(who.session_expiry_seconds),
            ..ConnectProperties::new()
        });
        if let Some((username, password)) = who.login {
            options.set_credentials(username, password);
        }
        let (client, events) = AsyncClient::new(options, 64);
        let mut device =
            Self { client, events, inbox: VecDeque::new(), session_present: false, _tunnel: None };
        let answer = device.until("CONNACK", |packet| match packet {
            Packet::ConnAck(ack) => Some(ack.session_present),
            _ => None,
        });
        // The client library reports a negative CONNACK as an error.
        device.session_present = answer.await?;
        Ok(device)
    }

    /// Connects over TLS to `broker`, whose certificate must hold `server_name`.
    ///
    /// # Errors
    /// As [`Tunnel::open`] and [`Self::connect`].
    pub async fn secure(
        broker: SocketAddr,
        server_name: &str,
        with: &Credentials,
        who: Identity<'_>,
    ) -> Result<Self> {
        let tunnel = Tunnel::open(broker, server_name, with).await?;
        let device = Self::connect(tunnel.port, who).await?;
        Ok(Self { _tunnel: Some(tunnel), ..device })
    }

    /// Subscribes with QoS 1 and waits for SUBACK.
    ///
    /// # Errors
    /// No response in time, or the connection ended.
    pub async fn subscribe(&mut self, filter: &str) -> Result<SubscribeReasonCode> {
        self.client.try_subscribe(filter, QoS::AtLeastOnce)?;
        self.until("SUBACK", |packet| match packet {
            Packet::SubAck(ack) => ack.return_codes.first().copied(),
            _ => None,
        })
        .await
    }

    /// Publishes with QoS 1 and waits for PUBACK.
    ///
    /// # Errors
    /// No response in time, or the connection ended.
    pub async fn publish(
        &mut self,
        topic: &str,
        payload: &[u8],
        retain: bool,
    ) -> Result<PubAckReason> {
        self.client.try_publish(topic, QoS::AtLeastOnce, retain, payload.to_vec())?;
        self.until("PUBACK", |packet| match packet {
            Packet::PubAck(ack) => Some(ack.reason),
            _ => None,
        })
        .await
    }

    /// The next Application Message.
    ///
    /// # Errors
    /// None came within `within`, or the connection ended.
    pub async fn receive(&mut self, within: Duration) -> Result<Received> {
        let deadline = Instant::now() + within;
        loop {
            if let Some(message) = self.inbox.pop_front() {
                return Ok(message);
            }
            self.step(deadline, "a message").await?;
        }
    }

    /// Sends DISCONNECT and closes the connection.
    pub async fn leave(mut self) {
        let _ = self.client.try_disconnect();
        let deadline = Instant::now() + Duration::from_secs(1);
        while self.step(deadline, "the end").await.is_ok() {}
    }

    /// Waits until the connection closes. Returns the broker's DISCONNECT reason, if any.
    ///
    /// # Errors
    /// The connection is still open after `within`.
    pub async fn until_closed(&mut self, within: Duration) -> Result<Option<DisconnectReasonCode>> {
        let deadline = Instant::now() + within;
        loop {
            match timeout_at(deadline, self.events.poll()).await {
                Err(_) => bail!("the connection was still open after {within:?}"),
                Ok(Err(ConnectionError::MqttState(StateError::ServerDisconnect {
                    reason_code,
                    ..
                }))) => return Ok(Some(reason_code)),
                Ok(Err(_)) => return Ok(None),
                Ok(Ok(Event::Incoming(Packet::Disconnect(packet)))) => {
                    return Ok(Some(packet.reason_code));
                }
                Ok(Ok(_)) => {}
            }
        }
    }

    async fn until<T>(
        &mut self,
        what: &str,
        mut answer: impl FnMut(&Packet) -> Option<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + ANSWER_WITHIN;
        loop {
            if let Some(packet) = self.step(deadline, what).await?
                && let Some(found) = answer(&packet)
            {
                return Ok(found);
            }
        }
    }

    async fn step(&mut self, deadline: Instant, what: &str) -> Result<Option<Packet>> {
        let event = timeout_at(deadline, self.events.poll())
            .await
            .with_context(|| format!("no {what} in time"))?
            .with_context(|| format!("the connection ended while waiting for {what}"))?;
        let Event::Incoming(packet) = event else { return Ok(None) };
        if let Packet::Publish(publish) = &packet {
            self.inbox.push_back(Received {
                topic: String::from_utf8_lossy(&publish.topic).into_owned(),
                payload: publish.payload.to_vec(),
                retain: publish.retain,
            });
        }
        if let Packet::Disconnect(packet) = &packet {
            bail!("the broker disconnected: {:?}", packet.reason_code);
        }
        Ok(Some(packet))
    }
}
