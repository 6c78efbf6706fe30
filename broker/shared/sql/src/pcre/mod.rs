//! Regular expressions with PCRE semantics, for EMQX compatibility.
//!
//! `$` matches before a final line break, but the library has no lookahead. So a synthetic group
//! captures the break, which is then trimmed from the match.

mod translate;

use std::ops::Range;

use regex_automata::util::captures::Captures;
use regex_automata::util::syntax;

use crate::error::{Result, fail};
use crate::meter::Meter;
use crate::metered_regex::Pattern;
use translate::{BREAK_GROUP, translate};

/// A compiled pattern.
#[derive(Debug)]
pub(crate) struct Pcre {
    pattern: Pattern,
    /// The library's indexes of the user's groups, starting with group 0.
    groups: Vec<usize>,
    /// The indexes of the synthetic groups that capture a final line break.
    breaks: Vec<usize>,
    /// Whether the pattern after a `$` could also consume that break.
    consumes_after_end: bool,
}

/// A match.
pub(crate) struct Match<'a> {
    pub(crate) range: Range<usize>,
    text: &'a [u8],
    groups: &'a [usize],
    captures: Captures,
}

impl Pcre {
    /// An ASCII pattern matches bytes, as in EMQX. That also keeps `\w{64}` small.
    pub(crate) fn compile(text: &str, meter: &Meter) -> Result<Self> {
        meter.charge_steps(text.len().saturating_mul(16))?;
        meter.check_fits(text.len().saturating_mul(96))?;
        let (translated, consumes_after_end) = translate(text)?;
        let syntax = syntax::Config::new().unicode(!text.is_ascii());
        let pattern = Pattern::compile(&translated, syntax, meter)?;
        let (mut groups, mut breaks) = (Vec::new(), Vec::new());
        for (index, name) in pattern.group_names().enumerate() {
            let is_break = name.is_some_and(|name| name.starts_with(BREAK_GROUP));
            meter.push(if is_break { &mut breaks } else { &mut groups }, index)?;
        }
        Ok(Self { pattern, groups, breaks, consumes_after_end })
    }

    pub(crate) fn is_match(&self, text: &[u8], meter: &Meter) -> Result<bool> {
        self.check(text)?;
        self.pattern.is_match(text, meter)
    }

    /// The first match that starts at `from` or later.
    pub(crate) fn find<'a>(
        &'a self,
        text: &'a [u8],
        from: usize,
        meter: &Meter,
    ) -> Result<Option<Match<'a>>> {
        self.check(text)?;
        Ok(self.pattern.find(text, from, meter)?.and_then(|captures| {
            let mut range = captures.get_group(0)?.range();
            if let Some(taken) = self.breaks.iter().find_map(|index| captures.get_group(*index)) {
                range.end = taken.start;
            }
            Some(Match { range, text, groups: &self.groups, captures })
        }))
    }

    fn check(&self, text: &[u8]) -> Result<()> {
        if self.consumes_after_end && text.ends_with(b"\n") {
            return fail(
                "the pattern continues after `$`, and the text ends with a line break; write `\\z` \
                 for `$`, or trim() the text",
            );
        }
        Ok(())
    }
}

impl<'a> Match<'a> {
    /// The text of a group; empty if the group did not match or does not exist.
    pub(crate) fn group(&self, index: usize) -> &'a [u8] {
        let span = self.groups.get(index).and_then(|index| self.captures.get_group(*index));
        let end = self.range.end;
        span.map_or(b"", |span| &self.text[span.start.min(end)..span.end.min(end)])
    }

    /// The number of the last group that matched.
    pub(crate) fn last_group(&self) -> usize {
        self.groups.iter().rposition(|index| self.captures.get_group(*index).is_some()).unwrap_or(0)
    }
}
