//! A trie of Topic Filters that finds all filters matching a topic. Pure.
//!
//! Filters without wildcards need one look-up of the whole topic. The others form a tree of levels,
//! traversed without allocation: `+` and `#` are direct links, and other levels use one shared hash
//! index.
//!
//! A filter's unshared trailing levels, its *tail*, are compressed into one node. So
//! `fleet/ID/commands/+` costs one node per device.

use std::ops::ControlFlow;

use super::filter_node::{Node, Nodes, Values};
use super::level_index::{LevelIndex, NO_NODE, NodeIndex};
use super::level_text::LevelText;

/// Parent of the filters without a wildcard, each of which is a single child.
const LITERALS: NodeIndex = 0;
/// Root of the tree of filters with a wildcard.
const ROOT: NodeIndex = 1;
/// The number of nodes that a traversal defers before it recurses.
const PENDING_MAX: usize = 8;
/// The longest text of a node with a tail. Splitting a tail copies it once for each level.
const TAIL_BYTES_MAX: usize = 128;

/// A multimap from Topic Filters (without `$share/`) to values.
///
/// Matching allocates nothing and costs a hash per level and branch of the tree. Cloning clones
/// the values. Spec: MQTT 5.0 section 4.7.
#[derive(Debug, Clone)]
pub struct FilterTrie<V> {
    nodes: Nodes<V>,
    index: LevelIndex,
    /// First of the freed nodes, which are linked through `parent`.
    free: NodeIndex,
    filters: usize,
    values: usize,
}

impl<V> Default for FilterTrie<V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<V> FilterTrie<V> {
    /// An empty trie with a fixed hash seed.
    #[must_use]
    pub fn new() -> Self {
        Self::with_seed(0x5DEE_CE66_D012_4567)
    }

    /// An empty trie; an unpredictable seed keeps clients from choosing levels that collide.
    #[must_use]
    pub fn with_seed(seed: u64) -> Self {
        let root = || Node::new(NO_NODE, LevelText::EMPTY);
        let nodes = Nodes::new(vec![root(), root()]);
        Self { nodes, index: LevelIndex::new(seed), free: NO_NODE, filters: 0, values: 0 }
    }

