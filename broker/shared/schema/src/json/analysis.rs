//! Static analysis of a JSON Schema before compilation. It rejects constructs that cannot be
//! metered, and locates errors for which the library reports no position.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use jsonschema::{Draft, Registry, Retrieve, Uri};
use serde_json::Value;

use super::document::Document;
use super::metered::Costs;
use super::pattern::Pattern;
use super::{lints, pattern};
use crate::format::CompileError;

const SUBSCHEMAS_MAX: usize = 10_000;
/// The longest chain of subschemas that apply to the same value.
const IN_PLACE_MAX: usize = 32;
/// Maximum warnings. Locating each one requires a search of the document.
const DOUBTS_MAX: usize = 8;
const PATTERNS_MAX: usize = 256;
const PATTERNS_BYTES_MAX: usize = 8 << 20;
/// Steps per byte for a string that is parsed as JSON or as a regular expression.
const PARSING_PRICE: usize = 16;
const BASE: &str = "dunlin://schema/root";
const DRAFTS: &str = "is not a known draft; use https://json-schema.org/draft/2020-12/schema, or \
    the URI of draft 2019-09, 7, 6 or 4";

/// A schema's cost estimates and warnings.
#[derive(Debug, Default)]
pub(super) struct Analysis {
    pub(super) subschemas: usize,
    pub(super) costs: Costs,
    /// Whether a string at the root is valid only by a keyword that applies to strings.
    pub(super) constrains_strings: bool,
    pub(super) warnings: Vec<String>,
    pub(super) patterns: BTreeMap<String, Arc<Pattern>>,
}

/// Resolves every external URI to `null`, so that the walk can report the reference.
struct NullRetriever;

impl Retrieve for NullRetriever {
    fn retrieve(&self, _: &Uri<String>) -> Result<Value, Box<dyn Error + Send + Sync>> {
        Ok(Value::Null)
    }
}

/// Maps each subschema to those applied to the same value, with the node that applies them.
type InPlace<'a> = BTreeMap<*const Value, Vec<(&'a Value, &'a Value)>>;

impl Analysis {
    pub(super) fn of(document: &Document) -> Result<Self, CompileError> {
        let root = &document.value;
        if !is_schema(root) {
            return Err(
                document.error_at_path(&[], "must be an object, such as {\"type\": \"object\"}")
            );
        }
        let draft = draft_of(root, Draft::default(), document)?;
        let unusable = |error: jsonschema::ReferencingError| {
            document.error_at_path(&[], &format!("has an invalid $id or $ref: {error}"))
        };
        let registry = Registry::new().retriever(NullRetriever).draft(draft).add(BASE, root);
        let registry = registry.and_then(|builder| builder.prepare()).map_err(unusable)?;
        let base = registry.resolver(jsonschema::uri::from_str(BASE).map_err(unusable)?);
        let resolver = base.in_subresource(draft.create_resource_ref(root)).map_err(unusable)?;

        let (mut in_place, mut order, mut warnings) = (InPlace::new(), Vec::new(), Vec::new());
        let mut patterns = Patterns { document, known: BTreeMap::new(), bytes: 0 };
        let (mut costs, mut waiting) = (Costs::default(), vec![(root, resolver, draft)]);
        while let Some((schema, resolver, draft)) = waiting.pop() {
            if in_place.contains_key(&std::ptr::from_ref(schema)) {
                continue;
            }
            if order.len() == SUBSCHEMAS_MAX {
                let fault = format!("has more than {SUBSCHEMAS_MAX} subschemas; split it");
                return Err(document.error_at_path(&[], &fault));
            }
            patterns.raise_costs(&mut costs, schema)?;
            let doubtful = lints::lint_subschema(schema, draft).take(DOUBTS_MAX - warnings.len());
            warnings
                .extend(doubtful.map(|(part, uncertainty)| {
                    document.error_at_value(part, &uncertainty).message
                }));
            let mut applied: Vec<_> =
                in_place_subschemas(schema).map(|part| (part, part)).collect();
            for keyword in ["$ref", "$dynamicRef", "$recursiveRef"] {
                let reference = &schema[keyword];
                let Some(address) = reference.as_str() else { continue };
                let found = resolver.lookup(address).ok().filter(|to| is_schema(to.contents()));
                let target =
                    found.ok_or_else(|| document.error_at_value(reference, &dangling(address)))?;
                applied.push((target.contents(), reference));
                waiting.push(target.into_inner());
            }
            for child in draft.subresources_of(schema) {
                let draft = draft_of(child, draft, document)?;
                let inner = resolver.in_subresource(draft.create_resource_ref(child));
                waiting.push((child, inner.map_err(unusable)?, draft));
            }
            in_place.insert(schema, applied);
            order.push(schema);
        }
        let mut chains = Chains { in_place: &in_place, lengths: BTreeMap::new() };
        for schema in &order {
            chains
                .length(schema, 0)
                .map_err(|(part, fault)| document.error_at_value(part, &fault))?;
        }
        let constrains_strings = constrains_strings(root, &in_place, &mut BTreeMap::new());
        let patterns = patterns.known;
        Ok(Self { subschemas: order.len(), costs, constrains_strings, warnings, patterns })
    }
}

