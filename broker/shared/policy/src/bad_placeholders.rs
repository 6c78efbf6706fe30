//! Detection and correction of unsupported placeholders in ACL topics. Pure.
//!
//! A Deny with such a placeholder would deny nothing. Every ACL parser therefore rejects it, or
//! reports it and enforces its [`widen_placeholders`] form. The authoriser corrects any that remain, such as
//! ACLs stored by an earlier version.

use crate::external_user::has_placeholder;
use crate::record::{Acl, Substitution};

/// Other brokers' spellings of `%u`: EMQX, HiveMQ, RabbitMQ, Solace.
const USERNAMES: [&str; 4] = ["${username}", "${{username}}", "{username}", "$client-username"];
/// Other brokers' spellings of `%c`: the same, and AWS IoT Core.
const CLIENT_IDS: [&str; 5] =
    ["${clientid}", "${{clientid}}", "{client_id}", "$client-id", "${iot:ClientId}"];
/// The letters that follow `%` in VerneMQ and EMQX 4, and `%u` in the wrong case.
const FOREIGN_LETTERS: &str = "mCdaU";
/// Words for which `{WORD}`, `<WORD>` and `$WORD` count as placeholders, ignoring case, `-` and
/// `_`.
const WORDS: [&str; 5] = ["username", "user", "clientid", "clientusername", "vhost"];

/// An ACL topic level that looks like a placeholder, but would be matched literally.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlaceholderError {
    /// It has another broker's syntax.
    #[error(
        "{0:?} has an unsupported placeholder; write a level %u for the username or %c for the \
         client identifier"
    )]
    Foreign(String),
    /// A Deny has `%u` or `%c` where they are plain text.
    #[error("%u and %c are plain text in {0:?}; make them whole levels of a pattern")]
    Misplaced(String),
}

impl PlaceholderError {
    /// The first placeholder error in a topic, under the substitution mode `names`.
    pub fn in_topic(topic: &str, allow: bool, names: Substitution) -> Option<Self> {
        if let Some(level) = foreign_field(topic) {
            return Some(Self::Foreign(level.to_owned()));
        }
        let is_text = |level: &&str| match names {
            Substitution::Nowhere => true,
            Substitution::WholeLevels => !matches!(*level, "%u" | "%c"),
            Substitution::Anywhere => false,
        };
        let level = topic.split('/').filter(is_text).find(|level| has_percent(level, "uc"))?;
        (!allow).then(|| Self::Misplaced(level.to_owned()))
    }

    /// The first placeholder error in an ACL from dynamic security or the admin API.
    pub fn in_acl(acl: &Acl) -> Option<Self> {
        let names = match acl.acl_type.is_literal() {
            true => Substitution::Nowhere,
            false => Substitution::WholeLevels,
        };
        Self::in_topic(&acl.topic, acl.allow, names)
    }
}

/// The first level that has another broker's placeholder.
pub fn foreign_field(topic: &str) -> Option<&str> {
    topic.split('/').find(|level| has_foreign_placeholder(level))
}

/// Replaces other brokers' username and client ID placeholders with `%u` and `%c`.
pub fn translate_placeholders(topic: &str) -> String {
    map_levels(topic, |level| match level {
        _ if USERNAMES.contains(&level) => "%u",
        _ if CLIENT_IDS.contains(&level) => "%c",
        _ => level,
    })
}

/// The topic with `+` for each level that has another broker's placeholder.
pub fn widen_placeholders(topic: &str) -> String {
    map_levels(topic, |level| if has_foreign_placeholder(level) { "+" } else { level })
}

/// Makes a Deny with another broker's placeholder apply to any value of that level.
pub fn widen_denial(acl: &mut Acl) {
    if !acl.allow && foreign_field(&acl.topic).is_some() {
        acl.topic = widen_placeholders(&acl.topic);
        acl.acl_type = acl.acl_type.as_pattern();
    }
}

/// The intended form of a Deny with a [`PlaceholderError`], with `%u` and `%c` substituted anywhere.
pub(crate) fn corrected_denial(acl: &Acl, names: Substitution) -> Option<Acl> {
    let names = if acl.acl_type.is_literal() { Substitution::Nowhere } else { names };
    if acl.allow || PlaceholderError::in_topic(&acl.topic, false, names).is_none() {
        return None;
    }
    // Substitution would break a level such as `caf%c3%a9`.
    let topic = map_levels(&widen_placeholders(&translate_placeholders(&acl.topic)), |level| {
        if has_placeholder(level) && !has_percent(level, "uc") { "+" } else { level }
    });
    Some(Acl { acl_type: acl.acl_type.as_pattern(), topic, ..acl.clone() })
}

fn map_levels(topic: &str, map: fn(&str) -> &str) -> String {
    topic.split('/').map(map).collect::<Vec<_>>().join("/")
}

fn has_foreign_placeholder(level: &str) -> bool {
    let is_word = |text: &str| WORDS.contains(&&*text.replace(['-', '_'], "").to_lowercase());
    let mut enclosed = level.split(['{', '<']).skip(1).filter_map(|it| it.split_once(['}', '>']));
    level.contains("${")
        || level.contains("{{")
        || has_percent(level, FOREIGN_LETTERS)
        || enclosed.any(|(word, _)| is_word(word))
        // `$user/…` is a plausible topic.
        || level.strip_prefix('$').is_some_and(|word| word.len() > "user".len() && is_word(word))
}

/// Whether `%` and one of the letters end a word, unlike in `caf%c3%a9`.
fn has_percent(level: &str, letters: &str) -> bool {
    let mut rests =
        level.split('%').skip(1).filter_map(|it| it.strip_prefix(|c| letters.contains(c)));
    rests.any(|rest| !rest.starts_with(char::is_alphanumeric))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_of_other_brokers_are_distinguished_from_ordinary_levels() {
        let others = "${cert_common_name} dev-${clientid} ${iot:Connection.Thing.ThingName} %m %C \
                      %d-x {vhost} x-{clientId} {{name()}} <username> $username";
        for level in others.split(' ').chain(USERNAMES).chain(CLIENT_IDS) {
            let topic = format!("a/{level}/%u");
            assert_eq!(
                (foreign_field(&topic), &*widen_placeholders(&topic)),
                (Some(level), "a/+/%u")
            );
        }
        for level in "%u %c caf%c3%a9 %C3%A9 50%max 5% $aws $state $user {3f2a-77} user".split(' ')
        {
            assert_eq!(PlaceholderError::in_topic(level, false, Substitution::WholeLevels), None);
        }
    }

    #[test]
    fn a_deny_with_an_unsubstituted_placeholder_is_an_error() {
        use Substitution::{Anywhere, Nowhere, WholeLevels};
        for (topic, expected) in [("a/%u", [true, false, false]), ("dev-%c", [true, true, false])] {
            let is_mistake = |names| PlaceholderError::in_topic(topic, false, names).is_some();
            assert_eq!([Nowhere, WholeLevels, Anywhere].map(is_mistake), expected, "{topic}");
        }
    }
}
