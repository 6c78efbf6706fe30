//! `config.xml` and the extensions beside it.

use broker_policy::external_user::ExternalUser;
use broker_policy::{Action, Policy};
use operator_migration::Difference::{Different, Translated, Unsupported};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

use crate::*;

const CONFIG: &str = r#"<?xml version="1.0"?>
<hivemq>
  <listeners>
    <tcp-listener><port>1884</port><bind-address>0.0.0.0</bind-address></tcp-listener>
    <tls-websocket-listener><port>8001</port>
      <tls><keystore><password>store-secret</password></keystore></tls>
    </tls-websocket-listener>
  </listeners>
  <mqtt>
    <packets><max-packet-size>2048</max-packet-size></packets>
    <queued-messages><strategy>discard-oldest</strategy></queued-messages>
  </mqtt>
</hivemq>"#;

#[test]
fn a_packet_size_of_zero_is_the_default() {
    let limit = |config: &str| {
        spec(&imported(&[("config.xml", config)]))["brokerConfig"]["mqtt"]["packet_bytes_max"]
            .take()
    };
    assert_eq!(limit(&CONFIG.replace("2048", "0")), limit("<hivemq/>"));
}

#[test]
fn listeners_and_limits_are_carried_over_however_the_file_was_saved() {
    let there = imported(&[("config.xml", CONFIG)]);
    let spec = spec(&there);
    let listeners =
        [0, 1].map(|at| json!([spec["listeners"][at]["protocol"], spec["listeners"][at]["port"]]));
    assert_eq!(listeners, [json!(["mqtt", 1884]), json!(["wss", 8001])]);
    assert_eq!(spec["brokerConfig"]["mqtt"]["packet_bytes_max"], 2_048);
    assert_says(&there, Translated, "config.xml:10 mqtt.packets.max-packet-size");
    assert_says(&there, Different, "config.xml:11 mqtt.queued-messages.strategy");
    assert_says(
        &there,
        Unsupported,
        "config.xml:6 listeners.tls-websocket-listener.tls.keystore.password",
    );
    assert!(!there.report.render(99).contains("store-secret"));
    let windows = imported(&[("config.xml", &format!("\u{FEFF}{}", CONFIG.replace('\n', "\r\n")))]);
    assert_eq!((crate::spec(&windows), windows.report.render(99)), (spec, there.report.render(99)));
}

#[test]
fn hivemq_defaults_are_carried_over() {
    let spec = spec(&imported(&[("config.xml", "<hivemq/>")]));
    for (pointer, value) in [
        ("/sessions/inflightMax", json!(50)),
        ("/sessions/queuedMessagesMax", json!(1_000)),
        ("/sessions/expiryMax", json!("4294967295s")),
        ("/brokerConfig/mqtt/on_denial", json!("disconnect_publisher")),
        ("/brokerConfig/mqtt/receive_maximum", json!(10)),
        ("/brokerConfig/mqtt/topic_alias_maximum", json!(5)),
        ("/brokerConfig/mqtt/keep_alive_max_seconds", json!(0)),
        ("/brokerConfig/mqtt/packet_bytes_max", json!(7 << 20)),
        ("/brokerConfig/delayed/messages_max", json!(0)),
    ] {
        assert_eq!(spec.pointer(pointer), Some(&value), "{pointer}");
    }
}

#[test]
fn each_enabled_extension_that_is_not_translated_is_reported_with_its_replacement() {
    let there = imported(&[
        ("config.xml", CONFIG),
        ("extensions/hivemq-allow-all-extension/a.jar", ""),
        ("extensions/hivemq-kafka-extension/a.jar", ""),
        ("extensions/hivemq-mysql-extension/DISABLED", ""),
        ("Dockerfile", "COPY a /opt/hivemq/extensions/hivemq-bridge-extension"),
    ]);
    assert_eq!(spec(&there)["authentication"][0]["acceptAll"], true);
    for part in [
        "extensions/hivemq-kafka-extension",
        "MqttSink",
        "Dockerfile hivemq-bridge-extension",
        "MqttBridge",
    ] {
        assert_says(&there, Unsupported, part);
    }
    let list = there.report.bullets(Unsupported, 99);
    assert!(!list.contains("mysql") && !list.contains("hivemq-allow-all"), "{list}");
}

