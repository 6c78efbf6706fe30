//! Field schemas with their bounds and CEL rules. Pure.
//!
//! The API server estimates a CEL rule's cost from the largest valid object, so every string, list
//! and map is bounded. A rule's message explains the fix.

use std::time::Duration;

use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

use crate::measure::format_duration;

/// Maximum length of an ACL rule's topic filter, in characters.
pub(crate) const TOPIC_LENGTH_MAX: u32 = 512;

/// A string with bounds, and with CEL rules and their messages.
pub(crate) fn string(length_min: u32, length_max: u32, rules: &[(&str, &str)]) -> Schema {
    let mut schema = json_schema!({ "type": "string", "maxLength": length_max });
    if length_min > 0 {
        schema.insert("minLength".into(), json!(length_min));
    }
    if !rules.is_empty() {
        let rules: Vec<Value> =
            rules.iter().map(|(rule, message)| json!({"rule": rule, "message": message})).collect();
        schema.insert("x-kubernetes-validations".into(), json!(rules));
    }
    schema
}

fn list(item: Schema, items_max: u32) -> Schema {
    json_schema!({ "type": "array", "items": item, "maxItems": items_max })
}

/// A string of at most `MAX` characters.
pub(crate) fn bounded<const MAX: u32>(_: &mut SchemaGenerator) -> Schema {
    string(0, MAX, &[])
}

/// A string of 1 to `MAX` characters.
pub(crate) fn text<const MAX: u32>(_: &mut SchemaGenerator) -> Schema {
    string(1, MAX, &[])
}

/// A server's host, with or without a port.
pub(crate) fn address(_: &mut SchemaGenerator) -> Schema {
    let rule = r"self.matches('^([-A-Za-z0-9._]+|\\[[0-9A-Fa-f:.]+\\])(:[0-9]{1,5})?$')";
    string(1, 261, &[(rule, "must be host or host:port, as in db.iot.svc:5432")])
}

/// The URL of a web service.
pub(crate) fn url(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^https?://[^/?@ ]+([/?][!-~]*)?$')";
    string(
        1,
        1024,
        &[(rule, "must be a URL without credentials, as in https://login.example/mqtt")],
    )
}

/// A list of such URLs.
pub(crate) fn urls(generator: &mut SchemaGenerator) -> Schema {
    list(url(generator), 16)
}

/// A list of listener names.
pub(crate) fn listener_names(_: &mut SchemaGenerator) -> Schema {
    list(string(1, 15, &[]), 16)
}

/// The name of a Kubernetes object.
pub(crate) fn name(_: &mut SchemaGenerator) -> Schema {
    string(1, 253, &[])
}

/// A broker version.
pub(crate) fn version(_: &mut SchemaGenerator) -> Schema {
    string(
        1,
        64,
        &[(
            r"self.matches('^[0-9]+\\.[0-9]+\\.[0-9]+(-[0-9A-Za-z.-]+)?$')",
            "version must have three numbers, as in 0.1.0 or 0.2.0-rc.1",
        )],
    )
}

/// A duration such as `1d12h`, in the given units, that satisfies all `bounds`.
fn duration_with(units: &str, bounds: &[String], range: &str) -> Schema {
    let rule = [&[format!("self.matches('^([0-9]+({units}))+$')")], bounds].concat().join(" && ");
    let units = units.replace('|', ", ");
    string(1, 32, &[(&rule, &format!("must be a duration{range}, in whole units of {units}"))])
}

/// A duration from `min` to `max`. Bounds of an hour or more are compared in whole seconds.
fn duration_between(units: &str, min: Duration, max: Duration) -> Schema {
    // CEL's `duration` has no days. Counting a day as an hour does not change a comparison with less
    // than an hour. Otherwise, multiply by 24, and subtract 23 times the value without its days.
    let as_hours = "duration(self.replace('d', 'h'))";
    let without_days = "duration(self.replace('d', 'ns'))";
    let bounds = [(">=", min), ("<=", max)].map(|(operator, bound)| match bound.as_secs() {
        ..3_600 => format!("{as_hours} {operator} duration('{}')", format_duration(bound)),
        seconds => format!(
            "24 * {as_hours}.getSeconds() - 23 * {without_days}.getSeconds() {operator} {seconds}"
        ),
    });
    let range = format!(" from {} to {}", format_duration(min), format_duration(max));
    duration_with(units, &bounds[usize::from(min.is_zero())..], &range)
}

/// A duration of whole seconds, such as `90m` or `7d`.
pub(crate) fn duration(_: &mut SchemaGenerator) -> Schema {
    duration_with("d|h|m|s", &[], "")
}

