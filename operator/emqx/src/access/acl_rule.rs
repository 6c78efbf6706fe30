//! EMQX's ACL rules, from `acl.conf` or the built-in database.

use broker_config::text_decoding::{UNREADABLE, UNREADABLE_ADVICE};
use operator_api::acl::AclConditions;
use operator_migration::{Error, Location};

use super::acl_subject::RuleSubject;
use crate::erlang::{Term, text};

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
    /// The QoS levels and RETAIN flag that it applies to.
    pub(super) when: AclConditions,
    /// `None` for a rule that matches everything.
    pub(super) topics: Option<Vec<Topic>>,
    pub(super) at: Location,
}

fn parse_topic(term: &Term) -> Option<Topic> {
    let (text, is_literal) = match term.tagged() {
        Some(("eq", text)) => (text.text()?, true),
        _ => term.text()?.strip_prefix("eq ").map_or((term.text()?, false), |text| (text, true)),
    };
    Some(Topic { text: text.to_owned(), is_literal })
}

/// The conditions in an action's options; `None` if one is unknown.
fn parse_options(options: &[Term]) -> Option<AclConditions> {
    let mut when = AclConditions::default();
    for option in options {
        match option.tagged()? {
            ("qos", levels) if when.qos.is_none() => {
                let has = |level: &u8| {
                    levels.items().contains(&Term::Integer((*level).into()))
                        || levels.bytes().is_some_and(|it| it.contains(level))
                };
                let levels =
                    Some(Vec::from_iter((0..=2).filter(has))).filter(|it| !it.is_empty())?;
                when.qos = (levels.len() < 3).then_some(levels);
            }
            ("retain", flag) if flag.text() == Some("all") => {}
            ("retain", flag) if when.retain.is_none() => {
                when.retain = Some(flag.text()?.parse().ok()?)
            }
            _ => return None,
        }
    }
    Some(when)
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
        let when = parse_options(options);
        let unknown = when.is_none().then(|| RuleSubject::Unknown("an unknown option".to_owned()));
        Some(Self {
            allows,
            subject: unknown.map_or(subject.clone(), |it| RuleSubject::And(vec![subject, it])),
            publishes,
            subscribes,
            when: when.unwrap_or_default(),
            topics,
            at: at.clone(),
        })
    }

    /// The rule in words, after its location.
    pub(super) fn quote(&self) -> String {
        let actions = [(self.publishes, "publish"), (self.subscribes, "subscribe")]
            .into_iter()
            .filter(|it| it.0);
        let topics = self
            .topics
            .as_ref()
            .map(|all| Vec::from_iter(all.iter().map(|it| &*it.text)).join(", "));
        let (effect, actions) =
            (if self.allows { "allow" } else { "deny" }, Vec::from_iter(actions.map(|it| it.1)));
        format!(
            "{}: {effect} {} to {} on {}",
            self.at,
            self.subject,
            actions.join(" and "),
            topics.as_deref().unwrap_or("all topics")
        )
    }

    /// Whether it decides everything, so that EMQX never reaches a later rule.
    pub(super) fn is_catch_all(&self) -> bool {
        matches!(self.subject, RuleSubject::All)
            && self.publishes
            && self.subscribes
            && self.when == AclConditions::default()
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
