//! From the name in a resource to topics of a rule.
//!
//! In a policy `*` is any text and `?` any character, `/` included, while `+` and `#` are plain
//! characters. So `a/*` does not match `a`, and `topicfilter/a/+` is that one filter.

use operator_core::policy::check_topic;

/// The longest topic of a rule, in characters.
const TOPIC_LENGTH_MAX: usize = 512;
/// All topics of AWS IoT Core. `#` leaves out those that begin with `$`.
pub(crate) const EVERYTHING: [&str; 2] = ["#", "$aws/#"];
/// The variables that stand for the user name.
pub(crate) const USER_VARIABLES: [&str; 2] =
    ["${iot:Connection.Thing.ThingName}", "${iot:Certificate.Subject.CommonName}"];
/// The variable for the client identifier.
pub(crate) const CLIENT_VARIABLE: &str = "${iot:ClientId}";

const NEVER_MATCHES: &str = "+ and # are plain characters there, so no topic has this name";

/// How a topic takes part in the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Form {
    /// With `match: Pattern`.
    Pattern,
    /// With `match: Literal`.
    Literal,
    /// `a/%u/#`, but not the `a/%u` that it covers. `Literal` knows no names.
    Below,
}

/// The topics for one name.
#[derive(Debug, Default)]
pub(crate) struct Topics {
    pub(crate) topics: Vec<(Form, String)>,
    /// Why they are not exactly what the name matches.
    pub(crate) difference: Option<&'static str>,
}

/// What a name is translated for.
#[derive(Clone, Copy)]
pub(crate) struct Target {
    /// It is a topic filter, and not a topic.
    pub(crate) is_filter: bool,
    /// The level that stands for the client identifier, if any may.
    pub(crate) client: Option<&'static str>,
}

/// One level of a name.
enum Level {
    /// A level that a rule can say: text, `%u` or `%c`.
    Plain(String),
    /// `*` alone.
    Star,
    /// Such a level, followed by `*`.
    Prefix(String),
    /// Anything else, and why a rule can't say it.
    Other(&'static str),
}

fn level(text: &str, target: Target) -> Level {
    if text == "*" {
        return Level::Star;
    }
    if let Some(start) = text.strip_suffix('*').filter(|start| !start.ends_with('*'))
        && let Level::Plain(start) = level(start, target)
    {
        return Level::Prefix(start);
    }
    if USER_VARIABLES.contains(&text) {
        return Level::Plain("%u".to_owned());
    }
    if text == CLIENT_VARIABLE {
        let why = "the policy limits client identifiers, and %c would stand for any";
        return target.client.map_or(Level::Other(why), |client| Level::Plain(client.to_owned()));
    }
    let escapes = [("${*}", "*"), ("${?}", "?"), ("${$}", "$")];
    let bare = escapes.iter().fold(text.to_owned(), |bare, (from, _)| bare.replace(from, "_"));
    if bare.contains("${") {
        return Level::Other(
            "for a group, a variable must be a whole level, and a name or client identifier. A device in the list of `--devices` gets its own values",
        );
    }
    if bare.contains(['*', '?']) {
        return Level::Other("MQTT has no wildcard for a part of a level");
    }
    if bare.contains("%u") || bare.contains("%c") {
        return Level::Other("%u and %c stand for names in a rule");
    }
    Level::Plain(escapes.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to)))
}

/// The text with which a resource names just this value.
pub(crate) fn escaped(value: &str) -> String {
    let each = |c| if matches!(c, '*' | '?' | '$') { format!("${{{c}}}") } else { c.to_string() };
    value.chars().map(each).collect()
}

/// Puts values in the place of variables. A variable without a value stays.
pub(crate) fn filled(text: &str, value: impl Fn(&str) -> Option<String>) -> String {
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

fn has_name(topic: &str) -> bool {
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

    /// Everything with at least one more level than `start`. `named` is the form for the filter
    /// `start/#` if that holds a name.
    fn add_below(&mut self, start: &str, target: Target, named: Form) {
        self.topics.push((Form::Pattern, format!("{start}/+/#")));
        if target.is_filter {
            let form = if has_name(start) { named } else { Form::Literal };
            self.topics.push((form, format!("{start}/#")));
        }
    }
}

/// Topics that allow no more than `name` matches.
pub(crate) fn allowing(name: &str, target: Target) -> Topics {
    if name == "*" {
        return Topics::everything();
    }
    let levels: Vec<Level> = name.split('/').map(|text| level(text, target)).collect();
    let (mut found, mut texts) = (Topics::default(), Vec::new());
    for (number, level) in (1..).zip(&levels) {
        let is_last = number == levels.len();
        match level {
            Level::Plain(text) => texts.push(text.as_str()),
            Level::Star if is_last => {}
            Level::Star => {
                found.difference = Some("a * before the end stands for one level only");
                texts.push("+");
            }
            // `pump*` covers `pump` and all below it. Nobody uses a level such as `pump-`.
            Level::Prefix(text) if is_last && text.ends_with(char::is_alphanumeric) => {
                found.difference = Some("a * in a level no longer continues that level");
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
        if !is_plain || has_name(&topic) {
            return Topics::none(
                "a rule with both + or # and a name or * would allow narrower filters too",
            );
        }
        found.topics.push((Form::Literal, topic));
    } else if matches!(levels.last(), Some(Level::Star)) {
        found.add_below(&topic, target, Form::Below);
    } else {
        found.topics.push((Form::Pattern, topic));
    }
    let is_sound = found.topics.iter().all(|(_, topic)| is_valid(topic));
    if !is_sound || found.topics.iter().any(|(_, t)| t.starts_with('$') && !is_of_aws(t)) {
        return Topics::none("no rule can name this topic");
    }
    found
}

fn is_of_aws(topic: &str) -> bool {
    topic.split('/').next() == Some("$aws")
}

/// Topics that deny at least what `name` matches; `None` if no rule can.
pub(crate) fn denying(name: &str, target: Target) -> Option<Topics> {
    if name == "*" {
        return Some(Topics::everything());
    }
    if !target.is_filter && has_wildcard(name) && !name.contains("${") {
        return Some(Topics::none(NEVER_MATCHES));
    }
    let levels: Vec<Level> = name.split('/').map(|text| level(text, target)).collect();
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
        [] if target.is_filter && has_wildcard(&start) && !has_name(&start) => {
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
            } else if target.is_filter && has_name(&start) {
                found.difference = Some("it covers the filter without its last level too");
            }
            found.add_below(&start, target, Form::Pattern);
        }
    }
    found.topics.iter().all(|(_, topic)| is_valid(topic)).then_some(found)
}
