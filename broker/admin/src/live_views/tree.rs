//! A broker's live topic tree, and the merging of trees across brokers. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use broker_admin_api::{LastMessage, Payload, TopicNode, TopicTree, TreeCut};
use broker_core::capture::{Count, LastSeen, TopicStats};
use broker_core::types::Millis;
use serde::{Deserialize, Serialize};

/// A topic that would exceed one of these limits is counted at its nearest ancestor.
const NODES_MAX: usize = 30_000;
const LEVELS_MAX: usize = 32;
/// Budget for topic levels and payloads. Payloads are omitted once half is used.
const BYTES_MAX: usize = 16 << 20;
/// Node limits per response, and per parent or search within it.
const ANSWER_NODES_MAX: usize = 1_500;
const LIST_NODES_MAX: usize = 200;
/// A message's weight in a rate falls to 1/e in this time.
const RATE_MILLIS: f64 = 5_000.0;
const SAMPLE_HASHES_MAX: usize = 16;

/// Selects the nodes that a poll returns.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct TreeQuery {
    pub(super) open: BTreeSet<String>,
    pub(super) search: Option<String>,
}

impl TreeQuery {
    fn list_nodes_max(&self) -> usize {
        let lists = if self.search.is_some() { 1 } else { self.open.len() + 1 };
        LIST_NODES_MAX.min(ANSWER_NODES_MAX / lists)
    }
}

/// One broker's nodes, each with its children and its topics.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TreePart {
    totals: TopicTree,
    nodes: Vec<(TopicNode, [Sample; 2])>,
}

/// Sketch of a topic set: its size and smallest hashes, to estimate overlap between brokers.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Sample(u64, BTreeSet<u32>);

impl Sample {
    fn add(&mut self, hash: u32) {
        self.0 += 1;
        if self.1.len() < SAMPLE_HASHES_MAX || self.1.last() > Some(&hash) {
            self.1.insert(hash);
        }
        if self.1.len() > SAMPLE_HASHES_MAX {
            self.1.pop_last();
        }
    }

    /// The size of the union. It is exact for small, equal or disjoint sets.
    fn union_size<'a>(sets: impl Iterator<Item = &'a Self> + Clone) -> u64 {
        let partial = sets.clone().filter(|set| set.0 > set.1.len() as u64);
        let known_to = partial.filter_map(|set| set.1.last().copied()).min().unwrap_or(u32::MAX);
        let hashes = sets.clone().flat_map(|set| set.1.range(..=known_to));
        let (all, distinct) = (hashes.clone().count(), hashes.collect::<BTreeSet<_>>().len());
        let sizes = sets.map(|set| set.0);
        let estimate = sizes.clone().sum::<u64>() * distinct as u64 / all.max(1) as u64;
        sizes.fold(estimate, u64::max)
    }
}

/// An exponentially decaying sum.
#[derive(Debug, Clone, Copy, Default)]
struct DecayingSum(f64, Millis);

impl DecayingSum {
    fn value_at(self, now: Millis) -> f64 {
        self.0 * (-(now.since(self.1) as f64) / RATE_MILLIS).exp()
    }

    fn add(&mut self, now: Millis, amount: f64) {
        *self = Self(self.value_at(now) + amount, now);
    }
}

#[derive(Debug, Default)]
struct Node {
    /// Boxed, because a map allocates space for eleven values on its first insert.
    children: BTreeMap<Box<str>, Box<Node>>,
    hash: u32,
    messages: u64,
    own_messages: u64,
    recent_messages: DecayingSum,
    recent_bytes: DecayingSum,
    last_at_ms: u64,
    last: Option<LastSeen>,
}

impl Node {
    fn new_child(&self, level: &str) -> Box<Self> {
        let mut hasher = DefaultHasher::new();
        (self.hash, level).hash(&mut hasher);
        Box::new(Self { hash: hasher.finish() as u32, ..Self::default() })
    }

    fn add_count(&mut self, now: Millis, count: Count) {
        self.messages += count.messages;
        self.recent_messages.add(now, count.messages as f64);
        self.recent_bytes.add(now, count.bytes as f64);
    }