/// Every alternative must do so, because one such as `maximum: 5` accepts all strings.
/// [`Chains`] has bounded the recursion.
fn constrains_strings(
    schema: &Value,
    in_place: &InPlace<'_>,
    known: &mut BTreeMap<*const Value, bool>,
) -> bool {
    let key = std::ptr::from_ref(schema);
    if let Some(result) = known.get(&key) {
        return *result;
    }
    let mut does = |part: &Value| constrains_strings(part, in_place, known);
    let keywords = ["type", "enum", "const", "pattern", "format", "minLength", "maxLength"];
    let references = in_place.get(&key).into_iter().flatten().filter(|(_, by)| by.is_string());
    let all = schema["allOf"].as_array().into_iter().flatten();
    let mut alternatives = ["anyOf", "oneOf"].into_iter().filter_map(|it| schema[it].as_array());
    let result = *schema == false
        || keywords.iter().any(|keyword| schema.get(keyword).is_some())
        || references.map(|(target, _)| *target).chain(all).any(&mut does)
        || alternatives.any(|parts| parts.iter().all(&mut does))
        || ["then", "else"].iter().all(|keyword| schema.get(keyword).is_some_and(&mut does));
    known.insert(key, result);
    result
}

/// The fault of a reference without a target.
fn dangling(reference: &str) -> String {
    let address = reference.split('#').next().unwrap_or_default();
    let advice = match address.rsplit('/').next().filter(|_| !address.starts_with("dunlin:")) {
        None | Some("") => "correct the part after #".to_owned(),
        Some(file) => format!(
            "URLs are not fetched, so put {} in the same ConfigMap or directory",
            format!("{file:.100}").escape_debug()
        ),
    };
    format!("does not resolve to a schema: {advice}")
}

fn is_schema(value: &Value) -> bool {
    value.is_object() || value.is_boolean()
}

fn draft_of(schema: &Value, outer: Draft, document: &Document) -> Result<Draft, CompileError> {
    match outer.detect(schema) {
        Draft::Unknown => Err(document.error_at_value(&schema["$schema"], DRAFTS)),
        draft => Ok(draft),
    }
}

fn in_place_subschemas(schema: &Value) -> impl Iterator<Item = &Value> {
    let single = ["not", "if", "then", "else"].into_iter().map(|keyword| &schema[keyword]);
    let lists = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|key| schema[key].as_array());
    let maps = ["dependentSchemas", "dependencies"].into_iter();
    let maps = maps.filter_map(|key| schema[key].as_object()).flat_map(|map| map.values());
    single.chain(lists.flatten()).chain(maps).filter(|part| part.is_object())
}

/// The library follows these chains without accessing the payload, so they are unmetered.
struct Chains<'a> {
    in_place: &'a InPlace<'a>,
    /// A subschema on the current chain has no length yet.
    lengths: BTreeMap<*const Value, Option<usize>>,
}

impl<'a> Chains<'a> {
    fn length(&mut self, schema: &'a Value, above: usize) -> Result<usize, (&'a Value, String)> {
        let (key, in_place) = (std::ptr::from_ref(schema), self.in_place);
        self.lengths.insert(key, None);
        let mut longest = 0;
        for &(next, cause) in in_place.get(&key).into_iter().flatten() {
            let below = match self.lengths.get(&std::ptr::from_ref(next)) {
                Some(Some(length)) => *length,
                Some(None) => {
                    let fault = "refers back to itself without entering a field or an element";
                    return Err((cause, format!("{fault}; remove the cycle")));
                }
                None if above < IN_PLACE_MAX => self.length(next, above + 1)?,
                None => 0,
            };
            longest = longest.max(below + 1);
            if above + longest > IN_PLACE_MAX {
                let fault = format!("is in a chain of more than {IN_PLACE_MAX} subschemas");
                return Err((cause, format!("{fault} for one value; flatten it")));
            }
        }
        self.lengths.insert(key, Some(longest));
        Ok(longest)
    }
}

struct Patterns<'a> {
    document: &'a Document,
    known: BTreeMap<String, Arc<Pattern>>,
    bytes: usize,
}

impl Patterns<'_> {
    /// Raises the cost estimates to cover one subschema.
    fn raise_costs(&mut self, prices: &mut Costs, schema: &Value) -> Result<(), CompileError> {
        let mut string = usize::from(schema.get("format").is_some());
        if schema["format"] == "regex" || schema.get("contentMediaType").is_some() {
            string += PARSING_PRICE;
        }
        if let Some(pattern) = schema["pattern"].as_str() {
            self.pattern_cost(pattern, &schema["pattern"])?;
        }
        let mut name = 0;
        for (pattern, part) in schema["patternProperties"].as_object().into_iter().flatten() {
            name += self.pattern_cost(pattern, part)?;
        }
        prices.string = prices.string.max(string);
        prices.has_regex_format |= schema["format"] == "regex";
        prices.name = prices.name.max(name);
        prices.error = prices.error.max(schema.get("not").map_or(0, |not| not.to_string().len()));
        Ok(())
    }

    fn pattern_cost(&mut self, pattern: &str, part: &Value) -> Result<usize, CompileError> {
        if let Some(known) = self.known.get(pattern) {
            return Ok(known.steps);
        }
        let compiled = pattern::compile(pattern)
            .map_err(|fault| self.document.error_at_value(part, &fault))?;
        let price = compiled.steps;
        self.bytes += compiled.bytes();
        self.known.insert(pattern.to_owned(), Arc::new(compiled));
        if self.known.len() > PATTERNS_MAX || self.bytes > PATTERNS_BYTES_MAX {
            let fault = format!(
                "exceeds the pattern limit: a schema may have {PATTERNS_MAX} patterns, using {} \
                 MiB in total",
                PATTERNS_BYTES_MAX >> 20
            );
            return Err(self.document.error_at_value(part, &fault));
        }
        Ok(price)
    }
}
