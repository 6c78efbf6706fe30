//! Per-topic authorisation by an identity provider, including the will topic.

use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;

use broker_core::engine::{AuthRequest, TopicAuthRequest, TopicDecision};
use broker_core::types::ConnectionId;
use broker_logins::{Permissions, Placeholders};
use broker_policy::external_user::{LoginEnd, in_realm, with_will};
use broker_policy::realm::login_name;
use broker_policy::{Action, Grants, RefusalReason};
use tokio::sync::mpsc::{self, Receiver, Sender};

use super::socket::Socket;
use super::state::Worker;
use broker_cluster::inter_thread::ListenerId;
use broker_services::login::{Login, TopicChecks};

/// The engine has at most one pending request per direction, so the queue never overflows.
pub(super) const QUESTIONS_MAX: usize = 2;

type Question = (Action, Vec<TopicAuthRequest>);

/// Sends the engine's authorisation requests for one connection.
pub(super) type Questions = Sender<Question>;

/// The topic authoriser of one connection.
pub(super) struct Topics {
    /// The stored username, including any will permission.
    pub(super) stored_name: Arc<str>,
    grants: Option<Grants>,
    checks: Option<TopicChecks>,
    /// The decision that authorised the will.
    will: Option<TopicDecision>,
}

impl Worker {
    /// Authorises the will, which other brokers may publish. `None` if the stored username already
    /// encodes all permissions.
    pub(super) async fn provider_acl(
        &self,
        connection: ConnectionId,
        listener: ListenerId,
        request: &AuthRequest,
        login: &Login,
        placeholders: Option<&Placeholders>,
    ) -> Result<Option<Box<Topics>>, RefusalReason> {
        let grants = match login.permissions() {
            Permissions::Stored => return Ok(None),
            Permissions::Listed(grants) => Some(grants.clone()),
            Permissions::Remote => None,
        };
        let (name, options) =
            (login.stored_name(), self.shared.engine.listeners.get(usize::from(listener.0)));
        let client_id = login_name(Some(name))
            .filter(|_| options.is_some_and(|options| options.username_as_client_id))
            .unwrap_or(request.client_id.as_str());
        let checks = login.topic_checks(client_id, placeholders);
        let mut topics =
            Box::new(Topics { stored_name: Arc::clone(name), grants, checks, will: None });
        let Some(will) = self.engine.borrow().will_topic(connection) else {
            return Ok(Some(topics));
        };
        let client =
            request.policy.authorizer(Some(&in_realm(self.realm_of(listener), name)), client_id);
        let topic = will.topic.clone();
        let is_allowed = match (&topics.grants, &topics.checks) {
            _ if !client.is_deferred(Action::Publish, &topic) => Some(false),
            (Some(grants), _) => Some(grants.allow(
                &client,
                Action::Publish,
                &topic,
                broker_policy::record::flags(will.qos, will.retain),
            )),
            (None, Some(checks)) => {
                let answer = checks.authorize(Action::Publish, will).await;
                let answer = answer.map_err(|_| RefusalReason::SourceUnavailable)?;
                let is_allowed = answer.is_allowed;
                topics.will = (is_allowed != Some(false)).then_some(answer);
                is_allowed
            }
            (None, None) => Some(false),
        };
        if let Some(name) = with_will(name, &topic, is_allowed) {
            topics.stored_name = name;
        }
        Ok(Some(topics))
    }

    /// Enables authorisation requests. The future serves them until the connection must close.
    pub(super) fn serve_provider_acl(
        self: &Rc<Self>,
        socket: &Socket,
        topics: Topics,
    ) -> impl Future<Output = LoginEnd> + use<> {
        let (worker, connection) = (Rc::clone(self), socket.connection);
        let Topics { grants, checks, will, .. } = topics;
        self.engine.borrow_mut().delegate_acl_to_provider(connection, grants);
        let checks = checks.map(|checks| {
            let (sender, questions) = mpsc::channel(QUESTIONS_MAX);
            socket.login().acl_requests.replace(Some(sender));
            (checks, questions)
        });
        async move {
            let Some((checks, questions)) = checks else { return pending().await };
            let answering = worker.answer_acl_requests(connection, &checks, questions);
            let Some(will) = will else { return answering.await };
            tokio::select! {
                end = answering => end,
                end = checks.until_will_denied(will) => end,
            }
        }
    }

    async fn answer_acl_requests(
        &self,
        connection: ConnectionId,
        checks: &TopicChecks,
        mut questions: Receiver<Question>,
    ) -> LoginEnd {
        while let Some((action, topics)) = questions.recv().await {
            let mut answers = Vec::new();
            for topic in topics {
                match checks.authorize(action, topic).await {
                    Ok(mut answer) => {
                        answer.until = self.shared.time_at(answer.until);
                        answers.push(answer);
                    }
                    Err(end) => return end,
                }
                // Cache hits do not yield, and a SUBSCRIBE may have many filters.
                tokio::task::consume_budget().await;
            }
            self.engine.borrow_mut().on_acl_response(self.now(), connection, action, answers);
            self.flush.set();
        }
        pending().await
    }

    /// Passes an authorisation request to the connection's login task.
    pub(super) fn send_acl_request(&self, connection: ConnectionId, question: Question) {
        if let Some(socket) = self.socket(connection)
            && let Some(questions) = &*socket.login().acl_requests.borrow()
        {
            // The login may have ended just now, and the connection with it.
            let _ = questions.try_send(question);
        }
    }
}
