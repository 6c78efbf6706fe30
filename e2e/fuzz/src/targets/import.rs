//! Fuzzes the parsers of EMQX's and HiveMQ's files. An import must not panic, and an error must name
//! a line that exists.

use std::collections::BTreeMap;

use flate2::Compression;
use flate2::write::GzEncoder;
use operator_migration::{Error, Input, Options};

use super::Target;

pub(super) const HOCON_TARGET: Target = Target {
    name: "emqx_hocon",
    check: |input| import_all(&[("emqx.conf", input), ("more.conf", b"mqtt.max_inflight = 7")]),
    seeds: || {
        lines(
            r#"mqtt { max_packet_size = 1MB, session_expiry_interval: "1h30m" } # limits
            listeners.ssl.a { bind = "0.0.0.0:8884", ssl_options.verify = verify_peer }
            a = 5, mqtt.max_inflight = ${a}, include "more.conf"
            authentication = [{ mechanism = password_based, backend = http, url = "http://a/${username}?k=v", body { p = "${password}" } }]
            authorization.sources = [{ type = file, rules = """{deny, all}.""" }]
            rule_engine.rules.r { sql = "SELECT * FROM \"t\"", actions = [{ function = republish, args.topic = u }] }
            {"bridges": {"mqtt": {"b": {"server": "a:1", "egress": {"local.topic": "t", "remote.topic": "u"}}}}}"#,
        )
    },
    words: &[
        b"\n",
        b"{",
        b"}",
        b"[",
        b"]",
        b"=",
        b".",
        b"\"",
        b"\"\"\"",
        b"\"\"\"~\n",
        b"~",
        b"${",
        b"${?",
        b"\\",
        b"#",
        b"null",
        b"include ",
        b".1.",
        b"\xc3\xa9",
    ],
    bytes_max: 2_048,
};

pub(super) const VARIABLES_TARGET: Target = Target {
    name: "emqx_variables",
    check: |input| import("emqx.env", &[b"EMQX_NAME=a\n", input].concat()),
    seeds: || {
        lines(
            r#"EMQX_MQTT__MAX_INFLIGHT=5 # five
            export EMQX_LISTENERS__TCP__DEFAULT__BIND='[::]:1884'
            EMQX_AUTHENTICATION__1__BACKEND="built_in_database"
            EMQX_AUTHORIZATION__SOURCES=[{type = file, path = "a"}]
            EMQX_MQTT__IDLE_TIMEOUT=${TIMEOUT:-15s}
            EMQX_NODE__COOKIE="$EMQX_NAME\n\$$""#,
        )
    },
    words: &[
        b"\n",
        b"EMQX_",
        b"__",
        b"__2__",
        b"=",
        b"\"",
        b"'",
        b"$",
        b"${",
        b":-",
        b"}",
        b"\\",
        b" #",
        b"\xc3\xa9",
    ],
    bytes_max: 1_024,
};

pub(super) const ACL_TARGET: Target = Target {
    name: "emqx_acl",
    check: |input| import("acl.conf", &[b"{allow, all, publish, []}.\n", input].concat()),
    seeds: || {
        lines(
            r##"{allow, {username, {re, "^a$"}}, subscribe, ["$SYS/#"]}. % comment
            {deny, all, subscribe, [{eq, "#"}, "+/b/+"]}.
            {allow, {user, <<"a"/utf8>>}, pubsub, ["%u/%c"]}.
            {deny, {'and', [{clientid, "a"}, {ipaddr, "10.0.0.0/8"}]}, all, ["x-${clientid}/#"]}.
            {allow, all, {publish, [{qos, [0, 1]}, {retain, false}]}, ["${username}/a"]}.
            {allow, all}."##,
        )
    },
    words: &[
        b"\n",
        b"{",
        b"}",
        b"[",
        b"]",
        b",",
        b".",
        b"\"",
        b"'",
        b"\\",
        b"/",
        b"+",
        b"#",
        b"$",
        b"%u",
        b"${username}",
        b"deny",
        b"all",
        b"\xc3\xa9",
    ],
    bytes_max: 1_024,
};