    fn add_topics(&self, topics: &mut Sample) {
        if self.last.is_some() {
            topics.add(self.hash);
        }
        self.children.values().for_each(|child| child.add_topics(topics));
    }

    fn children<'a>(&'a self, own: Option<&'a str>) -> impl Iterator<Item = (String, &'a Self)> {
        self.children.iter().map(move |(level, child)| match own {
            Some(own) => (format!("{own}/{level}"), &**child),
            None => (level.to_string(), &**child),
        })
    }

    /// Collects up to one match beyond the list limit, to detect truncation.
    fn search<'a>(&'a self, own: Option<&str>, text: &str, found: &mut Vec<(String, &'a Self)>) {
        for (level, child) in &self.children {
            let topic = own.map_or_else(|| level.to_string(), |own| format!("{own}/{level}"));
            if found.len() > LIST_NODES_MAX {
                return;
            }
            if child.last.is_some() && topic.contains(text) {
                found.push((topic.clone(), child));
            }
            child.search(Some(&topic), text, found);
        }
    }
}

#[derive(Debug)]
pub(super) struct Tree {
    root: Node,
    since: Millis,
    /// Observation time. It decays like the counts, so their quotient is the rate.
    recent_seconds: DecayingSum,
    nodes: usize,
    bytes: usize,
    cut: TreeCut,
}

impl Tree {
    pub(super) fn new(now: Millis) -> Self {
        let (root, cut) = Default::default();
        Self { root, since: now, recent_seconds: DecayingSum(0.0, now), nodes: 0, bytes: 0, cut }
    }

    /// Adds the workers' counts since the last call.
    pub(super) fn add(&mut self, now: Millis, tallies: Vec<TopicStats>) {
        self.recent_seconds.add(now, now.since(self.recent_seconds.1) as f64 / 1000.0);
        for tally in tallies {
            self.root.add_count(now, Count { messages: tally.messages, bytes: 0 });
            self.cut.sampled |= tally.is_sampled();
            self.cut.unlisted_messages += tally.unlisted;
            for (topic, (count, last)) in tally.topics {
                self.add_count(now, &topic, count, Some(last));
            }
            tally
                .others
                .into_iter()
                .for_each(|(level, count)| self.add_count(now, &level, count, None));
        }
    }

    fn add_count(&mut self, now: Millis, topic: &str, count: Count, last: Option<LastSeen>) {
        let at_ms = last.as_ref().map_or(now.0, |last| last.at_ms);
        let mut node = &mut self.root;
        for (depth, level) in topic.split('/').enumerate() {
            let has_room = self.nodes < NODES_MAX && self.bytes < BYTES_MAX && depth < LEVELS_MAX;
            if has_room && !node.children.contains_key(level) {
                node.children.insert(level.into(), node.new_child(level));
                (self.nodes, self.bytes) = (self.nodes + 1, self.bytes + level.len());
            }
            let Some(child) = node.children.get_mut(level) else {
                self.cut.unlisted_messages += last.map_or(0, |_| count.messages);
                return;
            };
            node = child;
            node.add_count(now, count);
            node.last_at_ms = node.last_at_ms.max(at_ms);
        }
        let Some(mut last) = last else { return };
        node.own_messages += count.messages;
        if node.last.as_ref().is_none_or(|known| known.at_ms <= at_ms) {
            let bytes = |last: &LastSeen| last.payload.as_ref().map_or(0, Vec::capacity);
            self.bytes -= node.last.as_ref().map_or(0, bytes);
            last.payload.take_if(|_| self.bytes > BYTES_MAX / 2);
            self.bytes += bytes(&last);
            node.last = Some(last);
        }
    }

    pub(super) fn read(&self, query: &TreeQuery, has_payloads: bool) -> TreePart {
        let count_max = query.list_nodes_max();
        let mut lists = vec![Vec::new()];
        if let Some(text) = &query.search {
            self.root.search(None, text, &mut lists[0]);
        } else {
            lists[0].extend(self.root.children(None).take(count_max + 1));
            lists.extend(query.open.iter().filter_map(|topic| {
                let mut levels = topic.split('/');
                let node =
                    levels.try_fold(&self.root, |at, level| Some(&**at.children.get(level)?))?;
                Some(node.children(Some(topic)).take(count_max + 1).collect())
            }));
        }
        let totals = TopicTree {
            since_ms: self.since.0,
            messages: self.root.messages,
            messages_per_second: self.rate(self.root.recent_messages),
            cut: TreeCut {
                more: lists.iter().any(|list| list.len() > count_max),
                ..self.cut.clone()
            },
            ..TopicTree::default()
        };
        let listed = lists.into_iter().flat_map(|list| list.into_iter().take(count_max));
        let nodes = listed.map(|(topic, node)| self.describe(topic, node, has_payloads)).collect();
        TreePart { totals, nodes }
    }

