//! Records engine events for [live traces](crate::capture) (taps). Without an active trace, each call
//! to [`Outputs::tap`] costs one comparison.

mod messages;
mod packets;

use broker_admin_api::{TraceDirection, TraceEvent, TracePacket, TraceVerdict};
use broker_policy::realm::login_name;
use broker_policy::{Action, Authorizer, Because};

pub(super) use messages::Source;

use super::split_borrows::Outputs;
use super::{Engine, EngineConfig};
use crate::capture::{Captures, Subject, TapSpec, Taps, truncate_text};
use crate::connection::Connections;
use crate::session::{Session, Sessions};
use crate::types::{ConnectionId, Millis};

impl Engine {
    /// Returns the captured events, and replaces the active taps with `specs`.
    pub fn swap_taps(&mut self, now: Millis, specs: &[TapSpec]) -> Captures {
        self.timestamp_captures(|| now);
        let is_trace =
            |spec: &TapSpec| matches!(spec.subject, Subject::Client(_) | Subject::Topic(_));
        self.durable.set_traced(specs.iter().any(is_trace));
        Taps::drain_and_configure(&mut self.connections.taps, specs)
    }

    /// Timestamps the captured events. The driver calls it after each event-loop iteration.
    #[inline]
    pub fn timestamp_captures(&mut self, now: impl FnOnce() -> Millis) {
        if let Some(taps) = &mut self.connections.taps {
            taps.timestamp_entries(now());
        }
    }

    /// Traces why the driver is about to reject a login. Only the driver knows whether the username
    /// may be shown, because it could be a token.
    pub fn trace_rejection(&mut self, id: ConnectionId, username: Option<&str>, reason: &str) {
        if let Some(taps) = &mut self.connections.taps {
            taps.refusal = Some((id, login_name(username).map(truncate_text), reason.to_owned()));
        }
    }
}

/// The active taps, and the engine state that they can read.
pub(super) struct Probe<'a> {
    taps: &'a mut Taps,
    config: &'a EngineConfig,
    connections: &'a Connections,
    sessions: &'a Sessions,
}

impl Outputs<'_> {
    /// Runs `look` if there are taps.
    #[inline(always)]
    pub(super) fn tap(&mut self, look: impl FnOnce(&mut Probe<'_>)) {
        if self.connections.taps.is_some() {
            run_probe(self.config, self.connections, self.sessions, look);
        }
    }
}

#[cold]
#[inline(never)]
fn run_probe(
    config: &EngineConfig,
    connections: &mut Connections,
    sessions: &Sessions,
    look: impl FnOnce(&mut Probe<'_>),
) {
    let Some(mut taps) = connections.taps.take() else { return };
    look(&mut Probe { taps: &mut taps, config, connections, sessions });
    connections.taps = Some(taps);
}

/// The client that an event is about, as far as it is known.
#[derive(Clone, Copy, Default)]
struct TracedClient<'a> {
    client_id: Option<&'a str>,
    username: Option<&'a str>,
    permissions: Option<&'a Authorizer>,
}

impl<'a> TracedClient<'a> {
    fn from_session(session: Option<&'a Session>) -> Self {
        session.map_or_else(Self::default, |session| Self {
            client_id: Some(session.client_id.as_str()),
            username: session.identity.username.as_deref(),
            permissions: Some(&session.authorizer),
        })
    }

    fn event(
        self,
        direction: TraceDirection,
        packet: TracePacket,
        hook_result: TraceOutcome,
    ) -> TraceEvent {
        TraceEvent {
            at_ms: 0,
            broker: String::new(),
            client_id: self.client_id.map(truncate_text),
            username: login_name(self.username).map(truncate_text),
            direction,
            packet,
            topic: None,
            qos: None,
            retain: false,
            packet_id: None,
            bytes: None,
            verdict: hook_result.verdict,
            why: truncate_text(&hook_result.why),
            role: hook_result.role,
            origin: None,
            payload: None,
        }
    }

    /// Explains which ACL caused an authorisation decision.
    fn acl_outcome(self, verdict: TraceVerdict, action: Action, topic: &str) -> TraceOutcome {
        let is_allowed = verdict == TraceVerdict::Allowed;
        let verb = if is_allowed { "allowed" } else { "denied" };
        let Some(permissions) = self.permissions else { return TraceOutcome::new(verdict, verb) };
        let explanation = permissions.explain(action, topic);
        let role = match &explanation.because {
            Because::SourceDecides if verdict != TraceVerdict::None => {
                return TraceOutcome::new(
                    verdict,
                    format!("{verb} by the user's identity provider"),
                );
            }
            // Receiving is allowed, so this is a queued message of a revoked subscription.
            _ if explanation.is_allowed && !is_allowed && action == Action::Receive => {
                return TraceOutcome::new(verdict, "denied: the client may no longer subscribe");
            }
            _ if explanation.is_allowed && !is_allowed && permissions.depends_on_flags() => {
                return TraceOutcome::new(verdict, "denied by an ACL for this QoS or RETAIN flag");
            }
            // For example, a `$CONTROL` command while commands are disabled.
            _ if explanation.is_allowed && !is_allowed => {
                return TraceOutcome::new(
                    verdict,
                    "denied: the broker does not accept this message on this topic",
                );
            }
            Because::Acl { role, .. } | Because::WildcardSubscription { role } => {
                Some(role.clone())
            }
            _ => None,
        };
        TraceOutcome { verdict, why: explanation.to_string(), role }
    }
}

/// A packet's traced outcome and its reason.
struct TraceOutcome {
    verdict: TraceVerdict,
    why: String,
    role: Option<String>,
}

impl TraceOutcome {
    fn new(verdict: TraceVerdict, why: impl Into<String>) -> Self {
        Self { verdict, why: why.into(), role: None }
    }

    /// Prepends context to the reason.
    fn with_context(self, fact: &str) -> Self {
        Self { why: format!("{fact}; {}", self.why), ..self }
    }
}
