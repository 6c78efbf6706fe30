//! Inlines the definition files that `[[schema]]` refers to. The caller does the file IO.

use std::path::{Component, Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::text_decoding::decode;
use broker_config::{ProtobufSchema, SchemaVersion};

use crate::json::bundle::{SchemaFiles, bundle};
use crate::json::document::Document;

/// How far above a definition's directory the root of its source tree may be.
const ANCESTORS_MAX: usize = 5;

type Read<'a> = &'a mut dyn FnMut(&Path) -> Result<Vec<u8>, String>;

/// Replaces a version's `file` with its content, and returns the file name.
///
/// # Errors
/// The first error from `read`, or a `$ref` to a file that is not a schema.
pub fn inline_file(
    version: &mut SchemaVersion,
    is_file: &dyn Fn(&Path) -> bool,
    read: Read,
) -> Result<Option<String>, String> {
    let is_json = version.json_schema.is_some();
    if let Some(text) = version.json_schema.as_mut().or(version.avro.as_mut()) {
        let Some(file) = text.file.take() else { return Ok(None) };
        text.source = decode(read(Path::new(&file))?);
        if is_json {
            let mut tree = Tree::for_file(&file, is_file, read)?;
            let name = tree.file.to_string_lossy().into_owned();
            text.source = bundle(&name, std::mem::take(&mut text.source), &mut tree)?;
        }
        return Ok(Some(file));
    }
    let Some(protobuf) = &mut version.protobuf else { return Ok(None) };
    let Some(file) = protobuf.file.take() else { return Ok(None) };
    let path = Path::new(&file);
    let bytes = read(path)?;
    if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("proto")) {
        protobuf.source = decode(bytes);
        add_imports(protobuf, &mut Tree::for_file(&file, is_file, read)?)?;
    } else {
        protobuf.descriptor_set = STANDARD.encode(bytes);
    }
    Ok(Some(file))
}

/// Resolves `..` without following links.
fn normalise(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => _ = normal.pop(),
            _ => normal.push(part),
        }
    }
    normal
}

/// The files around a definition. It may come from a third party, and exports show what it embeds,
/// so it must not reach unrelated files.
struct Tree<'a> {
    /// The definition's absolute path.
    file: PathBuf,
    is_file: &'a dyn Fn(&Path) -> bool,
    read: Read<'a>,
}

impl<'a> Tree<'a> {
    fn for_file(
        file: &str,
        is_file: &'a dyn Fn(&Path) -> bool,
        read: Read<'a>,
    ) -> Result<Self, String> {
        let file = std::path::absolute(file).map_err(|error| format!("{file}: {error}"))?;
        Ok(Self { file: normalise(&file), is_file, read })
    }

    /// Finds `name` in the directory of `from`, or in its nearest ancestor within the tree.
    fn locate(&self, from: &Path, name: &str) -> Option<PathBuf> {
        let dirs = self.file.ancestors().skip(1).take(1 + ANCESTORS_MAX);
        let top = dirs.filter(|dir| dir.parent().is_some()).last()?;
        let dirs = from.ancestors().skip(1).take_while(|dir| dir.starts_with(top));
        dirs.filter(|_| Path::new(name).is_relative())
            .map(|dir| normalise(&dir.join(name)))
            .find(|path| path.starts_with(top) && (self.is_file)(path))
    }

    /// Whether a file is in or below the definition's directory, and not hidden.
    fn contains_file(&self, path: &Path) -> bool {
        let below = self.file.parent().and_then(|dir| path.strip_prefix(dir).ok());
        below.is_some_and(|it| it.iter().all(|part| !part.as_encoded_bytes().starts_with(b".")))
    }
}

/// Configuration files also use `$schema`, but do not name a draft.
fn is_schema(text: &str) -> bool {
    Document::read(text).is_ok_and(|Document { value, .. }| {
        value["$id"].is_string()
            || value["$schema"].as_str().is_some_and(|uri| uri.contains("//json-schema.org/"))
    })
}

impl SchemaFiles for Tree<'_> {
    fn find(&mut self, from: &str, path: &str) -> Option<String> {
        // An `$id` often omits the extension.
        let locate = |name: &str| self.locate(Path::new(from), name);
        Some(locate(path).or_else(|| locate(&format!("{path}.json")))?.to_str()?.to_owned())
    }

    fn names(&self) -> Vec<String> {
        Vec::new()
    }

    fn read(&mut self, name: &str) -> Result<String, String> {
        let text = decode((self.read)(Path::new(name))?);
        if self.contains_file(Path::new(name)) || is_schema(&text) {
            return Ok(text);
        }
        Err(format!(
            "{name} is hidden or outside the schema's directory: if it is a schema, add $schema or $id"
        ))
    }
}

/// Adds the imported files. The compiler reports missing imports.
fn add_imports(schema: &mut ProtobufSchema, tree: &mut Tree<'_>) -> Result<(), String> {
    let texts = std::iter::once(&schema.source).chain(schema.imports.values());
    let mut wanted: Vec<_> = texts.flat_map(|text| imports_of(text)).collect();
    while let Some(name) = wanted.pop() {
        let is_below = Path::new(&name).components().all(|it| matches!(it, Component::Normal(_)));

        if is_below
            && !schema.imports.contains_key(&name)
            && let Some(path) = tree.locate(&tree.file, &name)
            && (tree.contains_file(&path) || path.extension().is_some_and(|it| it == "proto"))
        {
            let text = decode((tree.read)(&path)?);
            wanted.extend(imports_of(&text));
            schema.imports.insert(name, text);
        }
    }
    Ok(())
}

/// The first string after each `import`. A match in a comment only adds an unused file.
fn imports_of(text: &str) -> impl Iterator<Item = String> {
    let after = text.match_indices("import").map(|(at, _)| &text[at..]);
    after.filter_map(|rest| rest.split(['"', '\'']).nth(1)).map(str::to_owned)
}
