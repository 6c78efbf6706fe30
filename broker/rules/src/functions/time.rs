//! Functions of dates and times. The local zone is UTC, so that all brokers agree.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::strtime;
use jiff::tz::{Offset, TimeZone};

use super::sprintf::digits;
use super::{Call, Function, function};
use crate::Value;
use crate::error::{Result, fail};

const UNITS: &[&str] = &["second", "millisecond", "microsecond", "nanosecond"];
/// The longest format of a date.
const FORMAT_BYTES_MAX: usize = 256;

pub(super) const TABLE: &[Function] = &[
    function("now_timestamp", 0..=1, |call| Ok(Unit::of(call, 0).count(now(call)?)))
        .options(&[(0, UNITS)]),
    function("now_rfc3339", 0..=1, |call| Ok(Unit::of(call, 0).rfc3339(now(call)?)))
        .options(&[(0, UNITS)]),
    function("unix_ts_to_rfc3339", 1..=2, to_rfc3339).options(&[(1, UNITS)]),
    function("rfc3339_to_unix_ts", 1..=2, from_rfc3339).options(&[(1, UNITS)]),
    function("format_date", 3..=4, format_date).options(&[(0, UNITS)]),
    function("date_to_unix_ts", 3..=4, date_to_unix_ts).options(&[(0, UNITS)]),
    function("timezone_to_offset_seconds", 1..=1, offset_seconds),
    function("timezone_to_second", 1..=1, offset_seconds),
    function("mongo_date", 0..=2, mongo_date).options(&[(1, UNITS)]),
];

/// A unit of time, as the digits that a second has after the point.
#[derive(Clone, Copy)]
struct Unit(usize);

impl Unit {
    fn of(call: &Call, index: usize) -> Self {
        Self(UNITS.iter().position(|unit| call.is(index, unit)).unwrap_or(0) * 3)
    }

    fn nanoseconds(self) -> i128 {
        10i128.pow(9 - self.0 as u32)
    }

    fn count(self, time: Timestamp) -> Value {
        Value::integer(time.as_nanosecond().div_euclid(self.nanoseconds()))
    }

    fn time(self, count: i128) -> Result<Timestamp> {
        let range = Timestamp::MIN.as_nanosecond()..=Timestamp::MAX.as_nanosecond();
        let nanoseconds = count.checked_mul(self.nanoseconds()).filter(|time| range.contains(time));
        let time = nanoseconds.and_then(|time| Timestamp::from_nanosecond(time).ok());
        time.map_or_else(|| fail("the time is beyond the year 9999; check its unit"), Ok)
    }

    fn rfc3339(self, time: Timestamp) -> Value {
        format!("{:.*}", self.0, time.display_with_offset(Offset::UTC)).into()
    }
}

fn now(call: &Call) -> Result<Timestamp> {
    Unit(9).time(call.input.context.now_ns.into())
}

fn to_rfc3339(call: &Call) -> Result<Value> {
    let unit = Unit::of(call, 1);
    Ok(unit.rfc3339(unit.time(call.integer(0)?)?))
}

fn from_rfc3339(call: &Call) -> Result<Value> {
    let time =
        call.text(0)?.parse().or_else(|_| fail("the string is not like 2025-01-31T12:00:00Z"))?;
    Ok(Unit::of(call, 1).count(time))
}

fn mongo_date(call: &Call) -> Result<Value> {
    let unit = if call.has(1) { Unit::of(call, 1) } else { Unit(3) };
    let time = if call.has(0) { unit.time(call.integer(0)?)? } else { now(call)? };
    Ok(format!("ISODate({time:.3})").into())
}

fn offset_seconds(call: &Call) -> Result<Value> {
    Ok(Value::Int(offset(call, 0)?.seconds().into()))
}

fn offset(call: &Call, index: usize) -> Result<Offset> {
    let offset = match call.value(index).as_str() {
        Some("local" | "") => Some(Offset::UTC),
        Some(mut text) => read_offset(&mut text).filter(|_| text.is_empty()),
        None => call
            .integer(index)?
            .try_into()
            .ok()
            .and_then(|seconds| Offset::from_seconds(seconds).ok()),
    };
    offset.map_or_else(|| fail("write the offset as 'Z', as '+08:00', or in seconds"), Ok)
}

/// Takes `Z`, `+hh`, `+hhmm` or `+hhmmss`, with or without colons.
fn read_offset(text: &mut &str) -> Option<Offset> {
    let sign;
    (sign, *text) = text.split_at_checked(1)?;
    let sign = match sign {
        "Z" | "z" => return Some(Offset::UTC),
        "+" => 1,
        "-" => -1,
        _ => return None,
    };
    let mut seconds = digits(text, 2).parse::<i32>().ok()? * 3600;
    for weight in [60, 1] {
        let mut rest = text.strip_prefix(':').unwrap_or(text);
        let Ok(count @ ..60) = digits(&mut rest, 2).parse::<i32>() else { break };
        (seconds, *text) = (seconds + count * weight, rest);
    }
    Offset::from_seconds(sign * seconds).ok()
}

fn format_date(call: &Call) -> Result<Value> {
    let time = if call.has(3) { Unit::of(call, 0).time(call.integer(3)?)? } else { now(call)? };
    let zoned = time.to_zoned(TimeZone::fixed(offset(call, 1)?));
    let format = Some(call.text(2)?).filter(|format| format.len() <= FORMAT_BYTES_MAX);
    match format.map(|format| strtime::format(format, &zoned)) {
        Some(Ok(text)) => Ok(text.into()),
        _ => fail("the format is too long, or has an unknown `%`"),
    }
}

fn date_to_unix_ts(call: &Call) -> Result<Value> {
    let (offset, next) = if call.has(3) { (offset(call, 1)?, 2) } else { (Offset::UTC, 1) };
    match read_date(call.text(next)?, call.text(next + 1)?, offset) {
        Some(time) => Ok(Unit::of(call, 0).count(time)),
        None => fail("the string is not a date in that format"),
    }
}

/// As in EMQX, only the fields count. The text may have other separators, a rest, or no offset.
fn read_date(mut format: &str, mut text: &str, mut offset: Offset) -> Option<Timestamp> {
    let (mut year, mut fields, mut nanosecond) = (1970, [1, 1, 0, 0, 0], 0);
    while let Some((literal, rest)) = format.split_once('%') {
        text = literal.chars().try_fold(text, |text, _| text.strip_prefix(|_| true))?;
        let letter;
        (letter, format) = rest.trim_start_matches([':', '3', '6']).split_at_checked(1)?;
        match letter {
            "Y" => year = digits(&mut text, 4).parse().ok()?,
            "N" => nanosecond = format!("{:0<9}", digits(&mut text, 9)).parse().ok()?,
            "z" if text.is_empty() => {}
            "z" => offset = read_offset(&mut text)?,
            _ => fields["mdHMS".find(letter)?] = digits(&mut text, 2).parse().ok()?,
        }
    }
    let [month, day, hour, minute, second] = fields;
    let civil = DateTime::new(year, month, day, hour, minute, second, nanosecond).ok()?;
    offset.to_timestamp(civil).ok()
}
