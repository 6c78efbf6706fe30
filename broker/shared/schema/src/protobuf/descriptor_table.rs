//! Protobuf descriptors flattened into arrays. Lookups in the library's descriptors would contend
//! on a reference count shared by all workers.

use std::collections::HashMap;

use prost_reflect::{Cardinality, DescriptorPool, EnumDescriptor, Kind, MessageDescriptor, Syntax};

use super::compile::error_at;
use crate::format::CompileError;

#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) messages: Vec<Message>,
    /// The sorted numbers of each closed enum.
    pub(super) enums: Vec<Vec<i32>>,
    names: HashMap<String, Vec<usize>>,
    enum_indices: HashMap<String, usize>,
}

#[derive(Debug)]
pub(super) struct Message {
    pub(super) descriptor: MessageDescriptor,
    /// Includes extensions. Sorted by number.
    pub(super) fields: Vec<Field>,
    pub(super) required: usize,
    /// How many extensions and oneof members the library scans per field.
    pub(super) searched: usize,
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) number: u32,
    pub(super) name: Box<str>,
    pub(super) shape: Shape,
    pub(super) is_repeated: bool,
    /// Its position among the required fields.
    pub(super) required: Option<usize>,
}

/// A field type, reduced to the distinctions that validation needs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    Bool,
    /// Also an open enum.
    Int32,
    /// Also `sint32`.
    Uint32,
    Varint64,
    ClosedEnum(usize),
    Fixed32,
    Fixed64,
    Text,
    Bytes,
    Message(usize),
    Group(usize),
}

impl Message {
    #[inline]
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        // Most messages number their fields from 1 without a gap.
        let guess = self.fields.get(number as usize - 1).filter(|field| field.number == number);
        guess.or_else(|| {
            let index = self.fields.binary_search_by_key(&number, |field| field.number);
            self.fields.get(index.ok()?)
        })
    }
}

/// Whether only the declared values are valid, as in Protobuf 2.
pub(super) fn is_closed(of: &EnumDescriptor) -> bool {
    of.parent_file().syntax() == Syntax::Proto2
}

impl Table {
    pub(super) fn new(pool: &DescriptorPool) -> Result<Self, CompileError> {
        let mut table = Self::default();
        for (index, message) in pool.all_messages().enumerate() {
            let below = message.full_name()[message.package_name().len()..].trim_start_matches('.');
            for short in [message.name(), below] {
                let named = table.names.entry(short.into()).or_default();
                if named.last() != Some(&index) {
                    named.push(index);
                }
            }
        }
        for (index, message) in pool.all_messages().enumerate() {
            table.names.insert(message.full_name().into(), vec![index]);
        }
        for message in pool.all_messages() {
            let message = table.message(&message)?;
            table.messages.push(message);
        }
        Ok(table)
    }

    /// Finds messages by full name, name without the package, or last name component.
    pub(super) fn find(&self, name: &str) -> &[usize] {
        self.names.get(name.trim_start_matches('.')).map_or(&[], Vec::as_slice)
    }

    fn message(&mut self, message: &MessageDescriptor) -> Result<Message, CompileError> {
        if message.is_map_entry() && !is_valid_map_entry(message) {
            return Err(error_at(format!("{} is not a valid map entry", message.full_name())));
        }
        let own = message.fields().map(|field| {
            (
                field.number(),
                field.name().into(),
                field.kind(),
                field.is_group(),
                field.cardinality(),
            )
        });
        let extensions = message.extensions().map(|field| {
            (
                field.number(),
                field.name().into(),
                field.kind(),
                field.is_group(),
                field.cardinality(),
            )
        });
        let (mut fields, mut required) = (Vec::<Field>::new(), 0);
        for (number, name, kind, is_group, cardinality) in own.chain(extensions) {
            // An entry without a value stands for an empty message.
            let needs_content = message.is_map_entry()
                && kind.as_message().is_some_and(|of| of.fields().any(|field| field.is_required()));
            let is_required = cardinality == Cardinality::Required || needs_content;
            fields.push(Field {
                number,
                name,
                shape: self.shape(&kind, is_group)?,
                is_repeated: cardinality == Cardinality::Repeated,
                required: is_required.then_some(required),
            });
            required += usize::from(is_required);
        }
        fields.sort_by_key(|field| field.number);
        if let Some([_, twice]) = fields.windows(2).find(|pair| pair[0].number == pair[1].number) {
            let (name, number) = (message.full_name(), twice.number);
            return Err(error_at(format!("{name} has two extensions with the number {number}")));
        }
        let members = message.oneofs().map(|oneof| oneof.fields().len()).max().unwrap_or(0);
        let searched = members + message.extensions().len();
        Ok(Message { descriptor: message.clone(), fields, required, searched })
    }

    fn shape(&mut self, kind: &Kind, is_group: bool) -> Result<Shape, CompileError> {
        Ok(match kind {
            Kind::Bool => Shape::Bool,
            Kind::Int32 => Shape::Int32,
            Kind::Uint32 | Kind::Sint32 => Shape::Uint32,
            Kind::Int64 | Kind::Uint64 | Kind::Sint64 => Shape::Varint64,
            Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => Shape::Fixed32,
            Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => Shape::Fixed64,
            Kind::String => Shape::Text,
            Kind::Bytes => Shape::Bytes,
            Kind::Message(of) if is_group && of.is_map_entry() => {
                return Err(error_at(format!("{} is both a group and a map", of.full_name())));
            }
            Kind::Message(of) if is_group => Shape::Group(self.find(of.full_name())[0]),
            Kind::Message(of) => Shape::Message(self.find(of.full_name())[0]),
            Kind::Enum(of) if is_closed(of) => {
                let name = of.full_name().into();
                Shape::ClosedEnum(*self.enum_indices.entry(name).or_insert_with(|| {
                    let mut numbers = Vec::from_iter(of.values().map(|value| value.number()));
                    numbers.sort_unstable();
                    self.enums.push(numbers);
                    self.enums.len() - 1
                }))
            }
            Kind::Enum(_) => Shape::Int32,
        })
    }
}

/// The library panics on other entries, which `option map_entry` or a descriptor set can declare.
fn is_valid_map_entry(entry: &MessageDescriptor) -> bool {
    let is_key = |kind| {
        !matches!(kind, Kind::Float | Kind::Double | Kind::Bytes | Kind::Message(_) | Kind::Enum(_))
    };
    entry.fields().len() + entry.extensions().len() == 2
        && entry.fields().all(|field| field.cardinality() == Cardinality::Optional)
        && entry.get_field(1).is_some_and(|key| is_key(key.kind()))
        && entry.get_field(2).is_some_and(|value| !value.is_group())
}
