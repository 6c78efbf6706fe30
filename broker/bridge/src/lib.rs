//! Bridges to other MQTT brokers.
