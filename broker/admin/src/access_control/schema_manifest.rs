//! Renders a schema as an equivalent Kubernetes manifest. Pure.

use broker_config::{Behaviour, ProtobufSchema, SchemaSpec, SchemaVersion};
use broker_records::RecordKey;
use broker_schema::SchemaRecord;

use super::manifest::{quoted, yaml_list};
use super::record_snapshot::View;

impl View {
    pub(crate) fn schema_manifest(&self, spec: &SchemaSpec) -> String {
        let name = self.object_name(&RecordKey::of::<SchemaRecord>(&spec.name), &spec.name);
        let mut lines = self.header_lines("MqttSchema", &name);
        let advice = if spec.topics.is_empty() { " # Add the topics to check." } else { "" };
        lines.push(format!("  topics: {}{advice}", yaml_list(&spec.topics)));
        lines.extend((!spec.versions.is_empty()).then(|| "  versions:".to_owned()));
        lines.extend(spec.versions.iter().flat_map(version_lines));
        lines.push(format!("  compatibility: {:?}", spec.compatibility));
        let topic = spec.on_failure.topic.as_ref().map(|it| format!(", topic: {}", quoted(it)));
        let action = spec.on_failure.action;
        lines.push(format!("  onFailure: {{action: {action:?}{}}}", topic.unwrap_or_default()));
        lines.extend(spec.transform.as_ref().map(|sql| yaml_entry(2, "transform", sql)));
        let Behaviour { forbid_repeats, messages_min, messages_max } = spec.behaviour;
        let checks = [
            forbid_repeats.then(|| "forbidRepeats: true".to_owned()),
            messages_min.map(|least| format!("messagesMin: {least}")),
            messages_max.map(|most| format!("messagesMax: {most}")),
        ];
        let checks = Vec::from_iter(checks.into_iter().flatten()).join(", ");
        lines.extend((!checks.is_empty()).then(|| format!("  behaviour: {{{checks}}}")));
        lines.join("\n") + "\n"
    }
}

fn version_lines(version: &SchemaVersion) -> Vec<String> {
    let SchemaVersion { version, retired, json_schema, protobuf, avro, sparkplug_b } = version;
    let mut lines = vec![format!("  - version: {version}")];
    lines.extend(retired.then(|| "    retired: true".to_owned()));
    lines.extend(json_schema.iter().map(|it| yaml_entry(4, "jsonSchema", &it.source)));
    lines.extend(avro.iter().map(|it| yaml_entry(4, "avro", &it.source)));
    lines.extend(protobuf.iter().flat_map(protobuf_lines));
    lines.extend(sparkplug_b.iter().map(|_| "    sparkplugB: {}".to_owned()));
    lines
}

fn protobuf_lines(schema: &ProtobufSchema) -> Vec<String> {
    let ProtobufSchema { message, source, imports, descriptor_set, .. } = schema;
    let mut lines = vec!["    protobuf:".to_owned()];
    let texts = [("message", message), ("source", source), ("descriptorSet", descriptor_set)];
    let given = texts.into_iter().filter(|(_, value)| !value.is_empty());
    lines.extend(given.map(|(key, value)| yaml_entry(6, key, value)));
    lines.extend(schema.allow_unknown_fields.then(|| "      allowUnknownFields: true".to_owned()));
    lines.extend((!imports.is_empty()).then(|| "      imports:".to_owned()));
    lines.extend(imports.iter().map(|(name, source)| yaml_entry(8, &quoted(name), source)));
    lines
}

/// Renders a key and string, using a block scalar for multi-line text where possible. Spec: YAML
/// 1.2 section 8.1.
fn yaml_entry(indent: usize, key: &str, value: &str) -> String {
    let (margin, value) = (" ".repeat(indent), value.replace("\r\n", "\n"));
    let is_plain = |c: char| matches!(c, '\n' | '\t' | ' '..='~') || c.is_alphanumeric();
    let value = value.trim_end();
    if !value.contains('\n') || !value.chars().all(is_plain) {
        return format!("{margin}{key}: {}", quoted(value));
    }
    // The first line would set the indentation.
    let indicator = if value.starts_with(char::is_whitespace) { "2" } else { "" };
    let lines = value.lines().map(|line| format!("\n{margin}  {line}"));
    format!("{margin}{key}: |{indicator}{}", lines.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multiline_text_cannot_escape_its_yaml_key() {
        assert_eq!(yaml_entry(2, "a", "x: 1\r\n---\n"), "  a: |\n    x: 1\n    ---");
        assert_eq!(yaml_entry(0, "a", " x\ny"), "a: |2\n   x\n  y");
        assert_eq!(yaml_entry(0, "a", "x\ry: \"1\"\nz"), r#"a: "x\U0000000dy: \"1\"\U0000000az""#);
    }
}
