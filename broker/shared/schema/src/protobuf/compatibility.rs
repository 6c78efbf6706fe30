//! Protobuf compatibility checks. Numbers, types and names must not change, since rules read fields
//! by name. Fields, open enum values and messages may be added or removed.

use std::collections::HashSet;

use prost_reflect::{Cardinality, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::Protobuf;
use super::descriptor_table::is_closed;
use crate::format::CanRead;

/// Maximum fields and values to compare. The worst case is quadratic.
const COMPARED_MAX: usize = 200_000;

pub(super) fn check_readable(reader: &Protobuf, writer: &Protobuf) -> CanRead {
    let mut comparison = Comparison {
        pending: vec![(reader.message().clone(), writer.message().clone())],
        allows_unknown: reader.allows_unknown,
        ..Comparison::default()
    };
    while let Some((ours, theirs)) = comparison.pending.pop() {
        if comparison.compared > COMPARED_MAX {
            return CanRead::Perhaps("the messages are too large to compare".into());
        }
        if let Err(difference) = comparison.compare_messages(&ours, &theirs) {
            return CanRead::No(difference);
        }
    }
    if writer.allows_unknown && !reader.allows_unknown {
        comparison.uncertain(|| "only one version allows unknown fields".into());
    }
    comparison.uncertainty.map_or(CanRead::Yes, CanRead::Perhaps)
}

#[derive(Default)]
struct Comparison {
    /// The reader's message, and the writer's.
    pending: Vec<(MessageDescriptor, MessageDescriptor)>,
    visited: HashSet<(String, String)>,
    compared: usize,
    allows_unknown: bool,
    uncertainty: Option<String>,
}

fn label(field: &FieldDescriptor) -> String {
    format!("the field {}.{} ({})", field.parent_message().name(), field.name(), field.number())
}

fn type_name(field: &FieldDescriptor) -> String {
    let kind = format!("{:?}", field.kind());
    match (field.is_map(), field.is_list(), field.is_group()) {
        (true, ..) => "a map".into(),
        (_, true, true) => format!("repeated group {kind}"),
        (_, true, false) => format!("repeated {kind}"),
        (_, false, true) => format!("group {kind}"),
        (_, false, false) => kind,
    }
}

fn oneof_name(field: &FieldDescriptor) -> Option<String> {
    let oneof = field.containing_oneof().filter(|oneof| !oneof.is_synthetic());
    oneof.map(|oneof| oneof.name().to_owned())
}

impl Comparison {
    fn uncertain(&mut self, sentence: impl FnOnce() -> String) {
        self.uncertainty.get_or_insert_with(sentence);
    }

    fn is_first_visit(&mut self, ours: &str, theirs: &str) -> bool {
        self.visited.insert((ours.into(), theirs.into()))
    }

    fn compare_messages(
        &mut self,
        ours: &MessageDescriptor,
        theirs: &MessageDescriptor,
    ) -> Result<(), String> {
        self.compared += 1 + ours.fields().len() + theirs.fields().len();
        for field in ours.fields() {
            let (number, label) = (field.number(), || label(&field));
            if let Some(moved) = theirs.get_field_by_name(field.name())
                && moved.number() != number
            {
                return Err(format!(
                    "{} has the number {} in the other version",
                    label(),
                    moved.number()
                ));
            }
            let written = theirs.get_field(number);
            if field.is_required() && !written.as_ref().is_some_and(FieldDescriptor::is_required) {
                return Err(format!("{} is required in only one version", label()));
            }
            match written {
                Some(written) => self.compare_fields(&field, &written)?,
                None if theirs.reserved_ranges().any(|range| range.contains(&number)) => {
                    self.uncertain(|| {
                        format!("the number of {} is reserved in the other version", label())
                    });
                }
                None => {}
            }
        }
        let unknown = theirs.fields().find(|field| ours.get_field(field.number()).is_none());
        if let Some(field) = unknown.filter(|_| !self.allows_unknown) {
            self.uncertain(|| {
                format!("{} is unknown to one version, which rejects it", label(&field))
            });
        }
        Ok(())
    }

    fn compare_fields(
        &mut self,
        ours: &FieldDescriptor,
        theirs: &FieldDescriptor,
    ) -> Result<(), String> {
        let label = label(ours);
        if ours.name() != theirs.name() {
            return Err(format!("{label} is named {} in the other version", theirs.name()));
        }
        if oneof_name(ours) != oneof_name(theirs) {
            return Err(format!("{label} is not in the same oneof in both versions"));
        }
        let types = || {
            format!(
                "{label} is {} in one version and {} in the other",
                type_name(ours),
                type_name(theirs)
            )
        };
        let form = |field: &FieldDescriptor| {
            (field.cardinality() == Cardinality::Repeated, field.is_map(), field.is_group())
        };
        if form(ours) != form(theirs) {
            return Err(types());
        }
        match (ours.kind(), theirs.kind()) {
            (Kind::Message(ours), Kind::Message(theirs)) => {
                if self.is_first_visit(ours.full_name(), theirs.full_name()) {
                    self.pending.push((ours, theirs));
                }
            }
            (Kind::Enum(ours), Kind::Enum(theirs)) => self.compare_enums(&ours, &theirs)?,
            (ours, theirs) if ours == theirs => {}
            (Kind::Int64, Kind::Int32 | Kind::Uint32)
            | (Kind::Uint64, Kind::Uint32)
            | (Kind::Sint64, Kind::Sint32)
            | (Kind::Bytes, Kind::String) => {}
            // Only negative and very large numbers differ.
            (Kind::Int32 | Kind::Uint32, Kind::Int32 | Kind::Uint32)
            | (Kind::Int64 | Kind::Uint64, Kind::Int32 | Kind::Int64 | Kind::Uint64)
            | (Kind::Fixed32 | Kind::Sfixed32, Kind::Fixed32 | Kind::Sfixed32)
            | (Kind::Fixed64 | Kind::Sfixed64, Kind::Fixed64 | Kind::Sfixed64) => {
                self.uncertain(types)
            }
            _ => return Err(types()),
        }
        let [our_default, their_default] =
            [ours, theirs].map(|field| field.field_descriptor_proto().default_value.as_ref());
        if our_default != their_default && ours.default_value() != theirs.default_value() {
            return Err(format!("{label} has a different default in each version"));
        }
        Ok(())
    }

    fn compare_enums(
        &mut self,
        ours: &EnumDescriptor,
        theirs: &EnumDescriptor,
    ) -> Result<(), String> {
        if !self.is_first_visit(ours.full_name(), theirs.full_name())
            || self.compared > COMPARED_MAX
        {
            return Ok(());
        }
        self.compared += theirs.values().len();
        for value in theirs.values() {
            let label =
                || format!("the value {}.{} ({})", theirs.name(), value.name(), value.number());
            match (ours.get_value_by_name(value.name()), ours.get_value(value.number())) {
                (Some(same), _) if same.number() == value.number() => {}
                (Some(moved), _) => {
                    return Err(format!(
                        "{} has the number {} in the other version",
                        label(),
                        moved.number()
                    ));
                }
                // With aliases, one of a number's names may be added or removed.
                (None, Some(alias)) if theirs.get_value_by_name(alias.name()).is_some() => {}
                (None, Some(other)) => {
                    return Err(format!(
                        "{} is named {} in the other version",
                        label(),
                        other.name()
                    ));
                }
                (None, None) if is_closed(ours) => {
                    return Err(format!("{} is unknown to one version, which rejects it", label()));
                }
                (None, None) => {
                    self.uncertain(|| format!("{} has no name in one version", label()))
                }
            }
        }
        if is_closed(ours) && !is_closed(theirs) {
            self.uncertain(|| format!("the enum {} is open in only one version", ours.name()));
        }
        Ok(())
    }
}
