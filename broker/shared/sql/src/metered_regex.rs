//! Metered regular expressions, charged for the bytes that a search actually reads.
//!
//! A search has two passes. A lazy DFA finds the end of the match byte by byte, so the meter can
//! abort it. The slower NFA simulation then finds the start and the groups in the text up to that
//! point.

use std::sync::{Mutex, PoisonError};

use regex_automata::Input;
use regex_automata::hybrid::dfa::{self, DFA};
use regex_automata::nfa::thompson::pikevm::{self, PikeVM};
use regex_automata::nfa::thompson::{self, NFA};
use regex_automata::util::captures::Captures;
use regex_automata::util::syntax;

use crate::error::{Result, fail};
use crate::meter::Meter;

/// Maximum length of a regular expression.
const PATTERN_BYTES_MAX: usize = 4096;
/// Memory limit for each of the NFA and the DFA.
const COMPILED_BYTES_MAX: usize = 256 << 10;
/// Memory limit for capture positions during a search.
const GROUPS_BYTES_MAX: usize = 4 << 20;
/// Worst-case memory for compiling a Unicode class.
const CLASS_BYTES: usize = 16 << 10;
/// Steps to case-fold a class, which may contain every character.
const FOLD_STEPS: usize = 512 << 10;

/// A compiled regular expression.
#[derive(Debug)]
pub(crate) struct Pattern {
    dfa: DFA,
    groups: PikeVM,
    caches: Mutex<(dfa::Cache, pikevm::Cache)>,
    /// Steps per byte when all NFA states are active.
    states: usize,
}

/// The result of the DFA pass.
enum End {
    None,
    At(usize),
    /// A DFA cannot handle Unicode word boundaries.
    Unknown,
}

impl Pattern {
    pub(crate) fn compile(text: &str, syntax: syntax::Config, meter: &Meter) -> Result<Self> {
        if text.len() > PATTERN_BYTES_MAX {
            return fail(format!("a regular expression must be at most {PATTERN_BYTES_MAX} bytes"));
        }
        charge_parsing(text, syntax, meter)?;
        let limits = thompson::Config::new().utf8(false).nfa_size_limit(Some(COMPILED_BYTES_MAX));
        let nfa =
            NFA::compiler().syntax(syntax.utf8(false).nest_limit(32)).configure(limits).build(text);
        meter.charge_steps(nfa.as_ref().map_or(COMPILED_BYTES_MAX, NFA::memory_usage))?;
        let nfa = nfa.or_else(|error| match error.size_limit() {
            Some(_) => {
                fail("the regular expression is too large; lower its repetition counts, or use `+`")
            }
            None => invalid(&error),
        })?;
        let groups_bytes =
            2 * nfa.states().len() * nfa.group_info().slot_len() * size_of::<usize>();
        if groups_bytes > GROUPS_BYTES_MAX {
            return fail("the regular expression has too many groups; write (?:…) for some");
        }
        meter.allocate(groups_bytes + 4 * nfa.memory_usage())?;
        let lazy = dfa::Config::new()
            .cache_capacity(COMPILED_BYTES_MAX)
            .skip_cache_capacity_check(true)
            .unicode_word_boundary(true);
        let dfa = DFA::builder().configure(lazy).build_from_nfa(nfa.clone());
        let (dfa, states) = (dfa.or_else(|error| invalid(&error))?, nfa.states().len());
        let groups = PikeVM::new_from_nfa(nfa).or_else(|error| invalid(&error))?;
        let caches = Mutex::new((dfa.create_cache(), groups.create_cache()));
        Ok(Self { dfa, groups, caches, states })
    }

    /// The capture group names, starting with group 0.
    pub(crate) fn group_names(&self) -> impl Iterator<Item = Option<&str>> {
        self.groups.get_nfa().group_info().all_names().map(|(_, _, name)| name)
    }

    pub(crate) fn is_match(&self, text: &[u8], meter: &Meter) -> Result<bool> {
        match self.match_end(text, 0, true, meter)? {
            End::None => Ok(false),
            End::At(_) => Ok(true),
            End::Unknown => Ok(self.find(text, 0, meter)?.is_some()),
        }
    }

