//! Carries out what a hook call has requested: publishing messages and disconnecting clients.

use std::sync::Arc;

use broker_core::feed::{Publication, Stamp};
use broker_core::types::Millis;
use broker_extension::{Event, Field, Hook, SideEffect};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::extension::{DeferredMessages, Extension, Outcome};
use super::hook_result::message_of;
use super::publisher::PublishError;
use crate::queue_consumer::loop_guard;

impl Extension {
    /// Publishes or defers the call's messages, and then disconnects its clients.
    pub(super) async fn apply_side_effects(
        self: &Arc<Self>,
        cause: &Event,
        effects: Vec<SideEffect>,
        deferred: Option<&mut DeferredMessages>,
    ) -> Result<(), PublishError> {
        let (mut publications, mut clients) = (Vec::new(), Vec::new());
        for effect in effects {
            match effect {
                SideEffect::Publish(message) => {
                    publications.extend(self.publication(cause, message))
                }
                SideEffect::Disconnect(client_id) => clients.push(client_id),
            }
        }
        match deferred {
            _ if publications.is_empty() => {}
            Some(deferred) => deferred.push((Arc::clone(self), publications)),
            None => {
                self.platform.publish_queue.publish(&self.setup, publications, cause.hook()).await?
            }
        }
        for client_id in clients {
            let (done, is_done) = oneshot::channel();
            let _ = self.platform.disconnects.send((self.name().to_owned(), client_id, done)).await;
            let _ = is_done.await;
        }
        Ok(())
    }

    /// Publishes the deferred messages of a connect hook. False if a failure rejects the client.
    pub(super) async fn publish_deferred(&self, publications: Vec<Publication>) -> bool {
        let is_required = publications.iter().any(|it| it.message.qos().as_u8() > 0);
        let published =
            self.platform.publish_queue.publish(&self.setup, publications, Hook::Connect);
        let why = match timeout(self.timeout(), published).await {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => error.why,
            Err(_) => self.timeout_error(Hook::Connect),
        };
        self.setup.log_hint(why);
        !is_required || self.continues_chain(&Outcome::Unavailable)
    }

    fn publication(&self, cause: &Event, mut message: Box<Event>) -> Option<Publication> {
        if let Ok(Some((name, value))) = cause.with_message(loop_guard) {
            message.append(Field::Properties, name.as_bytes());
            message.append(Field::Properties, value.as_bytes());
        }
        let now: Millis = self.platform.env.raft.now();
        let (hops, feed) = (cause.hops.saturating_add(1), Some(self.provider_name()));
        let stamp = Stamp { hops, feed, ..Stamp::of(now, self.name(), None) };
        Some(Publication { feed: None, stamp, message: message_of(&message, now)? })
    }
}
