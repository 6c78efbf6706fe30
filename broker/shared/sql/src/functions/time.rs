//! SQL date and time functions. The local time zone is UTC, so that all brokers agree.

use jiff::civil::{Date, Time};
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};

use super::sprintf::digits;
use super::{Call, Cost, Function, Prepared, function};
use crate::Value;
use crate::error::{Result, fail};

const UNITS: &[&str] = &["second", "millisecond", "microsecond", "nanosecond"];
/// Maximum length of a date format.
const FORMAT_BYTES_MAX: usize = 256;
/// The specifiers that may follow `%` in a format.
const FIELDS: [&str; 12] = ["Y", "m", "d", "H", "M", "S", "3N", "6N", "N", "z", ":z", "::z"];

pub(super) const TABLE: &[Function] = &[
    function("now_timestamp", 0..=1, |call| Ok(Unit::of(call, 0).count(now(call)?)))
        .with_options(&[(0, UNITS)]),
    function("now_rfc3339", 0..=1, |call| Ok(Unit::of(call, 0).rfc3339(now(call)?)))
        .with_options(&[(0, UNITS)]),
    function("unix_ts_to_rfc3339", 1..=2, to_rfc3339).with_options(&[(1, UNITS)]),
    function("rfc3339_to_unix_ts", 1..=2, from_rfc3339).with_options(&[(1, UNITS)]),
    function("format_date", 3..=4, format_date)
        .with_options(&[(0, UNITS)])
        .with_cost(Cost::CONVERT)
        .with_compiler(2, |format| {
            split_format(format.and_then(Value::as_str).unwrap_or_default())
                .map(|_| Prepared::Nothing)
        }),
    function("date_to_unix_ts", 3..=4, date_to_unix_ts)
        .with_options(&[(0, UNITS)])
        .with_cost(Cost::CONVERT),
    function("timezone_to_offset_seconds", 1..=1, offset_seconds),
    function("timezone_to_second", 1..=1, offset_seconds),
    function("mongo_date", 0..=2, mongo_date).with_options(&[(1, UNITS)]),
];

/// A time unit, as the number of fractional digits of a second.
#[derive(Clone, Copy)]
struct Unit(usize);

impl Unit {
    fn of(call: &Call, index: usize) -> Self {
        Self(UNITS.iter().position(|unit| call.is_option(index, unit)).unwrap_or(0) * 3)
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
    let time = call
        .text(0)?
        .parse()
        .or_else(|_| fail("the string is not a timestamp such as 2025-01-31T12:00:00Z"))?;
    Ok(Unit::of(call, 1).count(time))
}

fn mongo_date(call: &Call) -> Result<Value> {
    let unit = if call.has_argument(1) { Unit::of(call, 1) } else { Unit(3) };
    let time = if call.has_argument(0) { unit.time(call.integer(0)?)? } else { now(call)? };
    Ok(format!("ISODate({time:.3})").into())
}

fn offset_seconds(call: &Call) -> Result<Value> {
    Ok(Value::Int(offset(call, 0)?.seconds().into()))
}

fn offset(call: &Call, index: usize) -> Result<Offset> {
    let offset = match call.value(index).as_str() {
        None if *call.value(index) == Value::Undefined => Some(Offset::UTC),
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

/// Parses `Z`, `+hh`, `+hhmm` or `+hhmmss`, with or without colons.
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

/// Splits a format into pairs of literal and specifier. The last pair has no specifier.
fn split_format(mut format: &str) -> Result<Vec<(&str, &'static str)>> {
    if format.len() > FORMAT_BYTES_MAX {
        return fail(format!("a format must be at most {FORMAT_BYTES_MAX} bytes"));
    }
    let mut fields = Vec::new();
    while let Some((literal, rest)) = format.split_once('%') {
        let Some(field) = FIELDS.into_iter().find(|field| rest.starts_with(field)) else {
            return fail(format!("a format may use only %{}", FIELDS.join(", %")));
        };
        fields.push((literal, field));
        format = &rest[field.len()..];
    }
    fields.push((format, ""));
    Ok(fields)
}

/// The digits of `%3N`, `%6N` and `%N`.
fn fraction_digits(field: &str) -> usize {
    field.trim_end_matches('N').parse().unwrap_or(9)
}

fn format_date(call: &Call) -> Result<Value> {
    let time =
        if call.has_argument(3) { Unit::of(call, 0).time(call.integer(3)?)? } else { now(call)? };
    let offset = offset(call, 1)?;
    let (civil, seconds) = (offset.to_datetime(time), offset.seconds().abs());
    let sign = if offset.is_negative() { '-' } else { '+' };
    let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
    let write = |field: &str| match field {
        "" => String::new(),
        "Y" => format!("{:04}", civil.year()),
        "m" => format!("{:02}", civil.month()),
        "d" => format!("{:02}", civil.day()),
        "H" => format!("{:02}", civil.hour()),
        "M" => format!("{:02}", civil.minute()),
        "S" => format!("{:02}", civil.second()),
        "z" => format!("{sign}{hours:02}{minutes:02}"),
        ":z" => format!("{sign}{hours:02}:{minutes:02}"),
        "::z" => format!("{sign}{hours:02}:{minutes:02}:{:02}", seconds % 60),
        _ => format!("{:09}", civil.subsec_nanosecond())[..fraction_digits(field)].to_owned(),
    };
    call.build_string(|out| {
        split_format(call.text(2)?)?.into_iter().try_for_each(|(literal, field)| {
            out.push(literal).and_then(|()| out.push(write(field)))
        })
    })
}

fn date_to_unix_ts(call: &Call) -> Result<Value> {
    let (offset, next) =
        if call.has_argument(3) { (offset(call, 1)?, 2) } else { (Offset::UTC, 1) };
    match read_date(&split_format(call.text(next)?)?, call.text(next + 1)?, offset) {
        Some(time) => Ok(Unit::of(call, 0).count(time)),
        None => fail("the string is not a date in that format"),
    }
}

/// Parses leniently, as EMQX does: separators and trailing text are ignored, and a final fraction
/// or offset is optional. The parsed and `given` offsets both apply.
fn read_date(fields: &[(&str, &str)], mut text: &str, given: Offset) -> Option<Timestamp> {
    let (mut year, mut numbers, mut nanoseconds, mut own) = (1970, [1, 1, 0, 0, 0], 0, Offset::UTC);
    for pair in fields.windows(2) {
        let [(literal, field), (_, next)] = *pair else { continue };
        text = literal.chars().fold(text, |text, _| text.strip_prefix(|_| true).unwrap_or(text));
        match field.as_bytes() {
            [.., b'N' | b'z'] if text.is_empty() => {}
            [.., b'N'] => {
                let fraction = digits(&mut text, fraction_digits(field));
                nanoseconds = format!("{fraction:0<9}").parse().ok()?;
                if next.ends_with('z') {
                    digits(&mut text, usize::MAX);
                }
            }
            [.., b'z'] => own = read_offset(&mut text)?,
            b"Y" => year = digits(&mut text, 4).parse().ok()?,
            _ => numbers["mdHMS".find(field)?] = digits(&mut text, 2).parse().ok()?,
        }
    }
    let [month, day, hour @ ..=24, minute @ ..60, second @ ..=60] = numbers else { return None };
    let seconds = i64::from(hour) * 3600 + i64::from(minute) * 60 + i64::from(second);
    let midnight = Date::new(year, month, day).ok()?.to_datetime(Time::MIN);
    let since = SignedDuration::new(seconds - i64::from(own.seconds()), nanoseconds);
    given.to_timestamp(midnight).ok()?.checked_add(since).ok()
}
