//! Translates a resource name pattern to ACL topics.
//!
//! In a policy, `*` matches any text and `?` any character, including `/`, while `+` and `#` are
//! literal. So `a/*` does not match `a`, and `topicfilter/a/+` matches only that filter.

use operator_core::policy::check_topic;

/// The longest topic of a rule, in characters.
const TOPIC_LENGTH_MAX: usize = 512;
/// All AWS IoT Core topics. `#` does not match topics that start with `$`.
pub(crate) const EVERYTHING: [&str; 2] = ["#", "$aws/#"];
/// The variables that map to the username.
pub(crate) const USER_VARIABLES: [&str; 2] =
    ["${iot:Connection.Thing.ThingName}", "${iot:Certificate.Subject.CommonName}"];
/// The variable for the client ID.
pub(crate) const CLIENT_VARIABLE: &str = "${iot:ClientId}";

const NEVER_MATCHES: &str = "AWS treats + and # as plain characters, so no topic matches";

/// How a rule matches a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Form {
    /// With `match: Pattern`.
    Pattern,
    /// With `match: Literal`.
    Literal,
    /// `a/%u/#`, excluding the parent `a/%u`. `Literal` does not expand placeholders.
    Below,
}

/// The topics for one name.
#[derive(Debug, Default)]
pub(crate) struct Topics {
    pub(crate) topics: Vec<(Form, String)>,
    /// Why they are not exactly what the name matches.
    pub(crate) difference: Option<&'static str>,
}

/// The context in which a name is translated.
#[derive(Clone, Copy)]
pub(crate) struct Target {
    /// It is a topic filter, and not a topic.
    pub(crate) is_filter: bool,
    /// The placeholder to use for the client ID, if one is safe.
    pub(crate) client: Option<&'static str>,
}

/// One level of a name.
enum Level {
    /// A level that a rule can express: text, `%u` or `%c`.
    Plain(String),
    /// `*` alone.
    Star,
    /// Such a level, followed by `*`.
    Prefix(String),
    /// Any other level, with the reason why a rule cannot express it.
    Other(&'static str),
}

fn parse_level(text: &str, target: Target) -> Level {
    if text == "*" {
        return Level::Star;
    }
    if let Some(start) = text.strip_suffix('*').filter(|start| !start.ends_with('*'))
        && let Level::Plain(start) = parse_level(start, target)
    {
        return Level::Prefix(start);
    }
    if USER_VARIABLES.contains(&text) {
        return Level::Plain("%u".to_owned());
    }
    if text == CLIENT_VARIABLE {
        let why = "the policy limits client IDs, but %c would match any";
        return target.client.map_or(Level::Other(why), |client| Level::Plain(client.to_owned()));
    }
    let escapes = [("${*}", "*"), ("${?}", "?"), ("${$}", "$")];
    let bare = escapes.iter().fold(text.to_owned(), |bare, (from, _)| bare.replace(from, "_"));
    if bare.contains("${") {
        return Level::Other(
            "for a group, a variable must be a whole topic level, and a username or client ID. \
             List a device in `--devices` to substitute its own values",
        );
    }
    if bare.contains(['*', '?']) {
        return Level::Other("MQTT has no wildcard for a part of a level");
    }
    if bare.contains("%u") || bare.contains("%c") {
        return Level::Other("%u and %c are placeholders in an ACL rule");
    }
    Level::Plain(escapes.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to)))
}

/// Escapes a value so that a resource matches it literally.
pub(crate) fn escape_literal(value: &str) -> String {
    let each = |c| if matches!(c, '*' | '?' | '$') { format!("${{{c}}}") } else { c.to_string() };
    value.chars().map(each).collect()
}

