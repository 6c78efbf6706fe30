//! Handles CONNECT: validation, authentication and the client ID claim.
//!
//! Spec: MQTT 5.0 section 3.1.

use std::sync::Arc;

use broker_admin_api::ClientEventKind;
use broker_policy::{Policy, realm};

use super::close::WillAction;
use super::enhanced_auth::check_auth_method;
use super::events::Attempt;
use super::listener_restrictions::ListenerRules as _;
use super::publish::CONTROL_PREFIX;
use super::reason::Fault;
use super::{
    AuthMethod, AuthOutcome, AuthRequest, Effect, Engine, EngineConfig, ListenerMqtt, Profile,
};
use crate::codec::packet::{ConnAck, Connect, Packet, Publish, PublishProperties, connect_version};
use crate::codec::{DecodeError, ReasonCode, SubscriptionIds};
use crate::connection::{
    Connections, Identity, OutboundAliases, PendingConnect, Stage, Will, slot_of,
};
use crate::hooks::{HookEvent, HookResult, Ticket};
use crate::router::Message;
use crate::types::{ClientId, ConnectionId, Millis, ProtocolVersion};

impl Engine {
    /// Handles a CONNECT. A rejected client gets a CONNACK with the reason.
    pub(super) fn handle_connect(&mut self, now: Millis, id: ConnectionId, connect: &Connect<'_>) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.version = connect.version;
        connection.is_bridge = connect.is_bridge;
        self.counters.connects_received += 1;
        let properties = &connect.properties;
        connection.wants_problem_information =
            properties.request_problem_information.unwrap_or(true);
        connection.packet_bytes_max = properties.packet_bytes_max.unwrap_or(u32::MAX);
        let window = properties.receive_maximum.unwrap_or(u16::MAX);
        connection.send_window = window.min(self.config.sessions.inflight_max);
        connection.has_receive_maximum = properties.receive_maximum.is_some();
        let aliases = properties.topic_alias_maximum.unwrap_or(0);
        let own = self.config.listener_options(connection.listener).topic_alias_maximum_outbound;
        let most = own.unwrap_or(self.config.mqtt.topic_alias_maximum_outbound);
        connection.outbound_aliases = OutboundAliases::new(aliases.min(most));
        let certificate_name = connection.certificate_name.clone();
        let certificate_valid_from = connection.certificate_valid_from.into();
        let refusal = connection.refusal;
        self.events().record_connect_properties(id, connect);
        match self.build_pending_connect(now, id, connect, refusal) {
            Ok(pending) if self.auth_exchanges().begin_auth_exchange(id, connect, &pending) => {
                self.connections.set_stage(id, Stage::Authenticating(Box::new(pending)));
            }
            Ok(pending) => {
                let request = AuthRequest {
                    policy: Arc::clone(&pending.policy),
                    client_id: pending.client_id.clone(),
                    version: connect.version,
                    username: pending.given_username.clone(),
                    password: connect.password.map(|password| password.0.into()),
                    certificate_name,
                    clean_start: connect.clean_start,
                    keep_alive_seconds: connect.keep_alive_seconds,
                    certificate_valid_from,
                };
                self.connections.set_stage(id, Stage::Authenticating(Box::new(pending)));
                let request = Box::new(request);
                self.effects.push(Effect::Authenticate { connection: id, request });
            }
            Err(fault) => {
                let username = connect.user_name.map(Arc::from).or(certificate_name);
                self.events().emit_connack(now, id, Attempt::Packet(connect), fault.reason_code());
                let client_id = Some(connect.client_id).filter(|id| !id.is_empty());
                self.deliveries().log_rejection(id, client_id.map(ClientId::new), username, &fault);
                self.reject_connect(now, id, fault);
            }
        }
    }