pub(super) const USERS_TARGET: Target = Target {
    name: "emqx_users",
    check: |input| {
        for conf in [
            &b"authentication {backend = built_in_database, bootstrap_file = users.csv}"[..],
            b"api_key.bootstrap_file = users.csv",
        ] {
            import_all(&[("users.csv", input), ("emqx.conf", conf)]);
        }
    },
    seeds: || {
        let hash = "547fed14f6abc170c29ed099d4ec8a943cb984781a59ea0f76880af605f32c7e";
        let files = [
            format!("user_id,password_hash,salt,is_superuser\na,{hash},4f1c,true"),
            "sep=;\r\n\"Password\";user_id\r\n\"a;\"\"b\";c\r\n".to_owned(),
            format!(r#"[{{"user_id": "a", "password_hash": "{hash}", "salt": null}}]"#),
            "user_id\tpassword\n\na\tb\t\n".to_owned(),
            r#"[{"user_id": "a", "password": 1, "is_superuser": true}, {"user_id": "a"}]"#
                .to_owned(),
            "key:secret\nother:secret:viewer".to_owned(),
        ];
        files.map(String::into_bytes).into()
    },
    words: &[b"\n", b"\r", b",", b";", b"\t", b":", b"\"", b"sep=", b"\xef\xbb\xbf", b"\xff\xfe"],
    bytes_max: 1_024,
};

pub(super) const TABLE_TARGET: Target = Target {
    name: "emqx_table",
    check: |input| {
        let length = (input.len() as u32).to_be_bytes();
        for bytes in
            [[TABLE_START, input].concat(), [TABLE_START, &length, b"bWLA", input].concat()]
        {
            let offset = operator_emqx::table_rows(&bytes, "t").err();
            assert!(offset.is_none_or(|offset| offset < bytes.len()));
        }
    },
    seeds: || {
        let terms: [&[u8]; 7] = [
            b"a\x07",
            b"n\x02\x01\xff\xff",
            b"m\0\0\0\x02ab",
            b"l\0\0\0\x01k\0\x01aj",
            b"t\0\0\0\x01w\x01kb\0\0\0\x01",
            b"Xw\x01n\0\0\0\0\0\0\0\0\0\0\0\0",
            b"p\0\0\0\x05x",
        ];
        terms.map(|term| [b"\x83h\x02w\x01t", term].concat()).to_vec()
    },
    words: &[b"bWLA", b"\x83", b"h\x01", b"l\xff\xff\xff\xff", b"Z\0\x01", b"q", b"\0\0\0\x01"],
    bytes_max: 1_024,
};

/// Imports an export whose tables have one row, which is a term in Erlang's external format.
pub(super) const EXPORT_TARGET: Target = Target {
    name: "emqx_export",
    check: |row| {
        let length = (row.len() as u32).to_be_bytes();
        let archive = export(&[TABLE_START, &length, b"bWLA", row].concat());
        import_all(&[("notes.txt", b"1"), ("emqx-export-1.tar.gz", &archive.unwrap_or_default())]);
    },
    seeds: || {
        let rows: [&[u8]; 7] = [
            b"h\x05w\x11emqx_authn_mnesiah\x02w\x0bmqtt:globalm\0\0\0\x01am\0\0\0\x02pwm\0\0\0\0w\x04true",
            b"h\x03w\x08emqx_aclh\x02a\x01m\0\0\0\x01al\0\0\0\x01h\x03w\x04denyw\x03allm\0\0\0\x03a/#j",
            b"h\x03w\x08emqx_acla\0l\0\0\0\x01h\x04w\x05alloww\x03allw\x07publishh\x02w\x02eqm\0\0\0\x01#j",
            b"h\x08w\x08emqx_appm\0\0\0\x01nm\0\0\0\x01km\0\0\0\x04saltw\x04truet\0\0\0\0w\x08infinitya\x01",
            b"h\x06w\x0bemqx_bannedh\x02w\x08clientidm\0\0\0\x01cjm\0\0\0\x01ra\x01w\x08infinity",
            b"h\x06w\x0bemqx_bannedh\x02w\x0cpeerhost_neth\x03h\x04a\x0aa\0a\0a\0ja\x08jja\x01a\x09",
            b"h\x04w\x15emqx_retainer_messagejh\x08w\x07messageja\x01m\0\0\0\x01cj\
              t\0\0\0\x01w\x0apropertiest\0\0\0\x01w\x0eResponse-Topicm\0\0\0\x01rm\0\0\0\x01tm\0\0\0\x01xa\0",
        ];
        rows.map(|row| [b"\x83", row].concat()).to_vec()
    },
    words: &[
        b"j",
        b"a\xff",
        b"b\xff\xff\xff\xff",
        b"h\0",
        b"m\0\0\0\0",
        b"w\x08peerhost",
        b"+",
        b"$",
    ],
    bytes_max: 512,
};

pub(super) const XML_TARGET: Target = Target {
    name: "hivemq_xml",
    check: |input| import("config.xml", input),
    seeds: || {
        lines(
            r#"<?xml version="1.0"?><!-- a --><hivemq/>
            <hivemq><listeners><tcp-listener><port>1</port><name>a</name></tcp-listener></listeners></hivemq>
            <hivemq a='>'><mqtt><packets><max-packet-size><![CDATA[9]]></max-packet-size></packets></mqtt></hivemq>
            <!DOCTYPE a [<!ENTITY e "e">]><hivemq>&e;</hivemq>
            <file-rbac><users><user><name>a</name><password>YQ==:1:YQ==</password><roles><id>r</id></roles></user></users></file-rbac>
            <file-rbac><roles><role><id>r</id><permissions><permission><topic>${{username}}/#</topic></permission></permissions></role></roles></file-rbac>"#,
        )
    },
    words: &[
        b"\n",
        b"<a>",
        b"</a>",
        b"<a/>",
        b"<!--",
        b"-->",
        b"'",
        b"\"",
        b"&#0;",
        b"${A}",
        b"/",
        b"+",
        b"\xc3\xa9",
    ],
    bytes_max: 2_048,
};

const YAML_WORDS: &[&[u8]] = &[
    b"\n",
    b"{",
    b"}",
    b"[",
    b"]",
    b",",
    b": ",
    b":",
    b"/",
    b"..",
    b"$",
    b"${",
    b"$(",
    b"\xc3\xa9",
];

pub(super) const COMPOSE_TARGET: Target = Target {
    name: "emqx_compose",
    check: |input| {
        import("compose.yaml", &[b"services:\n emqx:\n  image: emqx:5.8\n  ", input].concat());
    },
    seeds: || {
        lines(
            r#"environment: {EMQX_MQTT__MAX_INFLIGHT: "${A:-5}", EMQX_NAME: null}
            environment: [EMQX_AUTHORIZATION__NO_MATCH=deny, EMQX_HOST]
            volumes: ["./etc:/opt/emqx/etc:ro", {source: "${PWD}/a", target: /opt/emqx/etc/acl.conf}]
            env_file: [a.env, {path: ../b.env}]
            secrets: [a, {source: b, target: /opt/emqx/etc/emqx.conf}]
            command: [sh, -c, "emqx ctl conf load compose.yaml"]"#,
        )
    },
    words: YAML_WORDS,
    bytes_max: 1_024,
};

pub(super) const DOCKERFILE_TARGET: Target = Target {
    name: "emqx_dockerfile",
    check: |input| {
        let compose: &[u8] = b"services: {emqx: {build: .}}";
        import_all(&[("Dockerfile", input), ("compose.yaml", compose), ("emqx.conf", b"")]);
    },
    seeds: || {
        lines(
            r#"FROM emqx:5.8 AS base
            COPY emqx.conf /opt/emqx/etc/
            COPY --chown=emqx --link ./ /opt/emqx/etc
            add ../a/* /opt/emqx/data/configs/cluster.hocon
            RUN sed -i 1d etc/acl.conf
            ENV EMQX_AUTHORIZATION__NO_MATCH="deny" # strict"#,
        )
    },
    words: &[b"\n", b" ", b"\\\n", b"/", b"..", b"COPY ", b"FROM a\n", b"EMQX_MQTT__", b"\xc3\xa9"],
    bytes_max: 1_024,
};

pub(super) const RESOURCE_TARGET: Target = Target {
    name: "emqx_resource",
    check: |input| {
        let start =
            b"{kind: Secret, metadata: {name: s}, stringData: {k: v}}\n---\nkind: EMQX\nspec:\n ";
        import("emqx.yaml", &[start, input].concat());
    },
    seeds: || {
        lines(
            r#"config: {data: "mqtt.max_inflight = 5"}
            coreTemplate: {spec: {replicas: 2, env: [{name: A, value: "5"}, {name: EMQX_MQTT__MAX_INFLIGHT, value: "$(A)"}]}}
            coreTemplate: {spec: {envFrom: [{prefix: EMQX_, secretRef: {name: s}}]}}
            coreTemplate: {spec: {extraVolumes: [{name: v, secret: {secretName: s}}], extraVolumeMounts: [{name: v, mountPath: /opt/emqx/etc/acl.conf, subPath: k}]}}
            bootstrapAPIKeys: [{key: a, secret: b}]
            listenersServiceTemplate: {spec: {type: LoadBalancer, ports: [{port: 1, targetPort: 2}]}}"#,
        )
    },
    words: YAML_WORDS,
    bytes_max: 1_024,
};

pub(super) const DEPLOYMENT_TARGET: Target = Target {
    name: "hivemq_deployment",
    check: |input| {
        let config = b"<hivemq><listeners><tcp-listener><port>${P}</port></tcp-listener></listeners></hivemq>";
        import_all(&[("deploy.yaml", &[b"---\n", input].concat()), ("config.xml", config)]);
    },
    seeds: || {
        lines(
            r#"services: {a: {environment: [P=1, JAVA_OPTS=-DQ=2]}}
            services: {a: {environment: {P: 1, HIVEMQ_ALLOW_ALL_CLIENTS: "false"}}}
            spec: {containers: [{env: [{name: P, value: "1"}]}]}
            spec: {containers: [{env: [{name: P, valueFrom: {secretKeyRef: {key: p}}}]}]}
            {environment: [P=1], volumes: ["a:/opt/hivemq/extensions/hivemq-kafka-extension"]}
            {environment: [P=1], command: cp a.jar /opt/hivemq/extensions}"#,
        )
    },
    words: YAML_WORDS,
    bytes_max: 1_024,
};

pub(super) const DATA_HUB_TARGET: Target = Target {
    name: "hivemq_data_hub",
    check: |input| {
        let schema = br#"{"id": "a", "version": 1, "type": "JSON", "schemaDefinition": "e30="}"#;
        let start = br#"{"id": "p", "matching": {"topicFilter": "a/#"}, "#;
        import_all(&[("policy.json", &[start, input].concat()), ("schema.json", schema)]);
    },
    seeds: || {
        let validation = |strategy, version| {
            let schemas = format!(r#"[{{"schemaId": "a", "version": "{version}"}}]"#);
            let arguments = format!(r#"{{"strategy": "{strategy}", "schemas": {schemas}}}"#);
            format!(
                r#""validation": {{"validators": [{{"type": "schema", "arguments": {arguments}}}]}}"#
            )
        };
        let validations = [validation("ALL_OF", "latest"), validation("ANY_OF", "1")];
        let policies = ["Mqtt.drop", "Mqtt.disconnect", "System.log"].into_iter().flat_map(|id| {
            let end = format!(r#""onFailure": {{"pipeline": [{{"functionId": "{id}"}}]}}}}"#);
            validations.iter().map(move |it| format!("{it}, {end}").into_bytes())
        });
        policies.collect()
    },
    words: &[b"{", b"}", b"[", b"]", b",", b"null", b"onSuccess", b"Delivery.redirectTo"],
    bytes_max: 1_024,
};

const TABLE_START: &[u8] = b"\x01\x02\x03\x04cXM\x0b";

/// An export in which every table has this content.
fn export(table: &[u8]) -> std::io::Result<Vec<u8>> {
    let conf =
        b"authentication = [{backend = built_in_database, password_hash_algorithm.name = plain}]
        authorization.sources = [{type = built_in_database}]";
    let tables = ["authn_mnesia", "acl", "app", "banned", "retainer_message"];
    let tables = tables.map(|name| (format!("mnesia/emqx_{name}"), table));
    let files = [("META.hocon".to_owned(), &b""[..]), ("cluster.hocon".to_owned(), conf)];
    let mut builder = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::none()));
    for (name, content) in files.into_iter().chain(tables) {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, format!("export/{name}"), content)?;
    }
    builder.into_inner()?.finish()
}

fn lines(text: &str) -> Vec<Vec<u8>> {
    text.lines().map(|line| line.trim().into()).collect()
}

/// Imports a directory with only this file.
fn import(name: &str, content: &[u8]) {
    import_all(&[(name, content)]);
}

/// Imports a directory with these files, of which only the first has more than one line.
fn import_all(files: &[(&str, &[u8])]) {
    let contents = BTreeMap::from_iter(files.iter().copied());
    let read = |name: &str| Ok(contents[name].to_vec());
    let input = Input::new(files.iter().map(|(name, _)| (*name).to_owned()), None, &read);
    let text = input.text(files[0].0).unwrap_or_default();
    // A carriage return on its own also ends a line, as in old spreadsheets' CSV.
    let lines = text.replace("\r\n", "\n").split(['\n', '\r']).count();
    let options = Options { name: "a", version: "0.2.0", ..Options::default() };
    let result = match operator_hivemq::is_hivemq_input(&input) {
        true => operator_hivemq::import(&input, options),
        false if operator_emqx::is_emqx_input(&input) => operator_emqx::import(input, &[], options),
        false => return,
    };
    match result {
        Err(Error::File { path, reason }) => {
            let line = path.rsplit_once(':').and_then(|(_, line)| line.parse().ok()).unwrap_or(0);
            assert!(line <= lines, "{path}: {reason}");
        }
        Err(Error::Refused { object, reason }) => {
            assert!(!object.starts_with("MqttAcl"), "a valid rule gave an invalid ACL: {reason}");
        }
        _ => {}
    }
}
