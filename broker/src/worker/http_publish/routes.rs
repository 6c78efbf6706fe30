//! Handlers for authenticated HTTP publishing requests.

use std::time::Duration;

use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use broker_config::ListenerMqtt;
use broker_core::codec::DecodeLimits;
use broker_core::engine::{HttpCaller, Profile, PublishOptions, RateLimit};
use broker_core::state::IdempotencyKey;
use broker_core::types::{Millis, PacketId};
use broker_integration_spec::{TRACE_HEADERS, trace_context};
use broker_policy::realm::login_name;
use bytes::{Buf as _, Bytes};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use ring::digest::{Context, SHA256};
use tokio::time::{Instant, timeout_at};

use super::client::MemoryClient;
use super::emqx_api;
use super::message::{Message, check_topic};
use super::pipe::Wanted;
use super::request::{self, Operation};
use super::response::{self, HttpOutcome};
use super::serve::Connection;
use super::shared::{Account, BodyReservation, HttpShared};

const BATCH_BYTES_MAX: usize = 4 << 20;
const BATCH_LINES_MAX: usize = 1_000;

/// A batch yields to other tasks after parsing this many bytes.
const STEP_BYTES: usize = 64 << 10;

/// A body up to this size counts as a part of its connection's memory.
const SMALL_BODY_BYTES: usize = 16 << 10;

/// Extends the body timeout by 1 ms per this many bytes, to allow for slow links.
const BODY_BYTES_PER_MILLI: usize = 16;

/// Duplicate lines also use quota, so retrying the same batch might never progress.
const QUOTA_IN_BATCH: &str = "the user's quota is exceeded: retry the batch later, with empty \
    lines in place of those that succeeded";

/// Context shared by all messages of a request.
struct Call<'a> {
    shared: &'a HttpShared,
    listener: &'a ListenerMqtt,
    limits: DecodeLimits,
    account: &'a Account,
    quotas: Option<Box<RateLimit>>,
    key: Option<&'a [u8]>,
    trace: Vec<(&'static str, &'a str)>,
    now: Millis,
}

pub(super) async fn execute_request(
    from: &Connection,
    link: &mut MemoryClient,
    head: &Parts,
    body: Incoming,
) -> Result<Response, HttpOutcome> {
    let (shared, listener) = (&from.worker.shared, from.peer.listener.0);
    let (mqtt, HttpCaller { user, limit: quotas }) = (&shared.engine.mqtt, link.caller()?);
    let address = from.client.get().filter(|_| login_name(user.as_deref()).is_none());
    let account = Account { listener, user, address: address.map(|it| it.ip()) };
    let by_quota = quotas.as_ref().map_or(u32::MAX, |quotas| quotas.packet_bytes_max());
    let limits = DecodeLimits {
        packet_bytes_max: mqtt.packet_bytes_max.min(by_quota) as usize,
        topic_levels_max: mqtt.topic_levels_max as usize,
        as_mosquitto: mqtt.profile == Profile::Mosquitto,
        ..DecodeLimits::default()
    };
    let asked = request::parse_operation(head);
    let bytes_max = match asked {
        Ok(Operation::Batch(_) | Operation::Emqx { .. }) => BATCH_BYTES_MAX,
        _ => limits.packet_bytes_max,
    };
    // The body of a bad request is read too, so that the connection can serve the next one.
    let (body, _room) = read_body(from, &account, body, bytes_max).await?;
    link.caller()?;
    let call = Call {
        shared: &shared.http,
        listener: &shared.listeners[usize::from(listener)].mqtt,
        limits,
        account: &account,
        quotas,
        key: request::idempotency_key(&head.headers)?,
        trace: trace_context(|name| head.headers.get(name)?.to_str().ok()),
        now: shared.clock.now(),
    };
    match asked? {
        Operation::Publish(mut message, reply) => {
            message.payload = body;
            match reply {
                None => {
                    let mut outcome = call.publish(link, message).await;
                    if outcome.status == StatusCode::ACCEPTED && from.settings().always_200 {
                        outcome.status = StatusCode::OK;
                    }
                    Ok(outcome.into_response())
                }
                Some(within) => call.publish_and_await_reply(link, message, within).await,
            }
        }
        Operation::Batch(defaults) => call.publish_batch(link, &defaults, body).await,
        Operation::Emqx { is_bulk } => call.publish_for_emqx(link, &body, is_bulk).await,
        Operation::Retained(topic) => {
            call.subscribe(link, &topic, Wanted::Retained).await?;
            let text = "this topic has no retained message that the user may receive";
            link.retained_message()
                .await?
                .ok_or_else(|| HttpOutcome::new(StatusCode::NOT_FOUND, text))
        }
    }
}

