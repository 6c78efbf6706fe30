//! Property test: imported ACLs never allow what a model of EMQX's authorisation denies.

use broker_policy::external_user::ExternalUser;
use broker_policy::{Action, Policy};
use mqtt_protocol::types::QoS;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::archive::{archive_of, table};
use crate::{BUILT_IN, policy, try_import};

const BUILT_IN_USERS: [&str; 3] = ["a", "ab", "a/b"];
const EXTERNAL_USERS: [&str; 3] = ["x", "ax", "b/a"];
const HTTP: &str = r#"{mechanism = password_based, backend = http, url = "http://login/"}"#;
/// What an MqttAcl expresses exactly comes first.
const WHO: [&str; 11] = [
    "all",
    r#"{user, "a"}"#,
    r#"{username, "x"}"#,
    r#"{username, {re, "^ab$"}}"#,
    r#"{username, {re, "^a"}}"#,
    r#"{clientid, "b"}"#,
    r#"{'or', [{user, "ab"}, {clientid, {re, "^b.?$"}}]}"#,
    r#"{'and', [{user, "a"}, {clientid, "b"}]}"#,
    r#"{'or', [{user, "a"}, {user, "x"}]}"#,
    r#"{'and', [{user, "x"}, {ipaddr, "10.0.0.0/8"}]}"#,
    r#"{ipaddr, "10.0.0.0/8"}"#,
];
/// The keys of the built-in database in the order that EMQX asks, each with its index in [`WHO`].
const KEYS: [(&str, usize); 4] =
    [(r#"{2, "b"}"#, 5), (r#"{1, "a"}"#, 1), (r#"{1, "x"}"#, 2), ("0", 0)];
const ACTIONS: [&str; 5] =
    ["publish", "subscribe", "all", "{publish, [{retain, true}]}", "{all, [{qos, 1}]}"];
const FILTERS: [&str; 23] = [
    "#",
    "+",
    "a",
    "a/#",
    "a/+",
    "a/b",
    "+/b",
    "b/#",
    "${username}/#",
    "a/${clientid}",
    "+/+/#",
    "x-${username}/#",
    "x-${clientid}/b",
    "%u/b",
    "$SYS/#",
    "$x/#",
    "$delayed/+/a/#",
    "$share/g/a",
    "${cert_cn}/#",
    "eq #",
    "eq a/+",
    "eq a/b",
    "eq ${username}/b",
];
const TOPICS: [&str; 18] = [
    "a",
    "b",
    "a/a",
    "a/b",
    "b/b",
    "x/b",
    "ab/b",
    "a/b/c",
    "b/a/b",
    "a/c",
    "x-a/b",
    "x-b/b",
    "x-x/b",
    "x-a/b/c",
    "%u/b",
    "${username}/b",
    "$x/b",
    "$SYS/b",
];
const SUBSCRIPTIONS: [&str; 11] =
    ["#", "+", "+/#", "a/#", "a/+", "+/b", "+/+", "b/#", "a/+/#", "$SYS/#", "$x/#"];

/// A rule, as indexes of [`WHO`], [`ACTIONS`] and [`FILTERS`]. Without filters, it is `{allow, all}`
/// or `{deny, all}`.
#[derive(Debug, Clone)]
struct Rule {
    allows: bool,
    who: usize,
    action: usize,
    filters: Vec<usize>,
}

/// What EMQX knows about a packet.
#[derive(Debug, Clone, Copy)]
struct Request<'a> {
    username: &'a str,
    client_id: &'a str,
    is_publish: bool,
    topic: &'a str,
    /// Whether the address, QoS and RETAIN flag meet the rules' conditions.
    meets_conditions: bool,
    /// Whether a leading wildcard matches `$`, which depends on EMQX's version.
    wildcards_match_dollar: bool,
}

/// A subscription's wildcards are ordinary levels.
fn matches(topic: &[&str], filter: &[&str]) -> bool {
    match (topic, filter) {
        (_, ["#"]) | ([], []) => true,
        ([level, topic @ ..], [own, filter @ ..]) => {
            (level == own || *own == "+") && matches(topic, filter)
        }
        _ => false,
    }
}

impl Rule {
    fn text(&self) -> String {
        let permission = if self.allows { "allow" } else { "deny" };
        if self.filters.is_empty() {
            return format!("{{{permission}, all}}.\n");
        }
        let (who, action) = (WHO[self.who], ACTIONS[self.action]);
        format!("{{{permission}, {who}, {action}, [{}]}}.\n", self.topics().join(", "))
    }

    fn topics(&self) -> Vec<String> {
        let term = |at: &usize| match FILTERS[*at].strip_prefix("eq ") {
            Some(literal) => format!("{{eq, {literal:?}}}"),
            None => format!("{:?}", FILTERS[*at]),
        };
        self.filters.iter().map(term).collect()
    }

    /// The rule's entries in a row of the built-in database.
    fn entries(&self) -> Vec<String> {
        let (permission, action) =
            (if self.allows { "allow" } else { "deny" }, ACTIONS[self.action]);
        self.topics().iter().map(|topic| format!("{{{permission}, {action}, {topic}}}")).collect()
    }

    fn matches(&self, it: Request<'_>) -> bool {
        let (name, is_b, meets) = (it.username, it.client_id == "b", it.meets_conditions);
        let who = [
            true,
            name == "a",
            name == "x",
            name == "ab",
            name.starts_with('a'),
            is_b,
            name == "ab" || is_b,
            name == "a" && is_b,
            name == "a" || name == "x",
            name == "x" && meets,
            meets,
        ];
        let action = [it.is_publish, !it.is_publish, true, it.is_publish && meets, meets];
        let has_topic = |filter: &str| match filter.strip_prefix("eq ") {
            Some(literal) => literal == it.topic,
            None if it.topic.starts_with('$')
                && filter.starts_with(['+', '#'])
                && !it.wildcards_match_dollar =>
            {
                false
            }
            None => {
                let filter =
                    filter.replace("${username}", name).replace("${clientid}", it.client_id);
                matches(&Vec::from_iter(it.topic.split('/')), &Vec::from_iter(filter.split('/')))
            }
        };
        if self.filters.is_empty() {
            return has_topic("#");
        }
        who[self.who]
            && action[self.action]
            && self.filters.iter().any(|at| has_topic(FILTERS[*at]))
    }
}

fn rules(who: usize, actions: usize, filters: usize) -> impl Strategy<Value = Vec<Rule>> {
    let who = prop_oneof![Just(0), 0..who];
    let rule = (
        any::<bool>(),
        who,
        0..actions,
        prop_oneof![7 => vec(0..filters, 1..3), 1 => Just(Vec::new())],
    );
    vec(rule.prop_map(|(allows, who, action, filters)| Rule { allows, who, action, filters }), 0..7)
}

/// EMQX's authorisers: `acl.conf`, and the built-in database before or after it.
#[derive(Debug, Clone)]
struct Authorizers {
    file: Vec<Rule>,
    database: Vec<Rule>,
    is_file_first: bool,
}

impl Authorizers {
    fn row(&self, who: usize) -> impl Iterator<Item = &Rule> {
        self.database.iter().filter(move |rule| rule.who == who && !rule.filters.is_empty())
    }

    /// All rules, in the order that EMQX tries them.
    fn rules(&self) -> Vec<&Rule> {
        let stored = Vec::from_iter(KEYS.iter().flat_map(|(_, who)| self.row(*who)));
        let file = Vec::from_iter(&self.file);
        if self.is_file_first { [file, stored] } else { [stored, file] }.concat()
    }

    fn export(&self) -> Vec<u8> {
        let rows = KEYS.iter().rev().map(|(key, who)| {
            let entries = Vec::from_iter(self.row(*who).flat_map(Rule::entries));
            format!("{{emqx_acl, {key}, [{}]}}.", entries.join(", "))
        });
        let mut sources = ["{type = built_in_database}", "{type = file, path = acl.conf}"];
        sources.rotate_left(self.is_file_first.into());
        let conf = format!("authorization.sources = [{}]", sources.join(", "));
        archive_of("5.8.0", &conf, &[("emqx_acl", table(&String::from_iter(rows)))])
    }
}

fn authorizers(who: usize, actions: usize, filters: usize) -> impl Strategy<Value = Authorizers> {
    let database = prop_oneof![Just(Vec::new()), rules(who.min(6), actions.min(3), filters)];
    (rules(who, actions, filters), database, any::<bool>())
        .prop_map(|(file, database, is_file_first)| Authorizers { file, database, is_file_first })
}

fn import(
    authorizers: &Authorizers,
    no_match: &str,
    (has_database, has_service): (bool, bool),
) -> Policy {
    let chain =
        [(has_database, BUILT_IN), (has_service, HTTP)].map(|(has, it)| if has { it } else { "" });
    let conf =
        format!("authentication = [{}]\nauthorization.no_match = {no_match}", chain.join("\n"));
    let users =
        format!("user_id,password\n{}", BUILT_IN_USERS.map(|name| format!("{name},pw\n")).concat());
    let acl = String::from_iter(authorizers.file.iter().map(Rule::text));
    let mut files: Vec<(_, Vec<u8>)> =
        vec![("emqx.conf", conf.into()), ("acl.conf", acl.into()), ("users.csv", users.into())];
    if !authorizers.database.is_empty() {
        files.push(("emqx-export-1.tar.gz", authorizers.export()));
    }
    policy(&try_import(&files, false).unwrap())
}

/// Calls `check` with each request, and whether EMQX and Dunlin allow it.
fn compare(
    authorizers: &Authorizers,
    no_match: &str,
    chain @ (has_database, has_service): (bool, bool),
    check: impl Fn(Request<'_>, bool, bool),
) {
    let (policy, rules) = (import(authorizers, no_match, chain), authorizers.rules());
    let external = ExternalUser { source: "web".into(), ..ExternalUser::default() };
    let built_in =
        BUILT_IN_USERS.map(|name| (name, name.into())).into_iter().filter(|_| has_database);
    let others = EXTERNAL_USERS.map(|name| (name, external.stored_name(name)));
    let questions = Vec::from_iter(
        TOPICS
            .into_iter()
            .chain(["$delayed/1/a/b", "$delayed/1/b"])
            .map(|it| (true, it))
            .chain(TOPICS.iter().chain(&SUBSCRIPTIONS).map(|it| (false, *it))),
    );
    for (username, stored) in built_in.chain(others) {
        // The users of a provider that is added later may have less access, but never more.
        let is_later = has_database && !has_service && EXTERNAL_USERS.contains(&username);
        for client_id in ["b", "c", "b/c"] {
            let authorizer = policy.authorizer(Some(&stored), client_id);
            for &(is_publish, topic) in &questions {
                for [meets_conditions, wildcards_match_dollar] in
                    [[false; 2], [true, false], [false, true], [true; 2]]
                {
                    let qos = if meets_conditions { QoS::AtLeastOnce } else { QoS::AtMostOnce };
                    let subscribes =
                        |prefix| authorizer.allows_subscription(&format!("{prefix}{topic}"), qos);
                    let publishes =
                        |topic| !authorizer.denies(Action::Publish, topic, qos, meets_conditions);
                    let here = match (is_publish, topic.strip_prefix("$delayed/1/")) {
                        (true, Some(topic)) => {
                            publishes(topic) && authorizer.delay_denial(1, topic).is_none()
                        }
                        (true, None) => publishes(topic),
                        (false, _) => subscribes("") || subscribes("$share/g/"),
                    };
                    if is_later && !here {
                        continue;
                    }
                    let request = Request {
                        username,
                        client_id,
                        is_publish,
                        topic,
                        meets_conditions,
                        wildcards_match_dollar,
                    };
                    let first = rules.iter().find(|rule| rule.matches(request));
                    check(request, first.map_or(no_match == "allow", |rule| rule.allows), here);
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(49), failure_persistence: None, max_shrink_iters: 200,
        ..ProptestConfig::with_cases(std::env::var("PROPTEST_CASES").map_or(96, |cases| cases.parse().unwrap()))
    })]

    #[test]
    fn the_result_never_allows_more(
        authorizers in authorizers(WHO.len(), ACTIONS.len(), FILTERS.len()),
        no_match in select(vec!["allow", "deny"]),
        chain in any::<(bool, bool)>(),
    ) {
        compare(&authorizers, no_match, chain, |request, there, here| {
            assert!(there || !here, "{request:?}\n{}", String::from_iter(authorizers.rules().into_iter().map(Rule::text)));
        });
    }

    #[test]
    fn ordinary_rules_decide_the_same_about_ordinary_topics(
        authorizers in authorizers(9, ACTIONS.len(), 10),
        no_match in select(vec!["allow", "deny"]),
        chain in any::<(bool, bool)>(),
    ) {
        compare(&authorizers, no_match, chain, |request, there, here| {
            let has_slash = request.username.contains('/') || request.client_id.contains('/');
            let is_ordinary = !has_slash && !request.topic.contains(['$', '+', '#']);
            assert!(there == here || !is_ordinary, "{request:?}\n{}", String::from_iter(authorizers.rules().into_iter().map(Rule::text)));
        });
    }
}
