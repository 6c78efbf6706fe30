//! Peer links over a network that can drop all traffic.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use broker_cluster::{
    Discovery, FRAME_BODY_BYTES_MAX, LinkError, LinkEvent, LinkTiming, Links, LinksConfig, NodeId,
    PeerHandler, Replier, SupportedVersions,
};
use broker_tls::PeerTls;
use bytes::Bytes;
use test_kit::soon;
use test_servers::Proxy;
use tokio::net::TcpListener;

use super::certificates::PeerCa;
use super::node::CLUSTER_ID;

pub(crate) const ECHO: u8 = 40;
const KEEP: u8 = 41;
const REFUSE: u8 = 42;
const FORGET: u8 = 43;
const NEVER: u8 = 44;
const PANIC: u8 = 45;
const LATE: u8 = 60;

#[derive(Default)]
struct Recorder {
    events: Mutex<Vec<LinkEvent>>,
    kept: Mutex<Vec<Bytes>>,
    held: Mutex<Vec<Replier>>,
}

impl PeerHandler for Recorder {
    fn peer_frame(&self, _from: NodeId, kind: u8, body: Bytes, replier: Replier) {
        match kind {
            ECHO | LATE => replier.reply(&body),
            KEEP => self.kept.lock().unwrap().push(body),
            REFUSE => replier.fail("not today"),
            NEVER => self.held.lock().unwrap().push(replier),
            PANIC => panic!("a handler with a bug"),
            _ => drop(replier),
        }
    }

    fn link_event(&self, event: &LinkEvent) {
        self.events.lock().unwrap().push(event.clone());
    }
}

pub(crate) struct End {
    pub(crate) links: Links,
    recorder: Arc<Recorder>,
    tls: Arc<ArcSwap<PeerTls>>,
    pub(crate) address: SocketAddr,
}

pub(crate) async fn end(tls: PeerTls, node: u64, name: &str, peer: Option<SocketAddr>) -> End {
    end_that_speaks(SupportedVersions::default(), tls, node, name, peer).await
}

pub(crate) async fn end_that_speaks(
    versions: SupportedVersions,
    tls: PeerTls,
    node: u64,
    name: &str,
    peer: Option<SocketAddr>,
) -> End {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let tls = Arc::new(ArcSwap::from_pointee(tls));
    let config = LinksConfig {
        node_id: NodeId(node),
        name: name.to_owned(),
        cluster_id: CLUSTER_ID.to_owned(),
        versions,
        discovery: Discovery::Static { peers: peer.iter().map(ToString::to_string).collect() },
        timing: LinkTiming {
            ping_interval: Duration::from_millis(100),
            backoff_min: Duration::from_millis(10),
            backoff_max: Duration::from_millis(50),
            ..LinkTiming::default()
        },
    };
    let links = Links::new(config, Arc::clone(&tls));
    let recorder = Arc::new(Recorder::default());
    links.register_handler(ECHO..=50, Arc::clone(&recorder) as Arc<dyn PeerHandler>);
    links.start(listener);
    End { links, recorder, tls, address }
}

/// A dials B through its own proxy; B does not dial.
async fn pair() -> (End, End, Proxy) {
    let ca = PeerCa::new();
    let b = end(ca.tls(CLUSTER_ID, "b"), 2, "b", None).await;
    let proxy = Proxy::start(&b.address.to_string());
    let a = end(ca.tls(CLUSTER_ID, "a"), 1, "a", proxy.address().parse().ok()).await;
    soon("link", || a.links.is_live(NodeId(2))).await;
    (a, b, proxy)
}

