//! SQL functions for regular expressions and jq programs.

use super::{Call, Function, Prepared, metered};
use crate::Value;
use crate::error::{Result, fail};
use crate::jq::Program;
use crate::limits::check_length;
use crate::meter::{Buffer, Meter};
use crate::pcre::{Match, Pcre};

pub(super) const TABLE: &[Function] = &[
    metered("regex_match", 2..=2, |call| {
        with_pattern(call, |pattern| Ok(pattern.is_match(call.bytes(0)?, call.meter)?.into()))
    })
    .with_compiler(1, prepare),
    metered("regex_replace", 3..=3, |call| with_pattern(call, |pattern| replace(call, pattern)))
        .with_compiler(1, prepare),
    metered("regex_extract", 2..=2, |call| with_pattern(call, |pattern| extract(call, pattern)))
        .with_compiler(1, prepare),
    // The third argument is EMQX's timeout. The meter replaces it.
    metered("jq", 2..=3, jq).with_compiler(0, |code| match code.and_then(Value::as_str) {
        Some(code) => Ok(Prepared::Jq(Program::compile(code)?.into())),
        None => fail("write the jq program as one string in quotes"),
    }),
];

fn jq(call: &Call) -> Result<Value> {
    let Prepared::Jq(program) = call.prepared else { return call.wrong_argument(0, "a constant") };
    let is_text = call.value(1).as_bytes().is_some();
    program.run(if is_text { call.json(1)? } else { call.value(1).clone() }, call.input)
}

fn prepare(pattern: Option<&Value>) -> Result<Prepared> {
    let Some(pattern) = pattern else { return Ok(Prepared::Nothing) };
    Ok(Prepared::Regex(compile(pattern, &Meter::unlimited())?.into()))
}

fn compile(pattern: &Value, meter: &Meter) -> Result<Pcre> {
    let Some(text) = pattern.as_str() else { return fail("a regular expression must be a string") };
    Pcre::compile(text, meter)
}

fn with_pattern(call: &Call, run: impl Fn(&Pcre) -> Result<Value>) -> Result<Value> {
    match call.prepared {
        Prepared::Regex(pattern) => run(pattern),
        _ => run(&compile(call.value(1), call.meter)?),
    }
}

fn extract(call: &Call, pattern: &Pcre) -> Result<Value> {
    let found = pattern.find(call.bytes(0)?, 0, call.meter)?;
    let groups =
        found.iter().flat_map(|found| (1..=found.last_group()).map(|index| found.group(index)));
    call.meter.array(groups.map(|group| call.meter.text(group)))
}

fn replace(call: &Call, pattern: &Pcre) -> Result<Value> {
    let (text, replacement) = (call.bytes(0)?, call.bytes(2)?);
    call.build_string(|out| {
        let (mut copied, mut from) = (0, 0);
        while from <= text.len()
            && let Some(found) = pattern.find(text, from, call.meter)?
        {
            out.push(&text[copied..found.range.start])?;
            expand(replacement, &found, out)?;
            copied = found.range.end;
            from = copied + usize::from(found.range.is_empty());
        }
        out.push(&text[copied..])
    })
}

/// Expands a replacement: `&` is the match, and `\1`, `\g1` and `\g{1}` are groups. A backslash
/// escapes any other character, including zero.
fn expand<'a>(mut rest: &'a [u8], found: &Match<'a>, out: &mut Buffer) -> Result<()> {
    out.meter.charge_steps(rest.len())?;
    loop {
        let piece;
        (piece, rest) = match rest {
            [] => return Ok(()),
            [b'&', rest @ ..] => (found.group(0), rest),
            [b'\\', b'g', b'{', rest @ ..] => group(found, rest, b"}")?,
            [b'\\', b'g', _, ..] => group(found, &rest[2..], b"")?,
            [b'\\', b'1'..=b'9', ..] => group(found, &rest[1..], b"")?,
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => (std::slice::from_ref(byte), rest),
        };
        check_length(out.bytes.len() + piece.len())?;
        out.push(piece)?;
    }
}

/// Parses a group number followed by `close`. Returns the group's text and the remainder.
fn group<'a>(found: &Match<'a>, text: &'a [u8], close: &[u8]) -> Result<(&'a [u8], &'a [u8])> {
    let (digits, rest) =
        text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count());
    match String::from_utf8_lossy(digits).parse().ok().zip(rest.strip_prefix(close)) {
        Some((index, rest)) => Ok((found.group(index), rest)),
        None => fail("write a group in the replacement as `\\1`, `\\g1` or `\\g{1}`"),
    }
}
