//! Functions whose argument is a small program.

use regex::bytes::{Captures, Regex, RegexBuilder};

use super::{Call, Function, Prepared, function};
use crate::Value;
use crate::error::{Result, fail};
use crate::jq::Program;
use crate::limits::check_length;

/// The longest regular expression.
const PATTERN_BYTES_MAX: usize = 4096;
/// The most memory of a compiled one.
const COMPILED_BYTES_MAX: usize = 256 << 10;

pub(super) const TABLE: &[Function] = &[
    function("regex_match", 2..=2, |call| {
        with_regex(call, |regex| Ok(regex.is_match(call.bytes(0)?).into()))
    })
    .compiles(1, prepare),
    function("regex_replace", 3..=3, |call| with_regex(call, |regex| replace(call, regex)))
        .compiles(1, prepare),
    function("regex_extract", 2..=2, |call| with_regex(call, |regex| extract(call, regex)))
        .compiles(1, prepare),
    // The third argument is EMQX's timeout. The budget takes its place.
    function("jq", 2..=3, jq).compiles(0, |code| match code.and_then(Value::as_str) {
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
    pattern.map_or(Ok(Prepared::Nothing), |pattern| Ok(Prepared::Regex(compile(pattern)?.into())))
}

/// A pattern in ASCII works on bytes, as in EMQX. That also keeps `\w{64}` small.
fn compile(pattern: &Value) -> Result<Regex> {
    let Some(pattern) = pattern.as_str().filter(|pattern| pattern.len() <= PATTERN_BYTES_MAX)
    else {
        return fail(format!(
            "a regular expression is a string of at most {PATTERN_BYTES_MAX} bytes"
        ));
    };
    let mut builder = RegexBuilder::new(pattern);
    builder
        .unicode(!pattern.is_ascii())
        .nest_limit(32)
        .size_limit(COMPILED_BYTES_MAX)
        .dfa_size_limit(COMPILED_BYTES_MAX);
    builder.build().or_else(|error| {
        // The other lines quote the pattern, which may come from a message.
        let text = error.to_string();
        let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
        fail(format!("the regular expression is not valid: {reason}"))
    })
}

fn with_regex(call: &Call, run: impl Fn(&Regex) -> Result<Value>) -> Result<Value> {
    if let Prepared::Regex(regex) = call.prepared {
        return run(regex);
    }
    call.input.budget.spend(COMPILED_BYTES_MAX / 8)?;
    run(&compile(call.value(1))?)
}

fn group<'a>(captures: &Captures<'a>, index: usize) -> &'a [u8] {
    captures.get(index).map_or(b"", |found| found.as_bytes())
}

fn extract(call: &Call, regex: &Regex) -> Result<Value> {
    let captures = regex.captures(call.bytes(0)?);
    let groups = captures
        .iter()
        .flat_map(|captures| (1..captures.len()).map(|index| group(captures, index)));
    groups.map(|group| call.input.budget.pay(group.into())).collect()
}

/// In the replacement, `&` is the match and `\1` a group. A backslash protects any other character.
fn replace(call: &Call, regex: &Regex) -> Result<Value> {
    let (text, replacement) = (call.bytes(0)?, call.bytes(2)?);
    let (mut out, mut copied) = (Vec::new(), 0);
    for captures in regex.captures_iter(text) {
        call.input.budget.spend(replacement.len())?;
        out.extend_from_slice(&text[copied..captures.get_match().start()]);
        copied = captures.get_match().end();
        let mut rest = replacement;
        loop {
            let piece;
            (piece, rest) = match rest {
                [] => break,
                [b'&', rest @ ..] => (group(&captures, 0), rest),
                [b'\\', digit @ b'0'..=b'9', rest @ ..]
                | [b'\\', b'g', b'{', digit @ b'0'..=b'9', b'}', rest @ ..] => {
                    (group(&captures, usize::from(digit - b'0')), rest)
                }
                [b'\\', byte, rest @ ..] | [byte, rest @ ..] => (std::slice::from_ref(byte), rest),
            };
            check_length(out.len() + piece.len())?;
            out.extend_from_slice(piece);
        }
    }
    out.extend_from_slice(&text[copied..]);
    Ok(out.into())
}
