//! Serves `$CONTROL` commands, one message at a time. IO; the logic is in [`broker_control`].
//!
//! It has its own thread because it hashes passwords and writes files. It responds once the change
//! is committed and enforced by every broker, and affected clients are disconnected.

mod dynsec_file;
mod dynsec_raft_store;
mod user_connections;

use broker_control::{
    BROKER_TOPIC, Batch, BrokerEndpoint, DYNAMIC_SECURITY_TOPIC, Failure, NO_ENDPOINT, Outcome,
    Responses, Sender, response_topic,
};
use broker_policy::realm::{self, login_name};
use broker_records::{Actor, Via};
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::sync::mpsc;

use broker_cluster::inter_thread::{ControlAction, ControlRequest, ToWorker};
use broker_cluster::records::RecordsError;
use broker_process::logging::ErrorChain;
use broker_services::audit::{Attempt, Refused, record_rejection};

pub(crate) use dynsec_file::{Document, check_writable, create_document};
pub(crate) use dynsec_raft_store::import_once;
pub(crate) use user_connections::Users;

/// Storage for dynamic security records: the Raft log, or a stand-alone broker's file.
pub(crate) trait Store {
    /// Runs a batch, and waits until its change is stored and enforced. `None`: the sender's
    /// listener has no dynamic security.
    async fn run(
        &self,
        batch: &Batch,
        sender: Sender<'_>,
        actor: &Actor,
    ) -> Result<Option<Outcome>, Failure>;
}

/// The endpoints of one broker.
pub(crate) struct Service<S> {
    /// `None`: dynamic security is off.
    pub(crate) store: Option<S>,
    /// `None`: `$CONTROL/broker/v1` is off.
    pub(crate) broker_endpoint: Option<BrokerEndpoint>,
    pub(crate) users: Users,
    pub(crate) disconnects_users: bool,
}

impl<S: Store> Service<S> {
    /// Serves requests until the workers stop.
    pub(crate) async fn serve(self, mut requests: mpsc::Receiver<ControlRequest>) {
        while let Some(request) = requests.recv().await {
            let message = &request.message;
            let responses = match (&*message.topic, &self.store, &self.broker_endpoint) {
                (DYNAMIC_SECURITY_TOPIC, Some(store), _) => {
                    self.run_commands(store, &request).await
                }
                (BROKER_TOPIC, _, Some(about)) => {
                    Some(about.respond(&Batch::parse(&message.payload)))
                }
                _ => None,
            };
            let (payload, only) = match responses {
                Some(responses) => (self.audit_and_encode(&request, &responses).await, None),
                None => (NO_ENDPOINT.to_vec(), Some(message.connection)),
            };
            let topic = response_topic(&message.topic);
            send_action(&request, ControlAction::Answer { topic, payload, only }).await;
        }
    }

    async fn run_commands(&self, store: &S, request: &ControlRequest) -> Option<Responses> {
        let message = &request.message;
        let (username, client_id) = (message.username.as_deref(), message.client_id.as_str());
        let user = realm::split(username);
        let name = user.name.unwrap_or_default();
        let actor = Actor {
            address: request.address,
            client_id: Some(client_id.to_owned()),
            ..Actor::new(Via::Control, name)
        };
        let mut batch = Batch::parse(&message.payload);
        batch.hash_passwords(random);
        // The commit of a new password disconnects its user. Other kicks come after the commit.
        let is_spared = batch.sets_password_of(name);
        if is_spared {
            send_action(request, ControlAction::Spare(message.connection)).await;
        }
        let outcome = match store.run(&batch, Sender { username, client_id }, &actor).await {
            Ok(outcome) => outcome?,
            Err(failure) => return Some(batch.fail_all(&failure)),
        };
        if self.disconnects_users {
            if !is_spared && outcome.disconnects.contains(name) {
                send_action(request, ControlAction::Spare(message.connection)).await;
            }
            self.users.disconnect(user.realm, outcome.disconnects.iter().map(String::as_str)).await;
        }
        Some(outcome.responses)
    }

    /// Audits rejected commands and encodes the response.
    async fn audit_and_encode(&self, request: &ControlRequest, responses: &Responses) -> Vec<u8> {
        let username = request.message.username.as_deref();
        for (command, failure) in responses.failures() {
            record_rejection(Refused {
                attempt: Attempt::Control,
                name: login_name(username),
                client_id: Some(request.message.client_id.as_str()),
                address: request.address,
                target: command,
                reason: &failure.to_string(),
            });
        }
        let realm = realm::split(username).realm;
        responses.render(&self.users.find_connections(realm, responses.described_users()).await)
    }
}

async fn send_action(request: &ControlRequest, order: ControlAction) {
    // A stopped worker has no client to notify.
    let _ = request.worker.inbox.send(ToWorker::Control(order)).await;
}

/// The failure for commands whose commit was not confirmed.
pub(crate) fn unconfirmed_failure(error: RecordsError) -> Failure {
    let reason = ErrorChain(&error);
    Failure::Store(match error {
        RecordsError::Propose(_) | RecordsError::Contended => {
            format!("Not confirmed ({reason}): check the result before you send it again")
        }
        _ => reason.to_string(),
    })
}

pub(crate) fn random<const BYTES: usize>() -> Option<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).ok().map(|()| bytes)
}
