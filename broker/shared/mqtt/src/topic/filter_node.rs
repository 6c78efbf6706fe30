//! Filter trie nodes and their paged storage. Pure.

use std::ops::{Index, IndexMut};

use super::level_index::{NO_NODE, NodeIndex};
use super::level_text::LevelText;

/// Nodes in a page. Growth moves one page at most.
const PAGE: usize = 4_096;

#[derive(Debug, Clone)]
pub(super) struct Node<V> {
    pub(super) parent: NodeIndex,
    /// The child for `+`.
    pub(super) plus: NodeIndex,
    /// The child for `#`.
    pub(super) multi: NodeIndex,
    /// The number of non-wildcard children.
    pub(super) children: u32,
    /// Its level, perhaps with a tail. A node with a tail has no children.
    pub(super) level: LevelText,
    pub(super) values: Values<V>,
}

#[derive(Debug, Clone)]
pub(super) enum Values<V> {
    None,
    One(V),
    #[expect(clippy::box_collection, reason = "few nodes have many values; boxing saves space")]
    Many(Box<Vec<V>>),
}

impl<V> Values<V> {
    #[inline]
    pub(super) fn as_slice(&self) -> &[V] {
        match self {
            Self::None => &[],
            Self::One(value) => std::slice::from_ref(value),
            Self::Many(values) => values,
        }
    }

    pub(super) fn as_mut_slice(&mut self) -> &mut [V] {
        match self {
            Self::None => &mut [],
            Self::One(value) => std::slice::from_mut(value),
            Self::Many(values) => values,
        }
    }

    pub(super) fn push(&mut self, value: V) {
        *self = match std::mem::replace(self, Self::None) {
            Self::None => Self::One(value),
            Self::One(first) => Self::Many(Box::new(vec![first, value])),
            Self::Many(mut values) => {
                values.push(value);
                Self::Many(values)
            }
        };
    }

    /// Removes a value, replacing it with the last one.
    pub(super) fn swap_remove(&mut self, at: usize) -> Option<V> {
        let (removed, rest) = match std::mem::replace(self, Self::None) {
            Self::One(value) if at == 0 => (Some(value), Self::None),
            Self::Many(mut values) if at < values.len() => {
                let removed = values.swap_remove(at);
                let rest = match values.len() {
                    1 => values.pop().map_or(Self::None, Self::One),
                    _ => Self::Many(values),
                };
                (Some(removed), rest)
            }
            other => (None, other),
        };
        *self = rest;
        removed
    }
}

impl<V> Node<V> {
    pub(super) const fn new(parent: NodeIndex, level: LevelText) -> Self {
        let (plus, multi, children) = (NO_NODE, NO_NODE, 0);
        Self { parent, plus, multi, children, level, values: Values::None }
    }

    pub(super) fn is_unused(&self) -> bool {
        self.children == 0
            && self.plus == NO_NODE
            && self.multi == NO_NODE
            && self.values.as_slice().is_empty()
    }
}

/// Nodes by number.
#[derive(Debug, Clone)]
pub(super) struct Nodes<V> {
    /// The first page is stored separately, so that small trees avoid an indirection.
    first: Vec<Node<V>>,
    pages: Vec<Vec<Node<V>>>,
}

impl<V> Nodes<V> {
    pub(super) const fn new(first: Vec<Node<V>>) -> Self {
        Self { first, pages: Vec::new() }
    }

    pub(super) fn push(&mut self, node: Node<V>) -> NodeIndex {
        if self.pages.last().unwrap_or(&self.first).len() == PAGE {
            self.pages.push(Vec::with_capacity(PAGE));
        }
        let before = self.pages.len() * PAGE;
        let last = self.pages.last_mut().unwrap_or(&mut self.first);
        last.push(node);
        (before + last.len() - 1) as NodeIndex
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Node<V>> {
        self.first.iter().chain(self.pages.iter().flatten())
    }
}

impl<V> Index<NodeIndex> for Nodes<V> {
    type Output = Node<V>;

    #[inline]
    fn index(&self, at: NodeIndex) -> &Node<V> {
        let at = at as usize;
        self.first.get(at).unwrap_or_else(|| &self.pages[at / PAGE - 1][at % PAGE])
    }
}

impl<V> IndexMut<NodeIndex> for Nodes<V> {
    #[inline]
    fn index_mut(&mut self, at: NodeIndex) -> &mut Node<V> {
        let at = at as usize;
        self.first.get_mut(at).unwrap_or_else(|| &mut self.pages[at / PAGE - 1][at % PAGE])
    }
}
