//! A trie of ranked topic filters, keyed by topic level. Pure.

use super::Identity;
use crate::record::Substitution;

/// Sentinel rank: no rule matches.
pub(super) const UNRANKED: u32 = u32::MAX;
const ROOT: usize = 0;
const NO_NODE: usize = usize::MAX;
const USERNAME: &str = "%u";
const CLIENT_ID: &str = "%c";

/// The kind of search input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Search {
    /// A topic name, to be matched.
    TopicName,
    /// A topic filter, to be covered.
    TopicFilter,
}

/// A tree of topic filter levels, with exactly one path to each node.
#[derive(Debug)]
pub(super) struct Trie {
    nodes: Vec<Node>,
}

#[derive(Debug)]
struct Node {
    /// Children for literal levels, sorted.
    literals: Vec<(Box<str>, usize)>,
    single_level: usize,
    username: usize,
    client_id: usize,
    /// Children for levels with an embedded placeholder, such as `dev-%c`.
    composed: Vec<(Box<str>, usize)>,
    /// Rank of the filter that ends here.
    end: u32,
    /// Rank of the filter that continues with `#`.
    multi_level: u32,
    /// The lowest rank in this subtree, used to prune searches.
    lowest_rank: u32,
}

impl Node {
    const fn new() -> Self {
        Self {
            literals: Vec::new(),
            single_level: NO_NODE,
            username: NO_NODE,
            client_id: NO_NODE,
            composed: Vec::new(),
            end: UNRANKED,
            multi_level: UNRANKED,
            lowest_rank: UNRANKED,
        }
    }
}

impl Default for Trie {
    fn default() -> Self {
        Self { nodes: vec![Node::new()] }
    }
}

impl Trie {
    /// Inserts a valid filter. Duplicates keep the lowest rank.
    pub(super) fn insert(&mut self, filter: &str, rank: u32, names: Substitution) {
        let node = self.descend(filter.split('/').take_while(|level| *level != "#"), rank, names);
        let slot = if filter.ends_with('#') { &mut node.multi_level } else { &mut node.end };
        *slot = rank.min(*slot);
    }

    /// Lets the `+` at the end of a filter, or before its `#`, cover a `#` in its place.
    pub(super) fn insert_hash_for_plus(&mut self, filter: &str, rank: u32, names: Substitution) {
        if let Some(start) = filter.strip_suffix("/#").unwrap_or(filter).strip_suffix("/+") {
            let node = self.descend(start.split('/').chain(["#"]), rank, names);
            node.end = node.end.min(rank);
        }
    }

    fn descend<'a>(
        &mut self,
        levels: impl Iterator<Item = &'a str>,
        rank: u32,
        names: Substitution,
    ) -> &mut Node {
        let mut at = ROOT;
        self.nodes[at].lowest_rank = self.nodes[at].lowest_rank.min(rank);
        for level in levels {
            at = self.child(at, level, names);
            self.nodes[at].lowest_rank = self.nodes[at].lowest_rank.min(rank);
        }
        &mut self.nodes[at]
    }

    pub(super) fn is_empty(&self) -> bool {
        self.nodes[ROOT].lowest_rank == UNRANKED
    }

    /// Whether any filter uses `%u` or `%c`.
    pub(super) fn has_placeholders(&self) -> bool {
        self.nodes.iter().any(|node| {
            node.username != NO_NODE || node.client_id != NO_NODE || !node.composed.is_empty()
        })
    }

    fn child(&mut self, at: usize, level: &str, names: Substitution) -> usize {
        let new = self.nodes.len();
        let node = &mut self.nodes[at];
        let slot = match level {
            "+" => &mut node.single_level,
            USERNAME if names != Substitution::Nowhere => &mut node.username,
            CLIENT_ID if names != Substitution::Nowhere => &mut node.client_id,
            _ if names == Substitution::Anywhere
                && (level.contains(USERNAME) || level.contains(CLIENT_ID)) =>
            {
                let same = node.composed.iter().position(|(text, _)| **text == *level);
                let place = same.unwrap_or(node.composed.len());
                if same.is_none() {
                    node.composed.push((level.into(), NO_NODE));
                }
                &mut node.composed[place].1
            }
            _ => match node.literals.binary_search_by(|(text, _)| (**text).cmp(level)) {
                Ok(found) => &mut node.literals[found].1,
                Err(place) => {
                    node.literals.insert(place, (level.into(), NO_NODE));
                    &mut node.literals[place].1
                }
            },
        };
        if *slot == NO_NODE {
            *slot = new;
            self.nodes.push(Node::new());
            return new;
        }
        *slot
    }

    /// The lowest rank of a filter that matches or covers the topic, if below `best`.
    pub(super) fn search(
        &self,
        search: Search,
        topic: &str,
        identity: &Identity,
        lowest_rank: u32,
    ) -> u32 {
        let mut walk = Walk { trie: self, search, identity, lowest_rank };
        if topic.starts_with('$') {
            walk.visit_dollar_root(topic);
        } else {
            walk.visit(ROOT, Some(topic));
        }
        walk.lowest_rank
    }
}

