//! Tests of invalid schema specs.

use super::*;

#[test]
fn a_mistake_is_refused_with_its_key() {
    let version = |keys: &str| format!("versions = [{{ {keys} }}]");
    let cases = [
        (String::new(), "versions: specify a version, a transformation or a behaviour"),
        (version("sparkplug_b = {}"), "versions[0].version: must be at least 1"),
        (version("version = 1"), "versions[0].version: specify exactly one format"),
        (version("version = 1, sparkplug_b = {}, avro.source = 'a'"), "exactly one format"),
        (version("version = 1, avro = {}"), "versions[0].avro: specify the definition"),
        (version("version = 1, protobuf = { source = 'a', descriptor_set = 'b' }"), "once"),
        (version("version = 1, avro.file = 'a'"), "only broker.toml can refer to a file"),
        (version("version = 1, retired = true, sparkplug_b = {}"), "not retired"),
        (
            version("version = 1, sparkplug_b = {} }, { version = 1, sparkplug_b = {}"),
            "versions[1].version: must be unique",
        ),
        (
            version(r#"version = 1, protobuf.source = "message M {\n  ?""#),
            "versions[0].protobuf: line 2, column 3",
        ),
        (sql("SELECT\n  t"), "transform: line 2, column 3"),
        (sql("SELECT 1 AS payload.t"), "column 13: the columns replace the whole payload"),
        ("behaviour = { messages_min = 2, messages_max = 1 }".to_owned(), "behaviour.messages_min"),
    ];
    let diversions = [
        (action("divert"), "on_failure.topic: specify the topic"),
        ("on_failure.topic = 'a'".to_owned(), "on_failure.topic: remove it"),
        (divert("$SYS/bad"), "doesn't start with $"),
        (divert("bad/$clientId"), "write ${clientid}, with braces"),
        (divert("bad/+"), "without + and #"),
        (divert("${topic}"), "specify a different topic"),
        (divert("bad/${payload}"), "replace ${payload}"),
        (divert("bad/${topic"), "on_failure.topic: line 1, column 5"),
    ];
    let diversions = diversions.map(|(keys, words)| (format!("{UP_TO_200}\n{keys}"), words));
    for (keys, words) in cases.into_iter().chain(diversions) {
        let error = Schema::compile(&spec("s", "in", &[&keys])).unwrap_err().to_string();
        assert!(error.contains(words), "{keys}: {error}");
    }
}

#[test]
fn a_name_and_a_filter_must_be_plain() {
    for (name, filter, key) in
        [("a#", "in", "name"), ("s", "a/#/b", "topics"), ("s", "$share/g/a", "topics")]
    {
        let error = Schema::compile(&spec(name, filter, &[UP_TO_200])).unwrap_err();
        assert_eq!(error.path.to_string(), key);
    }
    let for_rules = SchemaSpec { topics: Vec::new(), ..spec("s", "in", &[UP_TO_200]) };
    Schema::compile(&for_rules).unwrap();
    let idle = SchemaSpec { transform: Some("SELECT 1 AS a".to_owned()), ..for_rules };
    assert_eq!(Schema::compile(&idle).unwrap_err().path.to_string(), "topics");
}
