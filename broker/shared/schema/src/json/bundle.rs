//! Embeds the files that a JSON Schema refers to, so that brokers get one definition.
//!
//! Each file becomes a resource with its own `$id`, and keeps its draft, pointers and anchors.
//! Spec: JSON Schema Core 2020-12 section 9.3.

use std::collections::{BTreeMap, BTreeSet};

use jsonschema::uri;
use serde_json::{Map, Value, json};

use super::document::{Document, each_subschema};

const FILES_MAX: usize = 256;
const BASE: &str = "dunlin://files/";

/// The files beside a definition.
pub trait SchemaFiles {
    /// The name of the file at `path`, relative to the file `from`, if there is one.
    fn find(&mut self, from: &str, path: &str) -> Option<String>;
    /// The files to search for an `$id`.
    fn names(&self) -> Vec<String>;
    /// A file's content.
    ///
    /// # Errors
    /// It cannot be read.
    fn read(&mut self, name: &str) -> Result<String, String>;
}

/// Returns the file `name` with the files that it refers to, or unchanged if there are none. The
/// compiler reports references that stay unresolved.
///
/// # Errors
/// A referenced file is unreadable or malformed, or there are too many.
pub fn bundle(name: &str, source: String, files: &mut dyn SchemaFiles) -> Result<String, String> {
    let Some(Ok(root)) = source.contains("$ref").then(|| Document::read(&source)) else {
        return Ok(source);
    };
    let (names, read) = (vec![name.to_owned()], BTreeMap::new());
    let mut bundler = Bundler { files, names, read, by_id: None, has_links: false };
    let mut root = bundler.rewrite_references(0, root.value, &Value::Null);
    let (mut embedded, draft) = (Map::new(), root["$schema"].clone());
    while let Some(name) = bundler.names.get(embedded.len() + 1).cloned() {
        if embedded.len() == FILES_MAX {
            return Err(format!("it refers to more than {FILES_MAX} files: merge some"));
        }
        let schema = bundler.load(&name).clone()?;
        let number = embedded.len() + 1;
        let key = format!("{} ({number})", name.rsplit('/').next().unwrap_or_default());
        embedded.insert(key, bundler.rewrite_references(number, schema, &draft));
    }
    let Some(members) = root.as_object_mut().filter(|_| bundler.has_links) else {
        return Ok(source);
    };
    let keyword = if is_draft(&draft, "draft-0") { "definitions" } else { "$defs" };
    if let Value::Object(own) = members.entry(keyword).or_insert(json!({})) {
        own.extend(embedded);
    }
    Ok(root.to_string())
}

fn is_draft(named: &Value, prefix: &str) -> bool {
    named.as_str().is_some_and(|uri| uri.contains(prefix))
}

fn id_of(schema: &Map<String, Value>) -> Option<String> {
    Some(schema.get("$id").or(schema.get("id"))?.as_str()?.trim_end_matches('#').to_owned())
}

/// Resolves a reference against an `$id`.
fn resolve_reference(base: Option<&String>, address: &str) -> String {
    let resolve =
        |base: &String| uri::resolve_against(&uri::from_str(base).ok()?.borrow(), address).ok();
    base.filter(|base| base.contains(':'))
        .and_then(resolve)
        .map_or(address.to_owned(), |uri| uri.to_string())
}

/// Whether two URLs are in different directories of one host, as versions are. Mirrors differ in the host.
fn is_other_version(url: &str, other: &str) -> bool {
    let dirs = [url, other].map(|it| it.split_once("//")?.1.rsplit_once('/').map(|(dir, _)| dir));
    matches!(dirs, [Some(a), Some(b)] if a != b && a.split('/').next() == b.split('/').next())
}

struct Bundler<'a> {
    files: &'a mut dyn SchemaFiles,
    /// The root and the referenced files. A file's position determines its new `$id`.
    names: Vec<String>,
    read: BTreeMap<String, Result<Value, String>>,
    by_id: Option<BTreeMap<String, String>>,
    has_links: bool,
}

impl Bundler<'_> {
    /// Gives a file its new `$id`, and points its references at those of the others.
    fn rewrite_references(&mut self, number: usize, schema: Value, root_draft: &Value) -> Value {
        let draft = schema.get("$schema").unwrap_or(root_draft).clone();
        let mut schema = if schema.is_object() { schema } else { json!({"allOf": [schema]}) };
        let (base, mut inner) = (schema.as_object().and_then(id_of), BTreeSet::new());
        each_subschema(&mut schema, &mut |part| {
            inner.extend(id_of(part).filter(|id| Some(id) != base.as_ref()))
        });
        each_subschema(&mut schema, &mut |part| {
            let Some(Value::String(reference)) = part.get_mut("$ref") else { return };
            let address = reference.split('#').next().unwrap_or_default().to_owned();
            if address.is_empty()
                || inner.contains(&address)
                || address.contains("//json-schema.org/")
            {
                return;
            }
            let id = resolve_reference(base.as_ref(), &address);
            let target = if Some(&id) == base.as_ref() {
                Some(number)
            } else {
                self.find(number, &address, &id)
            };
            if let Some(target) = target {
                reference.replace_range(..address.len(), &format!("{BASE}{target}"));
            }
        });
        // Up to draft 7, `$ref` hides all its siblings, including `$id`.
        if let Some(members) = schema.as_object_mut().filter(|_| is_draft(&draft, "draft-0"))
            && let Some(reference) = members.remove("$ref")
        {
            members.retain(|keyword, _| {
                ["$schema", "definitions", "$defs"].contains(&keyword.as_str())
            });
            members.insert("allOf".into(), json!([{"$ref": reference}]));
        }
        schema[if is_draft(&draft, "draft-04") { "id" } else { "$id" }] =
            format!("{BASE}{number}").into();
        schema
    }

    /// Reads and parses a file once.
    fn load(&mut self, name: &str) -> &Result<Value, String> {
        self.read.entry(name.to_owned()).or_insert_with(|| {
            let document = Document::read(&self.files.read(name)?);
            document.map(|it| it.value).map_err(|error| format!("in {name}: {error}"))
        })
    }

    fn id_in(&mut self, name: &str) -> Option<String> {
        id_of(self.load(name).as_ref().ok()?.as_object()?)
    }

    /// Finds a file by its `$id`, by its path, or by the longest end of a URL's path.
    fn find(&mut self, from: usize, address: &str, id: &str) -> Option<usize> {
        if self.by_id.is_none() {
            let names = self.files.names().into_iter();
            self.by_id = Some(names.filter_map(|name| Some((self.id_in(&name)?, name))).collect());
        }
        let own = self.names[from].clone();
        let path = address.strip_prefix("file:").unwrap_or(address);
        let mut ends = path.match_indices('/').map(|(at, _)| &path[at + 1..]);
        let by_id = self.by_id.as_ref()?.get(id).cloned();
        let name = by_id.or_else(|| match path.contains("//") {
            false => self.files.find(&own, path),
            true => ends.find_map(|end| {
                self.files.find(&own, end).filter(|name| {
                    *name != own && !self.id_in(name).is_some_and(|it| is_other_version(id, &it))
                })
            }),
        })?;
        self.has_links = true;
        if !self.names.contains(&name) {
            self.names.push(name.clone());
        }
        self.names.iter().position(|known| *known == name)
    }
}
