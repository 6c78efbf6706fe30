//! Parser for stream subscriptions: `[$share/GROUP/]$stream/NAME[/@START[,wrap]][/FILTER]`. Pure.

use std::str::FromStr;

/// The SUBSCRIBE User Property that sets the start position, as in EMQX.
pub const OFFSET_PROPERTY: &str = "stream-offset";
/// Maximum length of a stream or group name; enough for a Kubernetes name.
pub const NAME_BYTES_MAX: usize = 253;
/// How far a reader's clock may be ahead of the broker's.
const AHEAD_MILLIS_MAX: u64 = 60_000;

/// An invalid stream address or start position. Messages never echo client input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The level after `$stream` is not a valid name.
    #[error("specify one stream, as in $stream/NAME/@first/#")]
    Stream,
    /// The level after `$share` is not a valid name.
    #[error(
        "a group name must be 1 to {NAME_BYTES_MAX} bytes, without /, +, # or control characters"
    )]
    Group,
    /// The start position has an unknown format.
    #[error(
        "start at first, new, an age such as -15m, a time such as 2026-12-01T08:00:00Z, or after a \
         message ID"
    )]
    Start,
    /// The start position begins with `-` but is not a valid age.
    #[error("write an age as whole numbers with d, h, m, s or ms, such as -15m or -1h30m")]
    Age,
    /// The start position resembles a date but is not a valid timestamp.
    #[error("write a valid date with time and zone, such as 2026-12-01T08:00:00Z")]
    Time,
    /// The start position is in the future.
    #[error("the start is in the future; use a past time or message ID, or new")]
    Future,
    /// The number looks like a recent timestamp in seconds or milliseconds.
    #[error("the number looks like Unix seconds or milliseconds; use microseconds, 16 digits")]
    Unit,
    /// An option other than `wrap` follows the comma.
    #[error("the only option is wrap, as in @first,wrap")]
    Option,
    /// Nothing follows the last slash.
    #[error("add a topic filter after the last slash, such as #")]
    Filter,
}

/// A reader's start position. A message ID is the arrival time in Unix microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// `first` or `earliest`: at the oldest message.
    First,
    /// `new` or `latest`: at the next message.
    New,
    /// `-15m`: this many milliseconds ago.
    Ago(u64),
    /// A timestamp: at or after this Unix time in microseconds.
    At(u64),
    /// At or after this ID. A message ID parses exclusively.
    From(u64),
}

impl Start {
    /// Parses an [`OFFSET_PROPERTY`] value, in which a number is an inclusive timestamp.
    ///
    /// # Errors
    /// The value is not a valid start position.
    pub fn parse_offset(value: &str) -> Result<Self, AddressError> {
        parse_number(value).map_or_else(|| value.parse(), |micros| Ok(Self::From(micros)))
    }

    /// Returns the lowest message ID for a reader that starts at `now` (Unix milliseconds). `None`
    /// for [`Self::New`], which depends on the stream.
    #[must_use]
    pub const fn min_id(self, now: u64) -> Option<u64> {
        match self {
            Self::First => Some(0),
            Self::New => None,
            Self::Ago(millis) => Some(now.saturating_sub(millis).saturating_mul(1_000)),
            Self::At(id) | Self::From(id) => Some(id),
        }
    }

    /// Validates the position against `now`, in Unix milliseconds.
    ///
    /// # Errors
    /// It is more than a minute in the future, or has the wrong unit.
    pub fn validate_at(self, now: u64) -> Result<Self, AddressError> {
        let is_recent = |millis: u64| millis.abs_diff(now) < now / 2;
        match self {
            Self::At(id) | Self::From(id) if id / 1_000 > now.saturating_add(AHEAD_MILLIS_MAX) => {
                Err(AddressError::Future)
            }
            Self::At(id) | Self::From(id)
                if is_recent(id) || is_recent(id.saturating_mul(1_000)) =>
            {
                Err(AddressError::Unit)
            }
            _ => Ok(self),
        }
    }
}

