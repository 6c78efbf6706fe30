//! The client against literal bytes, so that a fault of the shared codec can't hide.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod connections;
mod packets;
mod session;

fn id(value: u16) -> mqtt_client::PacketId {
    mqtt_client::PacketId::new(value).unwrap()
}
