//! A naive reference authoriser, and seeded MqttAcls and topics for it. Pure.
//!
//! It follows the manual, and shares no code with the broker or the operator. Its user is `ann`.

/// The source and destination of each topic rewrite that the broker must have.
pub const REWRITES: [(&str, &str); 2] = [("old/#", "$1"), ("m/old/#", "m/$1")];
/// The mount points of the listeners.
pub const MOUNTS: [&str; 2] = ["", "m/"];
/// The topics below each mount point.
pub const TOPICS: [&str; 6] = ["a/a", "a/b", "ann/a", "ann/b", "$x/a", "$x/b"];
/// The actions of an MqttAcl.
pub const ACTIONS: [&str; 5] = ["Publish", "Receive", "Subscribe", "Unsubscribe", "Replay"];

/// A subject, and whether it selects `ann` with a client ID.
type Subject = (&'static str, fn(&str) -> bool);

const SUBJECTS: [Subject; 5] = [
    ("user: ann", |_| true),
    ("usernamePattern: ^an", |_| true),
    ("usernamePattern: ^nn", |_| false),
    ("clientIDPattern: '[02468]$'", |id| id.ends_with(['0', '2', '4', '6', '8'])),
    ("clientID: '1*', usernamePattern: nn$", |id| id.starts_with('1')),
];

/// A `spec.when`, and whether an attempt with this action and share name meets it.
type When = (&'static str, fn(Attempt<'_>, &str, Option<&str>) -> bool);

const CONDITIONS: [When; 7] = [
    ("qos: [0, 2]", |it, _, _| it.qos != 1),
    ("qos: [1], retain: false", |it, action, _| it.qos == 1 && (action != "Publish" || !it.retain)),
    ("retain: true", |it, action, _| action != "Publish" || it.retain),
    ("shared: true", |_, action, share| action != "Subscribe" || share.is_some()),
    ("shared: false", |_, action, share| action != "Subscribe" || share.is_none()),
    ("shareName: g", |_, action, share| action != "Subscribe" || share == Some("g")),
    ("qos: [0, 1, 2]", |_, _, _| true),
];

/// The client and the flags of a packet.
#[derive(Debug, Clone, Copy, Default)]
pub struct Attempt<'a> {
    /// The client ID.
    pub client_id: &'a str,
    /// The QoS of the message or subscription.
    pub qos: u8,
    /// The RETAIN flag of a message.
    pub retain: bool,
}

/// A linear congruential generator with its seed.
#[derive(Debug)]
pub struct Generator(pub u64);

impl Generator {
    /// One of the choices.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        choices[(self.0 >> 33) as usize % choices.len()]
    }

    /// A topic name as a publisher may spell it.
    pub fn topic(&mut self) -> String {
        let prefixes = ["", "", "old/", "$delayed/0/", "$delayed/0/old/", "old/$delayed/0/"];
        [self.pick(&prefixes), self.pick(&TOPICS)].concat()
    }

    /// A topic filter as a subscriber may spell it. The stream is called `all`.
    pub fn subscription(&mut self, group: &str) -> String {
        let share = format!("$share/{group}/");
        let share = self.pick(&["", &share]);
        let stream = self.pick(&["", "", "", "$stream/all/", "$stream/all/@first/"]);
        [share, stream, self.pick(&["", "", "old/"]), &self.filter("ann")].concat()
    }

    fn filter(&mut self, name: &str) -> String {
        match self.pick(&["#", "a", name, "$x", "+"]) {
            "#" => "#".to_owned(),
            first => format!("{first}/{}", self.pick(&["a", "b", "+", "#"])),
        }
    }

    /// Two MqttAcls with conditions, two without, and the default access. Most have a broad Allow,
    /// so that denials matter.
    pub fn policy(&mut self) -> Reference {
        let mut acls =
            [1, 1, 3, 5].map(|count| (0..count).map(|_| self.rule()).collect::<Vec<_>>());
        let (actions, topic) = (ACTIONS.into(), self.pick(&["#", "#", "+/#", "$x/#"]).to_owned());
        acls[3].push(Rule { allows: true, is_literal: false, actions, topic, priority: 0 });
        for rules in &mut acls[..2] {
            let (allows, topic) =
                (self.pick(&[true, false]), self.pick(&["#", "a/#", "m/#"]).into());
            let actions = vec!["Publish", "Subscribe"];
            rules.push(Rule { allows, is_literal: false, actions, topic, priority: 0 });
        }
        let conditions = (0..2).map(|_| (self.pick(&SUBJECTS), self.pick(&CONDITIONS))).collect();
        let defaults = ACTIONS[..4].iter().copied().filter(|_| self.pick(&[true, false])).collect();
        Reference { acls: acls.into(), conditions, defaults }
    }

    fn rule(&mut self) -> Rule {
        let is_literal = self.pick(&[true, false, false, false]);
        let (name, actions) = match is_literal {
            true => ("ann", vec!["Subscribe", "Unsubscribe"]),
            false => {
                (self.pick(&["%u", "${username}"]), vec![self.pick(&ACTIONS), self.pick(&ACTIONS)])
            }
        };
        let topic = [self.pick(&["", "", "m/"]), &self.filter(name)].concat();
        let (allows, priority) = (self.pick(&[true, false, false]), self.pick(&[0, 1]));
        let actions = ACTIONS.into_iter().filter(|action| actions.contains(action)).collect();
        Rule { allows, is_literal, actions, topic, priority }
    }
}

