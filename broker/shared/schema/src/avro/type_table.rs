//! A flat table of an Avro schema's types, with all names resolved.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use apache_avro::Schema;
use apache_avro::schema::{InnerDecimalSchema, Name, RecordField, UuidSchema};
use broker_sql::Value;
use serde_json::Value as Json;

use super::parse::{ALIASES, DEFAULT};

/// The index of the root type.
pub(super) const ROOT: usize = 0;

#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) types: Vec<Type>,
}

#[derive(Debug)]
pub(super) struct Type {
    pub(super) shape: Shape,
    pub(super) name: Option<Name>,
    /// Former names, without their namespaces.
    pub(super) aliases: Vec<String>,
    /// The library's type, with its logical type, unless it is an enum or holds other types.
    pub(super) simple: Option<Schema>,
}

/// A type's wire encoding. A logical type uses that of its underlying type.
#[derive(Debug)]
pub(super) enum Shape {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    Text { is_uuid: bool },
    Fixed(usize),
    Enum { symbols: Vec<Arc<str>>, has_default: bool },
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(Vec<Field>),
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: Arc<str>,
    pub(super) aliases: Vec<String>,
    pub(super) type_index: usize,
    /// Its JSON Pointer in the schema's text, and its value.
    pub(super) default: Option<(String, Value)>,
}

impl Shape {
    pub(super) const fn keyword(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::Text { .. } => "string",
            Self::Fixed(_) => "fixed",
            Self::Enum { .. } => "enum",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
        }
    }
}

impl Table {
    pub(super) fn new(schema: &Schema) -> Result<Self, String> {
        let mut table = Self::default();
        table.add(schema, &mut HashMap::new())?;
        Ok(table)
    }

    fn add(&mut self, schema: &Schema, named: &mut HashMap<Name, usize>) -> Result<usize, String> {
        if let Schema::Ref { name } = schema {
            return named.get(name).copied().ok_or_else(|| format!("the type {name} is unknown"));
        }
        let (index, name) = (self.types.len(), schema.name().cloned());
        if let Some(name) = &name
            && named.insert(name.clone(), index).is_some()
        {
            return Err(format!("the type {name} is defined twice; refer to it by its name"));
        }
        let aliases = schema.custom_attributes().map(aliases).transpose()?.unwrap_or_default();
        self.types.push(Type { shape: Shape::Null, name, aliases, simple: None });
        self.types[index].shape = match schema {
            Schema::Array(array) => Shape::Array(self.add(&array.items, named)?),
            Schema::Map(map) => Shape::Map(self.add(&map.types, named)?),
            Schema::Union(union) => {
                let branches = union.variants().iter().map(|branch| self.add(branch, named));
                Shape::Union(branches.collect::<Result<_, _>>()?)
            }
            Schema::Record(record) => {
                let fields = record.fields.iter().map(|field| self.field(field, named));
                Shape::Record(fields.collect::<Result<_, _>>()?)
            }
            Schema::Enum(of) => Shape::Enum {
                symbols: of.symbols.iter().map(|symbol| symbol.as_str().into()).collect(),
                has_default: of.default.is_some(),
            },
            simple => {
                self.types[index].simple = Some(simple.clone());
                simple_shape(simple)
            }
        };
        Ok(index)
    }

    fn field(
        &mut self,
        field: &RecordField,
        named: &mut HashMap<Name, usize>,
    ) -> Result<Field, String> {
        let default = field.custom_attributes.get(DEFAULT).map(|hidden| {
            let value = Value::from_json(hidden[1].to_string().as_bytes());
            value.map(|value| (hidden[0].as_str().unwrap_or_default().to_owned(), value))
        });
        Ok(Field {
            name: field.name.as_str().into(),
            aliases: aliases(&field.custom_attributes)?,
            type_index: self.add(&field.schema, named)?,
            default: default.transpose().map_err(|error| error.to_string())?,
        })
    }

    /// The specification's CRC-64-AVRO of the Parsing Canonical Form. Writers differ on a `long`
    /// with a logical type: for some it becomes `"long"`, and others keep it in braces. The library's
    /// form also keeps a decimal's precision.
    pub(super) fn fingerprint(&self, keeps_braces: bool) -> u64 {
        const EMPTY: u64 = 0xC15D_213A_A4D7_A795;
        let shift = |sum: u64, _| (sum >> 1) ^ (EMPTY * (sum & 1));
        let form = self.canonical(ROOT, keeps_braces, &mut HashSet::new());
        form.bytes().fold(EMPTY, |sum, byte| (0..8).fold(sum ^ u64::from(byte), shift))
    }

