//! Enhanced authentication: relays AUTH packets between the client and the driver.
//!
//! The engine enforces packet order and checks the resulting identity. The driver interprets the
//! Authentication Data. Spec: MQTT 5.0 section 4.12.

use std::sync::Arc;

use broker_policy::{realm, scram};

use super::close::WillAction;
use super::connect::recheck_login;
use super::reason::{self, Fault};
use super::{AuthMethod, AuthOutcome, Effect, Engine, ExchangeOutcome, ExchangeRequest};
use crate::codec::packet::{Auth, Connect, Packet};
use crate::codec::{ReasonCode, Sensitive};
use crate::connection::{
    AuthExchange, Connections, ExchangeStep, Identity, PendingConnect, Stage, slot_of,
};
use crate::engine::split_borrows::AuthExchanges;
use crate::types::{ConnectionId, Millis};

/// Checks that the Authentication Method is supported. Extensions may handle any. [MQTT-4.12.0-1]
pub(super) fn check_auth_method(connect: &Connect<'_>, takes_any: bool) -> Result<(), ReasonCode> {
    match connect.properties.authentication_method {
        None | Some(scram::METHOD) => Ok(()),
        Some(_) if takes_any => Ok(()),
        Some(_) => Err(ReasonCode::BadAuthenticationMethod),
    }
}

/// An external user has no credential in the policy.
fn auth_method_for(username: &str, is_previous: bool) -> AuthMethod {
    let own = if is_previous { AuthMethod::PreviousExchange } else { AuthMethod::Exchange };
    realm::split(Some(username)).provider.map_or(own, |_| AuthMethod::Source)
}

impl Engine {
    /// Handles a packet before CONNACK: AUTH continues and DISCONNECT aborts. [MQTT-3.1.2-30]
    pub(super) fn handle_during_auth(
        &mut self,
        now: Millis,
        id: ConnectionId,
        packet: &Packet<'_>,
    ) {
        let result = match packet {
            Packet::Auth(auth) => self.auth_exchanges().handle_auth(id, auth),
            Packet::Disconnect(_) => {
                self.close(now, id, None, WillAction::Dropped);
                Ok(())
            }
            _ => Err(Fault::State(reason::NOT_IN_YET)),
        };
        if let Err(fault) = result {
            self.reject_and_log(now, id, fault);
        }
    }

    /// Completes [`Effect::BeginExchange`] and [`Effect::ContinueExchange`]. Does nothing if the
    /// connection has closed.
    pub fn on_exchange(&mut self, now: Millis, connection: ConnectionId, outcome: ExchangeOutcome) {
        let Some(state) = self.connections.get_mut(connection) else { return };
        let (is_open, is_closing) = (state.is_open(), state.is_closing());
        let Some(exchange) = state.exchange.as_deref_mut() else { return };
        if is_closing || exchange.step != ExchangeStep::Driver {
            return;
        }
        exchange.step = match outcome {
            ExchangeOutcome::Continue { .. } => ExchangeStep::Client,
            _ => ExchangeStep::Idle,
        };
        match outcome {
            ExchangeOutcome::Continue { data } => {
                self.send_auth(now, connection, ReasonCode::ContinueAuthentication, &data);
                self.try_resume(now, connection);
            }
            ExchangeOutcome::Proved { username, data, is_previous } if is_open => {
                self.finish_reauth(now, connection, (&username, is_previous), &data);
            }
            ExchangeOutcome::Proved { username, data, is_previous } => {
                if let Stage::Authenticating(pending) = &mut state.stage {
                    pending.authentication_data = Some(data);
                }
                let proof = auth_method_for(&username, is_previous);
                let outcome = AuthOutcome::Accepted { username: Some(username), proof };
                self.on_authenticated(now, connection, outcome);
            }
            ExchangeOutcome::Refused { reason_code } if is_open => {
                self.fail(now, connection, reason_code);
            }
            ExchangeOutcome::Refused { reason_code } => {
                self.reject_connect(now, connection, reason_code);
            }
        }
    }

    /// Completes re-authentication, which must not change the user.
    fn finish_reauth(
        &mut self,
        now: Millis,
        id: ConnectionId,
        (username, is_previous): (&str, bool),
        data: &[u8],
    ) {
        let connection = self.connections.get(id);
        let Some(exchange) = connection.and_then(|state| state.exchange.as_deref()) else { return };
        let slot = connection.and_then(|state| state.session);
        let Some(session) = slot.and_then(|slot| self.sessions.get_mut(slot)) else { return };
        let method = auth_method_for(username, is_previous);
        let identity = Identity::new(session.identity.username.clone(), method, &exchange.policy);
        let is_same = identity.username.as_deref() == Some(username);
        if !is_same
            || recheck_login(&self.policy, &exchange.policy, &identity, &session.client_id).is_err()
        {
            return self.fail(now, id, ReasonCode::NotAuthorized);
        }
        session.identity = identity;
        self.send_auth(now, id, ReasonCode::Success, data);
    }

