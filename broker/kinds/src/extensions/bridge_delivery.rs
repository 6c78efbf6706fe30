//! Runs the `deliver` hooks on a bridge's outgoing messages, as for any other receiver.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use broker_cluster::raft::RaftGroup;
use broker_core::feed::{FeedError, FeedMember, Publication, Publishing, Queued, Stamp};
use broker_core::hook_retry::{Attempt, LOOKAHEAD, Retry, next_attempt};
use broker_core::hooks::{HookEvent, HookResult};
use broker_core::router::Message;
use broker_core::types::Millis;
use broker_extension::{Field, Hook};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::sync::Mutex;
use tokio::task::coop::{consume_budget, unconstrained};
use tokio::time::{sleep, timeout};

use super::ActiveExtensions;
use super::chain::{Chain, Runner};
use super::hooks::set_event_fields;

/// The poll interval while extensions are loading.
const LOADING_POLL: Duration = Duration::from_millis(20);

/// A feed membership whose reads return only what the hooks have passed.
pub(crate) struct HookedMember<'a, M> {
    member: &'a M,
    extensions: &'a ActiveExtensions,
    raft: &'a RaftGroup,
    /// The receiver's name for the hooks.
    client_id: String,
    /// Whether the hooks apply to a message.
    is_hooked: fn(&Stamp) -> bool,
    /// The originals of the unacknowledged messages that a hook has modified.
    originals: RefCell<BTreeMap<u64, Message>>,
    state: Mutex<State>,
}

/// It survives a cancelled read.
#[derive(Default)]
struct State {
    held: VecDeque<(Queued, Retry)>,
    call: Option<(Attempt, LocalBoxFuture<'static, HookResult>)>,
}

impl ActiveExtensions {
    /// Applies the `deliver` hooks to the messages that a bridge reads.
    pub(crate) fn for_bridge<'a, M: FeedMember>(
        &'a self,
        member: &'a M,
        raft: &'a RaftGroup,
        client_id: String,
        is_hooked: fn(&Stamp) -> bool,
    ) -> HookedMember<'a, M> {
        let (originals, state) = Default::default();
        HookedMember { member, extensions: self, raft, client_id, is_hooked, originals, state }
    }
}

impl<M: FeedMember> HookedMember<'_, M> {
    /// The original of an unacknowledged message, if a hook has modified it.
    pub(crate) fn original(&self, number: u64) -> Option<Message> {
        self.originals.borrow().get(&number).cloned()
    }

    /// The extensions of the applied records, if any has the hook.
    async fn chain(&self) -> Option<Chain> {
        loop {
            let loaded = self.extensions.current();
            if loaded.is_current_for(&self.raft.policy().borrow().policy) {
                return loaded.chain.clone().filter(|chain| chain.has_hook(Hook::Deliver));
            }
            sleep(LOADING_POLL).await;
        }
    }

    fn call_hooks(
        &self,
        chain: Chain,
        Queued { stamp, message, .. }: &Queued,
    ) -> LocalBoxFuture<'static, HookResult> {
        let (mut runner, now) = (Runner::new(chain, 0), self.raft.now());
        let Some(publish) = message.to_publish_at(now).filter(|_| (self.is_hooked)(stamp)) else {
            return async { HookResult::Pass }.boxed_local();
        };
        set_event_fields(&mut runner.event, HookEvent::Deliver(&publish));
        runner.event.set(Field::ClientId, Some(&self.client_id));
        async move { runner.run(now).await }.boxed_local()
    }

    /// Applies a hook result, and returns the message if it can be sent.
    fn apply_hook_result(
        &self,
        held: &mut VecDeque<(Queued, Retry)>,
        attempt: Attempt,
        result: HookResult,
    ) -> Option<Queued> {
        let (now, message) = (self.raft.now(), &held[attempt.index].0.message);
        let has_passed = result.refusal().is_none();
        let stays = match result {
            HookResult::Pass | HookResult::Message(_) | HookResult::Filter(..) => attempt.is_probe,
            HookResult::Refused(_) => false,
            HookResult::Failed(_) => message.qos().as_u8() > 0 && message.expires_at() > now,
        };
        if stays {
            attempt.record(now, has_passed, held.iter_mut().map(|(_, retry)| retry));
            return None;
        }
        let (queued, _) = held.remove(attempt.index)?;
        match result {
            HookResult::Message(made) => {
                self.originals.borrow_mut().insert(queued.number, queued.message.clone());
                Some(Queued { message: made.0, ..queued })
            }
            _ if has_passed => Some(queued),
            _ => {
                self.member.acknowledge(&[queued.number]);
                None
            }
        }
    }
}

impl<M: FeedMember> FeedMember for HookedMember<'_, M> {
    async fn read(&self, count_max: usize, bytes_max: usize) -> Result<Vec<Queued>, FeedError> {
        let State { held, call } = &mut *unconstrained(self.state.lock()).await;
        let hold = |queued| (queued, Retry::default());
        loop {
            if let Some((attempt, result)) = call {
                let (attempt, result) = (*attempt, result.await);
                *call = None;
                match self.apply_hook_result(held, attempt, result) {
                    Some(queued) => return Ok(vec![queued]),
                    None => consume_budget().await,
                }
            }
            let Some(attempt) =
                next_attempt(held.iter().map(|(it, retry)| (it.message.topic(), *retry)))
            else {
                held.extend(self.member.read(count_max, bytes_max).await?.into_iter().map(hold));
                continue;
            };
            let Some(chain) = self.chain().await else {
                return Ok(held.drain(..).map(|(it, _)| it).collect());
            };
            let delay = Duration::from_millis(attempt.due.since(self.raft.now()));
            // While a message is failing, later ones probe the hook or overtake it.
            let has_room = attempt.due.0 > 0
                && held.len() < LOOKAHEAD
                && held.iter().map(|(it, _)| it.message.bytes()).sum::<usize>() < bytes_max;
            if has_room && let Ok(more) = timeout(delay, self.member.read(1, bytes_max)).await {
                held.extend(more?.into_iter().map(hold));
            } else if !has_room && !delay.is_zero() {
                sleep(delay).await;
            } else {
                *call = Some((attempt, self.call_hooks(chain, &held[attempt.index].0)));
            }
        }
    }

    fn held_since(&self) -> Option<Millis> {
        Some(self.state.try_lock().ok()?.held.front()?.0.stamp.received_at)
    }

    async fn turn(&self) -> Result<(), FeedError> {
        self.member.turn().await
    }

    async fn queue_retained(&self) -> Result<(), FeedError> {
        self.member.queue_retained().await
    }

    async fn lost(&self) {
        self.member.lost().await;
    }

    fn acknowledge(&self, numbers: &[u64]) {
        numbers.iter().for_each(|number| _ = self.originals.borrow_mut().remove(number));
        self.member.acknowledge(numbers);
    }

    fn publish(&self, publications: &[Publication]) -> Publishing {
        self.member.publish(publications)
    }
}
