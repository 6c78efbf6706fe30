//! Mixed-version clusters: peer protocol negotiation and feature levels.

use broker_cluster::raft::MembershipError;
use broker_cluster::{Links, NodeId, RefusalKind, SupportedVersions};
use broker_core::cluster_state::{FEATURE_LEVEL_FLOOR, FEATURE_LEVEL_MAX};
use test_kit::soon;

use super::certificates::PeerCa;
use super::links::{ECHO, End, end, end_that_speaks};
use super::node::{CLUSTER_ID, Cluster};
use super::raft::found;

fn wire(from: u16, to: u16) -> SupportedVersions {
    SupportedVersions { wire: (from, to), ..SupportedVersions::default() }
}

/// Supports no level from the floor.
fn of_before() -> SupportedVersions {
    SupportedVersions {
        feature_level_max: FEATURE_LEVEL_FLOOR - 1,
        program: "0.0.9".to_owned(),
        ..wire(1, 2)
    }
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
    for (a, b, agreed) in [((1, 2), (2, 2), 2), ((2, 3), (2, 2), 2), ((2, 3), (2, 4), 3)] {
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
    for part in ["runs version 9.9.9 with link protocol 7 to 9", "2 to 2", "upgrade the older"] {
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
    let a = end(tls, 1, "a", Some(b.address)).await;
    soon("link", || a.links.is_live(NodeId(2))).await;
    b.links.set_feature_level(FEATURE_LEVEL_MAX + 1);
    let reason = refused_by(&b.links, RefusalKind::FeatureLevel).await;
    let levels = format!(
        "up to {FEATURE_LEVEL_MAX}, the cluster needs {}: upgrade it",
        FEATURE_LEVEL_MAX + 1
    );
    assert!(reason.contains(&levels), "{reason}");
    soon("down", || !a.links.is_live(NodeId(2))).await;
}

#[tokio::test]
async fn a_broker_below_the_floor_cannot_join() {
    let cluster = Cluster::new(2);
    let (first, old) = (cluster.start(0).await, cluster.start_speaking(1, of_before()).await);
    let reason = refused_by(&first.links, RefusalKind::FeatureLevel).await;
    for part in ["version 0.0.9", &format!("the cluster needs {FEATURE_LEVEL_FLOOR}")] {
        assert!(reason.contains(part), "{reason}");
    }
    found(&first).await;
    let refused = first.raft.add_learner(old.id, "fleet-1", None).await.unwrap_err();
    assert_eq!(refused, MembershipError::NotLinked { node: old.id });
}
