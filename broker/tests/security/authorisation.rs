//! Compares the broker and console routes with the reference authoriser, using generated MqttAcls
//! on every publish and delivery path.

use std::collections::BTreeSet;

use broker_admin_api::IntegrationState::Running;
use broker_admin_api::path;
use broker_config::{Protocol, RawConfig, RawListener};
use broker_integration_spec::StreamRecord;
use broker_policy::{Acl, AclType, Group, PasswordHash, Policy, Record, Role};
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{Message, Options, PacketId, QoS, Session, request};
use operator_api::{MqttAcl, MqttUser};
use operator_core::policy::{PolicyInput, UserCredential, UserInput, compile};
use serde_json::{Value, json};
use test_kit::authorisation::{
    Attempt, Generator, MOUNTS, REWRITES, Reference, TOPICS, covers, is_replay, manifest, resolve,
    share_name,
};
use test_kit::http::Http;

use crate::support::broker::Broker;
use crate::support::client::{
    Client, PUBLISH, connect_tcp, connect_with, delayed_will, packet, publish_qos1, subscribe_to,
};
use crate::support::eventually;
use crate::support::node::policy;
use crate::support::process::{connection, program};

/// A topic open to all users. Its message follows those that must not arrive.
const FENCE: &str = "fence";
/// The auto-subscription of `ann`.
const AUTOMATIC: &str = "old/ann/b";
const NOT_AUTHORIZED: u8 = 0x87;
/// The client ID of HTTP callers.
const HTTP: &str = mqtt_protocol::types::ClientId::HTTP;

#[test]
fn every_spelling_of_a_topic_gets_the_decision_of_the_reference_authoriser() {
    let seeds = std::env::var("DUNLIN_ACL_SEEDS").map_or(2, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let mut world = World::new(seed);
        for round in 0..5 {
            world.context = format!("seed {seed}, round {round}");
            world.check_entries();
            world.check_subscription_conditions();
            world.check_exits_across_an_edit();
        }
    }
}

#[test]
fn one_generated_policy_gets_the_decisions_of_the_reference_authoriser() {
    let mut world = World::new(7);
    world.check_entries();
    world.check_subscription_conditions();
    world.check_exits_across_an_edit();
}

#[test]
fn a_stored_denial_with_another_brokers_placeholder_is_logged_at_startup() {
    let (acl_type, topic) = (AclType::PublishClientSend, "a/${username}".to_owned());
    let acls = vec![Acl::new(acl_type, topic, false)];
    let mut world = World::new(0);
    world.upsert(vec![Record::Role(Role { acls, ..Role::new("old") })]);
    world.broker.process.stop();
    world.broker.restart();
    assert_eq!(
        world.broker.process.log("a stored Deny has an unsupported placeholder")["role"],
        "old"
    );
}

fn configure(raw: &mut RawConfig) {
    let plain = raw.listeners.drain(..).next().unwrap();
    for mount in MOUNTS {
        for (protocol, http_publish) in [(Protocol::Mqtt, false), (Protocol::Http, true)] {
            let name = listener(protocol, mount);
            let mut listener = RawListener { name, protocol, http_publish, ..plain.clone() };
            listener.mqtt.mount_point = (!mount.is_empty()).then(|| mount.into());
            raw.listeners.push(listener);
        }
    }
    let rewrites = REWRITES.map(|(from, to)| json!({"source": from, "destination": to}));
    raw.rewrites = serde_json::from_value(json!(rewrites)).unwrap();
    raw.auto_subscriptions =
        serde_json::from_value(json!([{"filter": "old/%u/b", "qos": 1}])).unwrap();
}

fn listener(protocol: Protocol, mount: &str) -> String {
    format!("{}-{}", protocol.as_str(), mount.len())
}

fn real_topics() -> impl Iterator<Item = String> {
    MOUNTS.into_iter().flat_map(|mount| TOPICS.map(|topic| [mount, topic].concat()))
}

/// A packet with QoS 1 that is not retained.
const fn plain(client_id: &str) -> Attempt<'_> {
    Attempt { client_id, qos: 1, retain: false }
}

