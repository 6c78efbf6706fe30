//! Tests that compare routes with a reference model.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_policy::Policy;
use proptest::prelude::*;

use super::*;
use crate::codec::packet::SubscriptionOptions;
use crate::connection::Identity;
use crate::session::{LazyBox, Session, Since};
use crate::topic::matches;
use crate::types::{Claim, ClientId, Millis, QoS, SubscriptionId};

pub(super) fn sessions(count: usize) -> Sessions {
    let policy = Policy::from_records([broker_policy::Record::Client(broker_policy::Client {
        username: "u".into(),
        ..Default::default()
    })])
    .unwrap();
    let mut sessions = Sessions::default();
    for number in 0..count {
        let client_id = ClientId::new(&number.to_string());
        let username: Option<Arc<str>> = Some("u".into());
        let session = Session {
            team: None,
            authorizer: policy.authorizer(username.as_deref(), client_id.as_str()),
            client_id,
            serial: sessions.next_serial(),
            claim: Claim::default(),
            identity: Identity::unproved(username),
            connection: None,
            connected_at: Since::UNKNOWN,
            drops: LazyBox::default(),
            expiry_seconds: 0,
            expires_at: Millis::NEVER,
            subscriptions: Default::default(),
            dormant: LazyBox::default(),
            orphan: None,
            in_flight: LazyBox::default(),
            queue: LazyBox::default(),
            inbound_qos2: LazyBox::default(),
            retained_cursors: LazyBox::default(),
            is_searching: false,
            denied: None,
            in_flight_counted: 0,
            needs_recheck: false,
            has_unchecked_filters: false,
            will: None,
            will_at: Millis::NEVER,
            timer_at: Millis::NEVER,
            durable: None,
            handover: None,
            new_subscriptions: None,
        };
        assert_eq!(sessions.insert(session), number as SessionSlot);
    }
    sessions
}

#[derive(Debug, Clone)]
enum Step {
    Subscribe(SessionSlot, String, u8, Option<u32>),
    Unsubscribe(SessionSlot, String),
    Remote(u8, String, bool),
    Clear(u8),
    /// The hub enters the engine's own changes in the table.
    Confirm,
    Look(String),
}

pub(super) fn filter() -> impl Strategy<Value = String> {
    prop::collection::vec(prop::sample::select(vec!["a", "+"]), 1..3).prop_flat_map(|levels| {
        any::<bool>().prop_map(move |has_hash| {
            let mut levels = levels.clone();
            if has_hash {
                levels.push("#");
            }
            levels.join("/")
        })
    })
}

pub(super) fn topic() -> impl Strategy<Value = String> {
    prop::collection::vec(prop::sample::select(vec!["a", "b"]), 1..3).prop_map(|l| l.join("/"))
}

fn step() -> impl Strategy<Value = Step> {
    let session = 0..3u32;
    prop_oneof![
        4 => (session.clone(), filter(), 0..3u8, prop::option::of(1..9u32))
            .prop_map(|(session, filter, qos, id)| Step::Subscribe(session, filter, qos, id)),
        4 => (session, filter()).prop_map(|(session, filter)| Step::Unsubscribe(session, filter)),
        2 => (0..3u8, filter(), any::<bool>()).prop_map(|(to, f, on)| Step::Remote(to, f, on)),
        1 => (0..3u8).prop_map(Step::Clear),
        2 => Just(Step::Confirm),
        4 => topic().prop_map(Step::Look),
    ]
}

type Local = BTreeMap<(SessionSlot, String), (u8, Option<u32>)>;

/// Sessions with the highest QoS and the sorted identifiers that a topic's messages get.
fn expected(local: &Local, topic: &str) -> BTreeMap<SessionSlot, (u8, Vec<u32>)> {
    let mut targets: BTreeMap<SessionSlot, (u8, Vec<u32>)> = BTreeMap::new();
    for ((session, filter), (qos, id)) in local {
        if matches(filter, topic) {
            let target = targets.entry(*session).or_default();
            target.0 = target.0.max(*qos);
            target.1.extend(id);
            target.1.sort_unstable();
        }
    }
    targets
}

fn actual(route: &Route) -> BTreeMap<SessionSlot, (u8, Vec<u32>)> {
    let target = |target: &Target| {
        let mut ids: Vec<u32> =
            target.subscription_ids.iter().flatten().map(|id| id.get()).collect();
        ids.sort_unstable();
        (target.session, (target.qos.as_u8(), ids))
    };
    let targets: BTreeMap<_, _> = route.targets.iter().map(target).collect();
    assert_eq!(targets.len(), route.targets.len(), "one target per session");
    targets
}

/// The engine's number among the workers. Destinations below it are the others.
const HERE: u8 = 3;

fn router(workers: u8) -> (Router, Arc<FilterTable>) {
    let mut router = Router::new(1, MemberHolder { node: crate::types::NodeId(1), worker: HERE });
    let table = Arc::new(FilterTable::new(workers, 1));
    router.set_table(&table);
    (router, table)
}

/// The stamp and the destinations of a topic's route.
fn look(router: &mut Router, topic: &str) -> (u64, u64) {
    let route = router.take_route(topic, &sessions(0));
    let seen = (route.stamp, route.remote_for(QoS::AtLeastOnce));
    router.put_route(route);
    seen
}