/// Substitutes values for variables. Variables without a value are left unchanged.
pub(crate) fn substitute_variables(text: &str, value: impl Fn(&str) -> Option<String>) -> String {
    let (mut done, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("${")
        && let Some((name, after)) = after.split_once('}')
    {
        done += before;
        done += &value(name).unwrap_or_else(|| format!("${{{name}}}"));
        rest = after;
    }
    done + rest
}

fn has_wildcard(text: &str) -> bool {
    text.contains(['+', '#'])
}

fn has_placeholder(topic: &str) -> bool {
    topic.split('/').any(|level| level == "%u" || level == "%c")
}

fn is_valid(topic: &str) -> bool {
    topic.chars().count() <= TOPIC_LENGTH_MAX && check_topic(topic).is_ok()
}

/// Whether a name begins with a `$` that is not that of `$aws`.
fn is_reserved(first: &Level) -> bool {
    matches!(first, Level::Plain(text) if text.starts_with('$') && text != "$aws")
}

impl Topics {
    fn none(why: &'static str) -> Self {
        Self { topics: Vec::new(), difference: Some(why) }
    }

    fn everything() -> Self {
        Self { topics: EVERYTHING.map(|all| (Form::Pattern, all.into())).into(), difference: None }
    }

    /// Adds all topics at least one level below `start`. `named` is the form for the filter
    /// `start/#` if it contains a placeholder.
    fn add_subtree(&mut self, start: &str, target: Target, named: Form) {
        self.topics.push((Form::Pattern, format!("{start}/+/#")));
        if target.is_filter {
            let form = if has_placeholder(start) { named } else { Form::Literal };
            self.topics.push((form, format!("{start}/#")));
        }
    }
}

/// Topics that allow no more than `name` matches.
pub(crate) fn topics_for_allow(name: &str, target: Target) -> Topics {
    if name == "*" {
        return Topics::everything();
    }
    let levels: Vec<Level> = name.split('/').map(|text| parse_level(text, target)).collect();
    let (mut found, mut texts) = (Topics::default(), Vec::new());
    for (number, level) in (1..).zip(&levels) {
        let is_last = number == levels.len();
        match level {
            Level::Plain(text) => texts.push(text.as_str()),
            Level::Star if is_last => {}
            Level::Star => {
                found.difference = Some("a * before the end matches one level only");
                texts.push("+");
            }
            // `pump*` covers `pump` and all below it. Nobody uses a level such as `pump-`.
            Level::Prefix(text) if is_last && text.ends_with(char::is_alphanumeric) => {
                found.difference =
                    Some("a * within a level no longer matches the rest of that level");
                texts.extend([text.as_str(), "#"]);
            }
            Level::Prefix(_) => return Topics::none("MQTT has no wildcard for a part of a level"),
            Level::Other(why) => return Topics::none(why),
        }
    }
    let topic = texts.join("/");
    let is_plain = levels.iter().all(|level| matches!(level, Level::Plain(_)));
    if has_wildcard(name) {
        if !target.is_filter {
            return Topics::none(NEVER_MATCHES);
        }
        if !is_plain || has_placeholder(&topic) {
            return Topics::none(
                "a rule that combines + or # with a placeholder or * would allow narrower filters too",
            );
        }
        found.topics.push((Form::Literal, topic));
    } else if matches!(levels.last(), Some(Level::Star)) {
        found.add_subtree(&topic, target, Form::Below);
    } else {
        found.topics.push((Form::Pattern, topic));
    }
    let is_sound = found.topics.iter().all(|(_, topic)| is_valid(topic));
    if !is_sound || found.topics.iter().any(|(_, t)| t.starts_with('$') && !is_aws_topic(t)) {
        return Topics::none("no ACL rule can express this topic");
    }
    found
}

fn is_aws_topic(topic: &str) -> bool {
    topic.split('/').next() == Some("$aws")
}

/// Topics that deny at least what `name` matches; `None` if no rule can.
pub(crate) fn topics_for_deny(name: &str, target: Target) -> Option<Topics> {
    if name == "*" {
        return Some(Topics::everything());
    }
    if !target.is_filter && has_wildcard(name) && !name.contains("${") {
        return Some(Topics::none(NEVER_MATCHES));
    }
    let levels: Vec<Level> = name.split('/').map(|text| parse_level(text, target)).collect();
    if levels.first().is_some_and(is_reserved) {
        return None;
    }
    let plain = levels.iter().map_while(|level| match level {
        Level::Plain(text) => Some(text.as_str()),
        _ => None,
    });
    let plain: Vec<&str> = plain.collect();
    let start = plain.join("/");
    let open = "it covers all topics from its first wildcard or variable on";
    let mut found = Topics::default();
    match &levels[plain.len()..] {
        [] if target.is_filter && has_wildcard(&start) && !has_placeholder(&start) => {
            found.topics.push((Form::Literal, start));
        }
        [] => {
            found.difference = has_wildcard(&start).then_some("it covers narrower filters too");
            found.topics.push((Form::Pattern, start));
        }
        _ if plain.is_empty() => found = Topics { difference: Some(open), ..Topics::everything() },
        rest => {
            if !matches!(rest, [Level::Star]) || has_wildcard(&start) {
                found.difference = Some(open);
            } else if target.is_filter && has_placeholder(&start) {
                found.difference = Some("it covers the filter without its last level too");
            }
            found.add_subtree(&start, target, Form::Pattern);
        }
    }
    found.topics.iter().all(|(_, topic)| is_valid(topic)).then_some(found)
}
