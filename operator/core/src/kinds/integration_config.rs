//! Converts rule, sink and bridge specs to the broker's configuration types. Pure.
//!
//! An out-of-range number becomes a value that fails the broker's validation.

use broker_config as config;
use operator_api::integration::sink::LineFormat;
use operator_api::integration::{Queue, WhenFull, bridge, rule, sink};
use operator_api::{MqttBridge, MqttRule, MqttSink, measure};

use super::credentials::{Credentials, FindSecret, Login};
use crate::cluster::SecretFiles;
use crate::cluster::authentication::{from_file, headers, parse_seconds, sentinel};
use crate::cluster::secret_files::Content;
use crate::enum_conversion::ToConfig;

/// Converts a rule to the broker's type.
#[must_use]
pub fn rule_spec(object: &MqttRule) -> config::RuleSpec {
    let spec = &object.spec;
    config::RuleSpec {
        name: object.metadata.name.clone().unwrap_or_default(),
        sql: spec.sql.clone(),
        dead_letter_topic: spec.dead_letter_topic.clone(),
        ordered: spec.ordered,
        queue: queue(&spec.queue, spec.when_full),
        actions: spec.actions.iter().filter_map(action).collect(),
        stream: spec.stream.clone().map(|stream| config::RuleStream {
            name: stream.name,
            start: stream.start.unwrap_or_else(|| config::RuleStream::default().start),
        }),
    }
}

/// A sink without its Secrets: enough to determine its type, but not to log in.
#[must_use]
pub fn sink_spec(object: &MqttSink) -> config::SinkSpec {
    sink(object, &mut SecretFiles::default(), &|_| None)
}

fn parse_bytes(text: &str) -> u32 {
    measure::bytes(text).and_then(|bytes| bytes.try_into().ok()).unwrap_or(u32::MAX)
}

fn parse_milliseconds(text: &str) -> u32 {
    measure::duration(text).and_then(|time| time.as_millis().try_into().ok()).unwrap_or(u32::MAX)
}

fn queue(spec: &Queue, when_full: Option<WhenFull>) -> config::QueueSpec {
    let default = config::QueueSpec::default();
    let bytes_max = spec.bytes_max.as_deref().map(|text| measure::bytes(text).unwrap_or(0));
    config::QueueSpec {
        bytes_max: bytes_max.unwrap_or(default.bytes_max),
        messages_max: spec.messages_max.unwrap_or(default.messages_max),
        when_full: match when_full {
            Some(WhenFull::Refuse) => config::WhenFull::Refuse,
            Some(WhenFull::Drop) | None => spec.when_full.to_config(),
        },
    }
}

fn action(spec: &rule::Action) -> Option<config::ActionSpec> {
    if let Some(spec) = &spec.republish {
        return Some(config::ActionSpec::Republish(republish_action(spec)));
    }
    if let Some(spec) = &spec.bridge {
        let config::RepublishAction { topic, qos, retain, payload, user_properties } =
            republish_action(&spec.message);
        let name = spec.name.clone();
        let action = config::BridgeAction { name, topic, qos, retain, payload, user_properties };
        return Some(config::ActionSpec::Bridge(action));
    }
    let spec = spec.sink.as_ref()?;
    Some(config::ActionSpec::Sink(config::SinkAction {
        name: spec.name.clone(),
        statement: spec.statement.clone(),
        command: spec.command.clone(),
        topic: spec.topic.clone(),
        key: spec.key.clone(),
        value: spec.value.clone(),
        path: spec.path.clone(),
        body: spec.body.clone(),
        headers: spec.headers.clone(),
        method: spec.method.map(ToConfig::to_config),
    }))
}

fn republish_action(spec: &rule::Publication) -> config::RepublishAction {
    use config::Setting::{Fixed, Template};
    config::RepublishAction {
        topic: spec.topic.clone(),
        payload: spec.payload.clone(),
        user_properties: spec.user_properties.clone(),

        qos: spec.qos.map(Fixed).or_else(|| spec.qos_from.clone().map(Template)),
        retain: spec.retain.map(Fixed).or_else(|| spec.retain_from.clone().map(Template)),
    }
}

