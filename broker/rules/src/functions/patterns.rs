//! Functions whose argument is a small program.

use regex_automata::util::captures::Captures;
use regex_automata::util::syntax;

use super::{Call, Function, Prepared, own};
use crate::Value;
use crate::error::{Result, fail};
use crate::jq::Program;
use crate::limits::check_length;
use crate::meter::{Buffer, Meter};
use crate::pattern::Pattern;
use crate::pcre;

pub(super) const TABLE: &[Function] = &[
    own("regex_match", 2..=2, |call| {
        with_pattern(call, |pattern| Ok(pattern.is_match(call.bytes(0)?, call.meter)?.into()))
    })
    .compiles(1, prepare),
    own("regex_replace", 3..=3, |call| with_pattern(call, |pattern| replace(call, pattern)))
        .compiles(1, prepare),
    own("regex_extract", 2..=2, |call| with_pattern(call, |pattern| extract(call, pattern)))
        .compiles(1, prepare),
    // The third argument is EMQX's timeout. The meter takes its place.
    own("jq", 2..=3, jq).compiles(0, |code| match code.and_then(Value::as_str) {
        Some(code) => Ok(Prepared::Jq(Program::compile(code)?.into())),
        None => fail("write the jq program as one string in quotes"),
    }),
];

fn jq(call: &Call) -> Result<Value> {
    let Prepared::Jq(program) = call.prepared else { return call.wrong(0, "a constant") };
    let is_text = call.value(1).as_bytes().is_some();
    program.run(if is_text { call.json(1)? } else { call.value(1).clone() }, call.input)
}

fn prepare(pattern: Option<&Value>) -> Result<Prepared> {
    let Some(pattern) = pattern else { return Ok(Prepared::Nothing) };
    Ok(Prepared::Regex(compile(pattern, &Meter::unlimited())?.into()))
}

/// A pattern in ASCII works on bytes, as in EMQX. That also keeps `\w{64}` small.
fn compile(pattern: &Value, meter: &Meter) -> Result<Pattern> {
    let Some(text) = pattern.as_str() else { return fail("a regular expression is a string") };
    meter.step(text.len())?;
    meter.afford(16 * text.len())?;
    Pattern::compile(&pcre::translate(text), syntax::Config::new().unicode(!text.is_ascii()), meter)
}

fn with_pattern(call: &Call, run: impl Fn(&Pattern) -> Result<Value>) -> Result<Value> {
    match call.prepared {
        Prepared::Regex(pattern) => run(pattern),
        _ => run(&compile(call.value(1), call.meter)?),
    }
}

fn group<'a>(text: &'a [u8], captures: &Captures, index: usize) -> &'a [u8] {
    captures.get_group(index).map_or(b"", |found| &text[found.range()])
}

fn extract(call: &Call, pattern: &Pattern) -> Result<Value> {
    let text = call.bytes(0)?;
    let captures = pattern.find(text, 0, call.meter)?;
    // Groups at the end that took no part are left out.
    let groups = captures.iter().flat_map(|captures| {
        let last = (0..captures.group_len()).rfind(|index| captures.get_group(*index).is_some());
        (1..=last.unwrap_or(0)).map(|index| group(text, captures, index))
    });
    call.meter.array(groups.map(|group| call.meter.text(group)))
}

fn replace(call: &Call, pattern: &Pattern) -> Result<Value> {
    let (text, replacement) = (call.bytes(0)?, call.bytes(2)?);
    call.written(|out| {
        let mut copied = 0;
        for captures in pattern.matches(text, call.meter) {
            let captures = captures?;
            let Some(whole) = captures.get_group(0) else { continue };
            out.push(&text[std::mem::replace(&mut copied, whole.end)..whole.start])?;
            expand(replacement, |index| group(text, &captures, index), out)?;
        }
        out.push(&text[copied..])
    })
}

/// In a replacement, `&` is the match and `\1` a group. A backslash protects any other character.
fn expand<'a>(
    mut rest: &'a [u8],
    group: impl Fn(usize) -> &'a [u8],
    out: &mut Buffer,
) -> Result<()> {
    loop {
        let piece;
        (piece, rest) = match rest {
            [] => return Ok(()),
            [b'&', rest @ ..] => (group(0), rest),
            [b'\\', digit @ b'0'..=b'9', rest @ ..]
            | [b'\\', b'g', b'{', digit @ b'0'..=b'9', b'}', rest @ ..] => {
                (group(usize::from(digit - b'0')), rest)
            }
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => (std::slice::from_ref(byte), rest),
        };
        check_length(out.bytes.len() + piece.len())?;
        out.push(piece)?;
    }
}
