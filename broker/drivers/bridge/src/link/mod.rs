//! Connects to the remote broker, with failover between its addresses.

mod cloud_auth;
mod connect_packet;
mod transport;
mod websocket;

use std::time::Duration;

use broker_config::{BridgeAddress, BridgeProfile};
use broker_core::codec::packet::{ConnAck, SITE_PROPERTY};
use broker_remote::{Failure, Stream, with_timeout};
use mqtt_client::{Connection, Error, Frame, Packet, ReasonCode};
use tokio::time::sleep;

use crate::Bridge;
use crate::relay::RemoteBroker;
use crate::relay::loop_detection::hop_hash;
use crate::remote_limits::Limits;

/// Timeout per address, from DNS lookup to CONNACK.
const DIAL_TIMEOUT: Duration = Duration::from_secs(15);
/// How often the primary address is retried while a fallback is in use.
const FIRST_ADDRESS_INTERVAL: Duration = Duration::from_secs(5);

/// An established connection to the remote broker.
pub(crate) struct Link {
    pub(crate) connection: Connection<Box<dyn Stream>>,
    pub(crate) remote: RemoteBroker,
    /// The host and the port.
    pub(crate) address: String,
    /// Time until the credentials must be renewed.
    pub(crate) lifetime: Option<Duration>,
}

pub(crate) struct Dialler<'a> {
    bridge: Bridge<'a>,
    addresses: Vec<BridgeAddress<'a>>,
    /// The address of the last connection.
    current: Option<usize>,
    /// Whether the remote broker has ever accepted the bridge flag.
    accepts_bridge_flag: bool,
}

impl<'a> Dialler<'a> {
    pub(crate) fn new(bridge: Bridge<'a>) -> Self {
        let urls = bridge.spec.remote.addresses.iter();
        let addresses = urls.filter_map(|url| BridgeAddress::parse(url)).collect();
        Self { bridge, addresses, current: None, accepts_bridge_flag: false }
    }

    /// Tries each address once. The error lists every failure.
    pub(crate) async fn dial(&mut self) -> Result<Link, String> {
        let last = self.current.filter(|_| self.bridge.spec.remote.round_robin);
        let (first, count) = (last.map_or(0, |last| last + 1), self.addresses.len());
        let mut problems = Vec::new();
        for at in (first..first + count).map(|at| at % count) {
            let address = self.addresses[at];
            match with_timeout(DIAL_TIMEOUT, self.connect(address)).await.flatten() {
                Ok(link) => {
                    self.current = Some(at);
                    return Ok(link);
                }
                Err(failure) => {
                    problems.push(failure.context(transport::authority(address)).text())
                }
            }
        }
        Err(problems.join("; "))
    }

    /// Waits until the credentials need renewal or the primary address recovers.
    pub(crate) async fn until_reconnect_due(&self, lifetime: Option<Duration>) {
        let remote = &self.bridge.spec.remote;
        let first_is_back = async {
            loop {
                sleep(FIRST_ADDRESS_INTERVAL).await;
                if let Ok(Ok(_)) =
                    with_timeout(DIAL_TIMEOUT, transport::open(remote, self.addresses[0])).await
                {
                    break;
                }
            }
        };
        tokio::select! {
            () = first_is_back, if !remote.round_robin && self.current > Some(0) => {}
            () = sleep(lifetime.unwrap_or(Duration::MAX)) => {}
        }
    }

    async fn connect(&mut self, address: BridgeAddress<'_>) -> Result<Link, Failure> {
        let remote = &self.bridge.spec.remote;
        let version = Limits::before_connack(remote).version;
        let mut is_private =
            remote.try_private && !version.is_v5() && remote.profile == BridgeProfile::Generic;
        loop {
            let mut connection = Connection::new(transport::open(remote, address).await?, version);
            let lifetime =
                connect_packet::encode(&self.bridge, address.host, is_private, connection.output())
                    .await?;
            match connection.receive().await.and_then(Frame::packet) {
                Ok(Packet::ConnAck(ack)) if !ack.reason_code.is_error() => {
                    self.accepts_bridge_flag |= is_private;
                    let address = transport::authority(address);
                    let far = self.remote_broker(&ack, &address, is_private);
                    return Ok(Link { connection, remote: far, address, lifetime });
                }
                Ok(Packet::ConnAck(ack))
                    if is_private && ack.reason_code == ReasonCode::UnsupportedProtocolVersion => {}
                // Some servers close the connection on an unknown protocol level.
                Err(_) if is_private && !self.accepts_bridge_flag => {}
                Ok(Packet::ConnAck(ack)) => return Err(connack_failure(ack.reason_code)),
                Ok(other) => return Err(Error::unexpected(&other).into()),
                Err(error) => {
                    let advice = "check the URL scheme, the MQTT version and the credentials";
                    // With TLS 1.3, a rejected client certificate is reported only at this point.
                    let error = match error {
                        Error::Io(error) => Failure::from(error).text(),
                        other => other.to_string(),
                    };
                    return Err(Failure::Source(format!("no CONNACK ({error}): {advice}")));
                }
            }
            is_private = false;
        }
    }

    fn remote_broker(&self, ack: &ConnAck<'_>, address: &str, is_private: bool) -> RemoteBroker {
        let limits = Limits::new(&self.bridge.spec.remote, &ack.properties);
        let told = ack.properties.user_properties.iter().find(|(name, _)| *name == SITE_PROPERTY);
        let site =
            told.and_then(|(_, site)| u64::from_str_radix(site, 16).ok()).filter(|&site| site != 0);
        RemoteBroker {
            limits,
            // The same address may resolve to a different broker at another site.
            site: site.unwrap_or_else(|| hop_hash(self.bridge.site, address)),
            is_dunlin: site.is_some(),
            session_present: ack.session_present,
            echoes: !limits.version.is_v5() && !is_private,
        }
    }
}

fn connack_failure(reason: ReasonCode) -> Failure {
    let advice = match reason {
        ReasonCode::BadUserNameOrPassword | ReasonCode::NotAuthorized => ": check the credentials",
        ReasonCode::UnsupportedProtocolVersion => ": choose another MQTT version",
        ReasonCode::ClientIdentifierNotValid => ": choose another client ID",
        ReasonCode::RetainNotSupported | ReasonCode::QoSNotSupported => {
            ": change the will, or keep notifications local"
        }
        _ => "",
    };
    Failure::Source(format!("the remote broker refused the connection ({reason:?}){advice}"))
}
