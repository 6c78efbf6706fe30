//! Validation and metered matching of regular expressions in JSON Schemas.

use std::collections::BTreeMap;
use std::sync::Arc;

use jsonschema::paths::Location;
use jsonschema::{Keyword, PatternOptions, Regex, ValidationError};
use regex_automata::Input;
use regex_automata::dfa::{Automaton, StartKind, dense};
use regex_automata::nfa::thompson::{self, NFA, State, WhichCaptures};
use regex_syntax::hir::{Hir, HirKind};
use serde_json::{Map, Value};

use super::document::each_subschema;
use super::metered::{Metered, MeteredNode};

const SOURCE_BYTES_MAX: usize = 2_048;
const COMPILED_BYTES_MAX: usize = 6 << 20;
/// The library's state cache size. If all states fit, matching costs one step per byte.
const CACHE_BYTES: usize = 1 << 20;

/// Selects the linear-time engine.
pub(super) fn options() -> PatternOptions<Regex> {
    PatternOptions::regex().size_limit(2 * COMPILED_BYTES_MAX).dfa_size_limit(CACHE_BYTES)
}

/// A compiled pattern.
#[derive(Debug)]
pub(super) struct Pattern {
    source: String,
    nfa: NFA,
    /// Present if it is small. Otherwise a search follows the NFA, and pays for each state it visits.
    dfa: Option<dense::DFA<Vec<u32>>>,
    /// The worst-case steps per byte of the library's engine, which matches `patternProperties`.
    pub(super) steps: usize,
}

/// Rewrites the ECMAScript syntax that Rust's parser lacks.
pub(super) fn normalise_all(definition: &mut Value) {
    each_subschema(definition, &mut |schema| {
        if let Some(Value::String(pattern)) = schema.get_mut("pattern") {
            *pattern = normalise(pattern);
        }
        if let Some(Value::Object(named)) = schema.get_mut("patternProperties") {
            for name in Vec::from_iter(named.keys().cloned()) {
                if !named.contains_key(&normalise(&name))
                    && let Some(part) = named.remove(&name)
                {
                    named.insert(normalise(&name), part);
                }
            }
        }
    });
}

/// Spec: ECMA-262 annex B.1.2.
fn normalise(pattern: &str) -> String {
    let is_class = |text: &str| {
        matches!(text.as_bytes(), [b'\\', b'd' | b'D' | b's' | b'S' | b'w' | b'W', ..])
    };
    let is_count = |text: &str| {
        text.split_once('}').is_some_and(|(count, _)| {
            count.starts_with(|c: char| c.is_ascii_digit())
                && count.chars().all(|c| c.is_ascii_digit() || c == ',')
        })
    };
    let (mut out, mut rest, mut previous, mut is_in_class) = (String::new(), pattern, "", false);
    while !rest.is_empty() && pattern.len() <= SOURCE_BYTES_MAX {
        let count = match rest.as_bytes() {
            [b'[', b'^', b']', ..] if !is_in_class => 3,
            [b'[', b']', ..] if !is_in_class => 2,
            [b'\\', ..] => 2,
            _ => 1,
        };
        let token;
        (token, rest) = rest.split_at(rest.chars().take(count).map(char::len_utf8).sum());
        out += match (token, is_in_class) {
            ("[]", _) => r"[^\s\S]",
            _ if let Some(plain) = token
                .strip_prefix('\\')
                .filter(|it| !it.is_ascii() || ["<", ">", "e"].contains(it)) =>
            {
                plain
            }
            ("[^]", _) => r"[\s\S]",
            ("-", true) if !rest.starts_with(']') && (is_class(previous) || is_class(rest)) => {
                r"\-"
            }
            ("[", true) if !rest.starts_with(':') => r"\[",
            ("{", false)
                if !is_count(rest) && ![r"\p", r"\P", r"\u", r"\x"].contains(&previous) =>
            {
                r"\{"
            }
            _ => token,
        };
        (previous, is_in_class) = (token, token == "[" || is_in_class && token != "]");
    }
    out + rest
}

