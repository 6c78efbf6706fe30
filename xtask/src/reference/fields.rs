//! Renders a JSON schema as a table of fields. Pure.

use std::collections::BTreeMap;

use serde_json::Value;

/// The schema's own description, and its table.
pub(super) fn section(schema: &Value) -> String {
    format!("{}\n\n{}", description(schema), table(schema))
}

/// One row for each field, at any depth. `[]` stands for a list's items, `*` for a map's keys.
pub(super) fn table(schema: &Value) -> String {
    let mut rows = BTreeMap::new();
    add_fields(schema, "", &mut rows);
    format!(
        "| field | type | default | meaning |\n|---|---|---|---|\n{}",
        String::from_iter(rows.into_values())
    )
}

fn add_fields(schema: &Value, path: &str, rows: &mut BTreeMap<String, String>) {
    for form in forms(schema) {
        for (name, field) in form["properties"].as_object().into_iter().flatten() {
            let path = format!("{path}.{name}").trim_start_matches('.').to_owned();
            let is_required = list(form, "required").any(|required| required == name);
            let default = match &field["default"] {
                Value::Null if is_required && std::ptr::eq(form, schema) => "required".to_owned(),
                Value::Null | Value::Object(_) => String::new(),
                value => code(value),
            };
            let (kind, meaning) = (kind(field), meaning(field));
            let row = format!("| `{path}` | {kind} | {default} | {meaning} |\n");
            rows.entry(path.clone()).or_insert(row);
            add_fields(field, &path, rows);
        }
        for (key, mark) in [("items", "[]"), ("additionalProperties", ".*")] {
            if form[key].is_object() {
                add_fields(&form[key], &format!("{path}{mark}"), rows);
            }
        }
    }
}

fn list<'a>(schema: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    schema[key].as_array().into_iter().flatten()
}

/// The schema and its alternatives.
fn forms(schema: &Value) -> Vec<&Value> {
    let others = ["anyOf", "oneOf"].into_iter().flat_map(|key| list(schema, key)).flat_map(forms);
    std::iter::once(schema).chain(others).collect()
}

fn kind(schema: &Value) -> String {
    let mut kinds = Vec::new();
    for form in forms(schema) {
        let values = list(form, "enum").chain([&form["const"]]).filter(|value| !value.is_null());
        let mut own: Vec<_> = values.map(code).collect();
        if own.is_empty() {
            let names = list(form, "type").chain([&form["type"]]).filter_map(Value::as_str);
            own.extend(names.filter(|name| *name != "null").map(|name| match name {
                "array" => format!("list of {}", kind(&form["items"])),
                name => name.to_owned(),
            }));
        }
        own.retain(|kind| !kinds.contains(kind));
        kinds.extend(own);
    }
    if kinds.is_empty() { "any".to_owned() } else { kinds.join(", ") }
}

/// The description, and those of the values.
fn meaning(schema: &Value) -> String {
    let values = forms(schema).into_iter().filter(|form| !form["const"].is_null());
    let values = values.map(|form| format!("<br>{}: {}", code(&form["const"]), description(form)));
    description(schema) + &String::from_iter(values)
}

fn code(value: &Value) -> String {
    let text = value.as_str().filter(|text| !text.is_empty());
    format!("`{}`", text.map_or_else(|| value.to_string(), str::to_owned).replace('|', "\\|"))
}

/// One line of Markdown. Links to Rust items become plain names.
fn description(schema: &Value) -> String {
    let words = schema["description"].as_str().unwrap_or_default().split_whitespace();
    let line = Vec::from_iter(words).join(" ").replace("[`", "`").replace("`]", "`");
    // Every second part is a code span, where `<` does not start a tag.
    let parts = line.split('`').enumerate();
    let parts = parts.map(|(at, part)| part.replace('<', if at % 2 == 0 { "&lt;" } else { "<" }));
    Vec::from_iter(parts).join("`").replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_field_has_a_row_whose_text_stays_in_its_cell() {
        let mode =
            serde_json::json!({"default": "a", "oneOf": [{"const": "a", "description": "A."}]});
        let schema = serde_json::json!({"required": ["list"], "properties": {"list": {
            "type": "array", "description": "One | <b>\n`<c>`.",
            "items": {"type": ["object", "null"], "properties": {"mode": mode}}}}});
        let table = super::table(&schema);
        assert_eq!(
            Vec::from_iter(table.lines().skip(2)),
            [
                r"| `list` | list of object | required | One \| &lt;b> `<c>`. |",
                "| `list[].mode` | `a` | `a` | <br>`a`: A. |"
            ]
        );
    }
}