/// A connection, and the real topics and payloads that it has received.
struct Device {
    client: Client,
    id: String,
    mount: &'static str,
    received: Vec<(String, String)>,
}

impl Device {
    /// Records a message, or returns the body of another packet.
    fn read(&mut self) -> Option<Vec<u8>> {
        let packet = self.client.receive().unwrap();
        if packet.kind() != PUBLISH {
            return Some(packet.body);
        }
        let (topic, rest) = packet.body[2..].split_at(packet.body[1].into());
        self.client.send(&[0x40, 2, rest[0], rest[1]]);
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let payload = text(rest).rsplit('=').next().unwrap().to_owned();
        self.received.push(([self.mount, &text(topic)].concat(), payload));
        None
    }

    /// Sends a packet, and returns whether it was authorised.
    fn may(&mut self, packet: &[u8]) -> bool {
        self.client.send(packet);
        let body = std::iter::repeat_with(|| self.read()).flatten().next().unwrap();
        let code = if packet[0] >> 4 == PUBLISH { body.get(2) } else { body.last() };
        let code = code.copied().unwrap_or(0);
        assert!(code < 0x80 || code == NOT_AUTHORIZED, "{}", String::from_utf8_lossy(&body));
        code < 0x80
    }

    fn publish(&mut self, topic: &str, tag: &str, retain: bool) -> bool {
        self.may(&publish_qos1(topic, format!("={tag}").as_bytes(), retain))
    }

    /// Publishes with Topic Alias 1.
    fn publish_aliased(&mut self, topic: &str, tag: &str) -> bool {
        let length = u16::try_from(topic.len()).unwrap().to_be_bytes();
        let body = [&length, topic.as_bytes(), &[0, 1, 3, 0x23, 0, 1, b'='], tag.as_bytes()];
        self.may(&packet(0x32, &body.concat()))
    }

    fn wait_for(&mut self, topic: &str, tag: &str) {
        while !self.received.iter().any(|it| it.0 == topic && it.1 == tag) {
            assert_eq!(self.read(), None);
        }
    }

    /// Disconnects with Will Message.
    fn leave(&mut self) {
        self.client.send(&[0xE0, 1, 4]);
        self.client.until_closed();
    }
}

struct Subscriber {
    device: Device,
    session: Session,
    /// The subscriptions that it should have, as they are spelled.
    filters: Vec<String>,
    is_offline: bool,
}

