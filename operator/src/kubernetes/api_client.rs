//! API server clients that tolerate stalled connections. IO.
//!
//! A connection can stall without closing, for example when one of several API servers crashes. So
//! requests have a timeout, idle connections are closed early, and watches and Lease requests never
//! reuse an idle connection.

use std::time::Duration;

use http::header::{CONNECTION, HeaderValue};
use http::{Request, Response, Uri};
use http_body_util::BodyExt as _;
use jiff::Timestamp;
use kube::client::Body;
use kube::{Client, Config};
use tower::{BoxError, service_fn};

use super::clock::{Clock, ClockSkew};

/// The timeout for a request, or for a watch to start. It is shorter than the Lease renewal
/// deadline.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// The API server did not respond, or only asked the client to retry later.
#[derive(Debug, thiserror::Error)]
#[error("the API server did not respond within {} s", ANSWER_WITHIN.as_secs())]
struct NoAnswer;

/// The operator's clients of the API server.
pub struct Clients {
    /// The client for everything except the Lease.
    pub work: Client,
    /// The client for the Lease. It must have no time-out and no retries of its own: only the election knows how much time is
    /// left, and a late renewal is worse than none.
    pub lease: Client,
}

/// Creates the clients for `mqtt-operator run`.
///
/// # Errors
/// The configuration can't be used.
pub fn clients(config: &Config) -> Result<Clients, kube::Error> {
    let mut requests = config.clone();
    // Idle connections are read too, so this is also the idle timeout.
    requests.read_timeout = Some(ANSWER_WITHIN);
    requests.reset_reader_on_write = true;
    let mut anew = config.clone();
    anew.headers.push((CONNECTION, HeaderValue::from_static("close")));
    let mut lease = anew.clone();
    lease.default_retry = false;
    let work = with_timeouts(Client::try_from(requests)?, Client::try_from(anew)?);
    Ok(Clients { work, lease: Client::try_from(lease)? })
}

/// Returns a client that tracks the API server's clock, and that clock.
pub(super) fn with_server_clock(client: Client) -> (Client, Clock) {
    let (namespace, skew) = (client.default_namespace().to_owned(), ClockSkew::default());
    let clock = skew.clone().clock();
    let service = service_fn(move |request: Request<Body>| {
        let (client, skew) = (client.clone(), skew.clone());
        async move {
            let response = client.send(request).await;
            response.inspect(|it| skew.observe(it.headers(), Timestamp::now()))
        }
    });
    (Client::new(service, namespace), clock)
}

/// Routes watches and other requests to separate clients, and applies a timeout to both.
fn with_timeouts(requests: Client, watches: Client) -> Client {
    let namespace = requests.default_namespace().to_owned();
    let service = service_fn(move |request: Request<Body>| {
        let (requests, watches) = (requests.clone(), watches.clone());
        async move {
            let answer = async {
                if is_watch(request.uri()) {
                    return watches.send(request).await;
                }
                let (head, body) = requests.send(request).await?.into_parts();
                let body = body.collect().await?.to_bytes();
                Ok(Response::from_parts(head, Body::from(body)))
            };
            let answer = tokio::time::timeout(ANSWER_WITHIN, answer).await;
            answer.map_err(|_| BoxError::from(NoAnswer))?.map_err(BoxError::from)
        }
    });
    Client::new(service, namespace)
}

fn is_watch(uri: &Uri) -> bool {
    uri.query().is_some_and(|query| query.split('&').any(|part| part == "watch=true"))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::ready;

    use futures::{StreamExt as _, TryStreamExt as _, stream};
    use http_body::Frame;
    use http_body_util::StreamBody;
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::Api;
    use kube::api::{ListParams, WatchParams};
    use tokio::time::{Instant, timeout};

    use super::*;
    use crate::kubernetes::lease::LEASE_DURATION;

    /// How long a leader continues without renewing its Lease.
    fn grace() -> Duration {
        LEASE_DURATION * 2 / 3
    }

    /// A client whose requests are never answered.
    fn silent() -> Client {
        let never = |_| std::future::pending::<Result<Response<Body>, Infallible>>();
        Client::new(service_fn(never), "default")
    }

    /// A client whose responses stall partway.
    fn stopping() -> Client {
        let begin = |_: Request<Body>| async {
            let begun = stream::iter([Ok::<_, Infallible>(Frame::data("{".into()))]);
            let body = StreamBody::new(begun.chain(stream::pending()).boxed());
            Ok::<_, Infallible>(Response::new(body))
        };
        Client::new(service_fn(begin), "default")
    }

    #[tokio::test(start_paused = true)]
    async fn an_unanswered_request_times_out_before_a_leader_would_lose_its_lease() {
        for client in [silent(), stopping()] {
            let started = Instant::now();
            let api: Api<ConfigMap> = Api::default_namespaced(with_timeouts(client, silent()));
            let listed = timeout(grace() * 9, api.list(&ListParams::default())).await;
            let error = listed.expect("an end").unwrap_err();
            assert!(started.elapsed() < grace());
            assert!(error.to_string().contains("did not respond within 8 s"), "{error}");
        }
    }

    #[tokio::test]
    async fn the_clock_follows_the_api_server_in_both_directions() {
        for year in [1999, 2099] {
            let date = format!("01 Jul {year} 00:00:00 GMT");
            let answer = move |_: Request<Body>| {
                ready(Response::builder().header("date", &date).body(Body::empty()))
            };
            let (client, clock) = with_server_clock(Client::new(service_fn(answer), "default"));
            client.send(Request::new(Body::empty())).await.unwrap();
            assert!(clock.now().to_string().starts_with(&year.to_string()), "{clock:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_must_start_in_time_but_may_then_stay_idle() {
        let begun = async |watches: Client| {
            let api: Api<ConfigMap> = Api::default_namespaced(with_timeouts(silent(), watches));
            let watched = api.watch(&WatchParams::default(), "0").await;
            watched.map(|events| events.into_stream().boxed())
        };
        assert!(timeout(grace(), begun(silent())).await.expect("an end").is_err());
        let mut events = begun(stopping()).await.unwrap();
        assert!(timeout(grace() * 3, events.next()).await.is_err(), "it is ended");
    }
}