    fn build_pending_connect(
        &mut self,
        now: Millis,
        id: ConnectionId,
        connect: &Connect<'_>,
        refusal: Option<ReasonCode>,
    ) -> Result<PendingConnect, Fault> {
        if let Some(reason_code) = refusal {
            return Err(reason_code.into());
        }
        if self.config.redirect.refuse_connects {
            return Err(self.redirect.code_or(&self.config, ReasonCode::ServerUnavailable).into());
        }
        self.listeners()
            .options_of(slot_of(id))
            .check_connect(connect, self.config.mqtt.profile)?;
        check_auth_method(connect, self.connections.is_hook_enabled(|hooks| hooks.authenticate))?;
        self.config.check_keep_alive(connect)?;
        let is_v5 = connect.version.is_v5();
        let is_client_id_assigned = connect.client_id.is_empty();
        let may_assign = is_v5 || connect.clean_start && !connect.version.is_v31();
        if is_client_id_assigned && !may_assign {
            return Err(ReasonCode::ClientIdentifierNotValid.into());
        }
        let client_id = match is_client_id_assigned {
            true => self.client_ids().assign_client_id(slot_of(id), connect.user_name),
            false if self.callers.contains_key(&id) => ClientId::http(),
            false => ClientId::new(connect.client_id),
        };
        if connect.client_id.len() > self.config.mqtt.client_id_bytes_max.into() {
            return Err(Fault::IdLength);
        }
        let prefix = self.listeners().options_of(slot_of(id)).required_client_id_prefix.as_deref();
        if prefix.is_some_and(|it| !client_id.is_http() && !client_id.as_str().starts_with(it)) {
            return Err(Fault::IdPrefix);
        }
        self.ban_checks().check(now, id, &client_id, None)?;
        Ok(PendingConnect {
            client_id,
            is_client_id_assigned,
            clean_start: connect.clean_start,
            keep_alive_seconds: connect.keep_alive_seconds,
            wants_site: connect.asks_for_site(),
            wants_response_information: connect.properties.request_response_information
                == Some(true),
            session_expiry_seconds: match self.config.sessions.mqtt3_expiry_seconds {
                seconds @ 1.. if !connect.version.is_v5() => {
                    seconds.min(requested_expiry_seconds(connect))
                }
                _ => requested_expiry_seconds(connect),
            },
            will: stored_will(connect, self.listeners().options_of(slot_of(id)), &self.config)?,
            policy: Arc::clone(&self.policy),
            given_username: connect.user_name.map(Arc::from),
            identity: None,
            session_present: false,
            awaits_will: false,
            awaits_hooks: false,
            authentication_data: None,
        })
    }

    /// Completes [`Effect::Authenticate`]. Does nothing if the connection has closed.
    pub fn on_authenticated(
        &mut self,
        now: Millis,
        connection: ConnectionId,
        outcome: AuthOutcome,
    ) {
        let Some(state) = self.connections.get_mut(connection) else { return };
        let Stage::Authenticating(pending) = &mut state.stage else { return };
        let (username, auth_method) = match outcome {
            AuthOutcome::Accepted { username, proof: auth_method } => (username, auth_method),
            AuthOutcome::Refused { reason_code } => {
                self.reject_connect(now, connection, reason_code);
                return;
            }
        };
        let identity = Identity::new(username, auth_method, &pending.policy);
        let is_current = Arc::ptr_eq(&pending.policy, &self.policy);
        if !is_current
            && let Err(reason_code) =
                recheck_login(&self.policy, &pending.policy, &identity, &pending.client_id)
        {
            self.reject_user(now, connection, identity.username, reason_code);
            return;
        }
        if self.config.listener_options(state.listener).username_as_client_id
            && !pending.client_id.is_http()
        {
            let Some(name) = realm::login_name(identity.username.as_deref()) else {
                let reason = "a username is required: this listener uses it as the client ID";
                self.events().add_to_timeline(now, connection, ClientEventKind::Refused, reason);
                return self.reject_connect(now, connection, ReasonCode::NotAuthorized);
            };
            pending.client_id = ClientId::new(name);
        }
        let client_id = pending.client_id.clone();
        let holder = || self.durable.store()?.sessions().username(client_id.as_str());
        if self.policy.is_reserved_client_id(
            identity.username.as_deref(),
            client_id.as_str(),
            holder,
        ) && !client_id.is_http()
        {
            return self.reject_user(now, connection, identity.username, ReasonCode::NotAuthorized);
        }
        let subject = HookEvent::Connect(pending.clean_start, pending.keep_alive_seconds);
        if let Err(fault) = self.ban_checks().check(now, connection, &client_id, Some(&identity)) {
            return self.reject_user(now, connection, identity.username, fault);
        }
        if let Some(Stage::Authenticating(pending)) =
            self.connections.get_mut(connection).map(|state| &mut state.stage)
        {
            pending.identity = Some(identity);
        }
        if !self.connections.is_hook_enabled(|hooks| hooks.connect) {
            self.claim_client_id(now, connection);
        } else if let Some(hook_result) =
            self.validation().call_hooks(now, slot_of(connection), Ticket::Connect, subject)
        {
            self.handle_connect_hook_result(now, connection, &hook_result);
        }
    }

    pub(super) fn handle_connect_hook_result(
        &mut self,
        now: Millis,
        id: ConnectionId,
        hook_result: &HookResult,
    ) {
        match hook_result.refusal() {
            Some((code, text)) => self.close_with_hook_reason(now, id, code, text),
            None => self.claim_client_id(now, id),
        }
    }