struct World {
    broker: Broker,
    admin: Http,
    policy: Policy,
    random: Generator,
    reference: Reference,
    serial: usize,
    /// What is being checked, for the report of a failure.
    context: String,
    step: String,
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let (acls, settings) = (self.reference.manifests().concat(), self.reference.settings());
            eprintln!("{}: {}\n{acls}{settings}", self.context, self.step);
        }
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let broker = Broker::cluster_of(program().get_program().as_ref(), 1, configure).remove(0);
        let admin = connection(broker.process.admin, &broker.pki.administrator()).unwrap();
        let mut random = Generator(seed);
        let (reference, policy) = (random.policy(), policy(&["pump"]));
        let (serial, context, step) = Default::default();
        let mut world = Self { broker, admin, policy, random, reference, serial, context, step };
        let stream =
            json!({"name": "all", "topics": ["#", "$x/#"], "retention": {"bytes": 1 << 26}});
        world.upsert(vec![
            Record::of(&StreamRecord(serde_json::from_value(stream).unwrap())).unwrap(),
        ]);
        eventually("the stream runs", || {
            world.broker.status().integrations.iter().any(|it| it.state == Running)
        });
        world.edit();
        world
    }

    fn upsert(&mut self, records: Vec<Record>) {
        self.policy = self.broker.upsert(&self.policy, records);
        self.broker.until_enforced(&self.policy.revision().to_string());
    }

    /// Generates other MqttAcls, and applies what the operator compiles from them.
    fn edit(&mut self) {
        self.reference = self.random.policy();
        let fixed = [("ann", [FENCE, "m/fence"]), ("root", ["#", "$x/#"])].map(|(user, topics)| {
            let rule = format!(
                "effect: Allow, actions: [Publish, Subscribe, Receive], topics: {topics:?}"
            );
            manifest(
                "MqttAcl",
                user,
                &format!("priority: 1, subjects: [{{user: {user}}}], rules: [{{{rule}}}]"),
            )
        });
        let acls = [fixed.into(), self.reference.manifests()].concat();
        let acls: Vec<MqttAcl> = acls.iter().map(|it| serde_yaml::from_str(it).unwrap()).collect();
        let users: [MqttUser; 2] = ["ann", "root"]
            .map(|name| serde_yaml::from_str(&manifest("MqttUser", name, "")).unwrap());
        let hash = PasswordHash::pbkdf2_sha512(b"secret", b"twelve bytes", 1).unwrap();
        let user =
            |user| UserInput { user, credential: UserCredential::Password(hash.clone(), None) };
        let compiled = compile(&PolicyInput {
            namespace: "iot",
            cluster: "fleet",
            settings: &serde_yaml::from_str(&self.reference.settings()).unwrap(),
            users: users.iter().map(user).collect(),
            acls: acls.iter().collect(),
        });
        // The groups of earlier selectors lose their roles.
        let emptied = self.policy.records().records().filter_map(|record| match &**record {
            Record::Group(group) if compiled.records.get(&record.key()).is_none() => {
                Some(Record::Group(Group { roles: Vec::new(), ..group.clone() }))
            }
            _ => None,
        });
        let records = compiled.records.records().map(|record| (**record).clone());
        self.upsert(records.chain(emptied).collect());
    }

    fn tag(&mut self) -> String {
        self.serial += 1;
        self.serial.to_string()
    }

    fn session(&mut self) -> Session {
        self.random.pick(&[Session::Clean, Session::Resumed { seconds: 3_600 }])
    }

    /// The payload of a will is the client identifier.
    fn connect(
        &self,
        id: &str,
        mount: &'static str,
        session: Session,
        will: Option<&str>,
    ) -> Device {
        let (user, payload) = (if id == "root" { id } else { "ann" }, format!("={id}"));
        let mut options = Options::new(id).session(session).login(Some(user), Some(b"secret"));
        if let Some(topic) = will {
            options = options
                .will(delayed_will(Message::new(topic, payload.as_bytes(), QoS::AtLeastOnce), 0));
        }
        let connect = connect_with(options);
        let client = Client::accepted(
            self.broker.process.listener(&listener(Protocol::Mqtt, mount)),
            &connect,
        );
        Device { client, id: id.to_owned(), mount, received: Vec::new() }
    }

    fn http(&self, mount: &str, method: &str, path: &str, body: &str) -> bool {
        let tcp = connect_tcp(self.broker.process.listener(&listener(Protocol::Http, mount)));
        let http = Http::over(tcp.unwrap()).with_header("authorization", "Basic YW5uOnNlY3JldA==");
        let (status, text) = http.call(method, path, body).unwrap();
        assert!(matches!(status, 200 | 202 | 403 | 404), "{text}");
        status < 300
    }

    fn console(&mut self, path: &str, body: &Value) -> Value {
        let answer = self.admin.ask("POST", path, body.to_string().as_bytes()).unwrap();
        serde_json::from_slice(&answer.body).unwrap()
    }

    /// The reference's decision, with which the route behind `can` must agree.
    fn decide(&mut self, by: Attempt<'_>, mount: &str, action: &str, text: &str) -> bool {
        self.step = format!("{action} {text} below {mount:?}, {by:?}");
        let expected = self.reference.allows_spelling(by, action, mount, text);
        let question = json!({"username": "ann", "client_id": by.client_id, "action": action.to_lowercase(), "topic": text, "qos": by.qos, "retain": by.retain});
        let answer = self.console(path::POLICY_EXPLAIN, &question);
        assert_eq!(answer["explanation"]["isAllowed"], expected, "{answer}");
        expected
    }

    fn check_entries(&mut self) {
        let mut observer = self.connect("root", "", Session::Clean, None);
        // Shared, so that it gets no retained messages.
        assert!(
            ["$share/o/#", "$share/o/$x/#"].iter().all(|it| observer.may(&subscribe_to(it, 1)))
        );
        let mut expected = BTreeSet::new();
        for way in ["will", "plain", "retained", "alias", "http"].repeat(3) {
            let (tag, session) = (self.tag(), self.session());
            let (mount, mut text) = (self.random.pick(&MOUNTS), self.random.topic());
            if way == "will" {
                text = text.replace("$delayed/0/", "");
            }
            let mut device = self.connect(&tag, mount, session, (way == "will").then_some(&text));
            let by = Attempt { retain: way == "retained", ..plain(&tag) };
            let mut is_allowed = self.decide(by, mount, "Publish", &text);
            self.step += &format!(" by {way}");
            let question = json!({"username": "ann", "client_id": tag, "topic": text, "qos": 1, "retain": by.retain});
            let answer = self.console(path::MESSAGES_EXPLAIN, &question);
            assert_eq!(answer["right"]["allowed"], is_allowed, "{answer}");
            if way == "http" {
                is_allowed = self.reference.allows_spelling(plain(HTTP), "Publish", mount, &text);
            }
            let answers = match way {
                "will" => Vec::new(),
                "alias" => {
                    vec![device.publish_aliased(&text, "alias"), device.publish_aliased("", &tag)]
                }
                "http" => vec![self.http(
                    mount,
                    "POST",
                    &format!("/topics/{text}?qos=1"),
                    &format!("={tag}"),
                )],
                _ => vec![device.publish(&text, &tag, way == "retained")],
            };
            assert!(!answers.contains(&!is_allowed));
            device.leave();
            if is_allowed {
                observer.wait_for(&resolve(mount, &text), &tag);
                expected.insert((resolve(mount, &text), tag));
            }
        }
        observer.publish("$delayed/0/fence", FENCE, false);
        observer.wait_for(FENCE, FENCE);
        observer.received.retain(|(_, tag)| tag != FENCE && tag != "alias");
        assert_eq!(BTreeSet::from_iter(observer.received), expected);
    }

    /// Subscribes with every QoS, and with the share names that conditions tell apart.
    fn check_subscription_conditions(&mut self) {
        for (qos, group) in
            [0, 1, 2].into_iter().flat_map(|it| [(it, "g"), (it, "h")]).cycle().take(18)
        {
            let (id, text) = (self.tag(), self.random.subscription(group));
            let mut device = self.connect(&id, "", Session::Clean, None);
            let expected = self.decide(Attempt { qos, ..plain(&id) }, "", "Subscribe", &text);
            device.client.send(&subscribe_to(&text, qos));
            let packets = std::iter::from_fn(|| device.client.receive());
            let suback = { packets }.find(|it| it.kind() != PUBLISH).unwrap();
            assert_eq!(suback.body.last() != Some(&NOT_AUTHORIZED), expected);
        }
    }

    /// Publishes a new tag to every topic, and then to the fences.
    fn broadcast(&mut self, retain: bool) -> String {
        let (tag, mut root) = (self.tag(), self.connect("root", "", Session::Clean, None));
        for topic in real_topics().chain(MOUNTS.map(|mount| [mount, FENCE].concat())) {
            assert!(root.publish(&topic, &tag, retain));
        }
        tag
    }

    fn subscriber(&mut self) -> Subscriber {
        let (id, session, mount) = (self.tag(), self.session(), self.random.pick(&MOUNTS));
        let (text, mut device) =
            (self.random.subscription(&id), self.connect(&id, mount, session, None));
        assert_eq!(
            self.decide(plain(&id), mount, "Subscribe", &text),
            device.may(&subscribe_to(&text, 1))
        );
        assert!(device.may(&subscribe_to(FENCE, 1)));
        let mut filters = vec![text, AUTOMATIC.to_owned()];
        filters.retain(|text| self.reference.allows_spelling(plain(&id), "Subscribe", mount, text));
        let is_offline = !matches!(session, Session::Clean) && self.random.pick(&[true, false]);
        Subscriber { device, session, filters, is_offline }
    }

    fn check_exits_across_an_edit(&mut self) {
        let past = self.broadcast(true);
        let mut subscribers: Vec<_> = (0..16).map(|_| self.subscriber()).collect();
        let live = self.broadcast(false);
        for subscriber in &mut subscribers {
            self.check_deliveries(subscriber, &live, false);
            self.check_deliveries(subscriber, &past, true);
            let (mount, text) = (
                subscriber.device.mount,
                [self.random.pick(&["", "old/"]), self.random.pick(&TOPICS)].concat(),
            );
            let (by, real) = (Attempt { qos: 0, ..plain(HTTP) }, resolve(mount, &text));
            self.decide(plain(&subscriber.device.id), "", "Receive", &real);
            self.step = format!("GET {text} below {mount:?}");
            let may_read = ["Receive", "Subscribe"]
                .iter()
                .all(|it| self.reference.allows(by, it, &real, None));
            assert_eq!(self.http(mount, "GET", &format!("/retained/{text}"), ""), may_read);
            if subscriber.is_offline {
                subscriber.device.leave();
            }
        }
        self.edit();
        self.context += ", after the edit";
        let live = self.broadcast(false);
        for mut subscriber in subscribers {
            if subscriber.is_offline {
                let Device { id, mount, .. } = &subscriber.device;
                subscriber.device = self.connect(id, mount, subscriber.session, None);
            }
            self.check_deliveries(&mut subscriber, &live, false);
            let Subscriber { mut device, filters, .. } = subscriber;
            for text in filters {
                let mut packet = Vec::new();
                request::unsubscribe(V5, PacketId::MIN, &[&text], &mut packet).unwrap();
                let expected = self.decide(plain(&device.id), device.mount, "Unsubscribe", &text);
                assert_eq!(expected, device.may(&packet));
            }
        }
    }

    /// Checks which messages of a broadcast arrive. `is_past`: it came before the subscriptions.
    fn check_deliveries(&mut self, subscriber: &mut Subscriber, tag: &str, is_past: bool) {
        let Subscriber { device, filters, session, is_offline } = subscriber;
        let (reference, mount, id) = (&self.reference, device.mount, device.id.clone());
        let allows = |action, real: &str, share| reference.allows(plain(&id), action, real, share);
        let mut permitted = BTreeSet::from(MOUNTS.map(|mount| [mount, FENCE].concat()));
        for topic in real_topics().filter(|topic| allows("Receive", topic, None)) {
            for text in filters.iter().filter(|text| covers(&resolve(mount, text), &topic)) {
                self.step =
                    format!("{topic} for {text} below {mount:?}, {session:?}, past: {is_past}");
                let (is_shared, is_stream) =
                    (text.starts_with("$share/"), text.contains("$stream/"));
                let is_group = is_shared && is_stream;
                let has_past = text.contains("@first") || !is_shared && !is_stream;
                let lacks_replay = is_replay(text) && !allows("Replay", &topic, None);
                if is_past && !has_past || lacks_replay && (is_past || is_group) {
                    continue;
                }
                if reference.allows_spelling(plain(&id), "Subscribe", mount, text) {
                    device.wait_for(&topic, tag);
                    permitted.insert(topic.clone());
                } else if *is_offline && !is_stream && allows("Subscribe", &topic, share_name(text))
                    || !is_group && allows("Subscribe", &resolve(mount, text), share_name(text))
                {
                    // A queue keeps what the client could still subscribe to, and a reader that
                    // has caught up no longer needs Replay.
                    permitted.insert(topic.clone());
                }
            }
        }
        self.step = format!("{filters:?} below {mount:?}, {session:?}, past: {is_past}");
        device.wait_for(&[mount, FENCE].concat(), tag);
        let leak = device.received.iter().find(|it| it.1 == tag && !permitted.contains(&it.0));
        assert_eq!(leak, None);
    }
}