    /// Sends AUTH, or closes the connection if it exceeds the client's Maximum Packet Size.
    fn send_auth(&mut self, now: Millis, id: ConnectionId, reason_code: ReasonCode, data: &[u8]) {
        let connection = self.connections.get(id);
        let Some(exchange) = connection.and_then(|state| state.exchange.as_deref()) else { return };
        let method = Arc::clone(&exchange.method);
        let packet = Packet::Auth(Auth {
            reason_code,
            authentication_method: Some(&method),
            authentication_data: Some(Sensitive(data)),
            ..Auth::default()
        });
        if !self.outputs().send(slot_of(id), &packet) {
            self.close(now, id, None, WillAction::Published);
        }
    }
}

impl AuthExchanges<'_> {
    /// Starts enhanced authentication. Returns `false` if CONNECT has no Authentication Method.
    pub(super) fn begin_auth_exchange(
        &mut self,
        id: ConnectionId,
        connect: &Connect<'_>,
        pending: &PendingConnect,
    ) -> bool {
        let Some(method) = connect.properties.authentication_method else { return false };
        let Some(connection) = self.connections.get_mut(id) else { return false };
        connection.exchange = Some(Box::new(AuthExchange {
            method: method.into(),
            step: ExchangeStep::Driver,
            policy: Arc::clone(&pending.policy),
        }));
        let request = Box::new(ExchangeRequest {
            policy: Arc::clone(&pending.policy),
            method: method.into(),
            client_id: pending.client_id.clone(),
            username: connect.user_name.map(Arc::from),
            data: connect.properties.authentication_data.map_or_else(Box::default, |d| d.0.into()),
        });
        self.effects.push(Effect::BeginExchange { connection: id, request });
        true
    }

    /// Continues an exchange, or starts re-authentication of a connected client. [MQTT-4.12.0-5]
    /// [MQTT-4.12.0-6] [MQTT-4.12.1-1]
    pub(super) fn handle_auth(&mut self, id: ConnectionId, auth: &Auth<'_>) -> Result<(), Fault> {
        let Some(connection) = self.connections.get_mut(id) else { return Ok(()) };
        let is_open = connection.is_open();
        let Some(exchange) = connection.exchange.as_deref_mut() else {
            return Err(Fault::State(reason::AUTH_WITHOUT_METHOD));
        };
        match auth.authentication_method {
            None => return Err(Fault::State(reason::AUTH_NAMES_NO_METHOD)),
            // DISCONNECT has no reason code for a bad authentication method.
            Some(method) if *method != *exchange.method && is_open => {
                return Err(Fault::State(reason::AUTH_NAMES_NO_METHOD));
            }
            Some(method) if *method != *exchange.method => {
                return Err(ReasonCode::BadAuthenticationMethod.into());
            }
            Some(_) => {}
        }
        let data: Box<[u8]> = auth.authentication_data.map_or_else(Box::default, |d| d.0.into());
        match (auth.reason_code, exchange.step) {
            (ReasonCode::ContinueAuthentication, ExchangeStep::Client) => {
                exchange.step = ExchangeStep::Driver;
                self.effects.push(Effect::ContinueExchange { connection: id, data });
                Ok(())
            }
            (ReasonCode::ReAuthenticate, ExchangeStep::Idle) => {
                exchange.step = ExchangeStep::Driver;
                exchange.policy = Arc::clone(self.policy);
                let session = connection.session.and_then(|slot| self.sessions.get(slot));
                let Some(session) = session else { return Ok(()) };
                let request = Box::new(ExchangeRequest {
                    policy: Arc::clone(self.policy),
                    method: Arc::clone(&exchange.method),
                    client_id: session.client_id.clone(),
                    username: session.identity.username.clone(),
                    data,
                });
                self.effects.push(Effect::BeginExchange { connection: id, request });
                Ok(())
            }
            _ => Err(Fault::State(reason::AUTH_OUT_OF_TURN)),
        }
    }
}

impl Connections {
    /// Whether the client is in the middle of enhanced authentication.
    pub(super) fn is_in_auth_exchange(&self, id: ConnectionId) -> bool {
        let stage = self.get(id).map(|connection| &connection.stage);
        matches!(stage, Some(Stage::Authenticating(_)))
    }
}
