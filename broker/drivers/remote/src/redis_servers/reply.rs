//! Classifies Redis replies and computes hash slots. Pure.

use broker_redact::{REDACTED, Sensitive, known_phrase};
use crc::{CRC_16_XMODEM, Crc};
use redis::{Arg, Cmd, Value};

use crate::failure::{Failure, Result};
use crate::net::{address_of, host_and_port};

const SLOTS: u16 = 16_384;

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
    pub(super) slot: u16,
    pub(super) address: String,
    /// `true` for `MOVED`; otherwise the slot is still migrating.
    pub(super) is_for_good: bool,
}

impl Redirection {
    /// `from` is the address of the node that has replied.
    pub(super) fn of(reply: &Value, from: &str) -> Option<Self> {
        let Value::ServerError(error) = reply else { return None };
        Self::parse(error.code(), error.details()?, from)
    }

    fn parse(code: &str, details: &str, from: &str) -> Option<Self> {
        let (slot, address) =
            details.split_once(' ').filter(|_| matches!(code, "MOVED" | "ASK"))?;
        let (host, port) = address.rsplit_once(':')?;
        // An empty or unknown hostname means the replying node's host.
        let host = if matches!(host, "" | "?") { host_and_port(from, 1).ok()?.0 } else { host };
        Some(Self {
            slot: slot.parse().ok()?,
            address: address_of(host, port),
            is_for_good: code == "MOVED",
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

/// Hashes only the key's first `{hash tag}`, unless that is empty.
pub(super) fn slot_of(key: &[u8]) -> u16 {
    static CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
    let rest = key.splitn(2, |byte| *byte == b'{').nth(1).unwrap_or_default();
    let end = rest.iter().position(|byte| *byte == b'}').filter(|end| *end > 0);
    CRC.checksum(end.map_or(key, |end| &rest[..end])) % SLOTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_the_slot_that_redis_gives_it() {
        let slots = ["foo", "a{foo}{b}", "{}foo", "foo{"].map(|key| slot_of(key.as_bytes()));
        assert_eq!(slots, [12_182, 12_182, 9500, 7673]);
        let script = redis::cmd("eval").arg(&["return 1", "1", "foo"]).clone();
        assert_eq!(key_of(&script), b"foo");
    }

    #[test]
    fn a_redirection_may_leave_the_host_out_or_name_a_bare_ipv6_address() {
        for (details, address) in [("7 :6380", "here:6380"), ("7 fd00::1:6380", "[fd00::1]:6380")] {
            let expected = Redirection { slot: 7, address: address.into(), is_for_good: false };
            assert_eq!(Redirection::parse("ASK", details, "here:6379"), Some(expected));
        }
    }
}
