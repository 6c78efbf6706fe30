//! The devices and services of the fleet, and their MqttUsers. Pure.

use std::collections::BTreeMap;

use crate::readings::{CHARGER, FRIDGE, GATEWAY, Kind, METER, PUMP};

const SITES: [&str; 4] = ["gdansk", "leeds", "lyon", "porto"];
/// The devices of each site.
const KINDS: [(&Kind, u8); 5] =
    [(&METER, 30), (&PUMP, 14), (&CHARGER, 12), (&FRIDGE, 6), (&GATEWAY, 3)];

/// Misbehaving devices, which demonstrate the console's diagnostics.
const HABITS: [(&str, Behaviour); 12] = [
    ("pump-gdansk-04", Behaviour::Flaps),
    ("charger-leeds-09", Behaviour::WrongPassword),
    ("meter-lyon-07", Behaviour::WrongTopic),
    ("fridge-porto-02", Behaviour::BrokenProbe),
    ("fridge-lyon-05", Behaviour::TooWarm),
    ("meter-porto-12", Behaviour::Millivolts),
    ("meter-leeds-21", Behaviour::NoClock),
    ("pump-leeds-11", Behaviour::Leaves),
    ("pump-porto-03", Behaviour::Leaves),
    ("charger-porto-06", Behaviour::Leaves),
    ("charger-porto-07", Behaviour::Leaves),
    ("gateway-gdansk-03", Behaviour::Leaves),
];

/// How a client behaves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Behaviour {
    Steady,
    /// Loses its connection every few seconds.
    Flaps,
    /// Connects once and stays offline, so its session queue grows.
    Leaves,
    WrongPassword,
    /// Publishes to a topic that no ACL allows.
    WrongTopic,
    /// Some of its readings are not numbers.
    BrokenProbe,
    /// Its readings trigger the rule.
    TooWarm,
    /// Its voltage has the wrong unit, which the schema flags.
    Millivolts,
    /// Some of its readings have no timestamp, which the schema flags.
    NoClock,
}

/// A client's role.
pub(crate) enum Job {
    /// Publishes readings under this topic, and receives commands.
    Device(&'static Kind, String),
    /// Subscribes to these filters.
    Reader(&'static [&'static str]),
    /// Sends commands to these topics, round-robin.
    Dispatcher(Vec<String>),
}

/// One client.
pub(crate) struct Member {
    pub(crate) client_id: String,
    pub(crate) user: String,
    pub(crate) job: Job,
    pub(crate) habit: Behaviour,
    pub(crate) has_certificate: bool,
    /// Whether it uses a persistent session.
    pub(crate) is_durable: bool,
}

impl Member {
    fn service(client_id: &str, user: &str, job: Job) -> Self {
        let (client_id, user) = (client_id.to_owned(), user.to_owned());
        Self {
            client_id,
            user,
            job,
            habit: Behaviour::Steady,
            has_certificate: false,
            is_durable: false,
        }
    }

    fn device(site: &str, kind: &'static Kind, number: u8) -> Self {
        let name = format!("{}-{site}-{number:02}", kind.name);
        let job = Job::Device(kind, format!("sites/{site}/{}/{name}", kind.name));
        Self {
            habit: HABITS.iter().find(|(own, _)| *own == name).map_or(Behaviour::Steady, |it| it.1),
            has_certificate: kind.has_certificate,
            is_durable: kind.is_durable,
            ..Self::service(&name, &name, job)
        }
    }

    fn manifest(&self) -> String {
        let labels = match &self.job {
            Job::Device(kind, _) => format!("role: device, kind: {}", kind.name),
            Job::Reader(_) => "role: reader".to_owned(),
            Job::Dispatcher(_) => "role: dispatcher".to_owned(),
        };
        let method = if self.has_certificate { "x509" } else { "password" };
        format!(
            "---\napiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttUser\n\
             metadata: {{name: {}, labels: {{{labels}}}}}\n\
             spec: {{clusterRef: {{name: fleet}}, authentication: {{{method}: {{}}}}}}\n",
            self.user
        )
    }
}

/// All clients, the services first.
pub(crate) fn members() -> Vec<Member> {
    let mut devices = Vec::new();
    for site in SITES {
        for (kind, count) in KINDS {
            devices.extend((1..=count).map(|number| Member::device(site, kind, number)));
        }
    }
    let ingest =
        |id| Member::service(id, "ingest", Job::Reader(&["$share/ingest/sites/+/+/+/telemetry"]));
    let reader = |name, filters| Member::service(name, name, Job::Reader(filters));
    let services = [
        ingest("ingest-1"),
        ingest("ingest-2"),
        ingest("ingest-3"),
        Member {
            has_certificate: true,
            ..reader("control-room", &["alerts/#", "sites/+/+/+/state"])
        },
        Member {
            habit: Behaviour::Leaves,
            is_durable: true,
            ..reader("cold-chain-archive", &["sites/lyon/fridge/+/telemetry", "alerts/#"])
        },
        Member::service("dispatcher", "dispatcher", Job::Dispatcher(commanded(&devices))),
    ];
    services.into_iter().chain(devices).collect()
}

/// The command topics. Every second command goes to an offline device.
fn commanded(devices: &[Member]) -> Vec<String> {
    let topics = |habit| {
        let chosen = devices.iter().filter(move |it| it.is_durable && it.habit == habit);
        chosen.filter_map(|device| match &device.job {
            Job::Device(_, base) => Some(format!("{base}/commands")),
            _ => None,
        })
    };
    let pairs = topics(Behaviour::Steady).zip(topics(Behaviour::Leaves).cycle());
    pairs.flat_map(<[String; 2]>::from).collect()
}

/// One MqttUser for each user, as YAML.
pub(crate) fn manifests() -> String {
    let by_user = members().into_iter().map(|member| (member.user.clone(), member.manifest()));
    by_user.collect::<BTreeMap<_, _>>().into_values().collect()
}
