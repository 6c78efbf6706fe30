//! Parses an Avro schema into a type table, and locates errors.

use apache_avro::Schema;
use broker_sql::Meter;
use serde_json::{Map, Value as Json, json};

use super::type_table::{Shape, Table};
use super::write::check_default;
use crate::avro_protobuf_helpers::in_field;
use crate::format::CompileError;
use crate::json::document::Document;

/// Substitute keys that the library passes through as attributes. Its own validation of defaults
/// can take exponential time, and it copies a type for each alias.
pub(super) const DEFAULT: &str = "(default)";
pub(super) const ALIASES: &str = "(aliases)";

/// The library recurses into each nested type, and copies its whole subtree.
const NESTING_MAX: usize = 32;
/// The library copies a namespace into each name.
const NAME_BYTES_MAX: usize = 200;

pub(super) fn parse_table(source: &str) -> Result<Table, CompileError> {
    let document = Document::read(source)?;
    let mistake = |pointer: &str, message| {
        let path = Vec::from_iter(pointer.split('/').skip(1).map(str::to_owned));
        CompileError { message, ..document.error_at_path(&path, "") }
    };
    let (count, whole) = compile_prefix(&document.value, usize::MAX);
    let table = match whole {
        Ok(table) => table,
        Err(mut failure) => {
            // The library reports no position, so bisect for the shortest prefix that fails.
            let (mut passing, mut failing) = (0, count);
            while passing + 1 < failing {
                let middle = passing.midpoint(failing);
                match compile_prefix(&document.value, middle).1 {
                    Ok(_) => passing = middle,
                    Err(earlier) => (failing, failure) = (middle, earlier),
                }
            }
            return Err(mistake(&failure.pointer, failure.message));
        }
    };
    let meter = Meter::for_checks(source.len());
    let records = table.types.iter().filter_map(|of| match &of.shape {
        Shape::Record(fields) => Some(fields),
        _ => None,
    });
    for field in records.flatten() {
        let Some((pointer, value)) = &field.default else { continue };
        check_default(&table, field.type_index, value, &meter).map_err(|violation| {
            let violation = in_field(&field.name, violation);
            mistake(pointer, format!("the default of {violation}"))
        })?;
    }
    Ok(table)
}

struct Failure {
    /// The JSON Pointer of the last type or field that was read.
    pointer: String,
    message: String,
}

/// Compiles at most the first `most` types and fields, and returns their count.
fn compile_prefix(schema: &Json, most: usize) -> (usize, Result<Table, Failure>) {
    let mut cut = SchemaPrefix { left: most, last: String::new() };
    let table = cut.of_type(schema, "", 0).and_then(|schema| {
        let schema = Schema::parse(schema.unwrap_or_default());
        Table::new(&schema.map_err(|error| error.to_string())?)
    });
    (most - cut.left, table.map_err(|message| Failure { pointer: cut.last, message }))
}

/// Copies a prefix of a schema for the library.
struct SchemaPrefix {
    left: usize,
    last: String,
}

impl SchemaPrefix {
    fn take(&mut self, pointer: &str) -> bool {
        if self.left == 0 {
            return false;
        }
        self.left -= 1;
        pointer.clone_into(&mut self.last);
        true
    }

    fn of_type(
        &mut self,
        schema: &Json,
        pointer: &str,
        depth: usize,
    ) -> Result<Option<Json>, String> {
        if !self.take(pointer) {
            return Ok(None);
        }
        if depth > NESTING_MAX {
            return Err(format!(
                "types are nested deeper than {NESTING_MAX} levels; define some earlier, and refer to them by name"
            ));
        }
        let members = match schema {
            Json::Object(members) => members,
            Json::Array(branches) => {
                let all = branches.iter().enumerate().filter_map(|(index, branch)| {
                    self.of_type(branch, &format!("{pointer}/{index}"), depth + 1).transpose()
                });
                return all.collect::<Result<Json, _>>().map(Some);
            }
            Json::Null => return Err(r#"the type "null" needs its quotes"#.into()),
            _ => return Ok(Some(schema.clone())),
        };
        let mut copy = attributes(
            members,
            &["symbols", "size", "default", "logicalType", "precision", "scale"],
        )?;
        for (key, inner) in ["type", "items", "values", "fields"]
            .iter()
            .filter_map(|&key| Some((key, members.get(key)?)))
        {
            let pointer = format!("{pointer}/{key}");
            let inner = match (key, inner) {
                ("type", Json::String(_)) => inner.clone(),
                ("fields", Json::Array(fields)) => self.fields(fields, &pointer, depth + 1)?,
                ("fields", _) => return Err("`fields` must be an array".into()),
                _ => match self.of_type(inner, &pointer, depth + 1)? {
                    Some(inner) => inner,
                    None if key == "type" => return Ok((depth == 0).then(|| "null".into())),
                    None => "null".into(),
                },
            };
            copy.insert(key.into(), inner);
        }
        Ok(Some(copy.into()))
    }

    fn fields(&mut self, fields: &[Json], pointer: &str, depth: usize) -> Result<Json, String> {
        let mut copies = Vec::new();
        for (index, field) in fields.iter().enumerate() {
            let pointer = format!("{pointer}/{index}");
            if !self.take(&pointer) {
                break;
            }
            let members =
                field.as_object().ok_or("a field must be an object with `name` and `type`")?;
            let mut copy = attributes(members, &[])?;
            if let Some(of) = members.get("type") {
                let of = self.of_type(of, &format!("{pointer}/type"), depth)?;
                copy.insert("type".into(), of.unwrap_or_else(|| "null".into()));
            }
            if let Some(default) = members.get("default") {
                copy.insert(DEFAULT.into(), json!([format!("{pointer}/default"), default]));
            }
            copies.push(Json::Object(copy));
        }
        Ok(copies.into())
    }
}

/// Copies a type's or field's names and the `further` keys. Other keys do not affect data.
fn attributes(members: &Map<String, Json>, further: &[&str]) -> Result<Map<String, Json>, String> {
    let mut copy = Map::new();
    for (key, value) in members {
        let key = match key.as_str() {
            "name" | "namespace"
                if value.as_str().is_some_and(|name| name.len() > NAME_BYTES_MAX) =>
            {
                return Err(format!("a name is longer than {NAME_BYTES_MAX} bytes; shorten it"));
            }
            "namespace" if value.is_null() => continue,
            "aliases" => ALIASES,
            key if ["name", "namespace"].contains(&key) || further.contains(&key) => key,
            _ => continue,
        };
        copy.insert(key.into(), value.clone());
    }
    Ok(copy)
}
