//! Validation of `[[rule]]`, `[[sink]]` and the integration lists. Pure.

use std::collections::BTreeSet;

use super::{
    ActionSpec, BridgeSpec, HttpSink, Integrations, KafkaSink, QueueSpec, RuleSpec, SinkSpec,
    SinkTarget,
};
use crate::limits::QUEUED_MESSAGES_MAX;
use crate::outbound_connection::host_and_port;
use crate::raw::RawConfig;
use crate::topic_rules::wildcards;
use crate::validate_helpers::{ADDRESSES_MAX, Checked, EntryError, KeyError, Table};

/// Maximum integrations of each kind per broker.
pub const INTEGRATIONS_MAX: usize = 1_000;
/// Long enough for a Kubernetes namespace and name.
const NAME_BYTES_MAX: usize = 400;
const ACTIONS_MAX: usize = 16;
const BATCH_BYTES_MAX: u32 = 64 << 20;

impl TryFrom<&RawConfig> for Integrations {
    type Error = EntryError;

    fn try_from(raw: &RawConfig) -> Result<Self, EntryError> {
        let is_alone = raw.cluster.is_none();
        check_list("rule", raw.rules.iter().map(|rule| &rule.name), is_alone)?;
        check_list("sink", raw.sinks.iter().map(|sink| &sink.name), is_alone)?;
        check_list("bridge", raw.bridges.iter().map(|bridge| &bridge.name), is_alone)?;
        check_list("schema", raw.schemas.iter().map(|schema| &schema.name), is_alone)?;
        check_list("extension", raw.extensions.iter().map(|extension| &extension.name), is_alone)?;
        check_list("stream", raw.streams.iter().map(|stream| &stream.name), is_alone)?;
        raw.streams.iter().try_for_each(crate::StreamSpec::validate)?;
        raw.extensions.iter().try_for_each(crate::ExtensionSpec::validate)?;
        raw.rules.iter().try_for_each(RuleSpec::validate)?;
        raw.sinks.iter().try_for_each(SinkSpec::validate)?;
        raw.bridges.iter().try_for_each(BridgeSpec::validate)?;
        Ok(Self {
            rules: raw.rules.clone(),
            sinks: raw.sinks.clone(),
            bridges: raw.bridges.clone(),
            schemas: raw.schemas.clone(),
            extensions: raw.extensions.iter().map(|spec| (spec.clone(), None)).collect(),
            streams: raw.streams.clone(),
        })
    }
}

fn check_list<'a>(
    kind: &'static str,
    entries: impl Iterator<Item = &'a String>,
    is_alone: bool,
) -> Result<(), EntryError> {
    let mut names = BTreeSet::new();
    for name in entries {
        let need = |holds, key, advice: &str| {
            Table::default()
                .require(holds, key, advice)
                .map_err(|mistake| mistake.for_entry(kind, name))
        };
        let advice = "remove it; in a cluster use MqttRule, MqttSink, MqttBridge, MqttSchema, \
            MqttExtension and MqttStream";
        need(is_alone, "its table", advice)?;
        need(names.insert(name), "name", "must be unique")?;
        let advice = format!("specify at most {INTEGRATIONS_MAX} of this kind");
        need(names.len() <= INTEGRATIONS_MAX, "its table", &advice)?;
    }
    Ok(())
}

impl RuleSpec {
    /// Validates everything except the query, templates and references.
    ///
    /// # Errors
    /// Returns the first invalid key.
    pub fn validate(&self) -> Result<(), EntryError> {
        self.check().map_err(|mistake| mistake.for_entry("rule", &self.name))
    }

    fn check(&self) -> Checked {
        let table = Table::default();
        table.check_name(&self.name)?;
        table.require(
            !self.sql.trim().is_empty(),
            "sql",
            "write a query, such as SELECT * FROM \"a/#\"",
        )?;
        let advice = format!("specify 1 to {ACTIONS_MAX} republish, sink or bridge actions");
        table.require((1..=ACTIONS_MAX).contains(&self.actions.len()), "actions", &advice)?;
        for (index, action) in self.actions.iter().enumerate() {
            if let ActionSpec::Sink(sink) = action {
                table.item("actions", index).subtable("sink").check_headers(sink.headers.keys())?;
            }
        }
        self.stream.iter().try_for_each(|stream| stream.check(&table.subtable("stream")))?;
        table.check_queue(&self.queue, &self.dead_letter_topic())
    }
}