pub(super) fn sink(
    object: &MqttSink,
    files: &mut SecretFiles,
    find: FindSecret<'_>,
) -> config::SinkSpec {
    let (spec, batch, default) = (&object.spec, &object.spec.batch, config::SinkSpec::default());
    let (timeout, linger) = (spec.timeout.as_deref(), batch.linger.as_deref());
    config::SinkSpec {
        name: object.metadata.name.clone().unwrap_or_default(),
        connections_max: spec.connections_max.unwrap_or(default.connections_max),
        timeout_milliseconds: timeout.map_or(default.timeout_milliseconds, parse_milliseconds),
        batch: config::BatchSpec {
            messages_max: batch.messages_max.unwrap_or(default.batch.messages_max),
            bytes_max: batch.bytes_max.as_deref().map_or(default.batch.bytes_max, parse_bytes),
            linger_milliseconds: linger
                .map_or(default.batch.linger_milliseconds, parse_milliseconds),
        },
        postgresql: spec.postgresql.as_ref().map(|spec| sql(spec, files, find)),
        mysql: spec.mysql.as_ref().map(|spec| sql(spec, files, find)),
        redis: spec.redis.as_ref().map(|spec| redis(spec, files, find)),
        kafka: spec.kafka.as_ref().map(|spec| kafka(spec, files, find)),
        http: spec.http.as_ref().map(|spec| http(spec, files, find)),
    }
}

fn sql(spec: &sink::SqlSink, files: &mut SecretFiles, find: FindSecret<'_>) -> config::SqlSink {
    let mut credentials = Credentials::new(Some(&spec.credentials_secret_ref), files, find);
    let username = credentials.required("username");
    let Login { password, tls, .. } = credentials.login(&spec.tls, "password");
    config::SqlSink {
        address: spec.address.clone(),
        database: spec.database.clone(),
        username,
        password,
        tls,
    }
}

fn redis(
    spec: &sink::RedisSink,
    files: &mut SecretFiles,
    find: FindSecret<'_>,
) -> config::RedisSink {
    let credentials = Credentials::new(spec.credentials_secret_ref.as_ref(), files, find);
    let Login { username, password, tls } = credentials.login(&spec.tls, "password");
    config::RedisSink {
        address: spec.address.clone(),
        cluster: spec.cluster,
        sentinel: spec.sentinel.as_ref().map(|spec| sentinel(spec, files)),
        database: spec.database,
        username,
        password,
        tls,
    }
}

fn kafka(
    spec: &sink::KafkaSink,
    files: &mut SecretFiles,
    find: FindSecret<'_>,
) -> config::KafkaSink {
    let credentials = Credentials::new(spec.credentials_secret_ref.as_ref(), files, find);
    let Login { username, password, tls } = credentials.login(&spec.tls, "password");
    let addresses = spec.address.split([',', ' ']).filter(|address| !address.is_empty());
    config::KafkaSink {
        addresses: addresses.map(str::to_owned).collect(),
        username,
        password,
        tls,
        request_bytes_max: spec.request_bytes_max.as_deref().map(parse_bytes),
        mechanism: spec.mechanism.to_config(),
        compression: spec.compression.to_config(),
    }
}

fn http(
    spec: &operator_api::integration::sink::HttpSink,
    files: &mut SecretFiles,
    find: FindSecret<'_>,
) -> config::HttpSink {
    let credentials = Credentials::new(spec.credentials_secret_ref.as_ref(), files, find);
    let Login { username, password, tls } = credentials.login(&spec.tls, "password");
    let (token, query) = (spec.bearer_token_secret_ref.as_ref(), spec.query_secret_ref.as_ref());
    config::HttpSink {
        url: spec.url.clone(),
        username,
        password,
        tls,
        bearer_token: token.map(|at| from_file(files.add_ref(at, "token", Content::Text))),
        query: query.map(|at| from_file(files.add_ref(at, "query", Content::Text))),
        json_array: spec.json_array,
        lines: spec.lines.map(|format| match format {
            LineFormat::Influx => config::LineFormat::Influx,
            _ => config::LineFormat::Json,
        }),
        headers: headers(&spec.headers, files),
    }
}

