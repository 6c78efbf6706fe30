//! Inlines the definition files that `[[schema]]` refers to. The caller does the file IO.

use std::path::{Component, Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::text_decoding::decode;
use broker_config::{ProtobufSchema, SchemaVersion};

use crate::json::bundle::{SchemaFiles, bundle};

type Read<'a> = &'a mut dyn FnMut(&Path) -> Result<Vec<u8>, String>;

/// Replaces a version's `file` with its content, and returns the file name.
///
/// # Errors
/// The first error from `read`.
pub fn fill(
    version: &mut SchemaVersion,
    is_file: &dyn Fn(&Path) -> bool,
    read: Read,
) -> Result<Option<String>, String> {
    let is_json = version.json_schema.is_some();
    if let Some(text) = version.json_schema.as_mut().or(version.avro.as_mut()) {
        let Some(file) = text.file.take() else { return Ok(None) };
        text.source = decode(read(Path::new(&file))?);
        if is_json {
            text.source =
                bundle(&file, std::mem::take(&mut text.source), &mut Tree { is_file, read })?;
        }
        return Ok(Some(file));
    }
    let Some(protobuf) = &mut version.protobuf else { return Ok(None) };
    let Some(file) = protobuf.file.take() else { return Ok(None) };
    let path = Path::new(&file);
    let bytes = read(path)?;
    if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("proto")) {
        protobuf.source = decode(bytes);
        add_imports(protobuf, path.parent().unwrap_or(path), is_file, read)?;
    } else {
        protobuf.descriptor_set = STANDARD.encode(bytes);
    }
    Ok(Some(file))
}

/// The path of an import, in `dir` or its nearest ancestor. The root of a source tree is unknown.
fn locate(dir: &Path, name: &str, is_file: &dyn Fn(&Path) -> bool) -> Option<PathBuf> {
    let mut candidates = dir.ancestors().filter(|_| Path::new(name).is_relative()).map(|dir| {
        let mut path = PathBuf::new();
        for part in dir.join(name).components() {
            match part {
                Component::ParentDir if path.file_name().is_some() => _ = path.pop(),
                _ => path.push(part),
            }
        }
        path
    });
    candidates.find(|path| is_file(path))
}

/// The files around a JSON Schema.
struct Tree<'a> {
    is_file: &'a dyn Fn(&Path) -> bool,
    read: Read<'a>,
}

impl SchemaFiles for Tree<'_> {
    fn find(&mut self, from: &str, path: &str) -> Option<String> {
        Some(locate(Path::new(from).parent()?, path, self.is_file)?.to_str()?.to_owned())
    }

    fn names(&self) -> Vec<String> {
        Vec::new()
    }

    fn read(&mut self, name: &str) -> Result<String, String> {
        (self.read)(Path::new(name)).map(decode)
    }
}

/// Adds the imported files. The compiler reports missing imports.
fn add_imports(
    schema: &mut ProtobufSchema,
    dir: &Path,
    is_file: &dyn Fn(&Path) -> bool,
    read: Read,
) -> Result<(), String> {
    let texts = std::iter::once(&schema.source).chain(schema.imports.values());
    let mut wanted: Vec<_> = texts.flat_map(|text| imports_of(text)).collect();
    while let Some(name) = wanted.pop() {
        let is_below = Path::new(&name).components().all(|it| matches!(it, Component::Normal(_)));

        if is_below
            && !schema.imports.contains_key(&name)
            && let Some(path) = locate(dir, &name, is_file)
        {
            let text = decode(read(&path)?);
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
