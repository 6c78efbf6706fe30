//! Leader election against the API server in memory.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kube::Api;
use mock_api::MockApi;
use operator::kubernetes::lease::{Attempt, Election, Lost};
use tokio::time::Instant;

fn candidate(server: &MockApi, name: &str) -> Election {
    let api = Api::namespaced(server.client(), "dunlin-system");
    Election::new(api, "mqtt-operator", name, Duration::from_secs(15))
}

#[tokio::test(start_paused = true)]
async fn one_candidate_holds_the_lease_and_the_other_waits_for_its_full_duration() {
    let server = MockApi::new();
    let (mut first, mut second) = (candidate(&server, "a"), candidate(&server, "b"));
    assert_eq!(first.attempt().await.unwrap(), Attempt::Held);
    assert_eq!(second.attempt().await.unwrap(), Attempt::Other);
    tokio::time::advance(Duration::from_secs(10)).await;
    assert_eq!(first.attempt().await.unwrap(), Attempt::Held, "a holder renews");
    tokio::time::advance(Duration::from_secs(10)).await;
    assert_eq!(second.attempt().await.unwrap(), Attempt::Other, "it was renewed 10 s ago");
    tokio::time::advance(Duration::from_secs(15)).await;
    assert_eq!(second.attempt().await.unwrap(), Attempt::Held, "nobody renewed for 15 s");
    assert_eq!(first.attempt().await.unwrap(), Attempt::Other, "the old holder has lost it");
}

#[tokio::test(start_paused = true)]
async fn a_released_lease_is_taken_at_once() {
    let server = MockApi::new();
    let (mut first, mut second) = (candidate(&server, "a"), candidate(&server, "b"));
    first.acquire(|| ()).await;
    assert_eq!(second.attempt().await.unwrap(), Attempt::Other);
    first.release().await;
    assert_eq!(second.attempt().await.unwrap(), Attempt::Held);
    let lease =
        server.object("/apis/coordination.k8s.io/v1/namespaces/dunlin-system/leases/mqtt-operator");
    assert_eq!(lease.unwrap()["spec"]["leaseTransitions"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_holder_whose_lease_was_taken_over_stops() {
    let server = MockApi::new();
    let mut first = candidate(&server, "a");
    first.acquire(|| ()).await;
    let path = "/apis/coordination.k8s.io/v1/namespaces/dunlin-system/leases/mqtt-operator";
    server.put(path, |lease| lease["spec"]["holderIdentity"] = "b".into());
    assert_eq!(first.renew_until_lost().await, Lost::Taken);
    assert_eq!(server.object(path).unwrap()["spec"]["holderIdentity"], "b");
}

/// A candidate's connection. `hangs` stalls the next request, and `is_dead` stalls all.
#[derive(Clone, Default)]
struct Line {
    hangs: Arc<AtomicBool>,
    is_dead: Arc<AtomicBool>,
}

impl Line {
    fn candidate(&self, server: &MockApi, name: &str) -> Election {
        let (line, server) = (self.clone(), server.client());
        let client = kube::Client::new(
            tower::service_fn(move |request| {
                let (line, server) = (line.clone(), server.clone());
                async move {
                    if line.hangs.swap(false, Relaxed) || line.is_dead.load(Relaxed) {
                        std::future::pending::<()>().await;
                    }
                    server.send(request).await
                }
            }),
            "default",
        );
        let api = Api::namespaced(client, "dunlin-system");
        Election::new(api, "mqtt-operator", name, Duration::from_secs(15))
    }
}

#[tokio::test(start_paused = true)]
async fn one_renewal_that_is_not_answered_loses_no_leadership() {
    let (server, line) = (MockApi::new(), Line::default());
    let mut first = line.candidate(&server, "a");
    first.acquire(|| ()).await;
    let other = tokio::spawn({
        let mut second = candidate(&server, "b");
        async move { second.acquire(|| ()).await }
    });
    for _ in 0..10 {
        line.hangs.store(true, Relaxed);
        let held = tokio::time::timeout(Duration::from_secs(20), first.renew_until_lost()).await;
        assert!(held.is_err(), "{held:?}");
        assert!(!line.hangs.load(Relaxed), "nothing was sent");
    }
    assert!(!other.is_finished(), "the other one leads too");
    other.abort();
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_responses_stops_before_another_may_lead_and_reports_no_takeover() {
    let (server, line) = (MockApi::new(), Line::default());
    let mut first = line.candidate(&server, "a");
    first.acquire(|| ()).await;
    let renewed = Instant::now();
    line.is_dead.store(true, Relaxed);
    let mut second = candidate(&server, "b");
    let (lost, ()) = tokio::join!(
        async {
            let lost = first.renew_until_lost().await;
            assert!(renewed.elapsed() < Duration::from_secs(15));
            lost
        },
        second.acquire(|| assert!(renewed.elapsed() < Duration::from_secs(15))),
    );
    assert_eq!(lost, Lost::NotRenewed);
    assert!(!lost.to_string().contains("another"), "{lost}");
    assert_eq!(renewed.elapsed(), Duration::from_secs(15), "as soon as it may");
}

#[tokio::test(start_paused = true)]
async fn a_candidate_retries_an_unanswered_request() {
    let (server, line) = (MockApi::new(), Line::default());
    line.hangs.store(true, Relaxed);
    let mut first = line.candidate(&server, "a");
    tokio::time::timeout(Duration::from_secs(15), first.acquire(|| ())).await.expect("it leads");
}
