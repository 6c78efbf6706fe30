//! A small MQTT 3.1.1 and 5.0 client on the broker's codec.
//!
//! The protocol needs no IO. [`Options`] and [`request`] encode packets, [`Input`] cuts bytes into
//! [`Frame`]s, and [`InFlightMessages`] and [`Inbox`] hold the client's half of a session. [`Connection`] and
//! [`BlockingConnection`] carry the packets over any stream.
//!
//! The caller dials, sets timeouts, pings and reconnects. It also decides when to acknowledge a
//! message.

mod blocking;
mod connection;
mod error;
mod protocol;

pub use blocking::BlockingConnection;
pub use connection::Connection;
pub use error::Error;
pub use mqtt_protocol::codec::{Packet, ReasonCode};
pub use mqtt_protocol::topic::{LEVELS_MAX, TopicFilter, TopicName};
pub use mqtt_protocol::types::{PacketId, ProtocolVersion, QoS};
pub use protocol::ack::{Ack, AckKind};
pub use protocol::frame::{Accepted, Frame, Input};
pub use protocol::options::{Options, Session};
pub use protocol::request::{self, Message};
pub use protocol::session::{InFlight, InFlightMessages, Inbox, Outcome};