#[tokio::test]
async fn each_request_gets_its_own_response() {
    let (a, b, _proxy) = pair().await;
    let asked: Vec<_> = (0..100u32)
        .map(|number| (number, a.links.request(NodeId(2), ECHO, &number.to_le_bytes())))
        .collect();
    for (number, answer) in asked {
        assert_eq!(answer.await.unwrap()[..], number.to_le_bytes());
    }
    let refused = a.links.request(NodeId(2), REFUSE, b"").await.unwrap_err();
    assert!(matches!(refused, LinkError::Refused { reason, .. } if reason == "not today"));
    let dropped = a.links.request(NodeId(2), FORGET, b"").await.unwrap_err();
    assert!(matches!(dropped, LinkError::Refused { .. }), "{dropped}");
    let unknown = a.links.request(NodeId(2), 200, b"").await.unwrap_err();
    assert!(matches!(&unknown, LinkError::Refused { reason, .. } if reason.contains("200")));
    let nobody = a.links.request(NodeId(9), ECHO, b"").await.unwrap_err();
    assert_eq!(nobody, LinkError::NoLink { node: NodeId(9) });
    // B has not dialled A, so it cannot send requests.
    assert_eq!(b.links.status().live, []);
    assert_eq!(b.links.status().accepted, [NodeId(1)]);
}

/// The admin API starts after the links.
#[tokio::test]
async fn a_handler_registered_late_serves_existing_links() {
    let (a, b, _proxy) = pair().await;
    a.links.request(NodeId(2), ECHO, b"").await.unwrap();
    b.links.register_handler(LATE..=LATE, Arc::new(Recorder::default()));
    assert_eq!(a.links.request(NodeId(2), LATE, b"here").await.unwrap(), "here");
}

#[tokio::test]
async fn one_way_frames_arrive_in_order_and_long_ones_are_refused() {
    let (a, b, _proxy) = pair().await;
    let large = vec![7; FRAME_BODY_BYTES_MAX];
    for number in 0..1000u32 {
        a.links.send(NodeId(2), KEEP, &number.to_le_bytes()).unwrap();
    }
    a.links.send(NodeId(2), KEEP, &large).unwrap();
    soon("frames", || b.recorder.kept.lock().unwrap().len() == 1001).await;
    let kept = b.recorder.kept.lock().unwrap().clone();
    for (number, body) in kept[..1000].iter().enumerate() {
        assert_eq!(body[..], (number as u32).to_le_bytes());
    }
    assert_eq!(kept[1000], large);
    let too_long = vec![0; FRAME_BODY_BYTES_MAX + 1];
    let error = a.links.send(NodeId(2), KEEP, &too_long).unwrap_err();
    assert_eq!(error, LinkError::TooLong { bytes: too_long.len() });
    assert!(a.links.is_live(NodeId(2)));
}

#[tokio::test]
async fn a_silent_link_is_closed_and_replaced_and_its_calls_fail() {
    let (a, b, proxy) = pair().await;
    let waiting = a.links.request(NodeId(2), NEVER, b"");
    soon("request", || !b.recorder.held.lock().unwrap().is_empty()).await;
    proxy.stall();
    assert_eq!(waiting.await.unwrap_err(), LinkError::Closed { node: NodeId(2) });
    soon("down", || !a.links.is_live(NodeId(2))).await;
    let error = a.links.send(NodeId(2), KEEP, b"x").unwrap_err();
    assert_eq!(error, LinkError::NoLink { node: NodeId(2) });
    soon("closed there too", || b.links.status().accepted.is_empty()).await;

    proxy.heal();
    soon("up again", || a.links.is_live(NodeId(2))).await;
    assert_eq!(a.links.request(NodeId(2), ECHO, b"back").await.unwrap()[..], *b"back");
    let (node, name) = (NodeId(2), "b".to_owned());
    let up = LinkEvent::Up { node, name: name.clone() };
    let down = LinkEvent::Down { node, name };
    assert_eq!(*a.recorder.events.lock().unwrap(), [up.clone(), down, up]);
    let (node, name) = (NodeId(1), "a".to_owned());
    let accepted = LinkEvent::Accepted { node, name: name.clone() };
    let closed = LinkEvent::AcceptedClosed { node, name };
    assert_eq!(*b.recorder.events.lock().unwrap(), [accepted.clone(), closed, accepted]);
}

#[tokio::test]
async fn a_handler_panic_closes_only_the_current_link() {
    let (a, b, _proxy) = pair().await;
    let error = a.links.request(NodeId(2), PANIC, b"").await.unwrap_err();
    assert_eq!(error, LinkError::Closed { node: NodeId(2) });
    soon("down", || !a.links.is_live(NodeId(2))).await;
    soon("up again", || a.links.is_live(NodeId(2))).await;
    assert_eq!(a.links.request(NodeId(2), ECHO, b"x").await.unwrap()[..], *b"x");
    soon("one link", || b.links.status().accepted == [NodeId(1)]).await;
}

