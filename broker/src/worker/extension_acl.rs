//! Topic authorisation for extension users: the `authorise` hook decides if no ACL matches.

use std::rc::Rc;

use broker_core::codec::ReasonCode;
use broker_core::engine::{TopicAuthRequest, TopicDecision};
use broker_core::types::{ClientId, ConnectionId};
use broker_extension::{Field, Hook, HookOutput, Number};
use broker_policy::external_user::{ExternalUser, LoginEnd, in_realm, with_will};
use broker_policy::{Action, Policy, realm};
use tokio::sync::mpsc;

use super::extension_login::{Admitted, Refusal};
use super::external_acl::QUESTIONS_MAX;
use super::socket::Socket;
use super::state::Worker;
use broker_kinds::extensions::Outcome;

/// Default lifetime of a decision.
const LIFETIME_SECONDS: u32 = 60;

impl Worker {
    /// Encodes the will permission in the stored username, since other brokers may publish it.
    pub(super) async fn authorise_will(
        &self,
        connection: ConnectionId,
        (policy, client_id): (&Policy, &ClientId),
        mut user: Admitted,
    ) -> Result<Admitted, Refusal> {
        let client = policy.authorizer(Some(&user.username), client_id.as_str());
        let topic = self.engine.borrow().will_topic(connection);
        let Some(will) = topic.filter(|will| client.is_deferred(Action::Publish, &will.topic))
        else {
            return Ok(user);
        };
        let failed = (
            ReasonCode::ServerUnavailable,
            format!("extension {} has failed", user.extension).into(),
        );
        let question = (Action::Publish, will);
        let answer = self.authorise(connection, client_id, &user, question).await.ok_or(failed)?;
        if let Some(name) = with_will(&user.username, &answer.query.topic, answer.is_allowed) {
            user.username = in_realm(realm::split(Some(&user.username)).realm, &name);
        }
        Ok(user)
    }

    /// Enables authorisation requests. The future serves them, and never resolves.
    pub(super) fn serve_extension_acl(
        self: &Rc<Self>,
        socket: &Socket,
        client_id: ClientId,
        user: Admitted,
    ) -> impl Future<Output = LoginEnd> + use<> {
        let (worker, connection) = (Rc::clone(self), socket.connection);
        let mut questions = user.authorises_topics.then(|| {
            let (sender, questions) = mpsc::channel(QUESTIONS_MAX);
            self.engine.borrow_mut().delegate_acl_to_provider(connection, None);
            socket.login().acl_requests.replace(Some(sender));
            questions
        });
        async move {
            'serving: while let Some(questions) = &mut questions
                && let Some((action, topics)) = questions.recv().await
            {
                let mut answers = Vec::new();
                for topic in topics {
                    match worker.authorise(connection, &client_id, &user, (action, topic)).await {
                        Some(answer) => answers.push(answer),
                        // Treating the failure as a denial would lose a message.
                        None => {
                            worker.engine.borrow_mut().disconnect_for(
                                worker.now(),
                                connection,
                                broker_core::engine::DriverCause::HookFailure,
                            );
                            worker.flush.set();
                            break 'serving;
                        }
                    }
                }
                worker.engine.borrow_mut().on_acl_response(
                    worker.now(),
                    connection,
                    action,
                    answers,
                );
                worker.flush.set();
            }
            std::future::pending().await
        }
    }

    /// `None`: the extension has failed.
    async fn authorise(
        &self,
        connection: ConnectionId,
        client_id: &ClientId,
        user: &Admitted,
        (action, query): (Action, TopicAuthRequest),
    ) -> Option<TopicDecision> {
        let mut event =
            self.connection_event(Hook::Authorise, connection, client_id, Some(&user.username))?;
        event.set(Field::Topic, Some(&*query.topic));
        event.set_number(Number::Action, Some(action as u8));
        for group in ExternalUser::parse(&user.username)?.groups {
            event.append(Field::Groups, group.as_bytes());
        }
        let (event, conclusion) =
            self.shared.extensions.call_hooks(Some(&user.extension), event).await;
        let is_allowed = match conclusion.map(|(_, outcome)| outcome) {
            Some(Outcome::Failed(_) | Outcome::Poison | Outcome::Unavailable) => return None,
            outcome => outcome == Some(Outcome::Answered(HookOutput::Allow)),
        };
        let seconds =
            event.number(Number::Lifetime).map(|it| u32::try_from(it).unwrap_or(u32::MAX));
        let until = self.shared.now().plus_seconds(seconds.unwrap_or(LIFETIME_SECONDS));
        Some(TopicDecision { query, is_allowed: Some(is_allowed), until })
    }
}
