//! Functions of strings. Lengths and positions count Unicode code points.

use std::collections::BTreeSet;

use super::sprintf::sprintf;
use super::{Call, Function, MANY, function, size};
use crate::Value;
use crate::error::{Result, fail};
use crate::limits::{VALUES_MAX, check_length};
use crate::operator::stringify;

pub(super) const TABLE: &[Function] = &[
    function("lower", 1..=1, |call| Ok(call.text(0)?.to_lowercase().into())),
    function("upper", 1..=1, |call| Ok(call.text(0)?.to_uppercase().into())),
    function("trim", 1..=2, |call| Ok(call.text(0)?.trim_matches(unwanted(call)?).into())),
    function("ltrim", 1..=2, |call| Ok(call.text(0)?.trim_start_matches(unwanted(call)?).into())),
    function("rtrim", 1..=2, |call| Ok(call.text(0)?.trim_end_matches(unwanted(call)?).into())),
    function("reverse", 1..=1, |call| Ok(String::from_iter(call.text(0)?.chars().rev()).into())),
    function("strlen", 1..=1, |call| size(call.text(0)?.chars().count())),
    function("ascii", 1..=1, |call| {
        call.bytes(0)?
            .first()
            .map_or_else(|| fail("the string is empty"), |&byte| size(byte.into()))
    }),
    function("substr", 2..=3, substr),
    function("rm_prefix", 2..=2, |call| {
        Ok(call.text(0)?.strip_prefix(call.text(1)?).unwrap_or(call.text(0)?).into())
    }),
    function("concat", 1..=MANY, |call| match call.arguments {
        [Value::Array(items)] => join("", items),
        all => join("", all),
    }),
    function("join_to_string", 1..=2, |call| {
        if call.has(1) { join(call.text(0)?, &call.array(1)?) } else { join(", ", &call.array(0)?) }
    }),
    function("find", 2..=3, find).options(&[(2, &["leading", "trailing"])]),
    function("pad", 2..=4, pad).options(&[(2, &["leading", "trailing", "both"])]),
    function("replace", 3..=4, replace).options(&[(3, &["all", "leading", "trailing"])]),
    function("split", 2..=3, split)
        .options(&[(2, &["notrim", "leading", "trailing", "leading_notrim", "trailing_notrim"])]),
    function("tokens", 2..=3, tokens).options(&[(2, &["nocrlf"])]),
    function("unescape", 1..=1, |call| {
        unescape(call.text(0)?).map_or_else(|| fail("an escape is not valid"), Ok)
    }),
    function("sprintf", 1..=MANY, |call| sprintf(call.text(0)?, &call.arguments[1..])),
];

/// The characters that trimming removes.
fn unwanted(call: &Call) -> Result<impl Fn(char) -> bool + use<>> {
    let listed = call.has(1).then(|| call.text(1).map(characters)).transpose()?;
    Ok(move |c: char| listed.as_ref().map_or(c.is_whitespace(), |listed| listed.contains(&c)))
}

fn characters(text: &str) -> BTreeSet<char> {
    text.chars().collect()
}

fn substr(call: &Call) -> Result<Value> {
    let length = if call.has(2) { call.count(2)? } else { usize::MAX };
    Ok(String::from_iter(call.text(0)?.chars().skip(call.count(1)?).take(length)).into())
}

fn join(separator: &str, values: &[Value]) -> Result<Value> {
    let mut out = Vec::new();
    for (index, value) in values.iter().enumerate() {
        out.extend_from_slice(if index == 0 { b"" } else { separator.as_bytes() });
        out.extend_from_slice(&stringify(value));
        check_length(out.len())?;
    }
    Ok(out.into())
}

fn find(call: &Call) -> Result<Value> {
    let (text, part) = (call.text(0)?, call.text(1)?);
    let at = if call.is(2, "trailing") { text.rfind(part) } else { text.find(part) };
    Ok(at.map_or("", |at| &text[at..]).into())
}

fn pad(call: &Call) -> Result<Value> {
    let (text, filler) = (call.text(0)?, call.text_or(3, " ")?);
    let missing = call.count(1)?.saturating_sub(text.chars().count());
    check_length(missing.saturating_mul(filler.len()))?;
    let before = match call.text_or(2, "trailing")? {
        "leading" => missing,
        "both" => missing / 2,
        _ => 0,
    };
    Ok([&filler.repeat(before), text, &filler.repeat(missing - before)].concat().into())
}

/// The text between separators: between all, or around the first or the last.
fn pieces<'a>(text: &'a str, separator: &str, which: &str) -> Result<Vec<&'a str>> {
    let once = match which {
        _ if separator.is_empty() => None,
        "leading" => text.split_once(separator),
        "trailing" => text.rsplit_once(separator),
        _ => return bounded(text.split(separator)),
    };
    Ok(once.map_or_else(|| vec![text], |(before, after)| vec![before, after]))
}

fn bounded<T>(mut items: impl Iterator<Item = T>) -> Result<Vec<T>> {
    let taken = items.by_ref().take(VALUES_MAX).collect();
    items.next().map_or(Ok(taken), |_| fail(format!("the string has more than {VALUES_MAX} parts")))
}

fn replace(call: &Call) -> Result<Value> {
    let pieces = pieces(call.text(0)?, call.text(1)?, call.text_or(3, "all")?)?;
    check_length((pieces.len() - 1).saturating_mul(call.text(2)?.len()))?;
    Ok(pieces.join(call.text(2)?).into())
}

fn split(call: &Call) -> Result<Value> {
    let option = call.text_or(2, "all")?;
    let pieces = pieces(call.text(0)?, call.text(1)?, option.trim_end_matches("_notrim"))?;
    Ok(pieces
        .into_iter()
        .filter(|piece| !piece.is_empty() || option.ends_with("notrim"))
        .map(Value::from)
        .collect())
}

fn tokens(call: &Call) -> Result<Value> {
    let mut separators = characters(call.text(1)?);
    if call.has(2) {
        separators.extend(['\r', '\n']);
    }
    let pieces = call.text(0)?.split(|c| separators.contains(&c));
    bounded(pieces.filter(|piece| !piece.is_empty()).map(Value::from)).map(Value::from)
}

fn unescape(mut text: &str) -> Option<Value> {
    let mut out = String::new();
    while let Some((before, escape)) = text.split_once('\\') {
        out.push_str(before);
        text = escape.get(1..)?;
        out.push(match escape.chars().next()? {
            'n' => '\n',
            't' => '\t',
            'r' => '\r',
            'a' => '\x07',
            'b' => '\x08',
            'v' => '\x0b',
            'f' => '\x0c',
            same @ ('\'' | '"' | '\\' | '?') => same,
            'x' => {
                let digits;
                (digits, text) =
                    text.split_at(text.bytes().take_while(u8::is_ascii_hexdigit).count());
                char::from_u32(u32::from_str_radix(digits, 16).ok()?)?
            }
            _ => return None,
        });
    }
    Some((out + text).into())
}
