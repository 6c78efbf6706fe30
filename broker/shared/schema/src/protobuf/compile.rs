//! Compiles `.proto` sources or a descriptor set into descriptors, without file IO.

use std::cell::Cell;
use std::collections::BTreeMap;

use base64::Engine as _;
use broker_config::{ProtobufSchema, text_decoding};
use miette::Diagnostic as _;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{FileDescriptorProto, FileDescriptorSet};
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage, Value};
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

use crate::format::CompileError;

/// The name of `source` among the files.
const SOURCE: &str = "(source)";
/// The compiler follows imports by recursion.
const FILES_MAX: usize = 100;
/// Maximum messages, fields, values, options and so on across all files. The compiler's error
/// reporting takes quadratic time.
const DECLARATIONS_MAX: usize = 10_000;
/// Maximum name parts and nested messages in an option. The compiler recurses for each.
const OPTION_PARTS_MAX: usize = 32;
/// The compiler copies a name into the full name of every nested declaration.
const NAME_BYTES_MAX: usize = 200;
const NO_EDITIONS: &str = r#"editions are not supported; write syntax = "proto3" or "proto2""#;

pub(super) fn error_at(message: impl Into<String>) -> CompileError {
    CompileError { position: None, message: message.into() }
}

/// Compiles the files, and also returns the main file's top-level messages.
pub(super) fn compile(
    schema: &ProtobufSchema,
) -> Result<(DescriptorPool, Vec<MessageDescriptor>), CompileError> {
    let mut files = Files::default();
    let roots = match (schema.source.trim().is_empty(), schema.descriptor_set.is_empty()) {
        (false, true) => {
            let imports = schema.imports.iter().map(|(name, source)| (name.as_str(), source));
            let all = imports.chain([(SOURCE, &schema.source)]);
            let clean = |source: &String| text_decoding::decode(source.clone().into_bytes());
            files.texts = all.map(|(name, source)| (name.into(), clean(source))).collect();
            vec![SOURCE.to_owned()]
        }
        (true, false) => {
            files.compiled = descriptor_set(&schema.descriptor_set)?;
            files.compiled.iter().map(|file| file.name().to_owned()).collect()
        }
        _ => {
            return Err(error_at("specify either the text of a .proto file or a descriptor set"));
        }
    };
    let texts = files.texts.clone();
    let mut compiler = Compiler::with_file_resolver(files);
    compiler.open_files(&roots).map_err(|error| to_compile_error(&error, &texts))?;
    let pool = compiler.descriptor_pool();
    // protoc writes a file after those that it imports.
    let main = roots.last().and_then(|name| pool.get_file_by_name(name));
    Ok((pool, main.map(|file| file.messages().collect()).unwrap_or_default()))
}

fn descriptor_set(base64: &str) -> Result<Vec<FileDescriptorProto>, CompileError> {
    let base64: String = base64.split_whitespace().collect();
    let bytes = base64::engine::general_purpose::STANDARD.decode(base64);
    let bytes = bytes.map_err(|_| error_at("the descriptor set is not Base64"))?;
    let set = FileDescriptorSet::decode(&*bytes).ok().filter(|set| !set.file.is_empty());
    let advice = "not a valid descriptor set; generate one with `protoc --include_imports --descriptor_set_out=FILE`";
    let files = set.ok_or_else(|| error_at(advice))?.file;
    // The compiler panics on any other syntax.
    if files.iter().any(|it| !matches!(it.syntax.as_deref(), None | Some("proto2" | "proto3"))) {
        return Err(error_at(NO_EDITIONS));
    }
    Ok(files
        .into_iter()
        .map(|file| FileDescriptorProto { source_code_info: None, ..file })
        .collect())
}

#[derive(Default)]
struct Files {
    texts: BTreeMap<String, String>,
    compiled: Vec<FileDescriptorProto>,
    opened: Cell<usize>,
    declarations: Cell<usize>,
}