    #[inline]
    fn claim_client_id(&mut self, now: Millis, connection: ConnectionId) {
        let Some(state) = self.connections.get_mut(connection) else { return };
        state.stage = match std::mem::replace(&mut state.stage, Stage::Closing) {
            Stage::Authenticating(pending) if pending.client_id.is_http() => {
                state.stage = Stage::AwaitConnect;
                return self.admit_http_caller(now, connection, pending);
            }
            Stage::Authenticating(pending) => {
                let (client_id, clean_start) = (pending.client_id.clone(), pending.clean_start);
                self.effects.push(Effect::Claim { connection, client_id, clean_start });
                Stage::Claiming(pending)
            }
            other => other,
        };
    }

    /// Responds to a malformed CONNECT, if its protocol version can be determined.
    pub(super) fn reject_malformed_connect(
        &mut self,
        now: Millis,
        id: ConnectionId,
        bytes: &[u8],
        error: &DecodeError,
    ) {
        let version = error.refusal_version().or_else(|| connect_version(bytes));
        // 3.1.1 gets CONNACK only for an unsupported version. [MQTT-3.1.2-2], section 4.8
        let is_answered = match version {
            Some(ProtocolVersion::V5) => true,
            Some(ProtocolVersion::V31 | ProtocolVersion::V311) => error.refusal_version().is_some(),
            None => false,
        };
        match version {
            Some(version) if is_answered => {
                if let Some(connection) = self.connections.get_mut(id) {
                    connection.version = version;
                }
                self.events().emit_connack(now, id, Attempt::Unreadable, error.reason_code());
                self.reject_and_log(now, id, *error);
            }
            _ => {
                let reason = format!("invalid CONNECT packet: {error}");
                self.events().add_to_timeline(now, id, ClientEventKind::Refused, reason);
                self.close(now, id, None, WillAction::Dropped);
            }
        }
    }

    /// Like [`Self::reject_connect`], and also logs the reason.
    pub(super) fn reject_and_log(
        &mut self,
        now: Millis,
        id: ConnectionId,
        fault: impl Into<Fault>,
    ) {
        self.reject_user(now, id, None, fault);
    }

    /// Like [`Self::reject_and_log`], for a username that is not stored in the connection.
    pub(super) fn reject_user(
        &mut self,
        now: Millis,
        id: ConnectionId,
        username: Option<Arc<str>>,
        fault: impl Into<Fault>,
    ) {
        let fault = fault.into();
        self.deliveries().log_rejection(id, None, username, &fault);
        self.reject_connect(now, id, fault);
    }

    /// Sends a failure CONNACK and closes the connection. [MQTT-3.2.2-7]
    pub(super) fn reject_connect(
        &mut self,
        now: Millis,
        id: ConnectionId,
        fault: impl Into<Fault>,
    ) {
        self.counters.connects_refused += 1;
        let fault = fault.into();
        self.counters.limits.count(fault.reason_code());
        self.outputs().tap(move |tap| tap.trace_rejected(id, fault));
        self.events().emit_connack(now, id, Attempt::InStage, fault.reason_code());
        let sends_connack = match self.config.mqtt.profile {
            Profile::Dunlin => true,
            // Mosquitto sends no CONNACK at its connection limit.
            Profile::Mosquitto => fault.reason_code() != ReasonCode::QuotaExceeded,
        };
        let is_v5 = self.connections.version(slot_of(id)).is_v5();
        if !sends_connack
            || fault == Fault::Unavailable
            || !is_v5 && has_no_return_code(fault.reason_code())
        {
            return self.close(now, id, None, WillAction::Dropped);
        }
        let packet = Packet::ConnAck(ConnAck::refusal(fault.reason_code()));
        self.send_final(slot_of(id), packet, &fault);
        self.close(now, id, None, WillAction::Dropped);
    }
}

impl PendingConnect {
    /// Checks that the login is still valid, if the policy has changed since CONNECT.
    pub(super) fn recheck_login(&self, policy: &Arc<Policy>) -> Result<(), ReasonCode> {
        let Some(identity) = &self.identity else { return Err(ReasonCode::NotAuthorized) };
        if Arc::ptr_eq(&self.policy, policy) {
            return Ok(());
        }
        recheck_login(policy, &self.policy, identity, &self.client_id)
    }
}