async fn read_body<'a>(
    from: &'a Connection,
    account: &'a Account,
    mut body: Incoming,
    bytes_max: usize,
) -> Result<(Bytes, Vec<BodyReservation<'a>>), HttpOutcome> {
    let (mut bytes, mut bytes_left, due) =
        (Vec::new(), Vec::new(), Instant::now() + from.request_timeout());
    let declared = body.size_hint().exact().map(|it| usize::try_from(it).unwrap_or(usize::MAX));
    let mut reserved = 0;
    from.has_unread_body.set(true);
    loop {
        let length = declared.unwrap_or(bytes.len());
        if length > bytes_max {
            return Err(HttpOutcome::too_large("the body", bytes_max));
        }
        if length > SMALL_BODY_BYTES.max(reserved) {
            let needed = declared.unwrap_or(bytes_max.min(2 * length));
            bytes_left.push(from.worker.shared.http.reserve_body(account, needed - reserved)?);
            reserved = needed;
        }
        let earned = Duration::from_millis((bytes.len() / BODY_BYTES_PER_MILLI) as u64);
        match timeout_at((due + earned).min(Instant::now() + from.request_timeout()), body.frame())
            .await
        {
            Ok(Some(Ok(frame))) => bytes.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Ok(Some(Err(_))) => {
                return Err(HttpOutcome::bad_request("the body is truncated or badly chunked"));
            }
            Ok(None) => break,
            Err(_) => {
                let text = "timed out reading the body: send it all at once";
                return Err(HttpOutcome::new(StatusCode::REQUEST_TIMEOUT, text));
            }
        }
    }
    from.has_unread_body.set(false);
    Ok((bytes.into(), bytes_left))
}