/// A rule of an MqttAcl, with one topic filter.
#[derive(Debug)]
pub struct Rule {
    /// Whether its effect is `Allow`.
    pub allows: bool,
    /// Whether it has `match: Literal`.
    pub is_literal: bool,
    /// Some of the [`ACTIONS`].
    pub actions: Vec<&'static str>,
    /// The topic filter.
    pub topic: String,
    /// Its precedence within the MqttAcl.
    pub priority: i32,
}

/// The policy, and the authoriser.
#[derive(Debug)]
pub struct Reference {
    /// The rules of each MqttAcl, in evaluation order.
    pub acls: Vec<Vec<Rule>>,
    /// The subject and conditions of the first MqttAcls. The others apply to all that `ann` does.
    pub conditions: Vec<(Subject, When)>,
    /// The actions that are allowed where no rule matches.
    pub defaults: Vec<&'static str>,
}

impl Reference {
    /// Whether `ann` may do this with a real topic or filter, and in a share group if any.
    pub fn allows(&self, by: Attempt<'_>, action: &str, real: &str, share: Option<&str>) -> bool {
        let is_met = |at: usize| {
            self.conditions.get(at).is_none_or(|(subject, when)| {
                let is_restricted = action == "Publish" || action == "Subscribe";
                subject.1(by.client_id) && (!is_restricted || when.1(by, action, share))
            })
        };
        let applies = |rule: &&Rule| {
            let topic = rule.topic.replace("%u", "ann").replace("${username}", "ann");
            rule.actions.contains(&action)
                && if rule.is_literal { topic == real } else { covers(&topic, real) }
        };
        let rule = self.acls.iter().enumerate().filter(|it| is_met(it.0)).find_map(|(_, rules)| {
            rules.iter().filter(applies).max_by_key(|rule| (rule.priority, !rule.allows))
        });
        rule.map_or(self.defaults.contains(&action), |rule| rule.allows)
    }

    /// As [`Self::allows`], for a topic or filter as the client sends it.
    pub fn allows_spelling(&self, by: Attempt<'_>, action: &str, mount: &str, text: &str) -> bool {
        let (real, share) = (resolve(mount, text), share_name(text));
        let allows = |action, share| self.allows(by, action, &real, share);
        let needs_replay = action == "Subscribe" && is_replay(text);
        allows(action, share)
            && (!needs_replay || allows("Replay", None) && allows("Subscribe", None))
    }

    /// The generated MqttAcls in YAML.
    pub fn manifests(&self) -> Vec<String> {
        let rule = |Rule { allows, is_literal, actions, topic, priority }: &Rule| {
            let effect = if *allows { "Allow" } else { "Deny" };
            let how = if *is_literal { "Literal" } else { "Pattern" };
            format!(
                "{{effect: {effect}, actions: {actions:?}, topics: [{topic:?}], match: {how}, priority: {priority}}},"
            )
        };
        let acl = |(at, rules): (usize, &Vec<Rule>)| {
            let rules: String = rules.iter().map(rule).collect();
            let scope = self.conditions.get(at).map_or("subjects: [{user: ann}]".into(), |it| {
                format!("subjects: [{{{}}}], when: {{{}}}", it.0.0, it.1.0)
            });
            manifest("MqttAcl", &format!("generated-{at}"), &format!("{scope}, rules: [{rules}]"))
        };
        self.acls.iter().enumerate().map(acl).collect()
    }

    /// `spec.policy` of the MqttCluster in YAML.
    pub fn settings(&self) -> String {
        let field = |action: &&str| {
            let access = if self.defaults.contains(action) { "Allow" } else { "Deny" };
            format!("{}: {access},", action.to_lowercase())
        };
        format!("{{defaultAccess: {{{}}}}}", ACTIONS[..4].iter().map(field).collect::<String>())
    }
}

/// A YAML document with an object of the cluster `fleet`.
pub fn manifest(kind: &str, name: &str, fields: &str) -> String {
    format!(
        "---\napiVersion: mqtt.dunlin.io/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\n\
         spec: {{clusterRef: {{name: fleet}}, {fields}}}\n"
    )
}

/// The real topic or filter of a generated spelling.
pub fn resolve(mount: &str, text: &str) -> String {
    let levels: Vec<_> = text.split('/').collect();
    match &levels[..] {
        // The rewrite leaves the mount point in front, so nothing behind it is a prefix.
        ["old", rest @ ..] if !mount.is_empty() => [mount, &rest.join("/")].concat(),
        ["$share" | "$delayed" | "$stream", _, rest @ ..] | ["old" | "@first", rest @ ..] => {
            resolve(mount, &rest.join("/"))
        }
        _ => [mount, text].concat(),
    }
}

/// The share name of a subscription, if it is shared.
pub fn share_name(text: &str) -> Option<&str> {
    text.strip_prefix("$share/")?.split('/').next()
}

/// Whether a subscription replays a stream or joins a consumer group.
pub fn is_replay(text: &str) -> bool {
    text.contains("@first") || text.contains("/$stream/")
}

/// Whether the filter matches everything that `other` matches, level by level.
pub fn covers(filter: &str, other: &str) -> bool {
    fn levels(filter: &[&str], other: &[&str]) -> bool {
        match (filter, other) {
            (["#"], _) | ([], []) => true,
            ([own, filter @ ..], [level, other @ ..]) => {
                (own == level || *own == "+" && *level != "#") && levels(filter, other)
            }
            _ => false,
        }
    }
    let [own, others] = [filter, other].map(|text| text.split('/').collect::<Vec<_>>());
    filter.starts_with('$') == other.starts_with('$') && levels(&own, &others)
}