impl EngineConfig {
    /// MQTT 3 has no Server Keep Alive. The Mosquitto profile rejects a client above the limit; the
    /// native profile accepts the requested value.
    fn check_keep_alive(&self, connect: &Connect<'_>) -> Result<(), ReasonCode> {
        let (requested, most) = (connect.keep_alive_seconds, self.mqtt.keep_alive_max_seconds);
        let is_refused = most > 0
            && !connect.version.is_v5()
            && self.mqtt.profile == Profile::Mosquitto
            && (requested == 0 || requested > most);
        if is_refused { Err(ReasonCode::ClientIdentifierNotValid) } else { Ok(()) }
    }
}

impl Connections {
    pub(super) fn set_stage(&mut self, id: ConnectionId, stage: Stage) {
        if let Some(connection) = self.get_mut(id) {
            connection.stage = stage;
        }
    }
}

/// In MQTT 3.1.1, Clean Session determines both Clean Start and the session expiry.
pub(super) fn requested_expiry_seconds(connect: &Connect<'_>) -> u32 {
    match (connect.version.is_v5(), connect.clean_start) {
        (true, _) => connect.properties.session_expiry_seconds.unwrap_or(0),
        (false, true) => 0,
        (false, false) => u32::MAX,
    }
}

/// Whether MQTT 3.1.1 lacks an equivalent return code, so that the connection is closed without
/// CONNACK. [MQTT-3.2.2-6]
const fn has_no_return_code(reason_code: ReasonCode) -> bool {
    matches!(reason_code, ReasonCode::QoSNotSupported | ReasonCode::RetainNotSupported)
}

/// Checks that a login accepted under an earlier policy is valid under the current one.
pub(crate) fn recheck_login(
    current: &Policy,
    earlier: &Policy,
    identity: &Identity,
    client_id: &ClientId,
) -> Result<(), ReasonCode> {
    let username = identity.username.as_deref();
    current.admits(username, client_id.as_str()).map_err(|_| ReasonCode::NotAuthorized)?;
    let Some(username) = username else { return Ok(()) };
    let (now, before) = (current.client(username), earlier.client(username));
    let holds = match (identity.auth_method, now) {
        (AuthMethod::Certificate, Some(now)) => {
            let pinned = before.and_then(|before| before.pinned_key.as_ref());
            // A later cut-off date means that another user now has this name.
            let since = before.and_then(|before| before.certificates_since);
            now.certificate
                && pinned.is_none_or(|key| now.pinned_key.as_ref() == Some(key))
                && since.is_none_or(|since| now.certificates_since <= Some(since))
        }
        // A guest or an external user that the policy allows.
        (AuthMethod::Certificate | AuthMethod::Source | AuthMethod::None, _) => true,
        (_, now) => now.is_some_and(|now| {
            before.is_some_and(|it| std::ptr::eq(it, now)) || identity.has_valid_password(now)
        }),
    };
    if holds { Ok(()) } else { Err(ReasonCode::NotAuthorized) }
}

/// Converts the will to its stored form. Its expiry interval starts on publication.
fn stored_will(
    connect: &Connect<'_>,
    options: &ListenerMqtt,
    config: &EngineConfig,
) -> Result<Option<Box<Will>>, ReasonCode> {
    let Some(will) = &connect.will else { return Ok(None) };
    let topic = options.mounted(will.topic, config.mqtt.topic_levels_max as usize)?;
    if topic.starts_with(CONTROL_PREFIX) {
        // The will could never be published, so fail early.
        return Err(ReasonCode::NotAuthorized);
    }
    let publish = Publish {
        dup: false,
        qos: will.qos,
        retain: will.retain,
        topic: &topic,
        packet_id: None,
        properties: PublishProperties {
            payload_is_utf8: will.properties.payload_is_utf8,
            message_expiry_seconds: None,
            topic_alias: None,
            response_topic: will.properties.response_topic,
            correlation_data: will.properties.correlation_data,
            user_properties: will.properties.user_properties,
            subscription_ids: SubscriptionIds::default(),
            content_type: will.properties.content_type,
        },
        payload: will.payload,
    };
    let message = Message::new(&publish, Millis::NEVER).map_err(|_| ReasonCode::PacketTooLarge)?;
    Ok(Some(Box::new(Will {
        message,
        message_expiry_seconds: match config.mqtt.message_expiry_max_seconds {
            0 | u32::MAX => will.properties.message_expiry_seconds,
            max => Some(will.properties.message_expiry_seconds.unwrap_or(max).min(max)),
        },
        delay_seconds: will.properties.delay_seconds.unwrap_or(0),
        owner: crate::connection::WillOwner::Engine,
        space: None,
    })))
}
