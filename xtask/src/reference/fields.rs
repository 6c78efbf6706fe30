//! Renders a JSON schema as a table of fields. Pure.

use std::collections::BTreeMap;

use serde_json::Value;

/// Precedes the path of the object whose rows also apply to this one.
pub(crate) const SAME_FIELDS: &str = "Same fields as `";
/// Shorter rows take no more space than a reference to them.
const SHARED_BYTES_MIN: usize = 70;

/// The other cells of each row, by its path.
type Rows = BTreeMap<String, String>;
/// The page and path at which an object's rows are listed.
pub(super) type Listed = BTreeMap<Rows, (String, String)>;

/// The schema's own description, and its table.
pub(super) fn section(schema: &Value, page: &str, listed: &mut Listed) -> String {
    format!("{}\n\n{}", description(schema), table(schema, page, listed))
}

/// One row for each field, at any depth. `[]` stands for a list's items, `*` for a map's keys.
pub(super) fn table(schema: &Value, page: &str, listed: &mut Listed) -> String {
    let mut rows = Rows::new();
    add_fields(schema, "", &mut rows);
    refer_to_listed(&mut rows, page, listed);
    let rows = rows.iter().map(|(path, cells)| format!("| `{path}` | {cells} |\n"));
    format!("| field | type | default | meaning |\n|---|---|---|---|\n{}", String::from_iter(rows))
}

/// Replaces the rows of each repeated object with a reference to its least nested occurrence.
fn refer_to_listed(rows: &mut Rows, page: &str, listed: &mut Listed) {
    let all = rows.clone();
    let mut paths = Vec::from_iter(all.keys());
    paths.sort_by_key(|path| path.matches('.').count());
    for path in paths {
        let fields = Rows::from_iter(all.iter().filter_map(|(other, cells)| {
            let rest = other.strip_prefix(path).filter(|rest| rest.starts_with(['.', '[']))?;
            Some((rest.to_owned(), cells.clone()))
        }));
        let is_long = fields.values().map(String::len).sum::<usize>() >= SHARED_BYTES_MIN;
        let Some(cells) = rows.get_mut(path).filter(|_| is_long) else { continue };
        let Some((first_page, first)) = listed.get(&fields) else {
            listed.insert(fields, (page.to_owned(), path.clone()));
            continue;
        };
        *cells += &format!(" {SAME_FIELDS}{first}`");
        if first_page != page {
            *cells += &format!(" in [{first_page}]({}.md)", first_page.to_lowercase());
        }
        // So few names save the reader from looking them up.
        let names = Vec::from_iter(fields.keys().map(|it| it.trim_start_matches(['.', '[', ']'])));
        *cells +=
            &if names.len() > 2 { ".".into() } else { format!(": `{}`.", names.join("`, `")) };
        for rest in fields.keys() {
            rows.remove(&format!("{path}{rest}"));
        }
    }
}

fn add_fields(schema: &Value, path: &str, rows: &mut Rows) {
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
            rows.entry(path.clone()).or_insert(format!("{kind} | {default} | {meaning}"));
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
        let table = super::table(&schema, "Page", &mut super::Listed::new());
        assert_eq!(
            Vec::from_iter(table.lines().skip(2)),
            [
                r"| `list` | list of object | required | One \| &lt;b> `<c>`. |",
                "| `list[].mode` | `a` | `a` | <br>`a`: A. |"
            ]
        );
    }

    #[test]
    fn a_repeated_object_refers_to_its_least_nested_occurrence() {
        let field = serde_json::json!({"description": "A description that is worth sharing."});
        let object = serde_json::json!({"properties": {"x": field, "y": field}});
        let nested = serde_json::json!({"properties": {"b": object}});
        let both = serde_json::json!({"properties": {"a": nested, "c": object}});
        let mut listed = super::Listed::new();
        let first = super::table(&both, "One", &mut listed);
        assert!(
            first.contains("Same fields as `c`: `x`, `y`. |\n| `c` |") && first.contains("`c.x`")
        );
        let second = super::table(&nested, "Two", &mut listed);
        assert!(second.ends_with("Same fields as `c` in [One](one.md): `x`, `y`. |\n"), "{second}");
    }
}