#[test]
fn a_worker_stores_no_remote_filters_and_keeps_routes_that_they_do_not_affect() {
    let (mut router, table) = router(16);
    let peer = Destination::new(40).unwrap();
    let before = look(&mut router, "fleet/a/state");
    for number in 0..1_000 {
        let change = RemoteInterest::Added(peer, format!("fleet/{number}/commands/+").into());
        table.apply(std::slice::from_ref(&change));
        router.apply_remote_interest(change);
        assert_eq!(look(&mut router, "fleet/a/state"), before);
    }
    assert_eq!(look(&mut router, "fleet/7/commands/x").1, peer.bit());
    assert_eq!((router.filters.filter_count(), table.filter_count()), (0, 1_000));
}

#[test]
fn a_peer_whose_filters_are_unknown_gets_every_message() {
    let (mut router, _table) = router(1);
    let peer = Destination::new(40).unwrap();
    for end in [RemoteInterest::Unknown(peer, false), RemoteInterest::Cleared(peer)] {
        router.apply_remote_interest(RemoteInterest::Unknown(peer, true));
        assert_eq!(["a", "$b"].map(|topic| look(&mut router, topic).1), [peer.bit(); 2]);
        router.apply_remote_interest(end);
        assert_eq!(look(&mut router, "a").1, 0);
    }
}

#[test]
fn a_burst_of_changes_is_issued_in_slices() {
    let (mut router, _table) = router(1);
    let filters = || (0..=SLICE_FILTERS_MAX).map(|number| number.to_string());
    let subscriber = Subscriber::new(0, SubscriptionOptions::default(), None);
    let seqs: Vec<_> = filters().map(|it| router.subscribe(&it, subscriber, true).1.0).collect();
    assert_eq!(seqs[SLICE_FILTERS_MAX - 1..], [1, 2]);
    filters().for_each(|filter| router.unsubscribe(&filter, 0));
    let issued = std::iter::from_fn(|| router.issue_interest());
    let sizes: Vec<_> = issued.map(|(seq, changes)| (seq.0, changes.len())).collect();
    assert_eq!(sizes, [(1, SLICE_FILTERS_MAX), (2, SLICE_FILTERS_MAX), (3, 2)]);
}

proptest! {
    #[test]
    fn routes_agree_with_matching_one_by_one(
        steps in prop::collection::vec(step(), 0..60),
        workers in prop::sample::select(vec![1, 4]),
    ) {
        let sessions = sessions(4);
        let (mut router, table) = router(workers);
        let mut untold = Vec::new();
        let (mut local, mut remote) = (Local::new(), BTreeMap::<(u8, String), ()>::new());
        let mut interest: BTreeMap<String, ()> = BTreeMap::new();
        for step in steps {
            match step {
                Step::Subscribe(session, filter, qos, id) => {
                    let options = SubscriptionOptions {
                        qos: QoS::from_u8(qos).unwrap(),
                        ..SubscriptionOptions::default()
                    };
                    let subscription_id = id.and_then(SubscriptionId::new);
                    let subscriber = Subscriber::new(session, options, subscription_id);
                    router.subscribe(&filter, subscriber, true);
                    local.insert((session, filter), (qos, id));
                }
                Step::Unsubscribe(session, filter) => {
                    router.unsubscribe(&filter, session);
                    local.remove(&(session, filter));
                }
                Step::Remote(to, filter, is_added) => {
                    let destination = Destination::new(to).unwrap();
                    let change = if is_added {
                        remote.insert((to, filter.clone()), ());
                        RemoteInterest::Added(destination, filter.into())
                    } else {
                        remote.remove(&(to, filter.clone()));
                        RemoteInterest::Removed(destination, filter.into())
                    };
                    table.apply(std::slice::from_ref(&change));
                    router.apply_remote_interest(change);
                }
                Step::Clear(to) => {
                    let destination = Destination::new(to).unwrap();
                    for ((_, filter), ()) in remote.extract_if(.., |(known, _), ()| *known == to) {
                        table.apply(&[RemoteInterest::Removed(destination, filter.into())]);
                    }
                    router.apply_remote_interest(RemoteInterest::Cleared(destination));
                }
                Step::Confirm => {
                    table.apply(&std::mem::take(&mut untold));
                    router.confirm(router.issued_seq());
                }
                Step::Look(topic) => {
                    let route = router.take_route(&topic, &sessions);
                    prop_assert_eq!(actual(&route), expected(&local, &topic));
                    let bits = remote.keys().filter(|(_, filter)| matches(filter, &topic));
                    prop_assert_eq!(route.remote, bits.fold(0, |bits, (to, _)| bits | 1 << to));
                    router.put_route(route);
                }
            }
            for change in router.issue_interest().into_iter().flat_map(|(_, changes)| changes) {
                if table.includes_workers() {
                    untold.push(change.clone().to_remote(Destination::new(HERE).unwrap(), None));
                }
                match change {
                    InterestChange::Added(filter) => {
                        prop_assert!(interest.insert(filter.to_string(), ()).is_none());
                    }
                    InterestChange::Removed(filter) => {
                        prop_assert!(interest.remove(&*filter).is_some());
                    }
                    other => prop_assert!(false, "nobody shares or is durable: {other:?}"),
                }
            }
            let held: BTreeMap<String, ()> =
                local.keys().map(|(_, filter)| (filter.clone(), ())).collect();
            prop_assert_eq!(&interest, &held);
            let mut listed: Vec<_> = router.local_filters().iter().map(ToString::to_string).collect();
            listed.sort();
            prop_assert!(listed.iter().eq(held.keys()));
        }
    }
}
