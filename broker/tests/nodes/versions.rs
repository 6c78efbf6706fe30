//! Mixed-version clusters: peer protocol negotiation and feature levels.

use std::time::Duration;

use broker_cluster::raft::{MembershipError, RaftTiming};
use broker_cluster::{Links, NodeId, RefusalKind, SupportedVersions};
use broker_core::cluster_state::FEATURE_LEVEL_MAX;
use test_kit::soon;

use super::certificates::PeerCa;
use super::links::{ECHO, End, end, end_that_speaks};
use super::node::{CLUSTER_ID, Cluster, Node, steady};
use super::raft::{add_user, found, join, leads};

fn wire(from: u16, to: u16) -> SupportedVersions {
    SupportedVersions { wire: (from, to), ..SupportedVersions::default() }
}

/// Supports only the first feature level.
fn of_before() -> SupportedVersions {
    SupportedVersions { wire: (1, 1), feature_level_max: 1, program: "0.0.9".to_owned() }
}

/// A, which dials, and B.
async fn pair(a: SupportedVersions, b: SupportedVersions) -> (End, End) {
    let ca = PeerCa::new();
    let b = end_that_speaks(b, ca.tls(CLUSTER_ID, "b"), 2, "b", None).await;
    let a = end_that_speaks(a, ca.tls(CLUSTER_ID, "a"), 1, "a", Some(b.address)).await;
    (a, b)
}

#[tokio::test]
async fn a_link_has_the_newest_version_that_both_ends_speak() {
    for (a, b, agreed) in [((1, 2), (1, 2), 2), ((1, 1), (1, 2), 1), ((1, 2), (1, 1), 1)] {
        let (a, _b) = pair(wire(a.0, a.1), wire(b.0, b.1)).await;
        soon("link", || a.links.is_live(NodeId(2))).await;
        assert_eq!(a.links.status().live[0].version, agreed);
        assert_eq!(a.links.request(NodeId(2), ECHO, b"x").await.unwrap()[..], *b"x");
    }
}

/// Waits for a rejection of this kind, and returns its reason.
pub(crate) async fn refused_by(links: &Links, kind: RefusalKind) -> String {
    let found = || {
        let refusals = links.status().refusals;
        refusals.into_iter().rev().find(|refusal| refusal.kind == kind)
    };
    soon(&format!("a refusal for its {kind:?}"), || found().is_some()).await;
    assert!(links.status().refused[kind as usize] > 0);
    found().unwrap().reason
}

#[tokio::test]
async fn a_peer_without_a_version_in_common_is_refused_and_both_are_named() {
    let theirs = SupportedVersions { program: "9.9.9".to_owned(), ..wire(7, 9) };
    let (a, b) = pair(theirs, SupportedVersions::default()).await;
    let reason = refused_by(&b.links, RefusalKind::Version).await;
    for part in ["runs version 9.9.9 with link protocol 7 to 9", "1 to 2", "upgrade the older"] {
        assert!(reason.contains(part), "{reason}");
    }
    // The rejected peer receives the reason.
    let heard = refused_by(&a.links, RefusalKind::TurnedAway).await;
    assert!(heard.contains("7 to 9"), "{heard}");
    assert!(!a.links.is_live(NodeId(2)));
}

#[tokio::test]
async fn a_peer_that_does_not_support_the_clusters_feature_level_is_disconnected_and_refused() {
    let ca = PeerCa::new();
    let b = end(ca.tls(CLUSTER_ID, "b"), 2, "b", None).await;
    let tls = ca.tls(CLUSTER_ID, "a");
    let a = end_that_speaks(of_before(), tls, 1, "a", Some(b.address)).await;
    soon("link", || a.links.is_live(NodeId(2))).await;
    b.links.set_feature_level(2);
    let reason = refused_by(&b.links, RefusalKind::FeatureLevel).await;
    for part in ["version 0.0.9", "up to 1", "the cluster is at 2", "upgrade it to the version"] {
        assert!(reason.contains(part), "{reason}");
    }
    soon("down", || !a.links.is_live(NodeId(2))).await;
}

fn level(node: &Node) -> u16 {
    *node.raft.feature_level().borrow()
}

#[tokio::test]
async fn the_feature_level_rises_once_every_member_knows_the_next_and_older_ones_stay_out() {
    let timing = RaftTiming { feature_interval: Duration::from_millis(10), ..steady() };
    let cluster = Cluster::with_timing(4, timing);
    let old = cluster.start_speaking(0, of_before()).await;
    let (first, second) = (cluster.start(1).await, cluster.start(2).await);
    found(&old).await;
    join(&old, &first).await;
    join(&old, &second).await;
    first.wait_linked(&[&old, &second]).await;
    old.raft.transfer_leader(Some(first.id)).await.unwrap();
    first.wait_for("leader", leads).await;
    // These commits give the leader enough time to check.
    for number in 0..30 {
        add_user(&format!("user-{number}"), &first, &[&old, &first, &second]).await;
    }
    assert_eq!(level(&first), 1, "a member does not know the next one");
    old.stop().await;
    let renewed = cluster.start(0).await;
    for node in [&first, &second, &renewed] {
        soon("the level rises", || level(node) == FEATURE_LEVEL_MAX).await;
    }
    // The state on disk agrees.
    second.stop().await;
    let second = cluster.start(2).await;
    soon("the level is read", || level(&second) == FEATURE_LEVEL_MAX).await;
    let late = cluster.start_speaking(3, of_before()).await;
    let named = refused_by(&first.links, RefusalKind::FeatureLevel).await;
    let newest = format!("the cluster is at {FEATURE_LEVEL_MAX}");
    assert!(named.contains(&newest), "{named}");
    let refused = first.raft.add_learner(late.id, "fleet-3", None).await.unwrap_err();
    assert_eq!(refused, MembershipError::NotLinked { node: late.id });
}
