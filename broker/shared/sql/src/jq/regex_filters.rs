//! Metered regular expression filters for jq's `test`, `match`, `sub` and `splits`.

use std::cell::RefCell;
use std::rc::Rc;

use jaq_core::{Cv, Error, ValR};
use jaq_std::ValT as _;
use regex_automata::util::captures::Captures;
use regex_automata::util::syntax;

use super::{Jq, Metered, meter};
use crate::Value;
use crate::error::{Result, fail};
use crate::meter::Meter;
use crate::metered_regex::Pattern;

/// Maximum cached patterns per run. The cache is cleared on overflow.
const COMPILED_MAX: usize = 16;

/// Compiled patterns, keyed by source and flags.
#[derive(Default)]
pub(super) struct Compiled(RefCell<Vec<([Value; 2], Rc<Pattern>)>>);

/// The output of a filter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    Matches,
    /// The text between the matches.
    Gaps,
    Both,
}

impl Compiled {
    fn get(&self, key: [Value; 2], meter: &Meter) -> Result<Rc<Pattern>> {
        let mut all = self.0.borrow_mut();
        if let Some((_, pattern)) = all.iter().find(|(known, _)| *known == key) {
            return Ok(Rc::clone(pattern));
        }
        let [Some(text), Some(flags)] = key.each_ref().map(Value::as_str) else {
            return fail("a regular expression and its flags must be strings");
        };
        if !flags.chars().all(|flag| "gnimslxp".contains(flag)) {
            return fail("regular expression flags must be among g, n, i, m, s, l, x and p");
        }
        let syntax = syntax::Config::new()
            .case_insensitive(flags.contains('i'))
            .multi_line(flags.contains(['m', 'p']))
            .dot_matches_new_line(flags.contains(['s', 'p']))
            .swap_greed(flags.contains('l'))
            .ignore_whitespace(flags.contains('x'));
        meter.check_fits(12 * text.len())?;
        let pattern = Rc::new(Pattern::compile(&with_ascii_classes(text), syntax, meter)?);
        if all.len() == COMPILED_MAX {
            all.clear();
        }
        all.push((key, Rc::clone(&pattern)));
        Ok(pattern)
    }
}

/// A dot matches any character, but `\w` and similar classes match only ASCII.
fn with_ascii_classes(text: &str) -> String {
    let (mut out, mut characters) = (String::new(), text.chars());
    while let Some(next) = characters.next() {
        match (next == '\\').then(|| characters.next()).flatten() {
            None => out.push(next),
            Some('d') => out.push_str("[0-9]"),
            Some('D') => out.push_str("[^0-9]"),
            Some('s') => out.push_str("[[:space:]]"),
            Some('S') => out.push_str("[^[:space:]]"),
            Some('w') => out.push_str("[[:word:]]"),
            Some('W') => out.push_str("[^[:word:]]"),
            Some('b') => out.push_str(r"(?-u:\b)"),
            Some('B') => out.push_str(r"(?-u:\B)"),
            Some(other) => out.extend([next, other]),
        }
    }
    out
}

/// Takes a pattern and its flags as arguments, and returns an array.
pub(super) fn search(wanted: Wanted, (mut context, text): Cv<'_, Metered>) -> ValR<Jq> {
    let (flags, pattern) = (context.pop_var().into_value(), context.pop_var().into_value());
    let (text, has) =
        (text.try_as_utf8_bytes()?, |flag| flags.as_str().is_some_and(|all| all.contains(flag)));
    let (count_max, skips_empty) = (if has('g') { usize::MAX } else { 1 }, has('n'));
    let compiled =
        meter::with_meter(|meter| match context.data().patterns.get([pattern, flags], meter) {
            Err(error) if error.is_over_budget => Err(error),
            compiled => Ok(compiled),
        });
    let pattern = compiled.map_err(Error::str)?;
    Ok(Jq::of(meter::with_meter(|meter| {
        let is_kept = |found: &Result<Captures>| {
            let whole = found.as_ref().ok().and_then(|found| found.get_group(0));
            let splits_character = |at| text.get(at).is_some_and(|byte| !starts_character(*byte));
            whole.is_none_or(|it| !it.is_empty() || !(skips_empty || splits_character(it.start)))
        };
        let (mut parts, mut done, mut offset) = (Vec::new(), 0, 0);
        for captures in pattern.matches(text, meter).filter(is_kept).take(count_max) {
            let captures = captures?;
            let Some(whole) = captures.get_group(0) else { continue };
            if wanted != Wanted::Matches {
                meter.push(&mut parts, meter.text(&text[done..whole.start])?)?;
            }
            let offset_of = |at| characters(&text[done..at], meter).map(|count| offset + count);
            if wanted != Wanted::Gaps {
                let groups = captures.iter().zip(pattern.group_names());
                let groups =
                    groups.filter_map(|(span, name)| Some((span?, name))).map(|(span, name)| {
                        meter.object([
                            ("offset", offset_of(span.start).map(Value::Int)),
                            ("length", characters(&text[span.range()], meter).map(Value::Int)),
                            ("string", meter.text(&text[span.range()])),
                            (
                                "name",
                                name.map_or(Ok(Value::Undefined), |name| meter.charge_new(name)),
                            ),
                        ])
                    });
                meter.push(&mut parts, meter.array(groups)?)?;
            }
            (offset, done) = (offset_of(whole.end)?, whole.end);
        }
        if wanted != Wanted::Matches {
            meter.push(&mut parts, meter.text(&text[done..])?)?;
        }
        meter.wrap(parts)
    })))
}

const fn starts_character(byte: u8) -> bool {
    byte & 0xc0 != 0x80
}

fn characters(text: &[u8], meter: &Meter) -> Result<i64> {
    meter.charge_steps(text.len() / 4)?;
    Ok(text.iter().filter(|byte| starts_character(**byte)).count() as i64)
}