/// ConfigMap keys cannot contain `/`, so an import also resolves by its base name.
fn text_of<'a>(texts: &'a BTreeMap<String, String>, name: &str) -> Option<&'a String> {
    texts.get(name).or_else(|| texts.get(name.rsplit('/').next()?))
}

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        self.opened.update(|count| count + 1);
        if self.opened.get() > FILES_MAX {
            return Err(Error::new(format!("there are more than {FILES_MAX} files; merge some")));
        }
        // Newer copies of Google's files have options that the compiler doesn't know.
        if let Ok(well_known) = GoogleFileResolver::new().open_file(name) {
            return Ok(well_known);
        }
        let compiled = self.compiled.iter().find(|file| file.name() == name);
        let file = match (compiled, text_of(&self.texts, name)) {
            (Some(compiled), _) => File::from(compiled.clone()),
            (None, Some(source)) => File::from_source(name, source)?,
            (None, None) => return Err(Error::file_not_found(name)),
        };
        let mut declared = file.file_descriptor_proto().clone();
        declared.source_code_info = None;
        let mut dynamic = DynamicMessage::new(declared.descriptor());
        dynamic.transcode_from(&declared).map_err(Error::new)?;
        self.check_complexity(&dynamic).map_err(Error::new)?;
        Ok(file)
    }
}

impl Files {
    /// Rejects a declaration that would take the compiler too much time or stack, or make it panic.
    fn check_complexity(&self, declaration: &DynamicMessage) -> Result<(), String> {
        self.declarations.update(|count| count + 1);
        if self.declarations.get() > DECLARATIONS_MAX {
            return Err(format!(
                "there are more than {DECLARATIONS_MAX} declarations; remove the unused ones"
            ));
        }
        let is_file = declaration.descriptor().name() == "FileDescriptorProto";
        for (field, value) in declaration.fields() {
            let parts = match (field.name(), value) {
                ("name", Value::List(parts)) => parts.len(),
                ("aggregate_value", Value::String(text)) => text.matches(['{', '<']).count(),
                ("name" | "package", Value::String(name)) if name.len() > NAME_BYTES_MAX => {
                    return Err(format!(
                        "a name is longer than {NAME_BYTES_MAX} bytes; shorten it"
                    ));
                }
                ("name", Value::String(name)) if !is_file && !is_identifier(name) => {
                    return Err(format!("{name:?} is not a valid name; generate the file again"));
                }
                ("package", Value::String(name))
                    if !name.is_empty() && !name.split('.').all(is_identifier) =>
                {
                    return Err(format!("{name:?} is not a valid name; generate the file again"));
                }
                _ => 0,
            };
            if parts > OPTION_PARTS_MAX {
                return Err(format!("an option has more than {OPTION_PARTS_MAX} parts; remove it"));
            }
            let values = value.as_list().unwrap_or(std::slice::from_ref(value));
            values
                .iter()
                .filter_map(Value::as_message)
                .try_for_each(|inner| self.check_complexity(inner))?;
        }
        Ok(())
    }
}

/// The compiler assumes this of the names in a descriptor set.
fn is_identifier(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn to_compile_error(error: &Error, texts: &BTreeMap<String, String>) -> CompileError {
    let mut message = error.to_string();
    if message.contains("'edition'") || message.contains("'editions'") {
        message = NO_EDITIONS.into();
    } else if error.is_file_not_found() {
        message.push_str("; add it to the imports, or to the descriptor set");
    } else if let Some(help) = error.help() {
        message = format!("{message}; {help}");
    }
    // When two declarations conflict, report the later one.
    let offset = error.labels().into_iter().flatten().map(|label| label.offset()).max();
    let position = error.file().and_then(|name| {
        let source = text_of(texts, name)?;
        let before = &source[..source.floor_char_boundary(offset?)];
        let column = before.chars().rev().take_while(|character| *character != '\n').count();
        Some((before.matches('\n').count() as u32 + 1, column as u32 + 1))
    });
    let found = CompileError { position, message };
    match error.file() {
        None | Some(SOURCE) => found,
        // A position would be misread as referring to `source`.
        Some(name) => error_at(format!("in {name}: {found}")),
    }
}
