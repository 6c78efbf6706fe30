//! Groups whose members are selected by client ID or username when they connect. Pure.
//!
//! The group's name contains its selector, so the record format is that of any other group.

use std::sync::{Arc, OnceLock};

pub use regex::bytes::Regex;
use regex::bytes::RegexBuilder;
use rpds::HashTrieMapSync;
use serde::{Deserialize, Serialize};

use crate::record::ClientIdPattern;

/// The name prefix of these groups. No namespace has a `$` in its name.
pub const GROUP_PREFIX: &str = "k8s:$clients:";
/// Maximum memory of a compiled pattern, and of its cache on each thread.
const PATTERN_BYTES_MAX: usize = 64 << 10;
/// The index uses at most this many bytes at the start of a name.
const INDEXED_BYTES_MAX: usize = 64;

/// Conditions on a client, which must all hold.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClientSelector {
    /// The client's [team](crate::team); `None` for the clients of the cluster's owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// A [`ClientIdPattern`].
    #[serde(rename = "clientID", skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// A [regular expression](compile_pattern) for the client ID.
    #[serde(rename = "clientIDPattern", skip_serializing_if = "Option::is_none")]
    pub client_id_pattern: Option<String>,
    /// A regular expression for the username. It never matches a client without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub username_pattern: Option<String>,
}

/// Compiles a regular expression that matches bytes, in linear time.
///
/// # Errors
/// The syntax is wrong, or the expression is too large.
pub fn compile_pattern(pattern: &str) -> Result<Regex, regex::Error> {
    let mut builder = RegexBuilder::new(pattern);
    builder.unicode(false).size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX).build()
}

/// Text that every match of the pattern starts with; empty if there is none.
pub fn literal_prefix(pattern: &str) -> &str {
    let rest = pattern.strip_prefix('^').filter(|it| !it.contains('|')).unwrap_or_default();
    let is_literal = |it: &u8| it.is_ascii_alphanumeric() || b"-_:/@".contains(it);
    let length = rest.bytes().take_while(is_literal).count();
    let is_last_optional = rest[length..].starts_with(['?', '*', '{']);
    &rest[..length.saturating_sub(is_last_optional.into())]
}

impl ClientSelector {
    /// The name of its group.
    pub fn group_name(&self) -> String {
        format!("{GROUP_PREFIX}{}", serde_json::to_string(self).unwrap_or_default())
    }

    /// Text that the client ID or the username of every member starts with.
    fn index_key(&self) -> Box<[u8]> {
        let patterns = self.client_id_pattern.iter().chain(&self.username_pattern);
        let id = self.client_id.as_deref().map(|it| it.trim_end_matches('*'));
        let longest = patterns.map(|it| literal_prefix(it)).chain(id).max_by_key(|it| it.len());
        longest.unwrap_or_default().bytes().take(INDEXED_BYTES_MAX).collect()
    }
}

/// A selector whose patterns are compiled on first use, so that applying a policy stays quick.
#[derive(Debug)]
struct Matcher {
    selector: ClientSelector,
    client_id: Option<ClientIdPattern>,
    compiled: [OnceLock<Option<Regex>>; 2],
}

impl Matcher {
    fn matches(&self, team: Option<&str>, username: Option<&str>, client_id: &str) -> bool {
        let ClientSelector { client_id_pattern, username_pattern, .. } = &self.selector;
        let names = [(client_id_pattern, Some(client_id)), (username_pattern, username)];
        self.selector.team.as_deref() == team
            && self.client_id.as_ref().is_none_or(|it| it.matches(client_id))
            && names.into_iter().zip(&self.compiled).all(|((pattern, name), compiled)| {
                let Some(pattern) = pattern else { return true };
                let regex = compiled.get_or_init(|| compile_pattern(pattern).ok());
                regex.as_ref().zip(name).is_some_and(|(it, name)| it.is_match(name.as_bytes()))
            })
    }
}

type ByGroup = HashTrieMapSync<Box<str>, Arc<Matcher>>;

/// A policy's selectors by index key and group name. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Selectors(HashTrieMapSync<Box<[u8]>, ByGroup>);

impl Selectors {
    /// Adds or removes a group. Ignores groups without a selector.
    pub(crate) fn set(&mut self, group: &str, is_added: bool) {
        let json = group.strip_prefix(GROUP_PREFIX);
        let Some(selector) = json.and_then(|it| serde_json::from_str::<ClientSelector>(it).ok())
        else {
            return;
        };
        let key = selector.index_key();
        let mut groups = self.0.get(&key).cloned().unwrap_or_default();
        if is_added {
            let client_id = selector.client_id.as_deref().map(ClientIdPattern::parse);
            let matcher = Matcher { selector, client_id, compiled: Default::default() };
            groups.insert_mut(group.into(), Arc::new(matcher));
        } else {
            groups.remove_mut(group);
        }
        match groups.is_empty() {
            true => _ = self.0.remove_mut(&key),
            false => self.0.insert_mut(key, groups),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The names of a client's groups, in any order and possibly repeated. Only patterns without a
    /// [`literal_prefix`] are tried on every client.
    pub(crate) fn groups_of<'a>(
        &'a self,
        team: Option<&'a str>,
        username: Option<&'a str>,
        client_id: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        let prefixes = |name: &'a str| {
            (1..=name.len().min(INDEXED_BYTES_MAX)).map(move |length| &name.as_bytes()[..length])
        };
        let keys = prefixes(client_id).chain(username.into_iter().flat_map(prefixes));
        let candidates = keys.chain([&b""[..]]).filter_map(|key| self.0.get(key)).flatten();
        candidates.filter(move |(_, it)| it.matches(team, username, client_id)).map(|it| &**it.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        #[test]
        fn the_index_finds_every_pattern_that_matches(
            pattern in r"\^?([ab]|[ab][?*+]|b\{0\}|\(\?i\)|\(a\)\?|\.|\|){0,4}\$?",
            name in "[abA]{0,4}",
        ) {
            let is_match = compile_pattern(&pattern).unwrap().is_match(name.as_bytes());
            let selector = ClientSelector { username_pattern: Some(pattern), ..Default::default() };
            let mut selectors = Selectors::default();
            selectors.set(&selector.group_name(), true);
            prop_assert_eq!(selectors.groups_of(None, Some(&name), "x").count() > 0, is_match);
            prop_assert_eq!(selectors.groups_of(Some("team"), Some(&name), "x").count(), 0);
            selectors.set(&selector.group_name(), false);
            prop_assert!(selectors.is_empty());
        }
    }
}
