//! Logs rejected clients, ACL denials and, in Mosquitto's format, new connections.

use std::fmt::Write as _;
use std::net::SocketAddr;

use broker_core::engine::AuthRequest;
use broker_core::loss_reason::LossReason;
use broker_core::types::{ClientId, ProtocolVersion};
use broker_policy::Action;
use broker_policy::realm::login_name;

use broker_process::logging::LogRateLimit;
use broker_services::audit::{self, Attempt, Refused};

static REFUSED: LogRateLimit = LogRateLimit::new("more clients were refused");
static READERS: LogRateLimit = LogRateLimit::new("more clients had stream read problems");
static LOSSES: LogRateLimit = LogRateLimit::new("more clients had drops or refusals");
static DENIED: LogRateLimit = LogRateLimit::new("more clients were not authorised");

/// Unauthenticated clients choose their names, and must not flood the log with them.
const NAME_BYTES_MAX: usize = 512;

fn truncate(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Logs a rejected client and the reason.
pub(super) fn log_rejected(
    address: Option<SocketAddr>,
    client_id: Option<&ClientId>,
    username: Option<&str>,
    reason: &str,
) {
    let username = login_name(username);
    audit::record_rejection(Refused {
        attempt: Attempt::Login,
        name: username,
        client_id: client_id.map(ClientId::as_str),
        address: address.map(|address| address.ip()),
        target: "",
        reason,
    });
    if REFUSED.allows_line() {
        tracing::info!(
            address = address.map(tracing::field::display),
            client_id = client_id.map(ClientId::as_str).map(truncate),
            username = username.map(truncate),
            reason,
            "client refused"
        );
    }
}

/// Logs a drop, a refusal or a forced disconnect.
pub(super) fn log_loss(
    client_id: &ClientId,
    reason: LossReason,
    topic: Option<&str>,
    detail: &str,
) {
    if LOSSES.allows_line() {
        tracing::info!(
            client_id = truncate(client_id.as_str()),
            reason = reason.name(),
            topic = topic.map(truncate),
            detail = Some(truncate(detail)).filter(|it| !it.is_empty()),
            "a message or request of a client failed"
        );
    }
}

/// Logs an ACL denial with the client's address, client ID and username.
pub(super) fn log_denied(
    address: Option<SocketAddr>,
    client_id: &ClientId,
    username: Option<&str>,
    action: Action,
    topic: &str,
) {
    audit::record_rejection(Refused {
        attempt: if action == Action::Publish { Attempt::Publish } else { Attempt::Subscribe },
        name: login_name(username),
        client_id: Some(client_id.as_str()),
        address: address.map(|address| address.ip()),
        target: topic,
        reason: "NotAuthorized",
    });
    if DENIED.allows_line() {
        let (client_id, username) =
            (truncate(client_id.as_str()), login_name(username).map(truncate));
        let what = match action {
            Action::Publish => "client may not publish to this topic",
            Action::Replay => {
                "client may not replay this topic filter: grant it the replay permission, or set \
                 policy.allow_replay on a broker without ACLs"
            }
            _ => "client may not subscribe to this topic filter",
        };
        let address = address.map(tracing::field::display);
        tracing::info!(address, client_id, username, topic = truncate(topic), "{what}");
    }
}

/// Logs why a client does not receive all of a stream.
pub(super) fn log_stream_reader_issue(client_id: &ClientId, filter: &str, reason: &str) {
    if READERS.allows_line() {
        let (client_id, filter) = (truncate(client_id.as_str()), truncate(filter));
        tracing::warn!(client_id, filter, reason, "client cannot fully read a stream");
    }
}

/// Logs a new connection. The address costs a system call, and the line may be disabled.
pub(super) fn log_connected(
    address: impl FnOnce() -> Option<SocketAddr>,
    request: &AuthRequest,
    username: Option<&str>,
) {
    tracing::info!("{}", connected_message(address(), request, username));
}

fn connected_message(
    address: Option<SocketAddr>,
    request: &AuthRequest,
    username: Option<&str>,
) -> String {
    let version = match request.version {
        ProtocolVersion::V31 => 1,
        ProtocolVersion::V311 => 2,
        ProtocolVersion::V5 => 5,
    };
    let mut line = format!(
        "New client connected from {} as {} (p{version}, c{}, k{}",
        format_address(address),
        request.client_id,
        u8::from(request.clean_start),
        request.keep_alive_seconds
    );
    if let Some(name) = login_name(username) {
        let _ = write!(line, ", u'{name}'");
    }
    line.push_str(").");
    // Prevent log injection through client-supplied names.
    line.replace(char::is_control, "?")
}

/// Formats an address like Mosquitto: no brackets, and IPv4-mapped addresses as IPv4.
fn format_address(address: Option<SocketAddr>) -> String {
    match address {
        Some(address) => format!("{}:{}", address.ip().to_canonical(), address.port()),
        // A local process on a Unix socket.
        None => "localhost:0".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use broker_policy::Policy;

    use super::*;

    #[test]
    fn a_long_name_is_cut_between_two_characters() {
        assert_eq!(truncate("pump"), "pump");
        assert_eq!(truncate(&"€".repeat(7000)), "€".repeat(170));
    }

    #[test]
    fn a_new_client_is_logged_in_mosquittos_format() {
        let mut request = AuthRequest {
            policy: Arc::new(Policy::from_records([]).unwrap()),
            client_id: "pump\n".into(),
            version: ProtocolVersion::V311,
            username: Some("u".into()),
            password: None,
            certificate_name: None,
            certificate_valid_from: 0,
            clean_start: true,
            keep_alive_seconds: 60,
        };
        let line = |address: &str, request: &AuthRequest, name| {
            connected_message(Some(address.parse().unwrap()), request, name)
        };
        assert_eq!(
            line("[::ffff:192.0.2.7]:4711", &request, None),
            "New client connected from 192.0.2.7:4711 as pump? (p2, c1, k60)."
        );
        (request.version, request.clean_start) = (ProtocolVersion::V5, false);
        assert_eq!(
            line("[2001:db8::1]:1", &request, Some("u")),
            "New client connected from 2001:db8::1:1 as pump? (p5, c0, k60, u'u')."
        );
    }
}