struct Walk<'a> {
    trie: &'a Trie,
    search: Search,
    identity: &'a Identity,
    lowest_rank: u32,
}

impl Walk<'_> {
    /// Only filters that start with `$` match topics that start with `$`.
    fn visit_dollar_root(&mut self, topic: &str) {
        let (level, rest) = split_level(topic);
        self.visit_literal(ROOT, level, rest);
    }

    /// Visits a node with the remaining levels. The deepest filter bounds the recursion.
    fn visit(&mut self, at: usize, levels: Option<&str>) {
        let node = &self.trie.nodes[at];
        if node.lowest_rank >= self.lowest_rank {
            return;
        }
        self.lowest_rank = self.lowest_rank.min(node.multi_level);
        let Some(levels) = levels else {
            self.lowest_rank = self.lowest_rank.min(node.end);
            return;
        };
        let (level, rest) = split_level(levels);
        self.visit_literal(at, level, rest);
        let is_taken = self.search == Search::TopicName || level != "#";
        if node.single_level != NO_NODE && is_taken {
            self.visit(node.single_level, rest);
        }
        if node.username != NO_NODE
            && let Some(name) = self.identity.username.as_deref()
            && let Some(rest) = strip_name(levels, name)
        {
            self.visit(node.username, rest);
        }
        if node.client_id != NO_NODE
            && let Some(rest) = strip_name(levels, &self.identity.client_id)
        {
            self.visit(node.client_id, rest);
        }
        for (text, next) in &node.composed {
            if let Some(rest) = strip_composed(levels, text, self.identity) {
                self.visit(*next, rest);
            }
        }
    }

    fn visit_literal(&mut self, at: usize, level: &str, rest: Option<&str>) {
        let literals = &self.trie.nodes[at].literals;
        if let Ok(found) = literals.binary_search_by(|(text, _)| (**text).cmp(level)) {
            self.visit(literals[found].1, rest);
        }
    }
}

/// Splits off the first level. Levels are short, so a plain loop is faster than a search with
/// set-up costs.
fn split_level(levels: &str) -> (&str, Option<&str>) {
    match levels.bytes().position(|byte| byte == b'/') {
        Some(at) => (&levels[..at], Some(&levels[at + 1..])),
        None => (levels, None),
    }
}

/// Strips `name`, which may span several levels, and returns the remaining levels.
fn strip_name<'a>(levels: &'a str, name: &str) -> Option<Option<&'a str>> {
    if !is_substitutable(name) {
        return None;
    }
    let rest = levels.strip_prefix(name)?;
    if rest.is_empty() { Some(None) } else { rest.strip_prefix('/').map(Some) }
}

/// Strips a pattern with embedded `%u` or `%c`, and returns the remaining levels.
fn strip_composed<'a>(
    mut levels: &'a str,
    mut text: &str,
    identity: &Identity,
) -> Option<Option<&'a str>> {
    while !text.is_empty() {
        let next = [USERNAME, CLIENT_ID].into_iter().filter_map(|name| text.find(name)).min();
        let length = match next {
            Some(0) => USERNAME.len(),
            Some(at) => at,
            None => text.len(),
        };
        let (part, rest) = text.split_at(length);
        let part = match part {
            USERNAME => identity.username.as_deref().filter(|name| is_substitutable(name))?,
            CLIENT_ID => Some(&*identity.client_id).filter(|name| is_substitutable(name))?,
            _ => part,
        };
        levels = levels.strip_prefix(part)?;
        text = rest;
    }
    if levels.is_empty() { Some(None) } else { levels.strip_prefix('/').map(Some) }
}

/// Whether the name is safe to substitute for `%u` or `%c`. One that is empty, contains a wildcard
/// or has only separators would match too much.
pub(super) fn is_substitutable(name: &str) -> bool {
    !mqtt_protocol::topic::has_wildcard(name) && name.bytes().any(|byte| byte != b'/')
}
