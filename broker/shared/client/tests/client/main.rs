//! Client tests against literal bytes, which also expose bugs in the shared codec.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod connections;
mod packets;
mod session;

fn id(value: u16) -> mqtt_client::PacketId {
    mqtt_client::PacketId::new(value).unwrap()
}
