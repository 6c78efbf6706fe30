//! EMQX's ACL rules, from `acl.conf` or the built-in database.

use broker_config::text_decoding::{UNREADABLE, UNREADABLE_ADVICE};
use operator_migration::{Error, Location};
use regex::bytes::{Regex, RegexBuilder};

use crate::erlang::{Term, text};

/// The clients that a rule applies to.
#[derive(Debug, Clone)]
pub(super) enum RuleSubject {
    All,
    Username(String),
    UsernameMatches(Regex),
    ClientId(String),
    And(Vec<RuleSubject>),
    Or(Vec<RuleSubject>),
    /// A condition that no MqttAcl can test, such as an address.
    Unknown,
}

/// A topic of a rule.
#[derive(Debug, Clone)]
pub(super) struct Topic {
    pub(super) text: String,
    /// Whether wildcards and placeholders are plain text.
    pub(super) is_literal: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Rule {
    pub(super) allows: bool,
    pub(super) subject: RuleSubject,
    pub(super) publishes: bool,
    pub(super) subscribes: bool,
    /// Whether it applies only to some QoS levels or RETAIN flags.
    pub(super) has_flags: bool,
    /// `None` for a rule that matches everything.
    pub(super) topics: Option<Vec<Topic>>,
    pub(super) at: Location,
}

/// Syntax that the `regex` crate accepts with another meaning than PCRE's.
const OTHER_SYNTAX: [&str; 6] = ["&&", "--", "~~", r"\<", r"\>", r"\v"];
/// Syntax with which EMQX treats each byte above ASCII as a Latin-1 character.
const LATIN_1_SYNTAX: [&str; 8] = [r"\w", r"\W", r"\s", r"\S", r"\b", r"\B", "[:", "(?"];

/// The only name that a pattern such as `^name$` matches.
fn exact_name(pattern: &str) -> Option<&str> {
    let name = pattern.strip_prefix('^')?.strip_suffix('$')?;
    name.chars().all(|it| it.is_alphanumeric() || "-_".contains(it)).then_some(name)
}

/// Compiles `{re, PATTERN}` to match bytes, as EMQX does. `None` if it could match other names here.
fn compile_pattern(term: &Term) -> Option<Regex> {
    let text = term.tagged().filter(|(tag, _)| *tag == "re")?.1.text()?;
    let is_portable = text.is_ascii() && !OTHER_SYNTAX.iter().any(|it| text.contains(it));
    (is_portable || exact_name(text).is_some())
        .then(|| RegexBuilder::new(text).unicode(false).build().ok())?
}

impl RuleSubject {
    /// With `has_any_name`, `{user, all}` and `{client, all}` match every client, as in EMQX 4.
    pub(super) fn from_term(term: &Term, has_any_name: bool) -> Self {
        let all =
            |term: &Term| term.items().iter().map(|it| Self::from_term(it, has_any_name)).collect();
        let known = match term.tagged() {
            None => (term.text() == Some("all")).then_some(Self::All),
            Some(("user" | "client", Term::Atom(name))) if has_any_name && name == "all" => {
                Some(Self::All)
            }
            Some(("user" | "username", name)) => name
                .text()
                .map(|it| Self::Username(it.to_owned()))
                .or_else(|| compile_pattern(name).map(Self::UsernameMatches)),
            Some(("client" | "clientid", id)) => id.text().map(|it| Self::ClientId(it.to_owned())),
            Some(("and", parts)) => Some(Self::And(all(parts))),
            Some(("or", parts)) => Some(Self::Or(all(parts))),
            Some(_) => None,
        };
        known.unwrap_or(Self::Unknown)
    }

    /// Whether it applies to a client; `None` if that depends on something unknown.
    pub(super) fn matches(&self, username: Option<&str>, client_id: Option<&str>) -> Option<bool> {
        let combine = |parts: &[Self], decisive: bool| {
            let results =
                Vec::from_iter(parts.iter().map(|part| part.matches(username, client_id)));
            if results.contains(&Some(decisive)) {
                Some(decisive)
            } else {
                (!results.contains(&None)).then_some(!decisive)
            }
        };
        match self {
            Self::All => Some(true),
            // The caller passes each name that a rule mentions, so an unknown name is another one.
            Self::Username(name) => Some(username == Some(name)),
            Self::UsernameMatches(pattern) => username
                .filter(|name| {
                    name.is_ascii()
                        || !LATIN_1_SYNTAX.iter().any(|it| pattern.as_str().contains(it))
                })
                .map(|name| pattern.is_match(name.as_bytes())),
            Self::ClientId(id) => Some(client_id? == id),
            Self::And(parts) => combine(parts, false),
            Self::Or(parts) => combine(parts, true),
            Self::Unknown => None,
        }
    }

    /// Whether it can match usernames that it does not mention.
    pub(super) fn has_pattern(&self) -> bool {
        match self {
            Self::UsernameMatches(_) => self.usernames().is_empty(),
            Self::And(parts) | Self::Or(parts) => parts.iter().any(Self::has_pattern),
            _ => false,
        }
    }