/// A duration of at least a second.
pub(crate) fn nonzero_duration(_: &mut SchemaGenerator) -> Schema {
    duration_with("d|h|m|s", &["self.matches('[1-9]')".into()], " of at least 1s")
}

/// A duration from `MIN` to `MAX` seconds.
pub(crate) fn duration_within<const MIN: u64, const MAX: u64>(_: &mut SchemaGenerator) -> Schema {
    duration_between("d|h|m|s", Duration::from_secs(MIN), Duration::from_secs(MAX))
}

/// A duration from `MIN` to `MAX` milliseconds, which is less than an hour.
pub(crate) fn short_duration<const MIN: u64, const MAX: u64>(_: &mut SchemaGenerator) -> Schema {
    duration_between("d|h|m|s|ms", Duration::from_millis(MIN), Duration::from_millis(MAX))
}

/// The lifetime of a certificate: a duration from an hour to ten years.
pub(crate) fn lifetime(generator: &mut SchemaGenerator) -> Schema {
    duration_within::<3_600, { 3_650 * 86_400 }>(generator)
}

/// An amount of bytes as a Kubernetes quantity, such as `64Ki`.
pub(crate) fn bytes(_: &mut SchemaGenerator) -> Schema {
    string(
        1,
        24,
        &[(
            "self.matches('^[0-9]{1,15}(k|M|G|T|Ki|Mi|Gi|Ti)?$')",
            "must be a whole number of bytes, as in 65536, 64Ki, 10M or 1Gi",
        )],
    )
}

/// A volume size in bytes. It may decrease, to undo an expansion that the StorageClass rejected.
pub(crate) fn volume_size(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = bytes(generator);
    let rules = schema.ensure_object().get_mut("x-kubernetes-validations");
    if let Some(Value::Array(rules)) = rules {
        rules.push(json!({
            "rule": "!isQuantity(self) || quantity(self).compareTo(quantity('64Mi')) >= 0",
            "message": "storage size must be at least 64Mi",
        }));
    }
    schema
}

/// An image repository without tag and digest.
pub(crate) fn image_repository(_: &mut SchemaGenerator) -> Schema {
    string(
        1,
        255,
        &[(
            "self.matches('^[a-z0-9.-]+(:[0-9]+)?(/[a-z0-9._-]+)*$')",
            "repository must be an image name without tag and digest: the tag is spec.version, the \
             digest goes into image.digest",
        )],
    )
}

/// The digest of an image.
pub(crate) fn image_digest(_: &mut SchemaGenerator) -> Schema {
    string(
        1,
        71,
        &[("self.matches('^sha256:[0-9a-f]{64}$')", "digest must be sha256: and 64 hex digits")],
    )
}

/// An IPv6 address. Kubernetes 1.30 lacks `isIP` and would reject the whole CRD.
///
/// Spec: RFC 4291 section 2.2.
const IPV6: &str = "^(([0-9A-Fa-f]{1,4}:){7}[0-9A-Fa-f]{1,4}\
    |([0-9A-Fa-f]{1,4}:){1,7}:\
    |([0-9A-Fa-f]{1,4}:){1,6}:[0-9A-Fa-f]{1,4}\
    |([0-9A-Fa-f]{1,4}:){1,5}(:[0-9A-Fa-f]{1,4}){1,2}\
    |([0-9A-Fa-f]{1,4}:){1,4}(:[0-9A-Fa-f]{1,4}){1,3}\
    |([0-9A-Fa-f]{1,4}:){1,3}(:[0-9A-Fa-f]{1,4}){1,4}\
    |([0-9A-Fa-f]{1,4}:){1,2}(:[0-9A-Fa-f]{1,4}){1,5}\
    |[0-9A-Fa-f]{1,4}:(:[0-9A-Fa-f]{1,4}){1,6}\
    |:(:[0-9A-Fa-f]{1,4}){1,7}\
    |::\
    |([0-9A-Fa-f]{0,4}:){2,6}[0-9]{1,3}([.][0-9]{1,3}){3})$";

/// The additional names of a server certificate.
pub(crate) fn subject_alt_names(_: &mut SchemaGenerator) -> Schema {
    let dns_name = r"^(\\*\\.)?[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$";
    let item = string(
        1,
        253,
        &[(
            &format!("self.matches('{dns_name}') || self.matches('{IPV6}')"),
            "must be a DNS name, a DNS name with a leading *. or an IP address",
        )],
    );
    list(item, 64)
}

/// A CA ID from the cluster status.
pub(crate) fn ca_id(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^(root|server|peer|client|admin|enrolment)-[0-9a-f]{16}$')";
    string(1, 32, &[(rule, "must be an id from status.authority, as in root-3fa2b1c4d5e6f708")])
}

