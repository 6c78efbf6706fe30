//! The in-memory MQTT 5.0 client behind one login on an HTTP connection.

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use broker_core::codec::packet::{
    Connect, ConnectProperties, Packet, RetainHandling, Subscribe, SubscribeFilter,
    SubscribeFilters, SubscriptionOptions,
};
use broker_core::codec::{Sensitive, UserProperties};
use broker_core::engine::{ConnectionOrigin, HttpCaller, PublishOptions};
use broker_core::types::{ClientId, ConnectionId, PacketId, ProtocolVersion, QoS, SubscriptionId};
use tokio::time::{Instant, timeout};

use super::pipe::{Pipe, Wanted, WorkerEnd};
use super::response::HttpOutcome;
use super::serve::Connection;
use crate::worker::Credentials;
use crate::worker::connection::attach;
use crate::worker::state::Worker;
use crate::worker::transport::{RawSocket, Transport};
use broker_process::poison_free_lock::lock;

/// Timeout for each response of the engine.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// Poll interval while a message is being validated. A withheld message produces no packet.
const WITHHELD_POLL: Duration = Duration::from_millis(10);

/// Maximum in-flight messages of a batch, which bounds its share of an iteration.
const WINDOW: u16 = 256;

/// Dropping it ends the login.
pub(super) struct MemoryClient {
    worker: Rc<Worker>,
    id: ConnectionId,
    pipe: Arc<Mutex<Pipe>>,
    subscriptions: u16,
}

impl MemoryClient {
    pub(super) async fn log_in(
        from: &Connection,
        credentials: Option<&Credentials>,
    ) -> Result<Self, HttpOutcome> {
        if from.worker.is_stopping.get() {
            return Err(HttpOutcome::unavailable("the broker is shutting down: try again"));
        }
        // With a token, the certificate belongs to a proxy and must not identify the user.
        let has_token = credentials.is_some_and(|it| it.username.is_empty());
        let link = Self::open(from, !has_token);
        let connect = Packet::Connect(Connect {
            version: ProtocolVersion::V5,
            is_bridge: false,
            clean_start: true,
            keep_alive_seconds: 0,
            properties: ConnectProperties::default(),
            client_id: ClientId::HTTP,
            will: None,
            user_name: credentials.map(|it| &*it.username).filter(|name| !name.is_empty()),
            password: credentials.map(|it| Sensitive(&it.password)),
        });
        let is_unproven = credentials.is_none() && from.chain.is_empty();
        match link.send_and_await_ack(&connect).await {
            // Some libraries send their password only after a 401.
            Err(answer) if is_unproven && matches!(answer.status.as_u16(), 401 | 403) => {
                let text = "log in: send Authorization (Basic or Bearer), or a client certificate";
                Err(HttpOutcome::new(StatusCode::UNAUTHORIZED, text))
            }
            Err(HttpOutcome { status, message, .. }) if status == StatusCode::FORBIDDEN => {
                let id = ClientId::HTTP;
                Err(HttpOutcome::new(status, format!("{message} (the client identifier is {id})")))
            }
            answer => answer.map(|()| link),
        }
    }

    fn open(from: &Connection, is_certificate_proof: bool) -> Self {
        let closing = Arc::clone(&from.closing);
        let (worker, peer, pipe) = (&from.worker, &from.peer, Arc::<Mutex<Pipe>>::default());
        let end = WorkerEnd { pipe: Arc::clone(&pipe), chain: Arc::clone(&from.chain), closing };
        let transport = Transport::new(RawSocket::Memory(Box::new(end)), None, None);
        let refusal = worker.revoked_reason_code(&transport).or(peer.permit.refusal());
        let (origin, certificate) = match is_certificate_proof {
            true => (peer.origin.clone(), peer.certificate.clone()),
            false => Default::default(),
        };
        let origin = ConnectionOrigin { listener: peer.listener.0, refusal, ..origin };
        let mut engine = worker.engine.borrow_mut();
        let id = engine.on_connection_opened(worker.now(), origin);
        engine.record_address(id, from.client.get());
        engine.set_http_caller(id, Vec::new());
        drop(engine);
        attach(
            worker,
            id,
            peer.listener,
            transport,
            None,
            peer.permit.for_login(from.client.get()),
        );
        if let Some(socket) = worker.socket(id) {
            socket.certificate.set(certificate);
        }
        Self { worker: Rc::clone(worker), id, pipe, subscriptions: 0 }
    }

    /// The authenticated caller, or the reason the login ended.
    pub(super) fn caller(&self) -> Result<HttpCaller, HttpOutcome> {
        if let Some(end) = &lock(&self.pipe).end_reason {
            return Err(end.clone());
        }
        let caller = self.worker.engine.borrow().http_caller(self.id);
        caller.ok_or_else(|| {
            HttpOutcome::unavailable("authentication expired or was revoked: try again")
        })
    }

