//! Connection options and CONNECT encoding.

use mqtt_protocol::codec::packet::{Connect, ConnectProperties, Will};
use mqtt_protocol::codec::{Sensitive, UserProperties};
use mqtt_protocol::types::ProtocolVersion;

use crate::Error;

/// How a session starts and how long it lasts.
///
/// MQTT 3.1.1 has one flag for both. There, `Kept` acts as `Resumed`, and the broker decides when
/// the session expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Session {
    /// A new session, which ends with the connection.
    Clean,
    /// A new session, which outlives the connection.
    Kept {
        /// The Session Expiry Interval.
        seconds: u32,
    },
    /// The existing session, or else a new one. It outlives the connection.
    Resumed {
        /// The Session Expiry Interval.
        seconds: u32,
    },
}

/// The contents of CONNECT. `Debug` hides the password.
#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    client_id: &'a str,
    session: Session,
    keep_alive_seconds: u16,
    username: Option<&'a str>,
    password: Option<Sensitive<'a>>,
    will: Option<Will<'a>>,
    is_bridge: bool,
    receive_maximum: Option<u16>,
    user_properties: UserProperties<'a>,
}

impl<'a> Options<'a> {
    /// An anonymous client with a clean session, no Keep Alive and no will.
    #[must_use]
    pub const fn new(client_id: &'a str) -> Self {
        Self {
            client_id,
            session: Session::Clean,
            keep_alive_seconds: 0,
            username: None,
            password: None,
            will: None,
            is_bridge: false,
            receive_maximum: None,
            user_properties: UserProperties::NONE,
        }
    }

    /// The Client Identifier.
    #[must_use]
    pub const fn client_id(&self) -> &'a str {
        self.client_id
    }

    /// Sets the kind of session.
    #[must_use]
    pub const fn session(self, session: Session) -> Self {
        Self { session, ..self }
    }

    /// Sets the Keep Alive; 0 turns it off. The caller sends the pings.
    #[must_use]
    pub const fn keep_alive(self, seconds: u16) -> Self {
        Self { keep_alive_seconds: seconds, ..self }
    }

    /// Sets User Name and Password. Only MQTT 5.0 allows a password without a name.
    #[must_use]
    pub fn login(self, username: Option<&'a str>, password: Option<&'a [u8]>) -> Self {
        Self { username, password: password.map(Sensitive), ..self }
    }

    /// Sets the Will Message.
    #[must_use]
    pub const fn will(self, will: Will<'a>) -> Self {
        Self { will: Some(will), ..self }
    }

    /// Announces a bridge, as Mosquitto's `try_private` does. MQTT 5.0 ignores it.
    #[must_use]
    pub const fn bridge(self, is_bridge: bool) -> Self {
        Self { is_bridge, ..self }
    }

    /// Sets the Receive Maximum of MQTT 5.0, which is at least 1.
    #[must_use]
    pub const fn receive_maximum(self, messages: u16) -> Self {
        Self { receive_maximum: Some(messages), ..self }
    }

    /// Sets the User Properties of MQTT 5.0.
    #[must_use]
    pub const fn user_properties(self, user_properties: UserProperties<'a>) -> Self {
        Self { user_properties, ..self }
    }

    /// Appends CONNECT.
    ///
    /// # Errors
    /// [`Error::Encode`]: a field is too long.
    pub fn encode(&self, version: ProtocolVersion, out: &mut Vec<u8>) -> Result<(), Error> {
        let (clean_start, session_expiry_seconds) = match self.session {
            Session::Clean => (true, None),
            Session::Kept { seconds } => (version.is_v5(), Some(seconds)),
            Session::Resumed { seconds } => (false, Some(seconds)),
        };
        let connect = Connect {
            version,
            is_bridge: self.is_bridge && !version.is_v5(),
            clean_start,
            keep_alive_seconds: self.keep_alive_seconds,
            properties: ConnectProperties {
                session_expiry_seconds,
                receive_maximum: self.receive_maximum,
                user_properties: self.user_properties,
                ..Default::default()
            },
            client_id: self.client_id,
            will: self.will,
            user_name: self.username,
            password: self.password,
        };
        Ok(connect.encode(out)?)
    }
}
