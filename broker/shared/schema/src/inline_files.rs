//! Inlines the definition files that `[[schema]]` refers to. The caller does the file IO.

use std::path::{Component, Path};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::text_decoding::decode;
use broker_config::{ProtobufSchema, SchemaVersion};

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
    if let Some(text) = version.json_schema.as_mut().or(version.avro.as_mut()) {
        let Some(file) = text.file.take() else { return Ok(None) };
        text.source = decode(read(Path::new(&file))?);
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

/// Adds the imported files under the directory. The compiler reports missing imports.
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
        let path = dir.join(&name);
        if is_below && !schema.imports.contains_key(&name) && is_file(&path) {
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
