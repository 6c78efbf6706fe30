//! Client bans: the record kind, and the engine's lookup table. Pure.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher as _, Hash as _, Hasher as _};
use std::net::IpAddr;
use std::num::NonZeroI64;

use broker_admin_api::BanKind;
use broker_policy::records::Kind;
use broker_policy::{Policy, Record, RecordKey};
use foldhash::quality::FixedState;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::time::difference;
use crate::types::Millis;

/// Maximum length of a banned value, so that `KIND:VALUE` fits in a record name.
const VALUE_BYTES_MAX: usize = 1_000;
const REASON_BYTES_MAX: usize = 256;

/// The record `ban/KIND:VALUE`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    name: String,
    /// The kind of value.
    pub kind: BanKind,
    /// The name, address or network, in canonical form.
    pub value: String,
    /// Expiry time, in Unix seconds.
    pub expires_at: u32,
    /// A note for other operators.
    pub reason: String,
    /// Creation time, in Unix seconds.
    pub created_at: i64,
    /// The date minus the cluster time, in seconds, to which both times refer. `None` means 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    date_offset: Option<NonZeroI64>,
}

impl Ban {
    /// Creates a ban from `now` to `until`, both in Unix seconds.
    ///
    /// # Errors
    /// An argument is invalid. The message explains what to change.
    pub fn new(
        kind: BanKind,
        value: &str,
        until: i64,
        reason: String,
        now: i64,
    ) -> Result<Self, String> {
        let expires_at = u32::try_from(until).ok().filter(|_| until > now);
        let expires_at =
            expires_at.ok_or("until: must be in Unix seconds, in the future and before 2106")?;
        if reason.len() > REASON_BYTES_MAX {
            return Err(format!("reason: must be at most {REASON_BYTES_MAX} bytes"));
        }
        let (name, value) = (Self::record_name(kind, value)?, canonical_value(kind, value)?);
        Ok(Self { name, kind, value, expires_at, reason, created_at: now, date_offset: None })
    }

    /// Records the current date offset, in milliseconds, so that setting a clock does not change
    /// the ban's duration.
    #[must_use]
    pub fn with_offset(self, offset: i64) -> Self {
        Self { date_offset: NonZeroI64::new(offset / 1_000), ..self }
    }

    /// Converts the times to the dates of another offset. An offset of 0 yields cluster time.
    #[must_use]
    pub fn converted_to_offset(self, offset: i64) -> Self {
        let jump = (offset / 1_000).saturating_sub(self.date_offset.map_or(0, NonZeroI64::get));
        let created_at = self.created_at.saturating_add(jump);
        Self {
            expires_at: shift_seconds(self.expires_at, jump),
            created_at,
            ..self.with_offset(offset)
        }
    }

    /// The name of the record that bans this value.
    ///
    /// # Errors
    /// The value is invalid. The message explains what to change.
    pub fn record_name(kind: BanKind, value: &str) -> Result<String, String> {
        let prefix = match kind {
            BanKind::ClientId => "client_id",
            BanKind::Username => "username",
            BanKind::Address => "address",
        };
        Ok(format!("{prefix}:{}", canonical_value(kind, value)?))
    }

    /// Whether the ban has expired at `now`, in Unix seconds.
    #[must_use]
    pub fn has_expired(&self, now: i64) -> bool {
        i64::from(self.expires_at) <= now
    }
}

impl Kind for Ban {
    const KIND: &'static str = "ban";

    fn name(&self) -> &str {
        &self.name
    }

    fn validate(&self) -> Result<(), String> {
        let is_named = Self::record_name(self.kind, &self.value)? == self.name;
        if is_named { Ok(()) } else { Err("ban name must be KIND:VALUE".to_owned()) }
    }
}

fn canonical_value(kind: BanKind, value: &str) -> Result<String, String> {
    if kind == BanKind::Address {
        let network = parse_network(value)?;
        let is_one = network.prefix_len() == network.max_prefix_len();
        return Ok(if is_one { network.addr().to_string() } else { network.to_string() });
    }
    if (1..=VALUE_BYTES_MAX).contains(&value.len()) && !value.contains(char::is_control) {
        return Ok(value.to_owned());
    }
    Err(format!(
        "value: must be 1 to {VALUE_BYTES_MAX} bytes without control characters; or ban the address"
    ))
}

fn parse_network(text: &str) -> Result<IpNet, String> {
    let network = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    let network = network.map_err(|_| {
        "value: must be an address without a port, or a network such as 192.0.2.0/24".to_owned()
    })?;
    // IPv4 clients are matched as IPv4 on dual-stack listeners too.
    let network = match (network.trunc().addr().to_canonical(), network) {
        (address @ IpAddr::V4(_), IpNet::V6(mapped)) => {
            IpNet::new(address, mapped.prefix_len().saturating_sub(96)).unwrap_or(network)
        }
        _ => network.trunc(),
    };
    match network.prefix_len() {
        0 => Err("value: this network matches every client: use a smaller one".to_owned()),
        _ => Ok(network),
    }
}