    fn canonical(&self, index: usize, keeps_braces: bool, defined: &mut HashSet<usize>) -> String {
        let Type { shape, name, .. } = &self.types[index];
        let name = match name {
            Some(name) if !defined.insert(index) => return format!(r#""{name}""#),
            Some(name) => format!(r#""name":"{name}","#),
            None => String::new(),
        };
        let mut inner = |index: &usize| self.canonical(*index, keeps_braces, defined);
        let list = |items: Vec<String>| format!("[{}]", items.join(","));
        let (key, value) = match shape {
            Shape::Fixed(size) => ("size", size.to_string()),
            Shape::Enum { symbols, .. } => {
                ("symbols", list(symbols.iter().map(|symbol| format!(r#""{symbol}""#)).collect()))
            }
            Shape::Array(items) => ("items", inner(items)),
            Shape::Map(values) => ("values", inner(values)),
            Shape::Record(fields) => {
                let field = |it: &Field| {
                    format!(r#"{{"name":"{}","type":{}}}"#, it.name, inner(&it.type_index))
                };
                ("fields", list(fields.iter().map(field).collect()))
            }
            Shape::Union(branches) => return list(branches.iter().map(inner).collect()),
            _ if keeps_braces && self.types[index].logical_type().is_some() => {
                return format!(r#"{{"type":"{}"}}"#, shape.keyword());
            }
            _ => return format!(r#""{}""#, shape.keyword()),
        };
        format!(r#"{{{name}"type":"{}","{key}":{value}}}"#, shape.keyword())
    }
}

impl Type {
    /// The type's name in error messages.
    pub(super) fn describe(&self) -> String {
        let base = match (&self.name, &self.shape) {
            (Some(name), Shape::Fixed(size)) => format!("fixed {} of {size} bytes", name.name()),
            (Some(name), shape) => format!("{} {}", shape.keyword(), name.name()),
            (None, shape) => shape.keyword().to_owned(),
        };
        match self.logical_type() {
            Some(logical) => format!("{base} ({logical})"),
            None => base,
        }
    }

    pub(super) fn logical_type(&self) -> Option<String> {
        let simple = self.simple.as_ref()?;
        if let Schema::Decimal(decimal) = simple {
            let (precision, scale) = (decimal.precision, decimal.scale);
            return Some(format!("decimal with precision {precision} and scale {scale}"));
        }
        serde_json::to_value(simple).ok()?.get("logicalType")?.as_str().map(str::to_owned)
    }
}

fn aliases(attributes: &BTreeMap<String, Json>) -> Result<Vec<String>, String> {
    let Some(hidden) = attributes.get(ALIASES) else { return Ok(Vec::new()) };
    let short = |alias: &Json| Some(alias.as_str()?.rsplit('.').next()?.to_owned());
    let all = hidden.as_array().and_then(|all| all.iter().map(short).collect());
    all.ok_or_else(|| "`aliases` must be an array of names".into())
}

fn simple_shape(schema: &Schema) -> Shape {
    match schema {
        Schema::Null => Shape::Null,
        Schema::Boolean => Shape::Boolean,
        Schema::Int | Schema::Date | Schema::TimeMillis => Shape::Int,
        Schema::Float => Shape::Float,
        Schema::Double => Shape::Double,
        Schema::Bytes | Schema::BigDecimal | Schema::Uuid(UuidSchema::Bytes) => Shape::Bytes,
        Schema::String => Shape::Text { is_uuid: false },
        Schema::Uuid(UuidSchema::String) => Shape::Text { is_uuid: true },
        Schema::Fixed(fixed) | Schema::Duration(fixed) | Schema::Uuid(UuidSchema::Fixed(fixed)) => {
            Shape::Fixed(fixed.size)
        }
        Schema::Decimal(decimal) => match &decimal.inner {
            InnerDecimalSchema::Bytes => Shape::Bytes,
            InnerDecimalSchema::Fixed(fixed) => Shape::Fixed(fixed.size),
        },
        // Besides `long`, these are the times and timestamps.
        _ => Shape::Long,
    }
}