/// The ID that confirms the loss of a CA.
pub(crate) fn loss_id(_: &mut SchemaGenerator) -> Schema {
    let message = "must be the value that CertificatesValid reports, as in lost-3fa2b1c4d5e6f708";
    string(1, 32, &[("self.matches('^lost-[0-9a-f]{16}$')", message)])
}

/// A list of CA IDs.
pub(crate) fn ca_ids(generator: &mut SchemaGenerator) -> Schema {
    list(ca_id(generator), 64)
}

/// SNI server names, which are never IP addresses.
pub(crate) fn server_names(_: &mut SchemaGenerator) -> Schema {
    let rule = r"self == '' || self.matches('^(\\*\\.)?([A-Za-z0-9][A-Za-z0-9-]*\\.)*[A-Za-z]([A-Za-z0-9-]*[A-Za-z0-9])?$')";
    let message = "must be a DNS name, with or without a leading *., or empty for clients that connect to an IP address";
    list(string(0, 253, &[(rule, message)]), 16)
}

/// An MQTT username.
pub(crate) fn username(_: &mut SchemaGenerator) -> Schema {
    string(
        1,
        128,
        &[
            (
                r"!self.matches('[\\x00-\\x1f\\x7f-\\x{9f}]')",
                "username must not contain control characters",
            ),
            (
                "!self.contains('+') && !self.contains('#')",
                "username must not contain + or #, which would be wildcards in a rule with %u",
            ),
            (
                "!self.startsWith('dunlin:') && !self.startsWith('$')",
                "usernames that start with dunlin: or $ are reserved: choose another",
            ),
        ],
    )
}

const GROUP_RULE: (&str, &str) = (
    r"self.matches('^[A-Za-z0-9]([A-Za-z0-9._:-]*[A-Za-z0-9])?$')",
    "a group's name consists of letters, digits and . _ : - and starts and ends with a letter or \
     digit",
);

/// The name of a group.
pub(crate) fn group(_: &mut SchemaGenerator) -> Schema {
    string(1, 63, &[GROUP_RULE])
}

/// A list of groups.
pub(crate) fn groups(_: &mut SchemaGenerator) -> Schema {
    let mut schema = list(string(1, 63, &[GROUP_RULE]), 64);
    schema.insert("x-kubernetes-list-type".into(), json!("set"));
    schema
}

/// A group name that may come from an identity provider, such as `Domain Users`.
pub(crate) fn outside_group(_: &mut SchemaGenerator) -> Schema {
    let rule = r"!self.matches('[\\x00-\\x1f\\x7f-\\x{9f}]')";
    string(1, 256, &[(rule, "a group's name must not contain control characters")])
}

/// A list of such groups.
pub(crate) fn outside_groups(generator: &mut SchemaGenerator) -> Schema {
    list(outside_group(generator), 32)
}

/// A user's allowed client IDs.
pub(crate) fn client_ids(_: &mut SchemaGenerator) -> Schema {
    let item = string(
        1,
        256,
        &[
            (
                r"!self.matches('[\\x00-\\x1f\\x7f-\\x{9f}]')",
                "a client ID must not contain control characters",
            ),
            (r"!self.matches('\\*.')", "a client ID may contain the wildcard * only at the end"),
        ],
    );
    list(item, 64)
}

const NO_CONTROL_CHARACTERS: (&str, &str) =
    (r"!self.matches('[\\x00-\\x1f\\x7f-\\x{9f}]')", "a topic must not contain control characters");

const WHOLE_LEVELS: (&str, &str) = (
    r"self.matches('^(([^/+#]*|\\+)/)*([^/+#]*|\\+|#)$')",
    "in a topic + and # must be a whole level, and # the last one, as in a/+/b or a/#",
);

/// The topic filters of one ACL rule.
///
/// Spec: MQTT 5.0 section 4.7.1 [MQTT-4.7.1-1] [MQTT-4.7.1-2].
pub(crate) fn topics(_: &mut SchemaGenerator) -> Schema {
    let item = string(
        1,
        TOPIC_LENGTH_MAX,
        &[
            NO_CONTROL_CHARACTERS,
            WHOLE_LEVELS,
            (
                "!self.matches('[^/]%[uc]|%[uc][^/]')",
                "in a topic %u and %c must be a whole level, as in fleet/%u/telemetry",
            ),
            (
                r"!self.matches('^\\$CONTROL(/|$)')",
                "topics below $CONTROL can't be granted here: they are reserved for the broker",
            ),
            (
                r"!self.startsWith('$share/')",
                "write the topic without $share/<group>/: a shared subscription is authorised by \
                 its filter",
            ),
        ],
    );
    let mut schema = list(item, 32);
    schema.insert("minItems".into(), json!(1));
    schema
}

