//! Scatter-gather queries to all brokers over the peer links.
//!
//! Peers are authenticated by certificate and have already checked their caller's role.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::{Gathered, SilentBroker};
use broker_cluster::{FRAME_BODY_BYTES_MAX, FrameKind, LinkError, LinkEvent, PeerHandler, Replier};
use broker_core::types::NodeId;
use broker_records::Actor;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::AdminContext;
use super::api_error::ApiError;

/// A broker that takes longer is reported as unresponsive.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Why an older broker does not answer.
pub(super) const UNSUPPORTED: &str = "its version does not support this query";
/// Maximum peer queries in progress, and maximum queued. Further queries are rejected.
const QUESTIONS_MAX: usize = 64;

/// A query to one broker, encoded as JSON for compatibility between versions.
pub(super) trait PeerQuery: Serialize + DeserializeOwned + Send + 'static {
    /// The wire name, which must not change.
    const NAME: &'static str;
    /// One broker's response. It must stay well below 8 MiB.
    type Part: Serialize + DeserializeOwned + Send;

    /// Computes the local response on behalf of `actor`.
    fn answer(
        self,
        context: &AdminContext,
        actor: &Actor,
    ) -> impl Future<Output = Result<Self::Part, ApiError>> + Send;
}

/// The responses of all brokers.
pub(super) struct PeerResponses<T> {
    /// By the broker's name.
    pub(super) by_broker: BTreeMap<String, T>,
    pub(super) unresponsive: Vec<SilentBroker>,
}

impl<T> PeerResponses<T> {
    /// Merges the responses with `join`.
    pub(super) fn merge_with<A>(self, join: impl FnOnce(BTreeMap<String, T>) -> A) -> Gathered<A> {
        Gathered { answer: join(self.by_broker), silent: self.unresponsive }
    }
}

/// Queries all brokers concurrently, including this one. Only a local rejection is an error.
pub(super) async fn query_all<Q: PeerQuery>(
    context: &AdminContext,
    actor: &Actor,
    question: Q,
) -> Result<PeerResponses<Q::Part>, ApiError> {
    let body = serde_json::to_vec(&(Q::NAME, actor, &question)).unwrap_or_default();
    let asked = other_brokers(context).into_iter().map(|(node, name)| {
        let request = context.links.request(node, FrameKind::ADMIN, &body);
        async move { (name, decode_response(timeout(ANSWER_TIMEOUT, request).await.ok())) }
    });
    let (mut answers, own) = tokio::join!(join_all(asked), question.answer(context, actor));
    let own = match own {
        Err(refusal) if refusal.is_client_error() => return Err(refusal),
        own => own.map_err(ApiError::into_message),
    };
    answers.push((context.links.name().to_owned(), own));
    let mut parts = PeerResponses { by_broker: BTreeMap::new(), unresponsive: Vec::new() };
    for (broker, answer) in answers {
        match answer {
            Ok(part) => drop(parts.by_broker.insert(broker, part)),
            Err(reason) => parts.unresponsive.push(SilentBroker { broker, reason }),
        }
    }
    // A broker with a new disk is a member under its old identity for a while.
    parts.unresponsive.retain(|silent| !parts.by_broker.contains_key(&silent.broker));
    parts.unresponsive.sort_by(|one, other| one.broker.cmp(&other.broker));
    Ok(parts)
}

/// The other members, and the brokers that are about to join.
fn other_brokers(context: &AdminContext) -> BTreeMap<NodeId, String> {
    let members = context.raft.status().members.into_iter().map(|one| (one.node, one.name));
    let linked = context.links.status().live.into_iter().map(|one| (one.node, one.name));
    members.chain(linked).filter(|(node, _)| *node != context.links.node_id()).collect()
}

fn decode_response<T: DeserializeOwned>(
    answer: Option<Result<Bytes, LinkError>>,
) -> Result<T, String> {
    match answer {
        Some(Ok(body)) => serde_json::from_slice(&body)
            .map_err(|error| format!("its response is from an incompatible version: {error}")),
        Some(Err(LinkError::Refused { reason, .. })) => Err(reason),
        Some(Err(LinkError::NoLink { .. } | LinkError::Closed { .. })) => {
            Err("it is down or unreachable".to_owned())
        }
        Some(Err(error)) => Err(error.to_string()),
        None => Err(format!("the broker did not respond within {} s", ANSWER_TIMEOUT.as_secs())),
    }
}

/// A pending JSON response or error.
type ResponseFuture = BoxFuture<'static, Result<Vec<u8>, String>>;

/// A handler for one type of peer query.
pub(super) struct QueryHandler {
    name: &'static str,
    respond: fn(AdminContext, Actor, Value) -> ResponseFuture,
}

impl QueryHandler {
    pub(super) fn of<Q: PeerQuery>() -> Self {
        let respond = |context: AdminContext, actor: Actor, question| {
            let answered = async move {
                let question: Q = serde_json::from_value(question).map_err(|error| {
                    format!("the query is from an incompatible version: {error}")
                })?;
                let part = question.answer(&context, &actor).await;
                serde_json::to_vec(&part.map_err(ApiError::into_message)?)
                    .map_err(|error| error.to_string())
            };
            answered.boxed()
        };
        Self { name: Q::NAME, respond }
    }
}

/// Serves peer queries until dropped.
pub(super) async fn serve(context: AdminContext, served: Vec<QueryHandler>) {
    let (sender, mut questions) = mpsc::channel(QUESTIONS_MAX);
    context
        .links
        .register_handler(FrameKind::ADMIN..=FrameKind::ADMIN, Arc::new(QueryReceiver(sender)));
    let mut answering = JoinSet::new();
    while let Some((body, replier)) = questions.recv().await {
        let read = serde_json::from_slice::<(String, Actor, Value)>(&body).ok();
        let answer = read.and_then(|(name, actor, question)| {
            let served = served.iter().find(|served| served.name == name)?;
            Some((served.respond)(context.clone(), actor, question))
        });
        let Some(answer) = answer else {
            replier.fail(UNSUPPORTED);
            continue;
        };
        while answering.try_join_next().is_some() {}
        if answering.len() >= QUESTIONS_MAX {
            answering.join_next().await;
        }
        answering.spawn(async move {
            match answer.await {
                Ok(body) if body.len() <= FRAME_BODY_BYTES_MAX => replier.reply(&body),
                Ok(_) => replier.fail("its response is too large: request less"),
                Err(reason) => replier.fail(&reason),
            }
        });
    }
}

/// Moves incoming queries off the cluster thread.
struct QueryReceiver(mpsc::Sender<(Bytes, Replier)>);

impl PeerHandler for QueryReceiver {
    fn peer_frame(&self, _from: NodeId, _kind: u8, body: Bytes, replier: Replier) {
        if let Err(full) = self.0.try_send((body, replier)) {
            full.into_inner().1.fail("it has too many pending queries");
        }
    }

    fn link_event(&self, _event: &LinkEvent) {}
}