    /// The first match that starts at `from` or later.
    pub(crate) fn find(&self, text: &[u8], from: usize, meter: &Meter) -> Result<Option<Captures>> {
        let end = match self.match_end(text, from, false, meter)? {
            End::None => return Ok(None),
            End::At(end) => end,
            End::Unknown => text.len(),
        };
        let slots = self.groups.get_nfa().group_info().slot_len();
        meter.charge_steps(
            16 + slots + (end - from + 1).saturating_mul(self.states * (14 + slots) / 16),
        )?;
        let mut captures = self.groups.create_captures();
        let cache = &mut self.caches.lock().unwrap_or_else(PoisonError::into_inner).1;
        self.groups.search(cache, &Input::new(text).range(from..end), &mut captures);
        Ok(captures.is_match().then_some(captures))
    }

    /// All matches, except empty ones adjacent to the previous match.
    pub(crate) fn matches<'a>(
        &'a self,
        text: &'a [u8],
        meter: &'a Meter,
    ) -> impl Iterator<Item = Result<Captures>> + 'a {
        let (mut from, mut last_end) = (0, None);
        std::iter::from_fn(move || {
            while from <= text.len() {
                let captures = match self.find(text, from, meter) {
                    Ok(found) => found?,
                    Err(error) => return Some(Err(error)),
                };
                let end = captures.get_match()?.end();
                if last_end.replace(end) != Some(end) {
                    from = end;
                    return Some(Ok(captures));
                }
                from += 1;
            }
            None
        })
    }

    /// Where the first match ends. With `is_any_enough`, where any match ends.
    fn match_end(
        &self,
        text: &[u8],
        from: usize,
        is_any_enough: bool,
        meter: &Meter,
    ) -> Result<End> {
        let cache = &mut self.caches.lock().unwrap_or_else(PoisonError::into_inner).0;
        meter.charge_steps(8 + self.states / 8)?;
        let start = self.dfa.start_state_forward(cache, &Input::new(text).range(from..));
        let (Ok(mut state), mut end) = (start, End::None) else { return Ok(End::Unknown) };
        for (at, &byte) in (from..).zip(&text[from..]) {
            // The library reports whether a state must be computed only outside matches.
            meter.charge_steps(match state.is_tagged() {
                true => self.states / 2 + 1,
                false if self.dfa.next_state_untagged(cache, state, byte).is_unknown() => {
                    self.states + 32
                }
                false => 1,
            })?;
            state = match self.dfa.next_state(cache, state, byte) {
                Ok(next) if next.is_dead() => return Ok(end),
                Ok(next) if !next.is_quit() => next,
                _ => return Ok(End::Unknown),
            };
            // A DFA reports a match one byte late.
            if state.is_match() {
                end = End::At(at);
                if is_any_enough {
                    return Ok(end);
                }
            }
        }
        Ok(match self.dfa.next_eoi_state(cache, state) {
            Ok(last) if last.is_match() => End::At(text.len()),
            Ok(_) => end,
            Err(_) => End::Unknown,
        })
    }
}

/// Unicode classes are expanded before the NFA size limit applies.
fn charge_parsing(text: &str, syntax: syntax::Config, meter: &Meter) -> Result<()> {
    let sets = |flag| {
        let mut groups = text.split("(?").skip(1);
        groups.any(|group| group.chars().take_while(|c| !":)<".contains(*c)).any(|c| c == flag))
    };
    let is_unicode = syntax.get_unicode() || sets('u');
    let wide = text.chars().filter(|c| is_unicode && (matches!(c, '\\' | '^') || !c.is_ascii()));
    let (wide, folds) = (wide.count(), syntax.get_case_insensitive() || sets('i'));
    meter.check_fits(2 * COMPILED_BYTES_MAX + text.len() * 512 + wide * CLASS_BYTES)?;
    meter.charge_steps(
        2_048 + text.len() * 128 + wide * if folds { FOLD_STEPS } else { CLASS_BYTES / 4 },
    )
}

fn invalid<T>(error: &dyn std::error::Error) -> Result<T> {
    // The other lines quote the pattern, which may come from a message.
    let text = error.source().unwrap_or(error).to_string();
    let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
    fail(format!("the regular expression is not valid: {reason}"))
}
