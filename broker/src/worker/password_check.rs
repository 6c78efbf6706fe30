//! Verifies a built-in user's password: the current one, and during a rotation the previous one.

use std::rc::Rc;
use std::sync::Arc;

use broker_core::codec::ReasonCode;
use broker_core::engine::{AuthMethod, AuthOutcome, AuthRequest};
use broker_core::types::ConnectionId;
use broker_policy::{PasswordHash, RefusalReason, VerificationCost};
use broker_process::wall_clock;
use zeroize::Zeroizing;

use super::state::Worker;

/// A hash, and how the client has authenticated if it matches.
type Candidate = (PasswordHash, AuthMethod);

/// A CONNECT that waits for its password to be verified.
struct Login {
    connection: ConnectionId,
    request: AuthRequest,
    username: Arc<str>,
    password: Zeroizing<Vec<u8>>,
}

impl Worker {
    pub(super) fn check_password(
        self: &Rc<Self>,
        connection: ConnectionId,
        mut request: AuthRequest,
        username: Arc<str>,
        hash: PasswordHash,
    ) {
        let password = Zeroizing::new(request.password.take().unwrap_or_default().into_vec());
        let (user, now) = (request.policy.client(&username), wall_clock::seconds().unsigned_abs());
        let previous = user.and_then(|it| it.previous_password_at(now));
        let mut second = previous.map(|it| (it.password.clone(), AuthMethod::PreviousPassword));
        let mut first = (hash, AuthMethod::Password);
        // Mismatches are not cached, so a known device must not try the other hash first.
        if let Some(second) =
            second.as_mut().filter(|it| self.shared.passwords.is_cached_match(&it.0, &password))
        {
            std::mem::swap(&mut first, second);
        }
        self.verify_password(Login { connection, request, username, password }, first, second);
    }

    fn verify_password(
        self: &Rc<Self>,
        login: Login,
        (hash, proof): Candidate,
        next: Option<Candidate>,
    ) {
        let counters = &self.handle.counters;
        if hash.cost() == VerificationCost::Inline {
            counters.password_verified();
            let is_match = hash.verify(&login.password);
            return self.finish_verification(login, is_match.then_some(proof), next);
        }
        if self.shared.passwords.is_cached_match(&hash, &login.password) {
            counters.password_cache_hit();
            return self.finish_verification(login, Some(proof), None);
        }
        let Ok(verified) = self.shared.passwords.verify(hash, login.password.clone()) else {
            counters.authentication_shed();
            let reason = "the broker is busy verifying other passwords";
            let username = login.request.username.as_deref().map(|name| self.redact_username(name));
            self.record_rejection(login.connection, None, username, reason.into());
            let reason_code = ReasonCode::ServerBusy;
            return self
                .submit_auth_outcome(login.connection, AuthOutcome::Refused { reason_code });
        };
        counters.password_verified();
        let worker = Rc::clone(self);
        self.spawn("password", async move {
            // No result means that verification failed or the process is stopping.
            let is_match = verified.await.unwrap_or(false);
            worker.finish_verification(login, is_match.then_some(proof), next);
        });
    }

    fn finish_verification(
        self: &Rc<Self>,
        login: Login,
        proof: Option<AuthMethod>,
        next: Option<Candidate>,
    ) {
        match (proof, next) {
            (Some(proof), _) => {
                let accepted = AuthOutcome::Accepted { username: Some(login.username), proof };
                self.accept_connect(login.connection, &login.request, accepted);
            }
            (None, Some(next)) => self.verify_password(login, next, None),
            (None, None) => {
                self.reject_connect(login.connection, &login.request, RefusalReason::WrongPassword)
            }
        }
    }
}
