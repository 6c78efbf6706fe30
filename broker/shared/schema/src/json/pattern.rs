//! Validation and cost estimation of regular expressions in JSON Schemas.

use jsonschema::{PatternOptions, Regex};
use regex_automata::dfa::{StartKind, dense};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_syntax::hir::{Hir, HirKind};

const SOURCE_BYTES_MAX: usize = 2_048;
const COMPILED_BYTES_MAX: usize = 2 << 20;
/// The library's state cache size. If all states fit, matching costs one step per byte.
const CACHE_BYTES: usize = 1 << 20;
/// Patterns with at most this many positions are cheap even without the cache.
const NARROW: usize = 4;

/// Selects the linear-time engine.
pub(super) fn options() -> PatternOptions<Regex> {
    PatternOptions::regex().size_limit(2 * COMPILED_BYTES_MAX).dfa_size_limit(CACHE_BYTES)
}

/// Validates a pattern, and returns its worst-case steps per byte and compiled size.
pub(super) fn cost(pattern: &str) -> Result<(usize, usize), String> {
    if pattern.len() > SOURCE_BYTES_MAX {
        return Err(format!("is longer than {SOURCE_BYTES_MAX} bytes; shorten it"));
    }
    let translated = jsonschema_regex::to_rust_regex(pattern).ok();
    let Some(hir) = translated.and_then(|text| regex_syntax::parse(&text).ok()) else {
        return Err(match jsonschema_regex::is_valid_ecma_regex(pattern) {
            true => {
                "can't be matched in linear time; write it without look-around and backreferences"
            }
            false => "is not a valid regular expression",
        }
        .into());
    };
    let limited = thompson::Config::new()
        .nfa_size_limit(Some(COMPILED_BYTES_MAX))
        .which_captures(WhichCaptures::None);
    let nfa = thompson::Compiler::new().configure(limited).build_from_hir(&hir).map_err(|_| {
        "is too large when compiled; lower its repetition counts, or use maxLength".to_owned()
    })?;
    let whole = dense::Config::new()
        .start_kind(StartKind::Unanchored)
        .dfa_size_limit(Some(CACHE_BYTES / 8))
        .determinize_size_limit(Some(CACHE_BYTES / 4));
    let fits_cache = || dense::Builder::new().configure(whole).build_from_nfa(&nfa).is_ok();
    let positions = positions(&hir).max(1);
    let steps = if positions > NARROW && fits_cache() { 1 } else { positions };
    Ok((steps, nfa.memory_usage()))
}

/// How many pattern positions a search may have to track at once.
fn positions(hir: &Hir) -> usize {
    match hir.kind() {
        HirKind::Empty => 0,
        HirKind::Look(_) | HirKind::Class(_) => 1,
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Capture(group) => positions(&group.sub),
        HirKind::Repetition(repeated) => {
            let count = repeated.max.unwrap_or(repeated.min).max(1);
            positions(&repeated.sub).saturating_mul(count as usize)
        }
        HirKind::Concat(parts) | HirKind::Alternation(parts) => parts.iter().map(positions).sum(),
    }
}