    /// The number of values.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.values
    }

    /// Whether there is no value.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.values == 0
    }

    /// The number of distinct filters.
    #[must_use]
    pub const fn filter_count(&self) -> usize {
        self.filters
    }

    #[cfg(test)]
    pub(super) fn node_count(&self) -> usize {
        self.nodes.iter().count()
    }

    /// Returns the first value of a valid filter, inserting one if there is none.
    pub fn get_or_insert_with(&mut self, filter: &str, new: impl FnOnce() -> V) -> &mut V {
        let node = self.find_or_create(filter);
        if matches!(self.nodes[node].values, Values::None) {
            self.insert_at(node, new());
        }
        &mut self.nodes[node].values.as_mut_slice()[0]
    }

    /// Adds a value under a valid filter. Duplicates are allowed.
    pub fn insert(&mut self, filter: &str, value: V) {
        let node = self.find_or_create(filter);
        self.insert_at(node, value);
    }

    fn insert_at(&mut self, node: NodeIndex, value: V) {
        let values = &mut self.nodes[node].values;
        if matches!(values, Values::None) {
            self.filters += 1;
        }
        values.push(value);
        self.values += 1;
    }

    /// The values of exactly this filter, in no particular order once one was removed.
    #[must_use]
    pub fn get(&self, filter: &str) -> &[V] {
        self.find(filter).map_or(&[], |node| self.nodes[node].values.as_slice())
    }

    /// As [`Self::get`], to change values in place.
    pub fn get_mut(&mut self, filter: &str) -> &mut [V] {
        match self.find(filter) {
            Some(node) => self.nodes[node].values.as_mut_slice(),
            None => &mut [],
        }
    }

    /// Removes the first value of exactly this filter that satisfies `is_wanted`.
    pub fn remove(&mut self, filter: &str, is_wanted: impl FnMut(&V) -> bool) -> Option<V> {
        let node = self.find(filter)?;
        let values = &mut self.nodes[node].values;
        let at = values.as_slice().iter().position(is_wanted)?;
        let removed = values.swap_remove(at)?;
        self.values -= 1;
        if matches!(values, Values::None) {
            self.filters -= 1;
            self.prune(node);
        }
        Some(removed)
    }

    /// Calls `visit` with every value whose filter matches the topic.
    #[inline]
    pub fn for_each_match<'a>(&'a self, topic: &str, mut visit: impl FnMut(&'a V)) {
        let _ = self.try_for_each_match(topic, |value| {
            visit(value);
            ControlFlow::<()>::Continue(())
        });
    }

    /// As [`Self::for_each_match`], until `visit` breaks.
    pub fn try_for_each_match<'a, B>(
        &'a self,
        topic: &str,
        mut visit: impl FnMut(&'a V) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        if self.nodes[LITERALS].children > 0
            && let Some(node) = self.literal(topic)
        {
            self.visit_values(node, &mut visit)?;
        }
        let root = &self.nodes[ROOT];
        // [MQTT-4.7.2-1]: a leading wildcard does not match a topic that starts with `$`.
        if !topic.starts_with('$') {
            self.visit_values(root.multi, &mut visit)?;
            if root.plus != NO_NODE {
                let (_, rest) = first_level(topic.as_bytes());
                self.walk(root.plus, rest, &mut visit)?;
            }
        }
        if root.children == 0 {
            return ControlFlow::Continue(());
        }
        let (level, rest) = first_level(topic.as_bytes());
        match self.descend(ROOT, level, rest, &mut visit)? {
            Some(child) => self.walk(child, rest, &mut visit),
            None => ControlFlow::Continue(()),
        }
    }

    /// Calls `visit` with every filter and value, in no particular order.
    pub fn for_each(&self, mut visit: impl FnMut(&str, &V)) {
        let mut path = String::new();
        for node in self.nodes.iter() {
            if !node.values.as_slice().is_empty() {
                self.write_path(node, &mut path);
                node.values.as_slice().iter().for_each(|value| visit(&path, value));
            }
        }
    }

    /// Visits the subtree of a node that matches all levels before `rest`, which is `None` at the
    /// end of the topic.
    fn walk<'a, B>(
        &'a self,
        node: NodeIndex,
        rest: Option<&[u8]>,
        visit: &mut impl FnMut(&'a V) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let mut pending = [(NO_NODE, None); PENDING_MAX];
        let mut pending_len = 0;
        let (mut at, mut rest) = (node, rest);
        loop {
            let node = &self.nodes[at];
            self.visit_values(node.multi, visit)?;
            let mut next = None;
            if let Some(bytes) = rest {
                let (level, below) = first_level(bytes);
                if node.children > 0 {
                    next = self.descend(at, level, below, visit)?.map(|child| (child, below));
                }
                if node.plus != NO_NODE {
                    if next.is_none() {
                        next = Some((node.plus, below));
                    } else if pending_len < PENDING_MAX {
                        pending[pending_len] = (node.plus, below);
                        pending_len += 1;
                    } else {
                        self.walk(node.plus, below, visit)?;
                    }
                }
            } else {
                node.values.as_slice().iter().try_for_each(&mut *visit)?;
            }
            (at, rest) = match next {
                Some(next) => next,
                None if pending_len == 0 => return ControlFlow::Continue(()),
                None => {
                    pending_len -= 1;
                    pending[pending_len]
                }
            };
        }
    }

    #[inline]
    fn visit_values<'a, B>(
        &'a self,
        node: NodeIndex,
        visit: &mut impl FnMut(&'a V) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        match node {
            NO_NODE => ControlFlow::Continue(()),
            _ => self.nodes[node].values.as_slice().iter().try_for_each(visit),
        }
    }

    /// Returns the child to descend into. A child with a tail is visited immediately.
    #[inline]
    fn descend<'a, B>(
        &'a self,
        parent: NodeIndex,
        level: &[u8],
        below: Option<&[u8]>,
        visit: &mut impl FnMut(&'a V) -> ControlFlow<B>,
    ) -> ControlFlow<B, Option<NodeIndex>> {
        match self.child(parent, level) {
            Some((child, None)) => return ControlFlow::Continue(Some(child)),
            Some((child, tail)) if tail_matches(tail, below) => self.visit_values(child, visit)?,
            _ => {}
        }
        ControlFlow::Continue(None)
    }

    #[inline]
    fn literal(&self, filter: &str) -> Option<NodeIndex> {
        self.index.find(self.index.hash(LITERALS, filter.as_bytes()), |node| {
            let node = &self.nodes[node];
            node.parent == LITERALS && node.level.as_bytes() == filter.as_bytes()
        })
    }

    /// The child of this name, and its tail.
    #[inline]
    fn child(&self, parent: NodeIndex, level: &[u8]) -> Option<(NodeIndex, Option<&[u8]>)> {
        let mut tail = None;
        let child = self.index.find(self.index.hash(parent, level), |node| {
            let node = &self.nodes[node];
            tail = match node.level.as_bytes().strip_prefix(level) {
                Some([]) => None,
                Some([b'/', tail @ ..]) => Some(tail),
                _ => return false,
            };
            node.parent == parent
        })?;
        Some((child, tail))
    }

    fn find(&self, filter: &str) -> Option<NodeIndex> {
        if is_literal(filter) {
            return self.literal(filter);
        }
        let (mut at, mut rest) = (ROOT, Some(filter.as_bytes()));
        while let Some((level, below)) = rest.map(first_level) {
            at = match level {
                b"+" => Some(self.nodes[at].plus).filter(|&node| node != NO_NODE)?,
                b"#" => Some(self.nodes[at].multi).filter(|&node| node != NO_NODE)?,
                level => match self.child(at, level)? {
                    (child, None) => child,
                    (child, tail) => return (tail == below).then_some(child),
                },
            };
            rest = below;
        }
        Some(at)
    }

    fn find_or_create(&mut self, filter: &str) -> NodeIndex {
        match is_literal(filter) {
            true => self.literal(filter).unwrap_or_else(|| self.create_child(LITERALS, filter)),
            false => self.path_or_create(ROOT, filter),
        }
    }

    /// The node of these levels below `at`.
    fn path_or_create(&mut self, mut at: NodeIndex, levels: &str) -> NodeIndex {
        let mut rest = Some(levels);
        while let Some(text) = rest {
            let level = &text[..first_level(text.as_bytes()).0.len()];
            rest = text.get(level.len() + 1..);
            at = match level {
                "+" => self.wildcard_or_create(at, level, |node| &mut node.plus),
                "#" => self.wildcard_or_create(at, level, |node| &mut node.multi),
                _ => match self.child(at, level.as_bytes()) {
                    Some((child, None)) => child,
                    Some((child, tail)) if tail == rest.map(str::as_bytes) => return child,
                    Some((child, _)) => self.split(child, level),
                    None if text.len() <= TAIL_BYTES_MAX => return self.create_child(at, text),
                    None => self.create_child(at, level),
                },
            };
        }
        at
    }

    /// Moves a node's tail and values below it, and returns that node.
    fn split(&mut self, at: NodeIndex, level: &str) -> NodeIndex {
        let bare = Node::new(self.nodes[at].parent, LevelText::new(level));
        let whole = std::mem::replace(&mut self.nodes[at], bare);
        let end = self.path_or_create(at, &whole.level.as_str()[level.len() + 1..]);
        self.nodes[end].values = whole.values;
        at
    }

    fn create_child(&mut self, parent: NodeIndex, text: &str) -> NodeIndex {
        let node = self.create(parent, text);
        self.nodes[parent].children += 1;
        self.index.insert(self.hash_of(parent, text.as_bytes()), node);
        node
    }

    /// The hash of a node with this text, excluding any tail.
    fn hash_of(&self, parent: NodeIndex, text: &[u8]) -> u32 {
        self.index.hash(parent, if parent == LITERALS { text } else { first_level(text).0 })
    }

    fn wildcard_or_create(
        &mut self,
        parent: NodeIndex,
        level: &str,
        link: impl Fn(&mut Node<V>) -> &mut NodeIndex,
    ) -> NodeIndex {
        let node = *link(&mut self.nodes[parent]);
        if node != NO_NODE {
            return node;
        }
        let node = self.create(parent, level);
        *link(&mut self.nodes[parent]) = node;
        node
    }

    fn create(&mut self, parent: NodeIndex, level: &str) -> NodeIndex {
        let node = Node::new(parent, LevelText::new(level));
        if self.free == NO_NODE {
            return self.nodes.push(node);
        }
        let at = self.free;
        self.free = std::mem::replace(&mut self.nodes[at], node).parent;
        at
    }

    /// Frees an unused node, and any ancestors that become unused.
    fn prune(&mut self, node: NodeIndex) {
        let mut at = node;
        while at != LITERALS && at != ROOT && self.nodes[at].is_unused() {
            let freed = Node::new(self.free, LevelText::EMPTY);
            let node = std::mem::replace(&mut self.nodes[at], freed);
            self.free = at;
            let parent = &mut self.nodes[node.parent];
            if parent.plus == at {
                parent.plus = NO_NODE;
            } else if parent.multi == at {
                parent.multi = NO_NODE;
            } else {
                parent.children -= 1;
                self.index.remove(self.hash_of(node.parent, node.level.as_bytes()), at);
            }
            at = node.parent;
        }
    }

    /// Puts the filter of a node into `path`.
    fn write_path(&self, node: &Node<V>, path: &mut String) {
        let mut levels = vec![node.level.as_str()];
        let mut at = node.parent;
        while at != LITERALS && at != ROOT {
            let node = &self.nodes[at];
            levels.push(node.level.as_str());
            at = node.parent;
        }
        path.clear();
        for (index, level) in levels.iter().rev().enumerate() {
            if index > 0 {
                path.push('/');
            }
            path.push_str(level);
        }
    }
}

fn is_literal(filter: &str) -> bool {
    !filter.bytes().any(|byte| matches!(byte, b'+' | b'#'))
}

/// Whether a filter's trailing levels match a topic's. `None` means no levels remain.
fn tail_matches(mut tail: Option<&[u8]>, mut topic: Option<&[u8]>) -> bool {
    loop {
        (tail, topic) = match (tail.map(first_level), topic.map(first_level)) {
            (Some((b"#", _)), _) | (None, None) => return true,
            (Some((wanted, tail)), Some((level, topic))) if wanted == b"+" || wanted == level => {
                (tail, topic)
            }
            _ => return false,
        };
    }
}

/// The first level, and what follows its `/` if there is one.
#[inline]
fn first_level(topic: &[u8]) -> (&[u8], Option<&[u8]>) {
    match topic.iter().position(|&byte| byte == b'/') {
        Some(end) => (&topic[..end], Some(&topic[end + 1..])),
        None => (topic, None),
    }
}