impl FromStr for Start {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        match (text, text.split_once('-')) {
            ("first" | "earliest", _) => Ok(Self::First),
            ("new" | "latest", _) => Ok(Self::New),
            (_, Some(("", age))) => parse_age_ms(age).map(Self::Ago).ok_or(AddressError::Age),
            (_, Some((year, _))) if parse_number(year).is_some() => {
                let time: jiff::Timestamp = text.parse().map_err(|_| AddressError::Time)?;
                Ok(Self::At(time.as_microsecond().try_into().unwrap_or(0)))
            }
            _ => parse_number(text)
                .map(|id| Self::From(id.saturating_add(1)))
                .ok_or(AddressError::Start),
        }
    }
}

fn parse_number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

fn parse_age_ms(mut age: &str) -> Option<u64> {
    let units = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
    let mut sum = 0_u64;
    loop {
        let (count, rest) = age.split_at(age.find(|c: char| !c.is_ascii_digit())?);
        let (rest, unit) =
            units.into_iter().find_map(|(name, unit)| Some((rest.strip_prefix(name)?, unit)))?;
        sum = sum.checked_add(parse_number(count)?.checked_mul(unit)?)?;
        if rest.is_empty() {
            return Some(sum);
        }
        age = rest;
    }
}

/// Whether `name` is a valid stream or group name: a single topic level.
pub(crate) fn is_valid_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.contains(|c: char| c.is_control() || matches!(c, '/' | '+' | '#'))
}

/// A Topic Filter that reads a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamAddress<'a> {
    /// The consumer group.
    pub group: Option<&'a str>,
    /// The stream's name.
    pub stream: &'a str,
    /// The start position after `@`.
    pub start: Option<Start>,
    /// Whether delivered topics are prefixed with `prefix` and a slash.
    pub wrap: bool,
    /// `$stream/NAME` and the start position, verbatim.
    pub prefix: &'a str,
    /// The filter of the messages, `#` by default. The caller checks its wildcards.
    pub filter: &'a str,
}

impl<'a> StreamAddress<'a> {
    /// Parses a topic filter. Returns `None` unless it is under `$stream/`.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Result<Self, AddressError>> {
        split_group(text).map(|(group, address)| Self::read(group, address))
    }

    /// Whether the filter is under `$stream/` and has a start position, valid or not.
    #[must_use]
    pub fn has_start(text: &str) -> bool {
        let level = split_group(text).and_then(|(_, address)| address.split('/').nth(2));
        level.is_some_and(|level| level.starts_with('@'))
    }

    fn read(group: Option<&'a str>, address: &'a str) -> Result<Self, AddressError> {
        if !group.is_none_or(is_valid_name) {
            return Err(AddressError::Group);
        }
        let mut levels = address.split('/').skip(1);
        let stream =
            levels.next().filter(|name| is_valid_name(name)).ok_or(AddressError::Stream)?;
        let level = levels.next().and_then(|level| level.strip_prefix('@'));
        let (start, wrap) = match level.and_then(|level| level.split_once(',')) {
            None => (level, false),
            Some((start, "wrap")) => (Some(start), true),
            Some(_) => return Err(AddressError::Option),
        };
        let start = start.map(Start::from_str).transpose()?;
        let slash = address.match_indices('/').nth(1 + usize::from(level.is_some()));
        let (prefix, filter) =
            slash.map_or((address, "#"), |(at, _)| (&address[..at], &address[at + 1..]));
        if filter.is_empty() {
            return Err(AddressError::Filter);
        }
        Ok(Self { group, stream, start, wrap, prefix, filter })
    }
}

/// Splits off the group from the part that starts with `$stream/`.
fn split_group(text: &str) -> Option<(Option<&str>, &str)> {
    let (group, address) = match text.strip_prefix("$share/") {
        Some(rest) => rest.split_once('/').map(|(group, address)| (Some(group), address))?,
        None => (None, text),
    };
    address.starts_with("$stream/").then_some((group, address))
}