/// A policy's bans, each with its expiry time in seconds of cluster time.
#[derive(Debug, Default)]
pub(crate) struct Bans {
    /// A digest of the records.
    digest: u64,
    client_ids: HashMap<String, u32>,
    usernames: HashMap<String, u32>,
    networks: HashMap<IpNet, u32>,
    prefix_lengths: BTreeSet<u8>,
    /// When the last ban expires.
    last_expires_at: Millis,
}

impl Bans {
    pub(crate) fn from_policy(policy: &Policy) -> Self {
        let mut bans = Self { digest: bans_digest(policy), ..Self::default() };
        for Ban { kind, value, expires_at, .. } in
            policy.all().map(|it: Ban| it.converted_to_offset(0))
        {
            bans.last_expires_at = bans.last_expires_at.max(millis(expires_at));
            match kind {
                BanKind::ClientId => bans.client_ids.insert(value, expires_at),
                BanKind::Username => bans.usernames.insert(value, expires_at),
                BanKind::Address => parse_network(&value).ok().and_then(|network| {
                    bans.prefix_lengths.insert(network.prefix_len());
                    bans.networks.insert(network, expires_at)
                }),
            };
        }
        bans
    }

    /// Whether the policy has these bans and no others.
    pub(crate) fn matches_policy(&self, policy: &Policy) -> bool {
        self.digest == bans_digest(policy)
    }

    #[inline]
    pub(crate) fn has_active(&self, now: Millis) -> bool {
        now < self.last_expires_at
    }

    /// The kind and expiry date of the longest-lasting ban that matches a client.
    pub(crate) fn find(
        &self,
        now: Millis,
        date: Millis,
        client_id: &str,
        username: Option<&str>,
        address: Option<IpAddr>,
    ) -> Option<(BanKind, u32)> {
        let networks = self.prefix_lengths.iter().map(|length| {
            let network = IpNet::new(address?.to_canonical(), *length).ok()?;
            self.networks.get(&network.trunc())
        });
        let names = [
            (BanKind::ClientId, self.client_ids.get(client_id)),
            (BanKind::Username, username.and_then(|name| self.usernames.get(name))),
        ];
        let all = names.into_iter().chain(networks.map(|until| (BanKind::Address, until)));
        let found = all.filter_map(|(kind, until)| Some((kind, *until?)));
        let (kind, until) = found.max_by_key(|(_, until)| *until)?;
        (now < millis(until)).then(|| (kind, shift_seconds(until, difference(date, now) / 1_000)))
    }
}

fn shift_seconds(seconds: u32, by: i64) -> u32 {
    u32::try_from(by.saturating_add(seconds.into()).max(0)).unwrap_or(u32::MAX)
}

fn millis(seconds: u32) -> Millis {
    Millis(u64::from(seconds) * 1_000)
}

fn bans_digest(policy: &Policy) -> u64 {
    let mut hasher = FixedState::default().build_hasher();
    for record in policy.records().of_kind(RecordKey::of::<Ban>("")) {
        if let Record::Other(ban) = record {
            ban.body.hash(&mut hasher);
        }
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_normalized_to_one_form() {
        for (given, name) in [
            ("192.0.2.7", "address:192.0.2.7"),
            ("192.0.2.7/32", "address:192.0.2.7"),
            ("192.0.2.7/24", "address:192.0.2.0/24"),
            ("::ffff:192.0.2.7", "address:192.0.2.7"),
            ("::ffff:192.0.2.7/120", "address:192.0.2.0/24"),
            ("2001:DB8:0::1/64", "address:2001:db8::/64"),
        ] {
            assert_eq!(Ban::record_name(BanKind::Address, given).unwrap(), name);
        }
    }

    #[test]
    fn an_invalid_ban_is_rejected_with_the_field_to_change() {
        let long = "x".repeat(1_001);
        for (kind, value, until, reason, field) in [
            (BanKind::Address, "192.0.2.7:1883", 200, "", "value"),
            (BanKind::Address, "0.0.0.0/0", 200, "", "value"),
            (BanKind::ClientId, "", 200, "", "value"),
            (BanKind::ClientId, &long, 200, "", "value"),
            (BanKind::Username, "a\nb", 200, "", "value"),
            (BanKind::Username, "ann", 100, "", "until"),
            (BanKind::Username, "ann", 1_800_000_000_000, "", "until"),
            (BanKind::Username, "ann", 200, &long, "reason"),
        ] {
            let message = Ban::new(kind, value, until, reason.to_owned(), 100).unwrap_err();
            assert!(message.starts_with(field), "{message}");
        }
    }
}
