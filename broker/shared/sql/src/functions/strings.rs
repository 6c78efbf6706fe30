//! SQL string functions. Lengths and positions count Unicode code points.

use std::collections::BTreeSet;

use super::sprintf::sprintf;
use super::{Call, Cost, Function, MANY, function, metered, size};
use crate::Value;
use crate::error::{Result, fail};
use crate::limits::check_length;
use crate::operator::stringify;

pub(super) const TABLE: &[Function] = &[
    function("lower", 1..=1, |call| {
        // `str::to_lowercase` would make a final sigma, which EMQX doesn't.
        Ok(String::from_iter(call.text(0)?.chars().flat_map(char::to_lowercase)).into())
    })
    .with_cost(Cost::CONVERT),
    function("upper", 1..=1, |call| Ok(call.text(0)?.to_uppercase().into()))
        .with_cost(Cost::CONVERT),
    function("trim", 1..=2, |call| Ok(call.text(0)?.trim_matches(trim_predicate(call)?).into()))
        .with_cost(Cost::CONVERT),
    function("ltrim", 1..=2, |call| {
        Ok(call.text(0)?.trim_start_matches(trim_predicate(call)?).into())
    })
    .with_cost(Cost::CONVERT),
    function("rtrim", 1..=2, |call| {
        Ok(call.text(0)?.trim_end_matches(trim_predicate(call)?).into())
    })
    .with_cost(Cost::CONVERT),
    function("reverse", 1..=1, |call| Ok(String::from_iter(call.text(0)?.chars().rev()).into()))
        .with_cost(Cost::CONVERT),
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
    metered("concat", 1..=MANY, |call| match call.arguments {
        [Value::Array(items)] => join(call, "", items),
        all => join(call, "", all),
    }),
    metered("join_to_string", 1..=2, |call| {
        let (separator, next) = if call.has_argument(1) { (call.text(0)?, 1) } else { (", ", 0) };
        join(call, separator, &call.array(next)?)
    }),
    function("find", 2..=3, find).with_options(&[(2, &["leading", "trailing"])]),
    function("pad", 2..=4, pad).with_options(&[(2, &["leading", "trailing", "both"])]),
    function("replace", 3..=4, replace).with_options(&[(3, &["all", "leading", "trailing"])]),
    function("split", 2..=3, split).with_options(&[(
        2,
        &["notrim", "leading", "trailing", "leading_notrim", "trailing_notrim"],
    )]),
    function("tokens", 2..=3, tokens).with_options(&[(2, &["nocrlf"])]).with_cost(Cost::CONVERT),
    function("unescape", 1..=1, |call| {
        unescape(call.text(0)?).map_or_else(|| fail("invalid escape sequence"), Ok)
    })
    .with_cost(Cost::CONVERT),
    function("sprintf", 1..=MANY, |call| {
        call.build_string(|out| sprintf(call.text(0)?, &call.arguments[1..], out))
    }),
    function("sprintf_s", 2..=2, |call| {
        call.build_string(|out| sprintf(call.text(0)?, &call.array(1)?, out))
    }),
];

/// Unicode's Pattern_White_Space, which Erlang trims. It lacks the no-break space.
const fn is_space(character: char) -> bool {
    matches!(
        character,
        '\t'..='\r' | ' ' | '\u{85}' | '\u{200e}' | '\u{200f}' | '\u{2028}' | '\u{2029}'
    )
}

/// The characters that trimming removes.
fn trim_predicate(call: &Call) -> Result<impl Fn(char) -> bool + use<>> {
    let listed = call.has_argument(1).then(|| call.text(1).map(characters)).transpose()?;
    Ok(move |c: char| listed.as_ref().map_or(is_space(c), |listed| listed.contains(&c)))
}

fn characters(text: &str) -> BTreeSet<char> {
    // `collect` would copy all of them first.
    let mut set = BTreeSet::new();
    set.extend(text.chars());
    set
}

fn substr(call: &Call) -> Result<Value> {
    let length = if call.has_argument(2) { call.count(2)? } else { usize::MAX };
    let after = |text: &str, count| text.char_indices().nth(count).map_or(text.len(), |(at, _)| at);
    let text = call.text(0)?;
    let rest = &text[after(text, call.count(1)?)..];
    Ok(rest[..after(rest, length)].into())
}

fn join(call: &Call, separator: &str, values: &[Value]) -> Result<Value> {
    call.build_string(|out| {
        values.iter().enumerate().try_for_each(|(index, value)| {
            out.push(if index == 0 { "" } else { separator })?;
            stringify(value, out)?;
            check_length(out.bytes.len())
        })
    })
}

fn find(call: &Call) -> Result<Value> {
    let (text, part) = (call.text(0)?, call.text(1)?);
    let at = if call.is_option(2, "trailing") { text.rfind(part) } else { text.find(part) };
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
    call.build_string(|out| {
        out.reserve(missing * filler.len() + text.len())?;
        call.meter.check_fits(missing * filler.len())?;
        out.bytes.extend(filler.repeat(before).bytes().chain(text.bytes()));
        out.bytes.extend(filler.repeat(missing - before).bytes());
        Ok(())
    })
}

/// Splits text at every separator, or only at the first or last.
fn split_pieces<'a>(
    text: &'a str,
    separator: &'a str,
    which: &str,
) -> Box<dyn Iterator<Item = &'a str> + 'a> {
    let once = match which {
        _ if separator.is_empty() => None,
        "leading" => text.split_once(separator),
        "trailing" => text.rsplit_once(separator),
        _ => return Box::new(text.split(separator)),
    };
    Box::new(once.map_or_else(|| vec![text], |(before, after)| vec![before, after]).into_iter())
}

fn replace(call: &Call) -> Result<Value> {
    let (text, new) = (call.text(0)?, call.text(2)?);
    let mut pieces = split_pieces(text, call.text(1)?, call.text_or(3, "all")?).enumerate();
    call.build_string(|out| {
        out.reserve(text.len())?;
        pieces.try_for_each(|(index, piece)| {
            check_length(index * new.len())?;
            out.push(if index == 0 { "" } else { new })?;
            out.push(piece)
        })
    })
}

fn split(call: &Call) -> Result<Value> {
    let option = call.text_or(2, "all")?;
    let pieces = split_pieces(call.text(0)?, call.text(1)?, option.trim_end_matches("_notrim"));
    texts(call, pieces.filter(|piece| !piece.is_empty() || option.ends_with("notrim")))
}

fn tokens(call: &Call) -> Result<Value> {
    let mut separators = characters(call.text(1)?);
    if call.has_argument(2) {
        separators.extend(['\r', '\n']);
    }
    texts(call, call.text(0)?.split(|c| separators.contains(&c)).filter(|piece| !piece.is_empty()))
}

fn texts<'a>(call: &Call, pieces: impl Iterator<Item = &'a str>) -> Result<Value> {
    call.meter.array(pieces.map(|piece| call.meter.text(piece.as_bytes())))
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
