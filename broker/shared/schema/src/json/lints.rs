//! Warnings about likely mistakes in a valid JSON Schema.

use broker_config::nearest;
use jsonschema::Draft;
use serde_json::Value;

/// Annotations assert nothing, so the library does not list them as keywords.
const ANNOTATIONS: &str = "$comment $defs $id $vocabulary contentEncoding contentMediaType default \
                           deprecated description examples readOnly title writeOnly";
/// The keywords suggested for a misspelling.
const COMMON: &str = "$ref $schema additionalProperties allOf anyOf const contains \
                      dependentRequired enum exclusiveMaximum exclusiveMinimum format items \
                      maxItems maxLength maxProperties maximum minItems minLength minProperties \
                      minimum multipleOf oneOf pattern patternProperties prefixItems properties \
                      propertyNames required type uniqueItems";
/// A longer name is not treated as a misspelt keyword.
const KEYWORD_BYTES_MAX: usize = 32;
const BOOLEAN: &str = "may stand for a name such as y or off, which kubectl reads as a boolean; \
                       put that name in quotes";

/// The suspect members of one subschema, each with its warning text.
pub(super) fn lint_subschema(
    schema: &Value,
    draft: Draft,
) -> impl Iterator<Item = (&Value, String)> {
    let unknown = schema.as_object().into_iter().flatten().filter(move |(name, _)| {
        !draft.is_known_keyword(name)
            && !name.starts_with("x-")
            && !ANNOTATIONS.split(' ').any(|annotation| annotation == name.as_str())
    });
    let booleans =
        ["true", "false"].into_iter().filter_map(move |name| schema["properties"].get(name));
    let unknown = unknown.map(move |(name, part)| (part, unknown_keyword_warning(name, draft)));
    unknown.chain(booleans.map(|part| (part, BOOLEAN.to_owned())))
}

fn unknown_keyword_warning(name: &str, draft: Draft) -> String {
    let uncertainty = "is not a keyword of this draft, so it is ignored";
    let known = Vec::from_iter(COMMON.split(' ').filter(|word| draft.is_known_keyword(word)));
    // A keyword from a later draft is not a misspelling.
    let may_be_misspelt =
        name.len() <= KEYWORD_BYTES_MAX && !Draft::default().is_known_keyword(name);
    match may_be_misspelt.then(|| nearest(name, &known)).flatten() {
        Some(meant) => format!("{uncertainty}; did you mean {meant}?"),
        None => uncertainty.to_owned(),
    }
}