    /// Whether it tests the username.
    pub(super) fn has_username(&self) -> bool {
        match self {
            Self::Username(_) | Self::UsernameMatches(_) => true,
            Self::And(parts) | Self::Or(parts) => parts.iter().any(Self::has_username),
            _ => false,
        }
    }

    /// The usernames that it mentions, including those in patterns such as `^name$`.
    pub(super) fn usernames(&self) -> Vec<&str> {
        match self {
            Self::Username(name) => vec![name],
            Self::UsernameMatches(pattern) => Vec::from_iter(exact_name(pattern.as_str())),
            Self::And(parts) | Self::Or(parts) => parts.iter().flat_map(Self::usernames).collect(),
            _ => Vec::new(),
        }
    }
}

fn parse_topic(term: &Term) -> Option<Topic> {
    let (text, is_literal) = match term.tagged() {
        Some(("eq", text)) => (text.text()?, true),
        _ => term.text()?.strip_prefix("eq ").map_or((term.text()?, false), |text| (text, true)),
    };
    Some(Topic { text: text.to_owned(), is_literal })
}

/// Whether an action's option excludes some packets.
fn excludes_packets(option: &Term) -> bool {
    match option.tagged() {
        Some(("qos", levels)) => !(0..=2).all(|level| {
            levels.items().contains(&Term::Integer(level.into()))
                || levels.bytes().is_some_and(|it| it.contains(&level))
        }),
        Some(("retain", flag)) => flag.text() != Some("all"),
        _ => true,
    }
}

impl Rule {
    /// `None` if a part is malformed.
    pub(super) fn new(
        [permission, action, topics]: [&Term; 3],
        subject: RuleSubject,
        at: &Location,
    ) -> Option<Self> {
        let (name, options) =
            action.tagged().map_or((action.text(), &[][..]), |(name, it)| (Some(name), it.items()));
        let (publishes, subscribes) = match name? {
            "publish" => (true, false),
            "subscribe" => (false, true),
            "all" | "pubsub" => (true, true),
            _ => return None,
        };
        let topics = match topics {
            Term::Atom(word) if word == "all" => None,
            _ => Some(topics.items().iter().map(parse_topic).collect::<Option<_>>()?),
        };
        let allows = ["deny", "allow"].iter().position(|it| permission.text() == Some(it))? == 1;
        Some(Self {
            allows,
            subject,
            publishes,
            subscribes,
            has_flags: options.iter().any(excludes_packets),
            topics,
            at: at.clone(),
        })
    }

    /// Whether it decides everything, so that EMQX never reaches a later rule.
    pub(super) const fn is_catch_all(&self) -> bool {
        matches!(self.subject, RuleSubject::All)
            && self.publishes
            && self.subscribes
            && !self.has_flags
            && self.topics.is_none()
    }
}

/// Parses `acl.conf`. `may_be_version_4`: nothing else in the input shows EMQX's version.
pub(super) fn parse_file(
    content: &str,
    start: Location,
    may_be_version_4: bool,
) -> Result<Vec<Rule>, Error> {
    let (terms, all) = (text::parse(content, start)?, Term::Atom("all".to_owned()));
    let has_action =
        |name| terms.iter().any(|(term, _)| term.tuple().get(2).and_then(Term::text) == Some(name));
    let is_certain = has_action("pubsub");
    let is_version_4 =
        is_certain || may_be_version_4 && !has_action("all") && !content.contains("${");
    // Before EMQX 5.8.9, `{allow, all}` means `#`, which leaves `$` topics to later rules.
    let hash = Term::List(vec![Term::Bytes(b"#".to_vec())]);
    let mut rules = Vec::new();
    for (term, at) in &terms {
        // If the version is only a guess, it must not widen an Allow.
        let denies = term.tuple().first().and_then(Term::text) == Some("deny");
        let who_of = |who| RuleSubject::from_term(who, is_certain || is_version_4 && denies);
        let rule = match term.tuple() {
            [permission, who] => {
                Rule::new([permission, &all, if denies { &all } else { &hash }], who_of(who), at)
            }
            [permission, who, action, topics] => {
                Rule::new([permission, action, topics], who_of(who), at)
            }
            _ => None,
        };
        let mut rule = rule.ok_or_else(|| {
            at.error("a rule must be {allow or deny, WHO, publish, subscribe or all, [TOPICS]}")
        })?;
        if format!("{:?}", (&rule.subject, &rule.topics)).contains(UNREADABLE) {
            return Err(at.error(UNREADABLE_ADVICE));
        }
        for topic in
            rule.topics.iter_mut().flatten().filter(|topic| is_version_4 && !topic.is_literal)
        {
            let levels = topic.text.split('/').map(|level| match level {
                "%u" => "${username}",
                "%c" => "${clientid}",
                other => other,
            });
            topic.text = Vec::from_iter(levels).join("/");
        }
        rules.push(rule);
    }
    Ok(rules)
}
