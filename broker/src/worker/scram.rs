//! SCRAM-SHA-256 authentication, with at most one exchange per socket.

use std::rc::Rc;
use std::sync::Arc;

use broker_core::cluster_state::ClusterSecret;
use broker_core::codec::ReasonCode;
use broker_core::engine::{ExchangeOutcome, ExchangeRequest};
use broker_core::types::ConnectionId;
use broker_policy::ScramCredential;
use broker_policy::realm::{login_name, qualify_username};
use broker_policy::scram::{ClientFirst, ScramChallenge, ScramError};
use data_encoding::HEXLOWER;
use ring::rand::SecureRandom as _;

use super::rejections::QUOTA_USED;
use super::state::Worker;

/// Random bytes of the broker's part of the nonce.
const NONCE_BYTES: usize = 18;

/// An exchange that waits for the client's second message.
pub(super) struct Exchange {
    challenge: ScramChallenge,
    request: ExchangeRequest,
    username: Arc<str>,
    /// Whether the user has a credential. If not, a dummy that matches no password is used.
    is_known: bool,
}

/// The reason an exchange failed. All but the first and last look the same to the client.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the listener does not accept passwords")]
    NotOffered,
    #[error(transparent)]
    Exchange(#[from] ScramError),
    #[error("the SCRAM username differs from the one in CONNECT")]
    OtherUser,
    #[error("no such user, or it has no SCRAM credential")]
    NoCredential,
    #[error(transparent)]
    Policy(#[from] broker_policy::RefusalReason),
    #[error("cannot generate random bytes")]
    NoRandomness,
    #[error("no exchange is in progress")]
    NoExchange,
    #[error("the cluster has no secret yet")]
    NoSecret,
}

impl Worker {
    pub(super) fn begin_exchange(self: &Rc<Self>, id: ConnectionId, request: ExchangeRequest) {
        let Some(socket) = self.socket(id) else { return };
        let takes_passwords = self
            .auth_methods
            .borrow()
            .get(usize::from(socket.listener.0))
            .is_some_and(|proofs| proofs.password);
        let given = request.username.clone();
        let begun = match takes_passwords {
            true => begin(request, self.realm_of(socket.listener), self.shared.secret.get()),
            false => Err(Refusal::NotOffered),
        };
        match begun {
            Ok((exchange, message)) => {
                socket.login().exchange.set(Some(Box::new(exchange)));
                self.submit(id, ExchangeOutcome::Continue { data: message.into_bytes().into() });
            }
            Err(refusal) => self.reject_auth_exchange(id, given.as_deref(), &refusal),
        }
    }

    pub(super) fn continue_scram_exchange(self: &Rc<Self>, id: ConnectionId, data: &[u8]) {
        let Some(socket) = self.socket(id) else { return };
        let exchange = socket.login().exchange.take().ok_or(Refusal::NoExchange);
        let client_id = exchange.as_ref().ok().map(|exchange| exchange.request.client_id.clone());
        let given = exchange.as_ref().ok().map(|exchange| Arc::clone(&exchange.username));
        match exchange.and_then(|exchange| finish(*exchange, data)) {
            Ok((username, message, is_previous)) => {
                self.handle.counters.exchange_verified();
                if client_id
                    .as_ref()
                    .is_some_and(|id| !self.is_within_quota(&socket, &username, id))
                {
                    self.record_rejection(id, None, login_name(Some(&username)), QUOTA_USED.into());
                    let reason_code = ReasonCode::QuotaExceeded;
                    return self.submit(id, ExchangeOutcome::Refused { reason_code });
                }
                let (data, name) = (message.into_bytes().into(), Arc::clone(&username));
                let client_id = client_id.as_ref().map_or("", |it| it.as_str());
                self.complete_login(id, Some(&name), client_id, move |it| {
                    it.submit(id, ExchangeOutcome::Proved { username, data, is_previous })
                });
            }
            Err(refusal) => self.reject_auth_exchange(id, given.as_deref(), &refusal),
        }
    }

    fn reject_auth_exchange(&self, id: ConnectionId, username: Option<&str>, refusal: &Refusal) {
        let username = login_name(username).map(|name| self.redact_username(name));
        self.record_rejection(id, None, username, refusal.to_string().into());
        self.handle.counters.authentication_refused();
        tracing::debug!(reason = %refusal, "exchange refused");
        let reason_code = match refusal {
            Refusal::NotOffered => ReasonCode::BadAuthenticationMethod,
            Refusal::NoSecret => ReasonCode::ServerBusy,
            _ => ReasonCode::NotAuthorized,
        };
        self.submit(id, ExchangeOutcome::Refused { reason_code });
    }

    pub(super) fn submit(&self, connection: ConnectionId, outcome: ExchangeOutcome) {
        self.engine.borrow_mut().on_exchange(self.now(), connection, outcome);
        self.flush.set();
    }
}

/// Fails without the cluster secret, since unknown users would be distinguishable.
fn begin(
    request: ExchangeRequest,
    realm: Option<&str>,
    secret: Option<&ClusterSecret>,
) -> Result<(Exchange, String), Refusal> {
    let secret = secret.ok_or(Refusal::NoSecret)?.as_bytes();
    let first = ClientFirst::read(&request.data)?;
    // On re-authentication, the request has the qualified username.
    let named = login_name(request.username.as_deref());
    if request.username.is_some() && named.is_none_or(|named| !first.matches_username(named)) {
        return Err(Refusal::OtherUser);
    }
    let policy = &request.policy;
    let whole = |name: &str| match realm {
        None => name.into(),
        Some(realm) => qualify_username(realm, Some(name)),
    };
    let names = [first.prepared_username(), first.username()];
    let record = names.into_iter().find_map(|name| policy.client(&whole(name)));
    let username: Arc<str> = match record {
        None => whole(first.prepared_username()),
        Some(client) => client.username.as_str().into(),
    };
    let known = record.and_then(|client| client.scram.clone());
    let is_known = known.is_some();
    let credential =
        known.unwrap_or_else(|| ScramCredential::dummy(secret, &username, policy.scram_cost()));
    let (challenge, message) = first.challenge(credential, &nonce()?);
    Ok((Exchange { challenge, request, username, is_known }, message))
}

/// Returns the user, server-final-message, and whether the client knows the previous password.
fn finish(exchange: Exchange, data: &[u8]) -> Result<(Arc<str>, String, bool), Refusal> {
    let Exchange { challenge, request, username, is_known } = exchange;
    // Verify before checking the user, to avoid a timing leak.
    let now = broker_process::wall_clock::seconds().unsigned_abs();
    let previous = request.policy.client(&username).and_then(|it| it.previous_password_at(now));
    let previous =
        previous.and_then(|it| challenge.with_credential(it.scram.clone()?).finish(data).ok());
    let is_previous = previous.is_some();
    let message = challenge.finish(data).or_else(|error| previous.ok_or(error));
    if !is_known {
        return Err(Refusal::NoCredential);
    }
    let message = message?;
    request.policy.admits(Some(&username), request.client_id.as_str())?;
    Ok((username, message, is_previous))
}

fn nonce() -> Result<String, Refusal> {
    let mut bytes = [0; NONCE_BYTES];
    ring::rand::SystemRandom::new().fill(&mut bytes).map_err(|_| Refusal::NoRandomness)?;
    Ok(HEXLOWER.encode(&bytes))
}