impl Call<'_> {
    async fn publish(&self, link: &MemoryClient, message: Message) -> HttpOutcome {
        let prepared = self.prepare_publish(message, 1, PacketId::MIN);
        let mut answers = match prepared {
            Ok(packet) => link.publish(vec![packet]).await,
            Err(refusal) => vec![refusal],
        };
        self.shared.count_messages(&answers);
        answers.swap_remove(0)
    }

    async fn publish_batch(
        &self,
        link: &MemoryClient,
        defaults: &Message,
        body: Bytes,
    ) -> Result<Response, HttpOutcome> {
        let text = body.strip_prefix("\u{FEFF}".as_bytes()).unwrap_or(&body).trim_ascii_end();
        let lines = || (1..).zip(text.split(|byte| *byte == b'\n'));
        if text.is_empty() {
            let text =
                r#"send lines such as {"topic": "a/b", "payload": "on"}, or use /topics/TOPIC"#;
            return Err(HttpOutcome::bad_request(text));
        }
        if lines().nth(BATCH_LINES_MAX).is_some() {
            let text = format!("a batch may have at most {BATCH_LINES_MAX} lines: split it");
            return Err(HttpOutcome::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        let (mut numbers, mut refusals, mut packets) = (Vec::new(), Vec::new(), Vec::new());
        let (mut id, mut parsed) = (PacketId::MIN, 0);
        for (number, line) in lines().filter(|(_, line)| !line.trim_ascii().is_empty()) {
            numbers.push(number);
            match defaults
                .parse_line(line)
                .and_then(|message| self.prepare_publish(message, number, id))
            {
                Ok(packet) => {
                    packets.push(packet);
                    refusals.push(None);
                    id = id.next();
                }
                Err(refusal) => refusals.push(Some(refusal)),
            }
            parsed += line.len();
            if parsed > STEP_BYTES {
                parsed = 0;
                tokio::task::yield_now().await;
            }
        }
        drop(body);
        let mut sent = link.publish(packets).await.into_iter();
        let answers: Vec<_> =
            refusals.into_iter().filter_map(|it| it.or_else(|| sent.next())).collect();
        self.shared.count_messages(&answers);
        Ok(response::batch_response(&numbers, &answers))
    }

    /// As in EMQX, one invalid message rejects the whole request.
    async fn publish_for_emqx(
        &self,
        link: &MemoryClient,
        body: &[u8],
        is_bulk: bool,
    ) -> Result<Response, HttpOutcome> {
        let entries = emqx_api::split_body(body, is_bulk)?;
        if entries.len() > BATCH_LINES_MAX {
            let text = format!("a request may have at most {BATCH_LINES_MAX} messages: split it");
            return Err(HttpOutcome::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        let (mut packets, mut id, mut parsed) = (Vec::new(), PacketId::MIN, 0);
        for (number, entry) in (1..).zip(entries) {
            packets.push(self.prepare_publish(emqx_api::parse_message(entry)?, number, id)?);
            (id, parsed) = (id.next(), parsed + entry.get().len());
            if parsed > STEP_BYTES {
                parsed = 0;
                tokio::task::yield_now().await;
            }
        }
        let id = random()?;
        let answers = link.publish(packets).await;
        self.shared.count_messages(&answers);
        Ok(emqx_api::response(&answers, is_bulk, id))
    }

    /// Publishes a message with a Response Topic, and waits for the reply there.
    async fn publish_and_await_reply(
        &self,
        link: &mut MemoryClient,
        mut message: Message,
        within: Duration,
    ) -> Result<Response, HttpOutcome> {
        check_topic(&message.topic, self.limits.topic_levels_max)?;
        // A retry waits on the same topic as the first request.
        let [high, low] = self.idempotency_id(1).map_or_else(random, Ok)?;
        let id = format!("{high:016x}{low:016x}");
        let own_topic = || format!("replies/{}/{id}", message.topic);
        let topic = message.response_topic.get_or_insert_with(own_topic).clone();
        if topic == message.topic {
            return Err(HttpOutcome::bad_request(
                "the message would be its own reply: use another responseTopic",
            ));
        }
        let data = message.correlation_data.get_or_insert(id.into_bytes()).clone();
        self.subscribe(link, &topic, Wanted::Reply(data)).await?;
        let published = self.publish(link, message).await;
        if published.status != StatusCode::OK {
            return Ok(published.into_response());
        }
        let why = match link.wait_for_message(within).await {
            Ok(Some(reply)) => return Ok(reply),
            Ok(None) => format!(
                "no reply arrived within {within:?}: the device must publish to {topic}, and this \
                 user needs permission to receive from it"
            ),
            Err(end) => format!("the wait for its reply was aborted: {}", end.message),
        };
        let message = format!("the message is published, but {why}").into();
        Err(HttpOutcome { status: StatusCode::GATEWAY_TIMEOUT, message, ..published })
    }

    async fn subscribe(
        &self,
        link: &mut MemoryClient,
        topic: &str,
        wanted: Wanted,
    ) -> Result<(), HttpOutcome> {
        check_topic(topic, self.limits.topic_levels_max)?;
        if ["$share/", "$queue/", "$stream/"].iter().any(|prefix| topic.starts_with(prefix)) {
            return Err(HttpOutcome::bad_request(
                "groups and streams require MQTT: specify a plain topic",
            ));
        }
        link.subscribe(topic, wanted).await
    }

    /// The packet of the message on a line, if the limits and the quotas allow it.
    fn prepare_publish(
        &self,
        mut message: Message,
        line: usize,
        id: PacketId,
    ) -> Result<(Vec<u8>, PublishOptions), HttpOutcome> {
        let payload_max = self.listener.payload_bytes_max as usize;
        if payload_max != 0 && message.payload.len() > payload_max {
            return Err(HttpOutcome::too_large("the payload", payload_max));
        }
        let own = message.user_properties.len();
        if !message.user_properties.iter().any(|(name, _)| TRACE_HEADERS.contains(&&**name)) {
            message
                .user_properties
                .extend(self.trace.iter().map(|&(name, it)| (name.into(), it.into())));
        }
        let packet = message.encode_publish(id, &self.limits)?;
        if let Some(quotas) = &self.quotas {
            self.shared.charge_quotas(self.now, self.account, quotas, packet.len()).map_err(
                |answer| match self.key {
                    Some(_) if line > 1 => HttpOutcome { message: QUOTA_IN_BATCH.into(), ..answer },
                    _ => answer,
                },
            )?;
        }
        let mut terms = PublishOptions { qos: message.qos, key: None };
        if let Some(id) = self.idempotency_id(line) {
            // A retry may have another trace context and Packet Identifier, so they must not count.
            message.user_properties.truncate(own);
            let plain = message.encode_publish(PacketId::MIN, &self.limits)?;
            let mount_point = self.listener.mount_point.as_deref().unwrap_or_default();
            let [message, _] = hash(&[mount_point.as_bytes(), &[message.qos.as_u8()], &plain]);
            terms.key = Some(IdempotencyKey { user: hash(&[self.user()])[0], id, message });
        }
        Ok((packet, terms))
    }

    /// Each line has its own key, so a retried batch publishes only the missing messages.
    fn idempotency_id(&self, line: usize) -> Option<[u64; 2]> {
        Some(hash(&[self.user(), self.key?, &(line as u64).to_be_bytes()]))
    }

    fn user(&self) -> &[u8] {
        self.account.user.as_deref().unwrap_or_default().as_bytes()
    }
}

/// 128 bits of SHA-256. Stored in the Raft log, so it must be stable across versions.
pub(super) fn hash(parts: &[&[u8]]) -> [u64; 2] {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    let digest = context.finish();
    let mut bytes = digest.as_ref();
    [bytes.get_u64(), bytes.get_u64()]
}

fn random() -> Result<[u64; 2], HttpOutcome> {
    let draw = || {
        crate::worker::seed().map_err(|_| HttpOutcome::unavailable("no random bytes: try again"))
    };
    Ok([draw()?, draw()?])
}