impl SinkSpec {
    /// Validates every key.
    ///
    /// # Errors
    /// Returns the first invalid key.
    pub fn validate(&self) -> Result<(), EntryError> {
        self.check().map_err(|mistake| mistake.for_entry("sink", &self.name))
    }

    fn check(&self) -> Checked {
        let table = Table::default();
        table.check_name(&self.name)?;
        table.check_range("connections_max", Some(self.connections_max), 1, 256)?;
        table.check_range("timeout_milliseconds", Some(self.timeout_milliseconds), 1, 600_000)?;
        table.check_range("batch.messages_max", Some(self.batch.messages_max), 1, 10_000)?;
        table.check_range("batch.bytes_max", Some(self.batch.bytes_max), 1_024, BATCH_BYTES_MAX)?;
        table.check_range(
            "batch.linger_milliseconds",
            Some(self.batch.linger_milliseconds),
            0,
            60_000,
        )?;
        let Some((kind, target)) = self.kind().zip(self.target()) else {
            let advice = "set exactly one of postgresql, mysql, redis, kafka and http";
            return Err(KeyError::new("its target", advice));
        };
        let table = table.subtable(kind.name());
        match target {
            SinkTarget::Postgresql(sql) | SinkTarget::Mysql(sql) => {
                table.check_database(&sql.address, &sql.database, sql.username.as_ref())?;
                table.check_tls(&sql.tls)
            }
            SinkTarget::Redis(redis) => table.check_redis_servers(redis),
            SinkTarget::Kafka(kafka) => table.check_kafka(kafka),
            SinkTarget::Http(http) => table.check_webhook(http),
        }
    }
}

fn is_host(address: &str) -> bool {
    host_and_port(address, 1).is_some()
}

impl Table {
    pub(crate) fn check_name(&self, name: &str) -> Checked {
        let advice = format!("use 1 to {NAME_BYTES_MAX} bytes without +, # and control characters");
        self.require(name.len() <= NAME_BYTES_MAX && wildcards(name) == Some(0), "name", &advice)
    }

    pub(super) fn check_topic(&self, key: &'static str, topic: &str) -> Checked {
        self.require(
            wildcards(topic) == Some(0),
            key,
            "must be a topic of 1 to 1024 bytes without + or #",
        )
    }

    pub(super) fn check_queue(&self, queue: &QueueSpec, dead_letter_topic: &str) -> Checked {
        self.require(queue.bytes_max >= 1_024, "queue.bytes_max", "use at least 1024")?;
        self.check_range("queue.messages_max", Some(queue.messages_max), 1, QUEUED_MESSAGES_MAX)?;
        self.check_topic("dead_letter_topic", dead_letter_topic)?;
        let advice = "must not start with $";
        self.require(!dead_letter_topic.starts_with('$'), "dead_letter_topic", advice)
    }

    pub(super) fn check_addresses(
        &self,
        all: &[String],
        is_valid: fn(&str) -> bool,
        form: &str,
    ) -> Checked {
        let holds = (1..=ADDRESSES_MAX).contains(&all.len()) && all.iter().all(|a| is_valid(a));
        self.require(
            holds,
            "address",
            &format!("specify 1 to {ADDRESSES_MAX} addresses, each {form}"),
        )
    }

    fn check_kafka(&self, kafka: &KafkaSink) -> Checked {
        self.check_addresses(&kafka.addresses, is_host, "host or host:port")?;
        let is_pair = kafka.username.is_some() == kafka.password.is_some();
        self.require(is_pair, "username", "set both username and password, or neither")?;
        self.check_range("request_bytes_max", kafka.request_bytes_max, 1_024, BATCH_BYTES_MAX)?;
        self.check_tls(&kafka.tls)
    }

    fn check_webhook(&self, http: &HttpSink) -> Checked {
        let advice = "move the placeholders to the path of the rule's action";
        self.require(!http.url.contains("${"), "url", advice)?;
        self.require(!http.url.contains('#'), "url", "remove the fragment")?;
        self.check_url("url", Some(&http.url), &http.tls)?;
        self.require(
            !http.json_array || http.lines.is_none(),
            "lines",
            "batch either as lines or as a JSON array",
        )?;
        let has_user = http.username.is_some();
        self.require(
            has_user || http.password.is_none(),
            "username",
            "is required with a password",
        )?;
        let advice = "set either a token or a username";
        self.require(!has_user || http.bearer_token.is_none(), "bearer_token", advice)?;
        self.check_headers(http.headers.keys())?;
        self.check_tls(&http.tls)
    }
}
