//! Avro compatibility checks, following the specification's schema resolution rules.
//!
//! The library compares only simple types. For the others it would treat a type's name and
//! definition as different types, ignore aliases, and not report the missing symbol or branch.

use std::collections::{HashMap, HashSet};
use std::iter::once;

use apache_avro::schema_compatibility::SchemaCompatibility;

use super::type_table::{Field, ROOT, Shape, Table, Type};
use crate::format::CanRead;

/// Maximum types, fields and symbols to compare. The worst case is quadratic.
const COMPARED_MAX: usize = 200_000;

/// The reader's type, the writer's type, and the enclosing record and field.
type Pair<'a> = (usize, usize, Option<(&'a str, &'a str)>);

pub(super) fn check_readable(reader: &Table, writer: &Table) -> CanRead {
    let mut comparison =
        Comparison { reader, writer, pending: vec![(ROOT, ROOT, None)], compared: 0 };
    let (mut met, mut uncertainty) = (HashSet::new(), None);
    while let Some(pair) = comparison.pending.pop() {
        if comparison.compared > COMPARED_MAX {
            return CanRead::Perhaps("the schemas are too large to compare".into());
        }
        if met.insert((pair.0, pair.1)) {
            match comparison.compare(pair) {
                CanRead::Yes => {}
                no @ CanRead::No(_) => return no,
                perhaps => uncertainty = uncertainty.or(Some(perhaps)),
            }
        }
    }
    uncertainty.unwrap_or(CanRead::Yes)
}

struct Comparison<'a> {
    reader: &'a Table,
    writer: &'a Table,
    pending: Vec<Pair<'a>>,
    compared: usize,
}

fn short_name(of: &Type) -> &str {
    of.name.as_ref().map_or("", |name| name.name())
}

/// Whether two types match for resolution, ignoring their contents.
fn matches(ours: &Type, theirs: &Type) -> bool {
    let name = short_name(theirs);
    if short_name(ours) != name && !ours.aliases.iter().any(|alias| alias == name) {
        return false;
    }
    match (&ours.shape, &theirs.shape, ours.simple.as_ref().zip(theirs.simple.as_ref())) {
        (Shape::Fixed(ours), Shape::Fixed(theirs), _) => ours == theirs,
        (.., Some((ours, theirs))) => SchemaCompatibility::can_read(theirs, ours).is_ok(),
        (ours, theirs, None) => ours.keyword() == theirs.keyword(),
    }
}

impl<'a> Comparison<'a> {
    fn compare(&mut self, (our_index, their_index, field): Pair<'a>) -> CanRead {
        let (reader, writer) = (self.reader, self.writer);
        let (ours, theirs) = (&reader.types[our_index], &writer.types[their_index]);
        let place =
            || field.map_or("the datum".into(), |(of, name)| format!("the field {of}.{name}"));
        let types = || {
            format!(
                "{} is {} in one version and {} in the other",
                place(),
                ours.describe(),
                theirs.describe()
            )
        };
        self.compared += 1 + ours.aliases.len();
        match (&ours.shape, &theirs.shape) {
            (_, Shape::Union(branches)) => {
                self.compared += branches.len();
                self.pending.extend(branches.iter().map(|&branch| (our_index, branch, field)));
            }
            (Shape::Union(branches), _) => {
                let all = branches.iter().map(|&branch| (branch, &reader.types[branch]));
                self.compared += all.clone().map(|(_, it)| 1 + it.aliases.len()).sum::<usize>();
                let fitting = all.filter(|(_, branch)| matches(branch, theirs));
                let is_other = |it: &Type| {
                    it.name != theirs.name || it.shape.keyword() != theirs.shape.keyword()
                };
                let Some((branch, _)) = fitting.min_by_key(|(_, branch)| is_other(branch)) else {
                    return CanRead::No(format!(
                        "{} can be {} in only one version",
                        place(),
                        theirs.describe()
                    ));
                };
                self.pending.push((branch, their_index, field));
            }
            _ if !matches(ours, theirs) => return CanRead::No(types()),
            (Shape::Array(ours), Shape::Array(theirs)) | (Shape::Map(ours), Shape::Map(theirs)) => {
                self.pending.push((*ours, *theirs, field));
            }
            (Shape::Record(fields), Shape::Record(written)) => {
                return self.compare_records(short_name(ours), fields, written);
            }
            (Shape::Enum { symbols, has_default: false }, Shape::Enum { symbols: written, .. }) => {
                self.compared += symbols.len() + written.len();
                let known = HashSet::<_>::from_iter(symbols);
                if let Some(symbol) = written.iter().find(|symbol| !known.contains(symbol)) {
                    let name = short_name(ours);
                    return CanRead::No(format!(
                        "the symbol {name}.{symbol} is unknown to a version whose enum has no default"
                    ));
                }
            }
            // The bytes decode, but with a different meaning.
            _ if ours.logical_type().is_some() && ours.logical_type() != theirs.logical_type() => {
                return CanRead::Perhaps(types());
            }
            _ => {}
        }
        CanRead::Yes
    }

    fn compare_records(&mut self, name: &'a str, ours: &'a [Field], theirs: &[Field]) -> CanRead {
        let written =
            HashMap::<_, _>::from_iter(theirs.iter().map(|field| (&*field.name, field.type_index)));
        self.compared += theirs.len();
        for field in ours {
            self.compared += 1 + field.aliases.len();
            let mut names = once(&*field.name).chain(field.aliases.iter().map(String::as_str));
            match names.find_map(|name| written.get(name)) {
                Some(&of) => self.pending.push((field.type_index, of, Some((name, &field.name)))),
                None if field.default.is_some() => {}
                None => {
                    return CanRead::No(format!(
                        "the field {name}.{} is in only one version, and has no default",
                        field.name
                    ));
                }
            }
        }
        CanRead::Yes
    }
}