    /// Sends PUBLISH packets with identifiers from 1, and returns each outcome.
    pub(super) async fn publish(
        &self,
        packets: Vec<(Vec<u8>, PublishOptions)>,
    ) -> Vec<HttpOutcome> {
        let (packets, terms): (Vec<_>, Vec<_>) = packets.into_iter().unzip();
        let mut answers = vec![None; packets.len()];
        self.worker.engine.borrow_mut().set_http_caller(self.id, terms);
        // A message received before the publish cannot be its reply.
        lock(&self.pipe).message = None;
        let mut packets = packets.into_iter();
        let mut capacity = usize::from(self.worker.shared.engine.mqtt.receive_maximum.min(WINDOW));
        for _ in 0..answers.len() {
            packets.by_ref().take(capacity).for_each(|packet| lock(&self.pipe).send(packet));
            capacity = 1;
            match self.next_ack().await {
                Ok((id, answer)) => {
                    if let Some(place) = answers.get_mut(usize::from(id.get()) - 1) {
                        *place = Some(answer);
                    }
                }
                // A rejection would imply that none was published, which is unknown.
                Err(end) => {
                    let unknown = HttpOutcome::new(StatusCode::SERVICE_UNAVAILABLE, end.message);
                    answers.iter_mut().for_each(|it| _ = it.get_or_insert_with(|| unknown.clone()));
                    break;
                }
            }
        }
        answers.into_iter().flatten().collect()
    }

    /// Subscribes for the rest of the request. Returns once every broker has the subscription.
    pub(super) async fn subscribe(
        &mut self,
        topic: &str,
        wanted: Wanted,
    ) -> Result<(), HttpOutcome> {
        self.subscriptions = self.subscriptions.wrapping_add(1);
        let subscription_id = SubscriptionId::new(u32::from(self.subscriptions) + 1);
        let options = SubscriptionOptions {
            qos: QoS::AtMostOnce,
            no_local: false,
            retain_as_published: true,
            retain_handling: match wanted {
                Wanted::Retained => RetainHandling::SendAtSubscribe,
                Wanted::Reply(_) => RetainHandling::DoNotSend,
            },
        };
        lock(&self.pipe).wanted = subscription_id.map(|id| (id, wanted));
        let filters = [SubscribeFilter { filter: topic, options }];
        let subscribe = Packet::Subscribe(Subscribe {
            packet_id: PacketId::MIN,
            subscription_id,
            user_properties: UserProperties::NONE,
            filters: SubscribeFilters::from_slice(&filters),
        });
        self.send_and_await_ack(&subscribe).await.map_err(|answer| {
            HttpOutcome::new(
                answer.status,
                format!("can't subscribe to {topic}: {}", answer.message),
            )
        })
    }

    /// Waits for the expected message, with a timeout.
    pub(super) async fn wait_for_message(
        &self,
        within: Duration,
    ) -> Result<Option<Response>, HttpOutcome> {
        timeout(within, self.wait_for(|pipe| pipe.message.take())).await.ok().transpose()
    }

    /// The retained message delivered for the subscription.
    pub(super) async fn retained_message(&self) -> Result<Option<Response>, HttpOutcome> {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        while self.worker.engine.borrow().has_pending_retained(self.id) {
            match self.wait_for_message(WITHHELD_POLL).await? {
                None if Instant::now() > deadline => return Err(self.abort_login()),
                None => {}
                message => return Ok(message),
            }
        }
        self.caller().map(|_| lock(&self.pipe).message.take())
    }

    /// Resets the client for the next request, unless the login has ended.
    pub(super) fn end_request(self) -> Option<Self> {
        self.worker.engine.borrow_mut().end_http_request(self.worker.now(), self.id);
        self.worker.flush.set();
        let mut pipe = lock(&self.pipe);
        (pipe.wanted, pipe.message, pipe.acks) = Default::default();
        let continues = pipe.end_reason.is_none();
        drop(pipe);
        continues.then_some(self)
    }

    async fn send_and_await_ack(&self, packet: &Packet<'_>) -> Result<(), HttpOutcome> {
        let mut bytes = Vec::new();
        packet
            .encode(ProtocolVersion::V5, &mut bytes)
            .map_err(|it| HttpOutcome::bad_request(it.to_string()))?;
        lock(&self.pipe).send(bytes);
        let (_, answer) = self.next_ack().await?;
        if answer.status.is_success() { Ok(()) } else { Err(answer) }
    }

    async fn next_ack(&self) -> Result<(PacketId, HttpOutcome), HttpOutcome> {
        let ack = timeout(ANSWER_TIMEOUT, self.wait_for(|pipe| pipe.acks.pop_front())).await;
        ack.unwrap_or_else(|_| Err(self.abort_login()))
    }

    /// Ends the login, so that no later request gets this one's answers.
    fn abort_login(&self) -> HttpOutcome {
        let answer =
            HttpOutcome::unavailable("the broker is too busy to answer in time: try again");
        lock(&self.pipe).end_reason.get_or_insert(answer).clone()
    }

    async fn wait_for<T>(&self, take: impl Fn(&mut Pipe) -> Option<T>) -> Result<T, HttpOutcome> {
        poll_fn(|context| {
            let mut pipe = lock(&self.pipe);
            pipe.task = Some(context.waker().clone());
            let found = take(&mut pipe).map(Ok).or_else(|| pipe.end_reason.clone().map(Err));
            found.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Drop for MemoryClient {
    fn drop(&mut self) {
        if let Some(socket) = self.worker.socket(self.id) {
            self.worker.remove_socket(&socket);
        }
    }
}