pub(super) fn compile(pattern: &str) -> Result<Pattern, String> {
    if pattern.len() > SOURCE_BYTES_MAX {
        return Err(format!("is longer than {SOURCE_BYTES_MAX} bytes; shorten it"));
    }
    // Word boundaries are ASCII in ECMAScript.
    let ascii = |part: &str| part.replace(r"\b", r"(?-u:\b)").replace(r"\B", r"(?-u:\B)");
    let translated = jsonschema_regex::to_rust_regex(pattern)
        .ok()
        .map(|text| Vec::from_iter(text.split(r"\\").map(ascii)).join(r"\\"));
    let Some(hir) = translated.and_then(|text| regex_syntax::parse(&text).ok()) else {
        return Err(match jsonschema_regex::is_valid_ecma_regex(pattern) {
            true if pattern.to_lowercase().contains(r"\ud") => {
                r"has a UTF-16 surrogate; write the character as \u{1F600}"
            }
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
    let dfa = dense::Builder::new().configure(whole).build_from_nfa(&nfa).ok();
    let steps = if dfa.is_some() { 1 } else { positions(&hir).max(1) };
    Ok(Pattern { source: pattern.to_owned(), nfa, dfa, steps })
}

impl Pattern {
    pub(super) fn bytes(&self) -> usize {
        self.nfa.memory_usage() + self.dfa.as_ref().map_or(0, dense::DFA::memory_usage)
    }

    fn is_match(&self, text: &[u8], pay: impl Fn(usize)) -> bool {
        if let Some(dfa) = &self.dfa {
            pay(text.len());
            return matches!(dfa.try_search_fwd(&Input::new(text).earliest(true)), Ok(Some(_)));
        }
        // One bit per state, because a Unicode class with a count has tens of thousands.
        let mut visited = vec![0_u64; self.nfa.states().len().div_ceil(64)];
        pay(8 + visited.len() / 8);
        let (mut dirty_words, mut states, mut next) = (Vec::new(), Vec::new(), Vec::new());
        for at in 0..=text.len() {
            // A match starts at a character boundary.
            let may_start = !self.nfa.is_always_start_anchored()
                && text.get(at).is_none_or(|byte| byte & 0xc0 != 0x80);
            states.extend((at == 0 || may_start).then(|| self.nfa.start_anchored()));
            pay(1);
            while let Some(id) = states.pop() {
                pay(1);
                let (word, bit) = (id.as_usize() / 64, 1 << (id.as_usize() % 64));
                if visited[word] & bit != 0 {
                    continue;
                }
                visited[word] |= bit;
                dirty_words.push(word);
                match self.nfa.state(id) {
                    State::Match { .. } => return true,
                    State::ByteRange { trans } => {
                        next.extend(trans.matches(text, at).then_some(trans.next))
                    }
                    State::Sparse(ranges) => next.extend(ranges.matches(text, at)),
                    State::Dense(table) => next.extend(table.matches(text, at)),
                    State::Look { look, next } => states
                        .extend(self.nfa.look_matcher().matches(*look, text, at).then_some(*next)),
                    State::Union { alternates } => states.extend_from_slice(alternates),
                    State::BinaryUnion { alt1, alt2 } => states.extend([*alt1, *alt2]),
                    State::Capture { next, .. } => states.push(*next),
                    State::Fail => {}
                }
            }
            dirty_words.drain(..).for_each(|word| visited[word] = 0);
            std::mem::swap(&mut states, &mut next);
        }
        false
    }
}

/// The `pattern` keyword. Unlike the library's, it charges only for its own work.
struct PatternKeyword(Arc<Pattern>);

type Built<'a> = Result<Box<dyn for<'i> Keyword<'i, Metered>>, ValidationError<'a>>;

/// The keyword's factory, for a definition with these patterns.
pub(super) fn keyword_factory(
    patterns: &BTreeMap<String, Arc<Pattern>>,
) -> impl for<'a> Fn(&'a Map<String, Value>, &'a Value, Location) -> Built<'a> + use<> {
    let patterns = patterns.clone();
    move |_, source, _| {
        let source = source.as_str().ok_or_else(|| ValidationError::custom("must be a string"))?;
        let pattern =
            patterns.get(source).cloned().map_or_else(|| compile(source).map(Arc::new), Ok);
        Ok(Box::new(PatternKeyword(pattern.map_err(ValidationError::custom)?)))
    }
}

impl<'i> Keyword<'i, Metered> for PatternKeyword {
    fn validate(&self, node: MeteredNode<'i>) -> Result<(), ValidationError<'i>> {
        match self.is_valid(node) {
            true => Ok(()),
            false => Err(ValidationError::custom(super::error_text::mismatch(&self.0.source))),
        }
    }

    fn is_valid(&self, node: MeteredNode<'i>) -> bool {
        node.text().is_none_or(|text| self.0.is_match(text.as_bytes(), |steps| node.charge(steps)))
    }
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

#[cfg(test)]
mod tests {
    #[test]
    fn the_size_of_a_pattern_includes_its_dfa() {
        // The DFA has a state for each of the 256 possible suffixes.
        assert!(super::compile("a[ab]{8}c").unwrap().bytes() > 256 * 4 * 4);
    }
}