/// The topic filter of a durability rule.
///
/// Spec: MQTT 5.0 section 4.7.1 [MQTT-4.7.1-1] [MQTT-4.7.1-2].
pub(crate) fn topic_filter(_: &mut SchemaGenerator) -> Schema {
    string(
        1,
        TOPIC_LENGTH_MAX,
        &[
            NO_CONTROL_CHARACTERS,
            WHOLE_LEVELS,
            (
                r"!self.startsWith('$share/')",
                "write the filter without $share/<group>/: the rule applies to published topics",
            ),
        ],
    )
}

/// Labels: at most 32.
pub(crate) fn labels(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": { "type": "string", "maxLength": 63 },
    })
}

/// Annotations, headers or user properties: at most 32.
pub(crate) fn annotations(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": { "type": "string", "maxLength": 4096 },
    })
}

/// A list of label values.
pub(crate) fn label_values(_: &mut SchemaGenerator) -> Schema {
    list(string(0, 63, &[]), 32)
}

/// Resource quantities by name: strings, or numbers such as `0.5`.
///
/// A structural schema cannot declare both types, so this one is untyped and excludes the others.
pub(crate) fn resource_amounts(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 16,
        "additionalProperties": {
            "x-kubernetes-preserve-unknown-fields": true,
            "maxProperties": 0,
            "maxItems": 0,
            "not": {"enum": [true, false, [], {}]},
        },
    })
}

/// A free-form object that the operator validates itself.
pub(crate) fn open_object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 64,
        "x-kubernetes-preserve-unknown-fields": true,
    })
}

/// Several hosts with or without ports, separated by commas.
pub(crate) fn addresses(_: &mut SchemaGenerator) -> Schema {
    let rule = r"self.matches('^(([-A-Za-z0-9._]+|\\[[0-9A-Fa-f:.]+\\])(:[0-9]{1,5})?(, *|$))+$')";
    string(1, 4096, &[(rule, "must be host:port, or several with commas, as in a:9092,b:9092")])
}

/// The URL of an MQTT broker.
pub(crate) fn broker_url(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^(mqtt|ws)s?://[^/?@ ]+(/[!-~]*)?$')";
    let message = "must be an mqtt, mqtts, ws or wss URL without credentials, as in \
                   mqtts://broker.example:8883";
    string(1, 1024, &[(rule, message)])
}

/// A list of such URLs.
pub(crate) fn broker_urls(generator: &mut SchemaGenerator) -> Schema {
    list(broker_url(generator), 15)
}

/// A command and its arguments.
pub(crate) fn arguments(_: &mut SchemaGenerator) -> Schema {
    list(string(0, 65_536, &[]), 256)
}

/// A topic to publish to.
pub(crate) fn topic_name(_: &mut SchemaGenerator) -> Schema {
    let no_wildcards = ("!self.matches('[+#]')", "a topic to publish to must not contain + or #");
    string(1, TOPIC_LENGTH_MAX, &[NO_CONTROL_CHARACTERS, no_wildcards])
}

/// The topic filter of a bridge, which may be empty.
pub(crate) fn filter_after_prefix(_: &mut SchemaGenerator) -> Schema {
    string(0, TOPIC_LENGTH_MAX, &[WHOLE_LEVELS])
}

/// The name of a namespace.
pub(crate) fn namespace(_: &mut SchemaGenerator) -> Schema {
    let rule = "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')";
    string(1, 63, &[(rule, "must be the name of one namespace: lower-case letters, digits and -")])
}

/// Topics without wildcards or placeholders, each of which stands for all levels below it.
pub(crate) fn topic_prefixes(_: &mut SchemaGenerator) -> Schema {
    let rule = r"self.matches('^[^$+#%\\x00-\\x1f][^+#%\\x00-\\x1f]*$')";
    let message = "must be a topic without +, #, % or a leading $, as in factory/line-1: the levels below it are included";
    list(string(1, 128, &[(rule, message)]), 16)
}

/// Addresses or CIDRs. The operator validates their syntax.
pub(crate) fn networks(_: &mut SchemaGenerator) -> Schema {
    let mut schema = list(string(1, 64, &[]), 256);
    schema.insert("minItems".into(), json!(1));
    schema
}

/// Host names of a Gateway API route.
pub(crate) fn hostnames(_: &mut SchemaGenerator) -> Schema {
    let rule =
        r"self.matches('^(\\*\\.)?([a-z0-9]([-a-z0-9]*[a-z0-9])?\\.)*[a-z]([-a-z0-9]*[a-z0-9])?$')";
    list(
        string(1, 253, &[(rule, "must be a DNS name in lower case, with or without a leading *.")]),
        16,
    )
}
