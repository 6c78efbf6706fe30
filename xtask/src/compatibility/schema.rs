//! Breaking changes between two versions of a CRD, an OpenAPI document or a JSON schema. Pure.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{entries, list};

/// How old clients use a schema's values.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Access {
    /// The new schema must accept every old value, with the same meaning.
    Write,
    /// The old types must decode every new value.
    Read,
}

/// Keywords that an existing field may drop, but neither gain nor change.
const RESTRICTIONS: [&str; 6] =
    ["pattern", "not", "allOf", "multipleOf", "uniqueItems", "x-kubernetes-list-type"];

/// Keywords that must keep their values.
const STABLE: [&str; 3] =
    ["nullable", "x-kubernetes-list-map-keys", "x-kubernetes-preserve-unknown-fields"];

/// Compares two CRDs. Clients both write and read custom resources.
pub(super) fn crd(documents: &[Value; 2]) -> Vec<String> {
    let mut diff = Diff::new(documents);
    let specs = get(diff.documents, "spec");
    for key in ["group", "names", "scope"] {
        diff.keeps(key, get(specs, key));
    }
    for (name, versions) in diff.pairs("version", get(specs, "versions"), |it| it["name"].clone()) {
        for key in ["served", "subresources", "additionalPrinterColumns"] {
            diff.keeps(&format!("{name} {key}"), get(versions, key));
        }
        for access in [Access::Write, Access::Read] {
            diff.schema("", get(get(versions, "schema"), "openAPIV3Schema"), access);
        }
    }
    Vec::from_iter(diff.breaks)
}

/// Compares two OpenAPI documents.
pub(super) fn openapi(documents: &[Value; 2]) -> Vec<String> {
    let mut diff = Diff::new(documents);
    for (path, methods) in diff.members("", get(diff.documents, "paths")) {
        for (at, operations) in diff.members(&format!("{path} "), methods) {
            diff.operation(&at, operations);
        }
    }
    Vec::from_iter(diff.breaks)
}

/// Compares two schemas of a document that users write.
pub(super) fn input(documents: &[Value; 2]) -> Vec<String> {
    let mut diff = Diff::new(documents);
    diff.schema("", diff.documents, Access::Write);
    Vec::from_iter(diff.breaks)
}

/// Compares two documents of default values.
pub(super) fn values(documents: &[Value; 2]) -> Vec<String> {
    let mut diff = Diff::new(documents);
    diff.default("", diff.documents);
    Vec::from_iter(diff.breaks)
}

/// The old and the new version of a value.
type Pair<'a> = [&'a Value; 2];

fn get<'a>(pair: Pair<'a>, key: &str) -> Pair<'a> {
    pair.map(|value| &value[key])
}

