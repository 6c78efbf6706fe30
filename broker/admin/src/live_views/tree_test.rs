//! Tests of the topic tree: counts, rates, limits and merging.

use broker_admin_api::TopicTree;
use broker_core::capture::{Count, LastSeen, TopicStats};
use broker_core::types::Millis;

use super::tree::{Tree, TreeQuery, merge_trees};

/// One message of ten bytes on each topic.
fn tally<T: AsRef<str>>(at_ms: u64, topics: impl IntoIterator<Item = T>) -> Vec<TopicStats> {
    let mut tally = TopicStats::default();
    for topic in topics {
        let last = LastSeen { at_ms, bytes: 10, payload: Some(vec![1]), ..LastSeen::default() };
        tally.topics.insert(topic.as_ref().into(), (Count { messages: 1, bytes: 10 }, last));
        tally.messages += 1;
    }
    vec![tally]
}

fn tree<T: AsRef<str>>(at_ms: u64, topics: impl IntoIterator<Item = T>) -> Tree {
    let mut tree = Tree::new(Millis(0));
    tree.add(Millis(at_ms), tally(at_ms, topics));
    tree
}

fn shown(trees: &[Tree], open: &[&str], search: Option<&str>) -> TopicTree {
    let open = open.iter().map(ToString::to_string).collect();
    let query = TreeQuery { open, search: search.map(str::to_owned) };
    merge_trees(trees.iter().map(|tree| tree.read(&query, false)), &query)
}

#[test]
fn broker_counts_are_summed_and_each_node_is_followed_by_its_children() {
    let trees = [tree(1, ["a/x", "a-", "/z", "a"]), tree(2, ["a/x", "a/y/1"])];
    let all = shown(&trees, &["a", "", "missing"], None);
    let rows = all.nodes.iter().map(|one| (&*one.topic, one.children, one.topics, one.messages));
    let expected =
        [("", 1, 1, 1), ("/z", 0, 1, 1), ("a", 2, 3, 4), ("a/x", 0, 1, 2), ("a/y", 1, 1, 1)];
    assert_eq!(rows.collect::<Vec<_>>(), [&expected[..], &[("a-", 0, 1, 1)]].concat());
    let last = all.nodes[3].last.as_ref().unwrap();
    assert_eq!((all.messages, all.cut.more, last.at_ms, &last.payload), (6, false, 2, &None));
    let found = shown(&trees, &[], Some("a/")).nodes;
    assert_eq!(found.iter().map(|node| &node.topic).collect::<Vec<_>>(), ["a/x", "a/y/1"]);
}

#[test]
fn a_rate_is_right_from_the_first_poll_and_fades_when_the_messages_stop() {
    let mut trees = [Tree::new(Millis(0))];
    for now in (500..5_000).step_by(500) {
        trees[0].add(Millis(now), tally(now, ["t"]));
        let node = shown(&trees, &[], None).nodes.remove(0);
        assert!(
            (node.messages_per_second - 2.0).abs() + (node.bytes_per_second - 20.0).abs() < 1e-6
        );
    }
    trees[0].add(Millis(30_000), Vec::new());
    assert!(shown(&trees, &[], None).nodes[0].messages_per_second < 0.01);
}

#[test]
fn a_full_tree_counts_under_the_nearest_node_and_its_response_stays_small() {
    let devices = |range: std::ops::Range<u32>| range.map(|number| format!("d/{number}"));
    let full = shown(&[tree(1, devices(0..31_000))], &["d"], None);
    assert_eq!((full.nodes.len(), full.cut.more, full.cut.unlisted_messages), (201, true, 1_001));
    assert_eq!((full.nodes[0].messages, full.nodes[0].children), (31_000, 29_999));
    let children = |other| {
        let both = shown(&[tree(1, devices(0..500)), tree(1, devices(other))], &["d"], None);
        (both.nodes[0].children, both.nodes.len())
    };
    assert_eq!([children(0..500), children(500..800)], [(500, 201), (800, 201)]);
}
