//! EMQX's `$SYS/brokers/NODE/clients/ID/connected` and `disconnected` topics. They are published at
//! QoS 0 to subscribers on all brokers.

use broker_policy::external_user::displayed_username;
use broker_policy::realm::login_name;
use serde_json::{Value, json};

use crate::engine::Engine;
use crate::engine::publish::{Publisher, Scope, broker_publish};
use crate::engine::split_borrows::Emitter;
use crate::topic::{LEVELS_MAX, TopicName};
use crate::types::{ConnectionId, Millis};

/// A topic, its payload, and the client whose messages it follows.
pub(in crate::engine) type Announcement = (String, Value, Publisher);

impl Engine {
    #[cold]
    pub(in crate::engine) fn announce_client(
        &mut self,
        now: Millis,
        (topic, fields, client): Announcement,
    ) {
        if TopicName::parse(&topic, LEVELS_MAX).is_err() {
            return;
        }
        let payload = fields.to_string();
        let publish = broker_publish(&topic, payload.as_bytes());
        self.route(now, &publish, client, Scope::All);
    }
}

impl Emitter<'_> {
    /// The topic and payload for an open connection, unless it is an HTTP caller's.
    #[cold]
    pub(super) fn client_announcement(
        &self,
        now: Millis,
        id: ConnectionId,
        event: &str,
        mut fields: Value,
    ) -> Option<Announcement> {
        let connection = self.connections.get(id).filter(|it| it.is_open())?;
        let session =
            self.sessions.get(connection.session?).filter(|it| !it.client_id.is_http())?;
        let (client_id, version) = (session.client_id.as_str(), connection.version);
        let username = displayed_username(login_name(session.identity.username.as_deref()));
        for (name, value) in [
            ("clientid", json!(client_id)),
            ("username", json!(username.unwrap_or("undefined"))),
            ("ipaddress", json!(self.connections.address(id).map(|it| it.ip().to_canonical()))),
            ("sockport", json!(self.details.local_address(id).map(|it| it.port()))),
            ("protocol", json!("mqtt")),
            ("proto_name", json!(if version.is_v31() { "MQIsdp" } else { "MQTT" })),
            ("proto_ver", json!(version.level())),
            ("connected_at", json!(self.durable.date(connection.connected_at).0)),
            ("ts", json!(self.durable.date(now).0)),
        ] {
            fields[name] = value;
        }
        // The ID stays one level, so that subscribers to `clients/+/…` miss no client.
        let level = client_id.replace('+', "%2B").replace('#', "%23").replace('/', "%2F");
        Some((
            format!("$SYS/brokers/{}/clients/{level}/{event}", self.config.node_name),
            fields,
            Publisher::disconnected(&session.client_id),
        ))
    }
}