pub(super) fn bridge(
    object: &MqttBridge,
    files: &mut SecretFiles,
    find: FindSecret<'_>,
) -> config::BridgeSpec {
    let spec = &object.spec;
    config::BridgeSpec {
        name: object.metadata.name.clone().unwrap_or_default(),
        dead_letter_topic: spec.dead_letter_topic.clone(),
        notification_topic: spec.notification_topic.clone(),
        notifications: match spec.notifications {
            bridge::Notifications::Local => config::Notifications::Local,
            bridge::Notifications::Both => config::Notifications::Both,
            bridge::Notifications::None => config::Notifications::Off,
        },
        forward_state: spec.forward_state,
        resend_retained: spec.resend_retained,
        drop_while_disconnected: spec.drop_while_disconnected,
        reload_lazily: false,
        remote: remote(&spec.remote, files, find),
        will: spec.will.clone().map(|bridge::Will { topic, payload, qos, retain }| {
            config::BridgeWill { topic, payload, qos, retain }
        }),
        queue: queue(&spec.queue, spec.when_full),
        topics: spec.topics.iter().map(topic).collect(),
    }
}

fn topic(spec: &bridge::BridgeTopic) -> config::BridgeTopic {
    config::BridgeTopic {
        direction: spec.direction.to_config(),
        filter: spec.filter.clone(),
        qos: spec.qos.unwrap_or(config::BridgeTopic::default().qos),
        local_prefix: spec.local_prefix.clone().unwrap_or_default(),
        remote_prefix: spec.remote_prefix.clone().unwrap_or_default(),
    }
}

const AWS_KEY: &str = "AWS_ACCESS_KEY_ID";
const AZURE_KEY: &str = "sharedAccessKey";

fn remote(
    spec: &bridge::Remote,
    files: &mut SecretFiles,
    find: FindSecret<'_>,
) -> config::BridgeRemote {
    let mut credentials = Credentials::new(spec.credentials_secret_ref.as_ref(), files, find);
    let (aws, azure) = (aws(spec, &mut credentials), azure(spec, &mut credentials));
    let (profile, expected) = match spec.profile {
        bridge::Profile::Generic => (config::BridgeProfile::Generic, "password"),
        bridge::Profile::AwsIotCore => (config::BridgeProfile::AwsIotCore, AWS_KEY),
        bridge::Profile::AzureIotHub => (config::BridgeProfile::AzureIotHub, AZURE_KEY),
    };
    let Login { username, password, tls } = credentials.login(&spec.tls, expected);
    let keep_alive =
        spec.keep_alive.as_deref().map(|text| parse_seconds(text).try_into().unwrap_or(0));
    let default = config::BridgeRemote::default();
    config::BridgeRemote {
        addresses: [&spec.address].into_iter().chain(&spec.fallback_addresses).cloned().collect(),
        round_robin: spec.round_robin,
        protocol: spec.protocol.map(ToConfig::to_config),
        profile,
        username,
        password,
        tls,
        aws,
        azure,
        client_id: spec.client_id.clone(),
        alpn: spec.alpn.clone(),
        keep_alive_seconds: keep_alive.unwrap_or(default.keep_alive_seconds),
        clean_start: spec.clean_start,
        session_expiry_seconds: spec.session_expiry.as_deref().map(parse_seconds),
        try_private: spec.try_private.unwrap_or(default.try_private),
        outgoing_retain: spec.outgoing_retain.unwrap_or(default.outgoing_retain),
        packet_bytes_max: spec.packet_bytes_max.as_deref().map(parse_bytes),
        inflight_max: spec.inflight_max,
        ..default
    }
}

fn aws(spec: &bridge::Remote, credentials: &mut Credentials<'_>) -> Option<config::AwsLogin> {
    Some(config::AwsLogin {
        region: spec.region.clone(),
        access_key_id: credentials.optional(AWS_KEY)?,
        secret_access_key: credentials.required("AWS_SECRET_ACCESS_KEY")?,
        session_token: credentials.optional("AWS_SESSION_TOKEN"),
    })
}

fn azure(spec: &bridge::Remote, credentials: &mut Credentials<'_>) -> Option<config::AzureLogin> {
    Some(config::AzureLogin {
        shared_access_key: credentials.optional(AZURE_KEY)?,
        policy_name: spec.policy_name.clone(),
        token_seconds: None,
    })
}
