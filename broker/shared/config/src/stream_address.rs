//! How a reader names a stream and its start: `[$share/GROUP/]$stream/NAME[/@START[,wrap]][/FILTER]`.
//! Pure.

use std::str::FromStr;

/// The User Property of SUBSCRIBE that gives a start, as in EMQX.
pub const OFFSET_PROPERTY: &str = "stream-offset";
/// The longest name of a stream or a group. A name of Kubernetes fits.
pub const NAME_BYTES_MAX: usize = 253;
/// How far a reader's clock may be ahead of the broker's.
const AHEAD_MILLIS_MAX: u64 = 60_000;

/// Why an address or a start is refused. No message repeats the reader's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The level after `$stream` is no name.
    #[error("name one stream, as in $stream/NAME/@first/#")]
    Stream,
    /// The level after `$share` is no name.
    #[error(
        "name the group with 1 to {NAME_BYTES_MAX} bytes, without /, +, # and control characters"
    )]
    Group,
    /// The start has none of the forms.
    #[error(
        "start at first, new, an age such as -15m, a time such as 2026-12-01T08:00:00Z, or after \
         a message's identifier"
    )]
    Start,
    /// The start begins with `-`, and is no age.
    #[error("write an age as whole numbers with d, h, m, s or ms, such as -15m or -1h30m")]
    Age,
    /// The start begins as a date, and is no time.
    #[error("write a valid date with time and zone, such as 2026-12-01T08:00:00Z")]
    Time,
    /// The start has not come yet.
    #[error("the start lies in the future; give a past time or identifier, or new")]
    Future,
    /// The number is a recent time in a coarser unit.
    #[error("the number looks like Unix seconds or milliseconds; give microseconds, 16 digits")]
    Unit,
    /// Something but `wrap` follows the comma.
    #[error("the only option of a start is wrap, as in @first,wrap")]
    Option,
    /// Nothing follows the last slash.
    #[error("give a topic filter after the last slash, such as #")]
    Filter,
}

/// Where a reader begins. A message's identifier is its time of arrival in Unix microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// `first` or `earliest`: at the oldest message.
    First,
    /// `new` or `latest`: at the next message.
    New,
    /// `-15m`: this many milliseconds ago.
    Ago(u64),
    /// At this identifier or the next higher one. A time means itself, and a number the one after it.
    From(u64),
}

impl Start {
    /// Reads a value of [`OFFSET_PROPERTY`]. A number is a time there, and includes its own message.
    ///
    /// # Errors
    /// The value is no start.
    pub fn of_offset(value: &str) -> Result<Self, AddressError> {
        number(value).map_or_else(|| value.parse(), |micros| Ok(Self::From(micros)))
    }

    /// The least identifier that a reader gets who begins at `now`, in Unix milliseconds. It is
    /// `None` for [`Self::New`], which depends on the stream.
    #[must_use]
    pub const fn least_id(self, now: u64) -> Option<u64> {
        match self {
            Self::First => Some(0),
            Self::New => None,
            Self::Ago(millis) => Some(now.saturating_sub(millis).saturating_mul(1_000)),
            Self::From(id) => Some(id),
        }
    }

    /// The start, if it has come at `now`, in Unix milliseconds.
    ///
    /// # Errors
    /// It lies more than a minute ahead, or has the wrong unit.
    pub fn reached_at(self, now: u64) -> Result<Self, AddressError> {
        let is_recent = |millis: u64| millis.abs_diff(now) < now / 2;
        match self {
            Self::From(id) if id / 1_000 > now.saturating_add(AHEAD_MILLIS_MAX) => {
                Err(AddressError::Future)
            }
            Self::From(id) if is_recent(id) || is_recent(id.saturating_mul(1_000)) => {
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
            (_, Some(("", age))) => millis(age).map(Self::Ago).ok_or(AddressError::Age),
            (_, Some((year, _))) if number(year).is_some() => {
                let time: jiff::Timestamp = text.parse().map_err(|_| AddressError::Time)?;
                Ok(Self::From(time.as_microsecond().try_into().unwrap_or(0)))
            }
            _ => number(text).map(|id| Self::From(id.saturating_add(1))).ok_or(AddressError::Start),
        }
    }
}

fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

fn millis(mut age: &str) -> Option<u64> {
    let units = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
    let mut sum = 0_u64;
    loop {
        let (count, rest) = age.split_at(age.find(|c: char| !c.is_ascii_digit())?);
        let (rest, unit) =
            units.into_iter().find_map(|(name, unit)| Some((rest.strip_prefix(name)?, unit)))?;
        sum = sum.checked_add(number(count)?.checked_mul(unit)?)?;
        if rest.is_empty() {
            return Some(sum);
        }
        age = rest;
    }
}

/// Whether a stream or a group can have this name: it is one level of a topic.
pub(crate) fn is_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.contains(|c: char| c.is_control() || matches!(c, '/' | '+' | '#'))
}

/// A Topic Filter that reads a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamAddress<'a> {
    /// The group that shares the messages.
    pub group: Option<&'a str>,
    /// The stream's name.
    pub stream: &'a str,
    /// The start after `@`.
    pub start: Option<Start>,
    /// Whether each topic is sent behind `prefix` and a slash.
    pub wrap: bool,
    /// `$stream/NAME` and the start's level, as written.
    pub prefix: &'a str,
    /// The filter of the messages, `#` by default. The caller checks its wildcards.
    pub filter: &'a str,
}

impl<'a> StreamAddress<'a> {
    /// Reads a subscription's filter. It gives `None` for one that isn't below `$stream/`.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Result<Self, AddressError>> {
        split(text).map(|(group, address)| Self::read(group, address))
    }

    /// Whether the filter is below `$stream/` and has a start's level, valid or not.
    #[must_use]
    pub fn has_start(text: &str) -> bool {
        let level = split(text).and_then(|(_, address)| address.split('/').nth(2));
        level.is_some_and(|level| level.starts_with('@'))
    }

    fn read(group: Option<&'a str>, address: &'a str) -> Result<Self, AddressError> {
        if !group.is_none_or(is_name) {
            return Err(AddressError::Group);
        }
        let mut levels = address.split('/').skip(1);
        let stream = levels.next().filter(|name| is_name(name)).ok_or(AddressError::Stream)?;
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

/// The group, and the text from `$stream/` on.
fn split(text: &str) -> Option<(Option<&str>, &str)> {
    let (group, address) = match text.strip_prefix("$share/") {
        Some(rest) => rest.split_once('/').map(|(group, address)| (Some(group), address))?,
        None => (None, text),
    };
    address.starts_with("$stream/").then_some((group, address))
}