#[test]
fn no_way_to_install_an_extension_goes_unreported() {
    for (line, kind) in [
        (r#"ADD ["acme.zip", "/opt/hivemq/extensions/"]"#, Unsupported),
        ("RUN cd /opt/hivemq/extensions && unzip /tmp/acme.zip; true", Unsupported),
        ("COPY acme extensions/acme", Unsupported),
        (r#"COPY ["acme", "extensions/acme"]"#, Unsupported),
        ("RUN unzip hivemq-deny-wildcard-extension-4.1.2.zip -d extensions", Unsupported),
        ("apiVersion: hivemq.com/v1\nspec:\n  extensions:\n  - id: auth", Different),
        ("COPY acme.zip \\\n /opt/hivemq/extensions/", Different),
        ("COPY build/ /opt/hivemq/extensions/", Different),
    ] {
        let dockerfile = format!("from mirror/hivemq-ce\n{line}");
        let files = [
            ("config.xml", CONFIG),
            ("credentials.xml", "<file-rbac/>"),
            ("Dockerfile", &dockerfile),
        ];
        assert_says(&imported(&files), kind, "`Dockerfile`");
    }
    let own = "FROM hivemq/hivemq-ce\nCOPY extensions/a.xml /opt/hivemq/extensions/hivemq-file-rbac-extension/";
    let there = imported(&[
        ("config.xml", CONFIG),
        ("credentials.xml", "<file-rbac/>"),
        ("Dockerfile", own),
    ]);
    assert!(!there.report.render(99).contains("`Dockerfile`"));
    assert_says(&there, Different, "Another extension could deny");
}

#[test]
fn client_certificates_need_the_ca_even_without_a_truststore() {
    let mode = "<client-authentication-mode>REQUIRED</client-authentication-mode></tls>";
    let there = imported(&[("config.xml", &CONFIG.replace("</tls>", mode))]);
    assert_says(&there, Unsupported, "--ca-certificate");
}

#[test]
fn a_given_ca_replaces_the_truststore() {
    let (mut parameters, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let (ca, key) = (parameters.self_signed(&key).unwrap().pem(), key.serialize_pem());
    let tls = "<client-authentication-mode>REQUIRED</client-authentication-mode>
        <truststore><path>a.jks</path></truststore></tls>";
    let options = Options { ca: Some((Some(ca.as_bytes()), key.as_bytes())), ..Options::default() };
    let there = import_with(&[("config.xml", &CONFIG.replace("</tls>", tls))], options).unwrap();
    let secret = there.manifests.cluster.spec.tls.authority.secret_name.as_ref().unwrap();
    assert!(there.manifests.secrets[secret].values().any(|it| it == ca.as_bytes()));
    assert!(!there.report.render(usize::MAX).contains("add --ca-certificate"));
    assert_says(&there, Different, "in place of these truststores");
}

#[test]
fn a_changed_limit_is_reported_as_different() {
    for (setting, advice) in [
        (
            "<mqtt><queued-messages><max-queue-size>49</max-queue-size></queued-messages></mqtt>",
            "range",
        ),
        ("<restrictions><max-connections>10000001</max-connections></restrictions>", "range"),
        ("<restrictions><max-client-id-length>64</max-client-id-length></restrictions>", "bytes"),
    ] {
        let there = imported(&[("config.xml", &format!("<hivemq>{setting}</hivemq>"))]);
        assert_says(&there, Different, advice);
        assert!(!there.report.bullets(Translated, 99).contains("max-"), "{setting}");
    }
}

#[test]
fn a_cluster_is_open_only_without_an_extension_that_could_reject_clients() {
    for (extension, is_open) in [
        (&["extensions/hivemq-allow-all-extension/a.jar"][..], true),
        (
            &[
                "extensions/hivemq-allow-all-extension/a.jar",
                "extensions/own/a.jar",
                "extensions/own/DISABLED",
            ],
            true,
        ),
        (&["extensions/hivemq-prometheus-extension/a.jar"], false),
        (&["own/hivemq-extension.xml"], false),
        (&["extensions/own/a.jar"], false),
        (&["extensions/hivemq-allow-all-extension/DISABLED"], false),
        (&["extensions/acme-kafka-auth/a.jar"], false),
        (&["extensions/hivemq-file-rbac-extension/a.jar"], false),
    ] {
        let files = extension.iter().map(|name| (*name, "")).chain([("conf/config.xml", CONFIG)]);
        let there = imported(&Vec::from_iter(files));
        let spec = spec(&there);
        assert_eq!(spec["authentication"][0]["acceptAll"] == true, is_open, "{extension:?}");
        let policy = Policy::from(there.manifests.compile().records);
        let name =
            ExternalUser { source: "any".into(), ..ExternalUser::default() }.stored_name("a");
        let may_publish =
            |topic| policy.authorizer(Some(&name), "c").allows(Action::Publish, topic);
        assert_eq!(["a", "$x/a"].map(may_publish), [is_open, false]);
    }
}

#[test]
fn a_deployment_can_show_that_clients_are_rejected() {
    for (yaml, is_open) in [
        ("HIVEMQ_ALLOW_ALL_CLIENTS: 'true'", true),
        ("- name: HIVEMQ_ALLOW_ALL_CLIENTS\n  value: 'false'", false),
        ("- /srv/a:/opt/hivemq/extensions/hivemq-prometheus-extension", true),
        ("- /srv/a:/opt/hivemq/extensions/hivemq-file-rbac-extension:ro", false),
        ("- /srv/a:/opt/hivemq/extensions/hivemq-dns-cluster-discovery", true),
        ("COPY hivemq-kafka-extension-4.9.0.zip /opt/hivemq/extensions/", true),
        ("COPY hivemq-kafka-extension-${VERSION}.zip /opt/hivemq/extensions/", true),
        ("- /srv/a:/opt/hivemq/extensions/hivemq-kafka-auth-extension", false),
        ("- /srv/a:/opt/hivemq/extensions", false),
        ("COPY auth /opt/hivemq-ce-2021.3/extensions/auth", false),
        ("cp -r auth ${HIVEMQ_HOME}/extensions/", false),
        ("enable: hivemq-enterprise-security-extension", false),
        ("apiVersion: hivemq.com/v1\nspec:\n  extensions:\n  - id: auth", false),
        ("data: {credentials.xml: <file-rbac/>}", false),
        ("HIVEMQ_ALLOW_ALL_CLIENTS: 0\nOTHER: true", false),
        ("- name: HIVEMQ_ALLOW_ALL_CLIENTS\n  value: 'true'", true),
        ("RUN touch extensions/hivemq-allow-all-extension/DISABLED", false),
        ("RUN rm -rf extensions/hivemq-allow-all-extension", false),
        ("# - /srv/a:/opt/hivemq/extensions/own", true),
        ("extensions:\n  health_check: {target: hivemq}", true),
        ("# See https://www.hivemq.com/extensions/", true),
        ("FROM temurin\nWORKDIR /opt/hivemq\nCOPY a extensions/a", false),
        ("FROM php\nENV MQTT_HOST=hivemq\nCOPY a.so /php/extensions/a", true),
    ] {
        let spec = spec(&imported(&[("config.xml", CONFIG), ("deploy.yaml", yaml)]));
        assert_eq!(spec["authentication"][0]["acceptAll"] == true, is_open, "{yaml}");
    }
}

#[test]
fn no_plaintext_listener_is_assumed_in_place_of_listeners_that_were_not_read() {
    let listener = "<tls-tcp-listener><port>8883</port></tls-tcp-listener>";
    let config = format!("<hivemq><listeners>{listener}</listeners></hivemq>");
    for name in ["configmap.yaml", "config-template.xml", "config.xml.template"] {
        let error = error(&[("credentials.xml", "<file-rbac/>"), (name, &config)]);
        assert!(error.contains(name) && error.contains("were not read"), "{error}");
    }
    let mount = ("compose.yaml", "- /etc/hivemq/config.xml:/opt/hivemq/conf/config.xml");
    assert!(error(&[("credentials.xml", "<file-rbac/>"), mount]).contains("were not read"));
    let two = error(&[("config.xml", "<hivemq/>"), ("prod/config.xml", &config)]);
    assert!(two.contains("prod/config.xml"), "{two}");
    imported(&[("config.xml", &config), ("config.xml.bak", CONFIG), mount]);
    let edge = imported(&[("config.xml", &config.replace("listeners", "mqtt-listeners"))]);
    let listeners = &edge.manifests.cluster.spec.listeners;
    assert_eq!(Vec::from_iter(listeners.iter().map(|it| it.port)), [8883]);
}

#[test]
fn a_variable_is_resolved_only_if_all_deployment_files_agree_on_its_value() {
    let pod = |entry| format!("spec:\n  containers:\n  - env: [{{name: PORT, {entry}}}]");
    let (literal, secret) = (pod("value: '1999'"), pod("valueFrom: {secretKeyRef: {key: p}}"));
    let compose = |entry| format!("services: {{hivemq: {{environment: {entry}}}}}");
    for (files, is_resolved) in [
        (vec![("pod.yaml", &literal)], true),
        (vec![("pod.yaml", &literal), ("compose.yml", &compose("[PORT=1999]"))], true),
        (vec![("pod.yaml", &literal), ("compose.yml", &compose("{PORT: 1998}"))], false),
        (vec![("pod.yaml", &literal), ("prod.yaml", &secret)], false),
        (vec![("pod.yaml", &literal), ("run.sh", &"PORT=1998 hivemq".to_owned())], false),
        (vec![("compose.yml", &compose("[PORT=1999, JAVA_OPTS=-DPORT=1998]"))], false),
        (vec![("compose.yml", &compose("[PORT]"))], false),
        (vec![("compose.yml", &compose("[PORT=$OTHER]"))], false),
    ] {
        for reference in ["${PORT}", "${ENV:PORT}"] {
            let config = CONFIG.replace("1884", reference);
            let all = files.iter().map(|(name, text)| (*name, text.as_str()));
            let all = Vec::from_iter(all.chain([("config.xml", config.as_str())]));
            if is_resolved {
                let there = imported(&all);
                assert_eq!(spec(&there)["listeners"][0]["port"], 1_999);
                assert_says(&there, Different, "pod.yaml:3 PORT");
            } else {
                assert!(error(&all).contains("port depends on a variable"), "{files:?}");
            }
        }
    }
}

#[test]
fn an_unknown_value_never_turns_off_client_certificates() {
    let mode = |it| format!("<client-authentication-mode>{it}</client-authentication-mode>");
    let variables = ["${MODE}", "${mode}", "${hivemq.mode}", "{{ mode }}", "REQUIRE"].map(mode);
    for inner in variables.into_iter().chain(["${ELEMENT}".to_owned()]) {
        let config = CONFIG.replace("</tls>", &format!("{inner}</tls>"));
        assert!(error(&[("config.xml", &config)]).contains("config.xml:6"), "{inner}");
    }
}

#[test]
fn xml_entities_nesting_and_mistakes_are_rejected_with_advice() {
    for (text, expected) in [
        ("<!DOCTYPE a [<!ENTITY e SYSTEM 'other.xml'>]><hivemq>&e;</hivemq>", "remove the DOCTYPE"),
        (&format!("<hivemq>{}", "<a b='/>'>".repeat(100_000)), "config.xml:1: elements are nested"),
        ("<hivemq>\n<mqtt></hivemq>", "config.xml:2: this is not valid XML"),
        (
            &CONFIG.replace("1884", "${PORT}"),
            "config.xml:4: listeners.tcp-listener.port depends on a variable",
        ),
        (
            &CONFIG.replace(
                "<mqtt>",
                "<mqtt><retained-messages><enabled>false</enabled></retained-messages>",
            ),
            "--accept-wider",
        ),
    ] {
        let error = error(&[("config.xml", text)]);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_listener_with_a_second_truststore_or_only_tls_1_3_is_omitted() {
    let listener = |port, store| {
        format!(
            "<tls-tcp-listener><port>{port}</port><tls><truststore><path>{store}</path></truststore>\
         <client-authentication-mode>REQUIRED</client-authentication-mode></tls></tls-tcp-listener>"
        )
    };
    let strict = listener(8886, "a")
        .replace("<tls>", "<tls><protocols><protocol>TLSv1.3</protocol></protocols>");
    let all = [listener(8883, "a"), listener(8884, "b"), listener(8885, "a"), strict].concat();
    let there =
        imported(&[("config.xml", &format!("<hivemq><listeners>{all}</listeners></hivemq>"))]);
    let ports = there.manifests.cluster.spec.listeners.iter().map(|it| it.port);
    assert_eq!(Vec::from_iter(ports), [8883, 8885]);
}

#[test]
fn the_connection_limit_covers_all_listeners_together() {
    let xml =
        "<hivemq><restrictions><max-connections>600</max-connections></restrictions></hivemq>";
    let spec = spec(&imported(&[("config.xml", xml)]));
    assert_eq!(spec["brokerConfig"]["limits"]["connections_max"], 600);
}

#[test]
fn an_empty_file_has_no_setting_to_report() {
    let report = imported(&[("config.xml", "<hivemq/>")]).report.render(usize::MAX);
    assert!(!report.contains("config.xml:1"), "{report}");
}

#[test]
fn an_extension_that_a_dockerfile_adds_is_reported_next_to_file_rbac() {
    for line in ["COPY own /opt/hivemq/extensions/own", "COPY own.jar /opt/hivemq/extensions/"] {
        let there = imported(&[
            ("config.xml", CONFIG),
            ("credentials.xml", "<file-rbac/>"),
            ("Dockerfile", line),
        ]);
        assert_says(&there, Unsupported, "Dockerfile");
    }
}

#[test]
fn an_obsolete_tls_version_and_an_optional_certificate_are_reported() {
    let there = imported(&[(
        "config.xml",
        "<hivemq><listeners><tls-tcp-listener><tls>\
        <protocols><protocol>TLSv1.1</protocol></protocols>\
        <client-authentication-mode>OPTIONAL</client-authentication-mode>\
        </tls></tls-tcp-listener></listeners></hivemq>",
    )]);
    assert_says(&there, Unsupported, "tls.protocols.protocol");
    assert_says(&there, Different, "client-authentication-mode");
}

/// Real settings, each with two values.
const SETTINGS: &str = "
    listeners.tcp-listener.port 1884 1885
    listeners.tcp-listener.bind-address 0.0.0.0 127.0.0.1
    listeners.tcp-listener.name a b
    listeners.tcp-listener.proxy-protocol true false
    mqtt.session-expiry.max-interval 100 200
    mqtt.message-expiry.max-interval 100 200
    mqtt.receive-maximum.server-receive-maximum 10 20
    mqtt.packets.max-packet-size 1024 2048
    mqtt.keep-alive.max-keep-alive 100 200
    mqtt.keep-alive.allow-unlimited true false
    mqtt.topic-alias.enabled true false
    mqtt.topic-alias.max-per-client 5 10
    mqtt.subscription-identifier.enabled true false
    mqtt.wildcard-subscriptions.enabled true false
    mqtt.shared-subscriptions.enabled true false
    mqtt.retained-messages.enabled true false
    mqtt.quality-of-service.max-qos 1 2
    mqtt.queued-messages.max-queue-size 100 200
    mqtt.queued-messages.strategy discard discard-oldest
    restrictions.max-client-id-length 100 200
    restrictions.max-topic-length 100 200
    restrictions.max-connections 100 200
    restrictions.no-connect-idle-timeout 5000 9000
    restrictions.incoming-bandwidth-throttling 1000 2000
    security.allow-empty-client-id.enabled true false
    security.payload-format-validation.enabled true false
    security.utf8-validation.enabled true false
    security.allow-request-problem-information.enabled true false
    persistence.mode file in-memory
";

#[test]
fn every_setting_is_listed_and_no_translated_one_is_ignored() {
    let mut wrong = Vec::new();
    for line in SETTINGS.trim().lines() {
        let words = Vec::from_iter(line.split_whitespace());
        let item = format!("`config.xml:1 {}`", words[0]);
        let [one, other] = [words[1], words[2]].map(|value| {
            let elements = words[0].rsplit('.').chain(["hivemq"]);
            let xml = elements.fold(value.to_owned(), |inner, it| format!("<{it}>{inner}</{it}>"));
            let there = try_import(&[("config.xml", &xml)], true).unwrap();
            if !there.report.render(usize::MAX).contains(&item) {
                wrong.push(format!("{item} = {value} is not listed"));
            }
            there.report.bullets(Translated, usize::MAX).contains(&item).then(|| spec(&there))
        });
        if one.is_some() && one == other {
            wrong.push(format!("{item} has no effect"));
        }
    }
    assert_eq!(wrong, [""; 0]);
}

#[test]
fn a_listener_that_was_bound_to_one_address_is_reported_as_different() {
    let there = imported(&[("config.xml", &CONFIG.replace("0.0.0.0", "192.0.2.1"))]);
    assert_says(&there, Different, "config.xml:4 listeners.tcp-listener.bind-address");
    assert_says(&there, Different, "docs/migrate/hivemq.md#defaults");
}

#[test]
fn a_keystore_is_reported_as_lost_access_with_the_commands_that_convert_it() {
    let config = CONFIG.replace("<keystore>", "<keystore><path>conf/own.jks</path>");
    let there = imported(&[("config.xml", &config)]);
    assert_says(&there, Difference::LostAccess, "listeners.tls-websocket-listener.tls.keystore");
    assert_says(&there, Unsupported, "keytool -importkeystore -srckeystore KEYSTORE");
}

#[test]
fn declared_shared_subscriptions_are_unsupported() {
    let name = "conf/declared-shared-subscriptions.xml";
    assert_says(&imported(&[("conf/config.xml", CONFIG), (name, "<a/>")]), Unsupported, name);
}
