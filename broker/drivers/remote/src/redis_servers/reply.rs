//! Classifies Redis replies and finds the keys of commands. Pure.

use broker_redact::{REDACTED, Sensitive, known_phrase};
use redis::cluster_routing::Slot;
use redis::{Arg, Cmd, RedisError, Value};

use crate::failure::{Failure, Result};
use crate::net::{address_of, host_and_port};

/// Errors that describe the state of the server.
const UNAVAILABLE: [&str; 11] = [
    "BUSY",
    "CLUSTERDOWN",
    "DENIED",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "NOAUTH",
    "NOREPLICAS",
    "OOM",
    "READONLY",
    "TRYAGAIN",
];

/// The remaining Redis error codes. A script can return arbitrary ones.
const REFUSALS: [&str; 8] =
    ["BUSYGROUP", "CROSSSLOT", "ERR", "EXECABORT", "NOGROUP", "NOPERM", "NOSCRIPT", "WRONGTYPE"];
/// Error message fragments that contain no key or value.
const PHRASES: &[&str] = &[
    "no permissions to run the '{}' command",
    "no permissions to access",
    "wrong number of arguments for '{}' command",
    "unknown command",
    "unknown subcommand",
    "syntax error",
    "Operation against a key holding the wrong kind of value",
    "value is not an integer",
    "value is not a valid float",
    "invalid expire time",
    "Invalid stream ID",
    "equal or smaller than the target stream top item",
    "Keys in request don't hash to the same slot",
    "max number of clients reached",
    "used memory > 'maxmemory'",
    "read only replica",
    "loading the dataset",
    "Authentication required",
    "The cluster is down",
    "Connection refused",
    "Protocol error",
];

/// Returns why Redis rejected a command, or `None` if it succeeded. Errors about the server's state
/// are returned as `Err`.
pub fn redis_refusal(reply: &Value) -> Result<Option<Sensitive>> {
    let Value::ServerError(error) = reply else { return Ok(None) };
    let (code, details) = (error.code(), error.details().unwrap_or_default());
    let known = UNAVAILABLE.iter().chain(&REFUSALS).find(|known| **known == code).unwrap_or(&"ERR");
    let meaning = known_phrase(details, PHRASES).unwrap_or_else(|| REDACTED.to_owned());
    let text = format!("{known} {meaning}");
    match code {
        _ if UNAVAILABLE.contains(&code) => Err(Failure::Source(text)),
        "ERR" if details.starts_with("max number of clients") => Err(Failure::Source(text)),
        "MOVED" | "ASK" => Err(Failure::Source(
            "the server is a node of a Redis Cluster; set cluster to true".into(),
        )),
        _ => Ok(Some(Sensitive::new(text, format!("{code} {details}")))),
    }
}

/// `MOVED` or `ASK`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Redirection {
    pub(super) slot: Slot,
    pub(super) address: String,
    /// `true` for `MOVED`; otherwise the slot is still migrating.
    pub(super) is_permanent: bool,
}

impl Redirection {
    /// `from` is the address of the node that has replied.
    pub(super) fn from_reply(reply: &Value, from: &str) -> Option<Self> {
        let Value::ServerError(error) = reply else { return None };
        let redirection = RedisError::from(error.clone());
        let (address, slot) = redirection.redirect_node()?;
        let (host, port) = address.rsplit_once(':')?;
        // An empty or unknown hostname means the replying node's host.
        let host = if matches!(host, "" | "?") { host_and_port(from, 1).ok()?.0 } else { host };
        Some(Self {
            slot: Slot::new(slot)?,
            address: address_of(host, port),
            is_permanent: error.code() == "MOVED",
        })
    }
}

/// The first key of a command; empty if it has none.
pub(super) fn key_of(command: &Cmd) -> &[u8] {
    let word = |at| match command.args_iter().nth(at) {
        Some(Arg::Simple(word)) => word,
        _ => &[][..],
    };
    match &word(0).to_ascii_uppercase()[..] {
        b"EVAL" | b"EVALSHA" | b"FCALL" if word(2) == b"0" => &[],
        b"EVAL" | b"EVALSHA" | b"FCALL" => word(3),
        b"BITOP" | b"LMPOP" | b"MSETEX" | b"XGROUP" | b"ZMPOP" => word(2),
        _ => word(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_the_slot_that_redis_gives_it() {
        let slots = ["foo", "a{foo}{b}", "{}foo", "foo{"].map(|key| Some(Slot::for_key(key)));
        assert_eq!(slots, [12_182, 12_182, 9500, 7673].map(Slot::new));
        let script = redis::cmd("eval").arg(&["return 1", "1", "foo"]).clone();
        assert_eq!(key_of(&script), b"foo");
    }

    #[test]
    fn a_redirection_may_leave_the_host_out_or_name_a_bare_ipv6_address() {
        for (details, address) in [("7 :6380", "here:6380"), ("7 fd00::1:6380", "[fd00::1]:6380")] {
            let reply = redis::parse_redis_value(format!("-ASK {details}\r\n").as_bytes()).unwrap();
            let slot = Slot::new(7).unwrap();
            let expected = Redirection { slot, address: address.into(), is_permanent: false };
            assert_eq!(Redirection::from_reply(&reply, "here:6379"), Some(expected));
        }
    }
}