#[tokio::test]
async fn a_slow_peer_costs_droppable_frames_first_and_then_its_link() {
    let (a, _b, proxy) = pair().await;
    proxy.stall();
    let frame = vec![1; 1 << 20];
    let mut dropped = 0;
    for _ in 0..20 {
        if !a.links.send_droppable(NodeId(2), KEEP, &frame).unwrap() {
            dropped += 1;
        }
    }
    assert!(dropped > 0);
    assert_eq!(a.links.status().frames_dropped, dropped);
    let overload = (0..200).find_map(|_| a.links.send(NodeId(2), KEEP, &frame).err());
    assert_eq!(overload, Some(LinkError::Overloaded { node: NodeId(2) }));
    assert_eq!(a.links.status().links_overloaded, 1);
    soon("down", || !a.links.is_live(NodeId(2))).await;
}

#[tokio::test]
async fn new_certificates_are_used_from_the_next_connection_on() {
    let (a, b, _proxy) = pair().await;
    let other = PeerCa::new();
    b.tls.store(Arc::new(other.tls(CLUSTER_ID, "b")));
    // The established link is unaffected.
    assert_eq!(a.links.request(NodeId(2), ECHO, b"1").await.unwrap()[..], *b"1");
    let (gone, b_address) = (b.links.clone(), b.address);
    gone.stop();
    soon("down", || !a.links.is_live(NodeId(2))).await;
    a.tls.store(Arc::new(other.tls(CLUSTER_ID, "a")));
    let b = end(other.tls(CLUSTER_ID, "b"), 2, "b", None).await;
    assert_ne!(b.address, b_address);
    a.links.set_discovery(Discovery::Static { peers: vec![b.address.to_string()] });
    soon("up", || a.links.is_live(NodeId(2))).await;
}

#[tokio::test]
async fn peers_are_found_behind_a_dns_name() {
    let ca = PeerCa::new();
    let b = end(ca.tls(CLUSTER_ID, "b"), 2, "b", None).await;
    let a = end(ca.tls(CLUSTER_ID, "a"), 1, "a", None).await;
    let (host, port) = ("localhost".to_owned(), b.address.port());
    a.links.set_discovery(Discovery::Dns { host, port });
    soon("link", || a.links.is_live(NodeId(2))).await;
    // The link survives a name that no longer resolves.
    let (host, port) = ("nowhere.invalid".to_owned(), b.address.port());
    a.links.set_discovery(Discovery::Dns { host, port });
    assert_eq!(a.links.request(NodeId(2), ECHO, b"x").await.unwrap()[..], *b"x");
}

#[tokio::test]
async fn a_node_does_not_link_to_itself_and_links_a_peer_with_two_addresses_once() {
    let ca = PeerCa::new();
    let a = end(ca.tls(CLUSTER_ID, "a"), 1, "a", None).await;
    let b = end(ca.tls(CLUSTER_ID, "b"), 2, "b", None).await;
    let [first, second] = [(); 2].map(|()| Proxy::start(&b.address.to_string()));
    let peers = [a.address.to_string(), first.address(), second.address()];
    a.links.set_discovery(Discovery::Static { peers: peers.to_vec() });
    soon("link", || a.links.is_live(NodeId(2))).await;
    // The second route is probed periodically, in case the first fails.
    let tries = || first.connections() + second.connections();
    soon("more tries", || tries() >= 4).await;
    let up = LinkEvent::Up { node: NodeId(2), name: "b".to_owned() };
    assert_eq!(*a.recorder.events.lock().unwrap(), [up]);
    assert!(a.links.status().live.iter().map(|live| live.node).eq([NodeId(2)]));
    let copied = end(ca.tls(CLUSTER_ID, "c"), 2, "c", Some(b.address)).await;
    soon("a copied data directory is refused", || {
        let refusals = copied.links.status().refusals;
        refusals.iter().any(|refusal| refusal.reason.contains("copied data directory"))
    })
    .await;
}
