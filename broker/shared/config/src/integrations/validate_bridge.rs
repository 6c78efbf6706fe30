//! Validation of `[[bridge]]`. Pure.

use super::{BridgeAddress, BridgeProfile, BridgeRemote, BridgeSpec, BridgeTopic, Notifications};
use crate::listener::ProtocolVersion;
use crate::mqtt::PACKET_BYTES_MAX;
use crate::outbound_connection::TlsMode;
use crate::topic_rules::wildcards;
use crate::validate_helpers::{Checked, EntryError, KeyErrorCause, Table};

const TOPICS_MAX: usize = 1_000;
const DAY_MILLISECONDS: u32 = 86_400_000;
const YEAR_SECONDS: u32 = 365 * 86_400;

impl BridgeSpec {
    /// Validates every key.
    ///
    /// # Errors
    /// Returns the first invalid key.
    pub fn validate(&self) -> Result<(), EntryError> {
        self.check().map_err(|mistake| mistake.for_entry("bridge", &self.name))
    }

    fn check(&self) -> Checked {
        let table = Table::default();
        table.check_name(&self.name)?;
        table.check_queue(&self.queue, &self.dead_letter_topic())?;
        if !self.remote.suspended {
            table.subtable("remote").check_remote(&self.remote)?;
            table.subtable("remote").check_profile(&self.remote)?;
        }
        if let Some(topic) = &self.notification_topic {
            table.check_topic("notification_topic", topic)?;
        }
        if let Some(will) = &self.will {
            let advice =
                "keep notifications local, or remove the will: a connection has only one will";
            table.require(self.notifications != Notifications::Both, "will", advice)?;
            table.check_topic("will.topic", &will.topic)?;
            table.check_range("will.qos", Some(will.qos), 0, 2)?;
            table.require(
                will.payload.len() <= 65_535,
                "will.payload",
                "use at most 65535 bytes",
            )?;
        }
        table.require(
            self.topics.len() <= TOPICS_MAX,
            "topics",
            &format!("must have at most {TOPICS_MAX} entries"),
        )?;
        let mut topics = self.topics.iter().enumerate();
        topics.try_for_each(|(index, topic)| table.item("topics", index).check_mapping(topic))
    }
}

fn parsed_addresses(remote: &BridgeRemote) -> impl Iterator<Item = BridgeAddress<'_>> {
    remote.addresses.iter().filter_map(|url| BridgeAddress::parse(url))
}

impl Table {
    fn check_remote(&self, remote: &BridgeRemote) -> Checked {
        let form = "mqtt://, mqtts://, ws:// or wss:// with a host, and without credentials";
        self.check_addresses(&remote.addresses, |url| BridgeAddress::parse(url).is_some(), form)?;
        let fits = |text: Option<&str>, max| {
            text.is_none_or(|t| (1..=max).contains(&t.len()) && !t.contains(char::is_control))
        };
        self.require(
            fits(remote.client_id.as_deref(), 512),
            "client_id",
            "use 1 to 512 printable bytes",
        )?;
        self.require(fits(remote.alpn.as_deref(), 255), "alpn", "use 1 to 255 printable bytes")?;
        let lacks_user = remote.password.is_some()
            && remote.username.is_none()
            && remote.protocol() != ProtocolVersion::V5
            && remote.profile != BridgeProfile::AzureIotHub;
        self.require(!lacks_user, "username", "is required with a password in MQTT 3")?;
        self.check_range("keep_alive_seconds", Some(remote.keep_alive_seconds), 1, 65_535)?;
        self.check_range("packet_bytes_max", remote.packet_bytes_max, 1, PACKET_BYTES_MAX)?;
        self.check_range("inflight_max", remote.inflight_max, 1, 65_535)?;
        self.check_range("receive_maximum", remote.receive_maximum, 1, 65_535)?;
        let (min, max) = (remote.reconnect_min_milliseconds, remote.reconnect_max_milliseconds);
        self.check_range("reconnect_min_milliseconds", Some(min), 1, DAY_MILLISECONDS)?;
        self.check_range("reconnect_max_milliseconds", Some(max), min, DAY_MILLISECONDS)?;
        self.check_tls(&remote.tls)?;
        if parsed_addresses(remote).any(|address| address.is_tls) {
            return self.require_or(
                remote.tls.mode != TlsMode::Disable,
                "tls.mode",
                KeyErrorCause::TlsDisabled,
            );
        }
        // Configuring a certificate implies that encryption is expected.
        let files = [&remote.tls.ca_file, &remote.tls.certificate_file, &remote.ca_dir];
        let is_plain = remote.tls.mode == TlsMode::Disable || files.iter().all(|f| f.is_none());
        self.require(is_plain, "address", "use mqtts:// or wss://, or remove the certificates")
    }

    fn check_profile(&self, remote: &BridgeRemote) -> Checked {
        let is_aws = remote.profile == BridgeProfile::AwsIotCore;
        let is_azure = remote.profile == BridgeProfile::AzureIotHub;
        if remote.aws.is_some() {
            self.require(is_aws, "profile", "choose AWS IoT Core, or remove the AWS credentials")?;
            let is_websocket =
                parsed_addresses(remote).all(|address| address.websocket_path.is_some());
            self.require(is_websocket, "address", "use wss://, which Signature Version 4 needs")?;
        }
        if let Some(azure) = &remote.azure {
            self.require(
                is_azure,
                "profile",
                "choose Azure IoT Hub, or remove the shared access key",
            )?;
            self.check_range("azure.token_seconds", azure.token_seconds, 2, YEAR_SECONDS)?;
        }
        if is_aws {
            self.require(
                remote.protocol() != ProtocolVersion::V31,
                "protocol",
                "use 3.1.1 or 5.0",
            )?;
        }
        if is_azure {
            self.require(remote.protocol() == ProtocolVersion::V311, "protocol", "use 3.1.1")?;
            self.require(remote.client_id.is_some(), "client_id", "specify the device ID")?;
        }
        Ok(())
    }

    fn check_mapping(&self, topic: &BridgeTopic) -> Checked {
        self.check_range("qos", Some(topic.qos), 0, 2)?;
        let is_valid = if topic.filter.is_empty() {
            !topic.local_prefix.is_empty() && !topic.remote_prefix.is_empty()
        } else {
            wildcards(&topic.filter).is_some()
        };
        let advice = "must be a topic filter in which + and # are whole levels, and # is the last";
        self.require(is_valid, "filter", advice)?;
        for (key, prefix, whole) in [
            ("local_prefix", &topic.local_prefix, topic.local_filter()),
            ("remote_prefix", &topic.remote_prefix, topic.remote_filter()),
        ] {
            self.require(!prefix.contains(['+', '#']), key, "move + and # to the filter")?;
            let advice = "end it with /, and use at most 1024 printable bytes with the filter";
            self.require(wildcards(&whole).is_some(), key, advice)?;
        }
        Ok(())
    }
}
