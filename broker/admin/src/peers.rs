//! Asks every broker for its part of an answer, over the peer links.
//!
//! A peer has proved itself by its certificate, and has checked its caller's role.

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
use super::refusal::Refusal;

/// A broker that takes longer counts as silent.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Questions of peers that are being answered, and as many that wait. A further one is refused.
const QUESTIONS_MAX: usize = 64;

/// What one broker is asked. It travels as JSON, so brokers of other versions can read it.
pub(super) trait Question: Serialize + DeserializeOwned + Send + 'static {
    /// Names it on the link, and never changes.
    const NAME: &'static str;
    /// One broker's part. It must stay well below 8 MiB.
    type Part: Serialize + DeserializeOwned + Send;

    /// This broker's part. `actor` has asked.
    fn answer(
        self,
        context: &AdminContext,
        actor: &Actor,
    ) -> impl Future<Output = Result<Self::Part, Refusal>> + Send;
}

/// The parts of all brokers.
pub(super) struct Parts<T> {
    /// By the broker's name.
    pub(super) given: BTreeMap<String, T>,
    pub(super) silent: Vec<SilentBroker>,
}

impl<T> Parts<T> {
    /// The answer that `join` makes of the parts.
    pub(super) fn joined<A>(self, join: impl FnOnce(BTreeMap<String, T>) -> A) -> Gathered<A> {
        Gathered { answer: join(self.given), silent: self.silent }
    }
}

/// Asks all brokers at once, this one included. Only this broker's refusal of the question is an error.
pub(super) async fn everywhere<Q: Question>(
    context: &AdminContext,
    actor: &Actor,
    question: Q,
) -> Result<Parts<Q::Part>, Refusal> {
    let body = serde_json::to_vec(&(Q::NAME, actor, &question)).unwrap_or_default();
    let asked = others(context).into_iter().map(|(node, name)| {
        let request = context.links.request(node, FrameKind::ADMIN, &body);
        async move { (name, read(timeout(ANSWER_TIMEOUT, request).await.ok())) }
    });
    let (mut answers, own) = tokio::join!(join_all(asked), question.answer(context, actor));
    let own = match own {
        Err(refusal) if refusal.blames_the_request() => return Err(refusal),
        own => own.map_err(Refusal::into_message),
    };
    answers.push((context.links.name().to_owned(), own));
    let mut parts = Parts { given: BTreeMap::new(), silent: Vec::new() };
    for (broker, answer) in answers {
        match answer {
            Ok(part) => drop(parts.given.insert(broker, part)),
            Err(reason) => parts.silent.push(SilentBroker { broker, reason }),
        }
    }
    // A broker with a new disk is a member under its old identity for a while.
    parts.silent.retain(|silent| !parts.given.contains_key(&silent.broker));
    parts.silent.sort_by(|one, other| one.broker.cmp(&other.broker));
    Ok(parts)
}

/// The other members, and the brokers that are about to join.
fn others(context: &AdminContext) -> BTreeMap<NodeId, String> {
    let members = context.meta.status().members.into_iter().map(|one| (one.node, one.name));
    let linked = context.links.status().live.into_iter().map(|one| (one.node, one.name));
    members.chain(linked).filter(|(node, _)| *node != context.links.node_id()).collect()
}

fn read<T: DeserializeOwned>(answer: Option<Result<Bytes, LinkError>>) -> Result<T, String> {
    match answer {
        Some(Ok(body)) => serde_json::from_slice(&body)
            .map_err(|error| format!("its answer is of another version: {error}")),
        Some(Err(LinkError::Refused { reason, .. })) => Err(reason),
        Some(Err(LinkError::NoLink { .. } | LinkError::Closed { .. })) => {
            Err("it is down, or can't be reached".to_owned())
        }
        Some(Err(error)) => Err(error.to_string()),
        None => Err(format!("it did not answer within {} s", ANSWER_TIMEOUT.as_secs())),
    }
}

/// A part as JSON, or the reason why there is none.
type Answering = BoxFuture<'static, Result<Vec<u8>, String>>;

/// A question that this broker answers for its peers.
pub(super) struct Served {
    name: &'static str,
    answer: fn(AdminContext, Actor, Value) -> Answering,
}

impl Served {
    pub(super) fn of<Q: Question>() -> Self {
        let answer = |context: AdminContext, actor: Actor, question| {
            let answered = async move {
                let question: Q = serde_json::from_value(question)
                    .map_err(|error| format!("the question is of another version: {error}"))?;
                let part = question.answer(&context, &actor).await;
                serde_json::to_vec(&part.map_err(Refusal::into_message)?)
                    .map_err(|error| error.to_string())
            };
            answered.boxed()
        };
        Self { name: Q::NAME, answer }
    }
}

/// Answers the peers until the future is dropped.
pub(super) async fn serve(context: AdminContext, served: Vec<Served>) {
    let (sender, mut questions) = mpsc::channel(QUESTIONS_MAX);
    context.links.serve(FrameKind::ADMIN..=FrameKind::ADMIN, Arc::new(Ear(sender)));
    let mut answering = JoinSet::new();
    while let Some((body, replier)) = questions.recv().await {
        let read = serde_json::from_slice::<(String, Actor, Value)>(&body).ok();
        let answer = read.and_then(|(name, actor, question)| {
            let served = served.iter().find(|served| served.name == name)?;
            Some((served.answer)(context.clone(), actor, question))
        });
        let Some(answer) = answer else {
            replier.fail("its version does not know this question");
            continue;
        };
        while answering.try_join_next().is_some() {}
        if answering.len() >= QUESTIONS_MAX {
            answering.join_next().await;
        }
        answering.spawn(async move {
            match answer.await {
                Ok(body) if body.len() <= FRAME_BODY_BYTES_MAX => replier.reply(&body),
                Ok(_) => replier.fail("its answer is too long: ask for less"),
                Err(reason) => replier.fail(&reason),
            }
        });
    }
}

/// Takes questions off the cluster thread.
struct Ear(mpsc::Sender<(Bytes, Replier)>);

impl PeerHandler for Ear {
    fn peer_frame(&self, _from: NodeId, _kind: u8, body: Bytes, replier: Replier) {
        if let Err(full) = self.0.try_send((body, replier)) {
            full.into_inner().1.fail("too many questions wait there");
        }
    }

    fn link_event(&self, _event: &LinkEvent) {}
}