    fn rate(&self, recent: DecayingSum) -> f64 {
        let DecayingSum(seconds, now) = self.recent_seconds;
        if seconds > 0.0 { recent.value_at(now) / seconds } else { 0.0 }
    }

    fn describe(&self, topic: String, node: &Node, has_payloads: bool) -> (TopicNode, [Sample; 2]) {
        let [mut children, mut topics] = <[Sample; 2]>::default();
        node.children.values().for_each(|child| children.add(child.hash));
        node.add_topics(&mut topics);
        let last = node.last.as_ref().map(|LastSeen { at_ms, qos, retain, bytes, payload }| {
            let whole =
                |start: &Vec<u8>| Payload { bytes: *bytes, ..Payload::of(start, usize::MAX) };
            let payload = payload.as_ref().filter(|_| has_payloads).map(whole);
            LastMessage { at_ms: *at_ms, qos: qos.as_u8(), retain: *retain, bytes: *bytes, payload }
        });
        let shown = TopicNode {
            topic,
            messages: node.messages,
            own_messages: node.own_messages,
            messages_per_second: self.rate(node.recent_messages),
            bytes_per_second: self.rate(node.recent_bytes),
            last_at_ms: node.last_at_ms,
            last,
            ..TopicNode::default()
        };
        (shown, [children, topics])
    }
}

/// Merges the brokers' trees. Each contains the first nodes of every list, so the first nodes of
/// the union have complete counts.
pub(super) fn merge_trees(parts: impl Iterator<Item = TreePart>, query: &TreeQuery) -> TopicTree {
    let (mut tree, mut nodes) = (TopicTree::default(), Vec::new());
    for TreePart { totals, nodes: more } in parts {
        tree.since_ms = tree.since_ms.max(totals.since_ms);
        tree.messages += totals.messages;
        tree.messages_per_second += totals.messages_per_second;
        tree.cut.more |= totals.cut.more;
        tree.cut.sampled |= totals.cut.sampled;
        tree.cut.unlisted_messages += totals.cut.unlisted_messages;
        nodes.extend(more);
    }
    nodes.sort_by(|(one, _), (other, _)| one.topic.split('/').cmp(other.topic.split('/')));
    let mut listed = BTreeMap::new();
    for same in nodes.chunk_by(|(one, _), (other, _)| one.topic == other.topic) {
        let parent = same[0].0.topic.rsplit_once('/').filter(|_| query.search.is_none());
        let count = listed.entry(parent.map(|(parent, _)| parent)).or_insert(0);
        *count += 1;
        match *count > query.list_nodes_max() {
            true => tree.cut.more = true,
            false => tree.nodes.push(sum_nodes(same)),
        }
    }
    tree
}

fn sum_nodes(same: &[(TopicNode, [Sample; 2])]) -> TopicNode {
    let nodes = || same.iter().map(|(node, _)| node);
    let union = |which: usize| Sample::union_size(same.iter().map(move |(_, sets)| &sets[which]));
    TopicNode {
        topic: same[0].0.topic.clone(),
        children: union(0),
        topics: union(1),
        messages: nodes().map(|node| node.messages).sum(),
        own_messages: nodes().map(|node| node.own_messages).sum(),
        messages_per_second: nodes().map(|node| node.messages_per_second).sum(),
        bytes_per_second: nodes().map(|node| node.bytes_per_second).sum(),
        last_at_ms: nodes().map(|node| node.last_at_ms).max().unwrap_or_default(),
        last: nodes().filter_map(|node| node.last.as_ref()).max_by_key(|last| last.at_ms).cloned(),
    }
}
