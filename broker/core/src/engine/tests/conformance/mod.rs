//! Normative MQTT statements that no other test covers. See `docs/reference/conformance.md`.

mod connect;
mod properties;
mod publish;
mod qos;
mod size;
mod subscribe;
mod v311;