struct Diff<'a> {
    documents: Pair<'a>,
    /// Referenced schemas are compared once, since they may be recursive.
    visited: BTreeSet<([&'a str; 2], Access)>,
    breaks: BTreeSet<String>,
}

impl<'a> Diff<'a> {
    fn new(documents: &'a [Value; 2]) -> Self {
        Self { documents: documents.each_ref(), visited: BTreeSet::new(), breaks: BTreeSet::new() }
    }

    fn changed(&mut self, at: &str, [old, new]: Pair<'_>) {
        if old != new {
            self.breaks.insert(format!("{at} changed from {old} to {new}"));
        }
    }

    /// Pairs the members of two objects, and reports the removed ones.
    fn members(&mut self, prefix: &str, [old, new]: Pair<'a>) -> Vec<(String, Pair<'a>)> {
        let found = entries(old).map(|(key, old)| (format!("{prefix}{key}"), old, new.get(key)));
        found.filter_map(|found| self.pair(found)).collect()
    }

    /// Pairs the items of two lists by a key, and reports the removed ones.
    fn pairs(
        &mut self,
        at: &str,
        [old, new]: Pair<'a>,
        key: impl Fn(&Value) -> Value,
    ) -> Vec<(String, Pair<'a>)> {
        let mut rest = Vec::from_iter(list(new));
        let found = list(old).map(|old| {
            let index = rest.iter().position(|new| key(new) == key(old));
            (format!("{at} {}", key(old)), old, index.map(|index| rest.remove(index)))
        });
        found.filter_map(|found| self.pair(found)).collect()
    }

    fn pair(
        &mut self,
        (at, old, new): (String, &'a Value, Option<&'a Value>),
    ) -> Option<(String, Pair<'a>)> {
        if new.is_none() {
            self.breaks.insert(format!("{at} was removed"));
        }
        Some((at, [old, new?]))
    }

    /// Objects and lists may grow.
    fn keeps(&mut self, at: &str, pair: Pair<'a>) {
        self.pairs(at, pair, Value::clone);
        for (at, members) in self.members(&format!("{at}."), pair) {
            self.keeps(&at, members);
        }
        if !matches!(pair[0], Value::Null | Value::Object(_) | Value::Array(_)) {
            self.changed(at, pair);
        }
    }

    /// A default may only gain the defaults of new fields.
    fn default(&mut self, at: &str, pair: Pair<'a>) {
        match pair {
            [Value::Object(_), Value::Object(_)] => {
                for (at, members) in self.members(&format!("{at}."), pair) {
                    self.default(&at, members);
                }
            }
            [Value::Array(old), Value::Array(new)] if old.len() == new.len() => {
                old.iter().zip(new).for_each(|items| self.default(at, items.into()));
            }
            _ => self.changed(at, pair),
        }
    }

    fn resolve(&self, pair: Pair<'a>) -> Pair<'a> {
        [0, 1].map(|side| {
            let pointer = pair[side]["$ref"].as_str().and_then(|it| it.strip_prefix('#'));
            pointer.and_then(|it| self.documents[side].pointer(it)).unwrap_or(pair[side])
        })
    }

    fn operation(&mut self, at: &str, pair: Pair<'a>) {
        for key in ["x-role", "security"] {
            self.changed(&format!("{at} {key}"), get(pair, key));
        }
        for (at, parameters) in self.pairs(at, get(pair, "parameters"), |it| it["name"].clone()) {
            self.default(&format!("{at} default"), get(get(parameters, "schema"), "default"));
            self.schema(&at, get(parameters, "schema"), Access::Write);
        }
        let [old, new] = pair.map(|operation| {
            let inputs = list(&operation["parameters"]).chain([&operation["requestBody"]]);
            let required = inputs.filter(|input| input["required"] == true);
            BTreeSet::from_iter(required.map(|input| input["name"].as_str().unwrap_or("a body")))
        });
        self.breaks.extend(new.difference(&old).map(|name| format!("{at} now requires {name}")));
        self.body(at, get(pair, "requestBody"), Access::Write);
        for (at, responses) in self.members(&format!("{at} "), get(pair, "responses")) {
            self.body(&at, responses, Access::Read);
        }
    }

    fn body(&mut self, at: &str, pair: Pair<'a>, access: Access) {
        for (at, media) in self.members(&format!("{at} "), get(self.resolve(pair), "content")) {
            self.schema(&at, get(media, "schema"), access);
        }
    }

    fn schema(&mut self, at: &str, pair: Pair<'a>, access: Access) {
        if let [Some(old), Some(new)] = get(pair, "$ref").map(Value::as_str)
            && !self.visited.insert(([old, new], access))
        {
            return;
        }
        let pair = self.resolve(pair);
        self.keywords(at, pair, access);
        for (name, _) in entries(&pair[0]["properties"]).filter(|_| access == Access::Write) {
            if !list(&pair[0]["required"]).any(|required| required == name) {
                let fields = get(get(pair, "properties"), name);
                self.default(&format!("{at}.{name} default"), get(fields, "default"));
                if let [Some(old), new] = fields.map(described_default) {
                    self.changed(
                        &format!("{at}.{name} described default"),
                        [&json!(old), &json!(new)],
                    );
                }
            }
        }
        for (at, fields) in self.members(&format!("{at}."), get(pair, "properties")) {
            self.schema(&at, fields, access);
        }
        for items in ["items", "additionalProperties"].map(|key| get(pair, key)) {
            if items.iter().any(|schema| schema.is_object()) {
                self.schema(&format!("{at}[]"), items, access);
            }
        }
        for key in ["oneOf", "anyOf", "prefixItems"] {
            let [old, new] = get(pair, key).map(|variants| list(variants).count());
            if new > old && (access == Access::Read || old == 0) {
                self.breaks.insert(format!("{at} has a new variant in {key}"));
            }
            let tag = |variant: &Value| match key {
                "oneOf" => variant.get("const").unwrap_or(&variant["required"][0]).clone(),
                _ => json!(key),
            };
            for (at, variants) in self.pairs(at, get(pair, key), tag) {
                self.schema(&at, variants, access);
            }
        }
    }

    fn keywords(&mut self, at: &str, pair: Pair<'a>, access: Access) {
        let [old, new] = pair;
        let [sender, receiver] = if access == Access::Write { [old, new] } else { [new, old] };
        let is_subset = |some: &Value, all: &Value| {
            let is_in = |one: &Value| one == all || list(all).any(|other| other == one);
            some.as_array().map_or(is_in(some), |some| some.iter().all(is_in))
        };
        let mut broken = Vec::from(STABLE);
        broken.extend(
            ["type", "enum", "const", "format"]
                .into_iter()
                .filter(|key| !receiver[key].is_null() && !is_subset(&sender[key], &receiver[key])),
        );
        // The API server fills in the defaults of a custom resource.
        let is_crd = self.documents[0]["spec"].is_object();
        let is_sent = |field: &Value| {
            let default = &new["properties"][field.as_str().unwrap_or_default()]["default"];
            is_subset(field, &sender["required"]) || (is_crd && !default.is_null())
        };
        if !list(&receiver["required"]).all(is_sent) {
            broken.push("required");
        }
        for (key, value) in entries(new).filter(|_| access == Access::Write) {
            if RESTRICTIONS.contains(&key.as_str())
                || (key == "additionalProperties" && value == false)
                || is_tighter(key, old, value)
            {
                broken.push(key);
            }
        }
        for key in broken {
            self.changed(&format!("{at} {key}"), get(pair, key));
        }
    }
}

/// The first word after "default:" in a description, if it is a number or a Boolean. Others may be reworded.
fn described_default(field: &Value) -> Option<String> {
    let description = field["description"].as_str()?.to_lowercase().replace('`', "");
    let word = description.split_once("default:")?.1.split_whitespace().next()?;
    let word = word.trim_end_matches(['.', ',', ';', ')']).replace(',', "");
    (word.starts_with(|c: char| c.is_ascii_digit()) || ["true", "false"].contains(&&*word))
        .then_some(word)
}

/// Whether a bound refuses a value that the `old` schema and its Rust integer type accepted.
fn is_tighter(key: &str, old: &Value, bound: &Value) -> bool {
    // A CRD omits the formats of unsigned integers, which Kubernetes doesn't know.
    let omitted = if bound.as_f64() == Some(u32::MAX.into()) { "uint32" } else { "int64" };
    let format = old["format"].as_str().or((old["type"] == "integer").then_some(omitted));
    let format = format.and_then(|format| format.split_once("int"));
    let (min, max) = format.map_or((f64::MIN, f64::MAX), |(sign, bits)| {
        let half = 2_f64.powi(bits.parse().unwrap_or(64) - 1);
        let (min, max) = if sign == "u" { (0.0, 2.0 * half - 1.0) } else { (-half, half - 1.0) };
        // The API server needs bounds that are both a float64 and an int64.
        let limit = (i64::MAX as f64).next_down();
        (min.max(-limit), max.min(limit))
    });
    let (before, bound) = (old[key].as_f64(), bound.as_f64().unwrap_or_default());
    match key {
        "minimum" => bound > before.unwrap_or(min),
        "minLength" | "minItems" | "minProperties" => bound > before.unwrap_or(0.0),
        "maximum" | "maxLength" | "maxItems" | "maxProperties" => bound < before.unwrap_or(max),
        _ => key.starts_with("exclusiveM"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::assert_edits;
    use super::*;

    fn yaml(texts: [&str; 2]) -> [Value; 2] {
        texts.map(|text| serde_yaml::from_str(text).unwrap())
    }

    #[test]
    fn a_crd_may_gain_optional_fields_and_the_bounds_of_its_integer_types() {
        let old =
            "{spec: {names: {shortNames: [mqc]}, versions: [{name: v1, schema: {openAPIV3Schema:
            {required: [port], properties: {port: {type: integer, format: uint16},
             modes: {maxItems: 4, items: {enum: [A, B]}, default: [A]}, count: {minimum: 0, type: integer}}}}}]}}";
        let edits = [
            ["modes:", "more: {required: [a], default: 1}, modes:", ""],
            ["uint16", "uint16, minimum: 0, maximum: 65535", ""],
            ["minimum: 0", "maximum: 4294967295", ""],
            ["minimum: 0", "maximum: 9223372036854774784", ""],
            ["[port], properties: {port: {", "[], properties: {port: {default: 1, ", ""],
            ["maxItems: 4", "maxItems: 5", ""],
            ["minimum: 0", "maximum: 5000000000", ".count maximum changed"],
            ["modes:", "kinds:", ".modes was removed"],
            ["[A]", "[B]", ".modes default changed"],
            [", default: [A]", "", ".modes default changed"],
            ["[port]", "[port, count]", "required changed"],
            ["[port]", "[]", "required changed"],
            ["[A, B]", "[A, B, C]", "enum changed"],
            ["[A, B]", "[A]", "enum changed"],
            ["uint16", "uint16, maximum: 65534", ".port maximum changed"],
            ["uint16", "uint16, minimum: 1", ".port minimum changed"],
            ["maxItems: 4", "maxItems: 3", "maxItems changed"],
            ["enum:", "pattern: A, enum:", "pattern changed"],
            ["integer", "string", "type changed"],
            ["mqc", "mc", "\"mqc\" was removed"],
            ["v1", "v2", "\"v1\" was removed"],
        ];
        assert_edits(old, &edits, |texts| crd(&yaml(texts)));
    }

    #[test]
    fn an_api_accepts_old_requests_and_sends_responses_that_old_clients_decode() {
        let old = "{paths: {/a: {post: {x-role: admin, parameters: [{name: limit}],
            requestBody: {content: {json: {schema: {required: [id], oneOf: [{const: up}]}}}},
            responses: {'200': {content: {json: {schema: {$ref: '#/Page'}}}}}}}},
            Page: {required: [place], properties: {total: {type: integer},
              next: {anyOf: [{$ref: '#/Page'}]}, place: {oneOf: [{const: queue}]}}}}";
        let edits = [
            ["Page", "Successor", ""],
            ["{const: up}", "{const: down}, {const: up}", ""],
            ["[place]", "[place, more]", ""],
            ["post", "put", "/a post was removed"],
            ["admin", "viewer", "x-role changed"],
            ["limit", "count", "\"limit\" was removed"],
            ["limit", "limit, required: true", "now requires limit"],
            ["[id]", "[id, more]", "required changed"],
            ["up", "down", "\"up\" was removed"],
            ["[place]", "[]", "required changed"],
            ["total", "sum", ".total was removed"],
            ["integer", "[integer, 'null']", "type changed"],
            ["{const: queue}", "{const: queue}, {const: stream}", ".place has a new variant"],
        ];
        assert_edits(old, &edits, |texts| openapi(&yaml(texts)));
    }

    #[test]
    fn chart_values_keep_their_names_choices_and_defaults() {
        let edits = [["[a]", "[a, b]", ""], ["[a]", "[b]", "enum"], ["log", "x", "was removed"]];
        assert_edits("{properties: {log: {enum: [a]}}}", &edits, |texts| input(&yaml(texts)));
        let described = "{properties: {tries: {description: 'Tries; default: 5.'}}}";
        let edits = [["Tries", "Attempts", ""], ["5", "6", ".tries described default changed"]];
        assert_edits(described, &edits, |texts| input(&yaml(texts)));
        let edits = [["info", "info, more: 1", ""], ["info", "warn", ".log.level changed"]];
        assert_edits("{log: {level: info}}", &edits, |texts| values(&yaml(texts)));
    }
}
