//! Finds versions that may decode the same plain datum differently. It has no field names or tags.

use std::collections::HashSet;

use super::type_table::{Field, ROOT, Shape, Table};

/// Larger schemas are assumed to be ambiguous.
const COMPARED_MAX: usize = 20_000;

/// The first field whose bytes `reader` may misread; `None` if it reads `writer` correctly or not at all.
pub(super) fn misread_field(reader: &Table, writer: &Table) -> Option<String> {
    let (mut pending, mut seen) = (vec![(ROOT, ROOT, true, "the datum")], HashSet::new());
    while let Some((ours, theirs, is_last, place)) = pending.pop() {
        if !seen.insert((ours, theirs, is_last)) {
            continue;
        }
        let is_safe = match (&reader.types[ours].shape, &writer.types[theirs].shape) {
            (Shape::Record(ours), Shape::Record(theirs)) => {
                let is_same = |(a, b): &(&Field, &Field)| {
                    a.name == b.name || a.aliases.iter().any(|it| **it == *b.name)
                };
                if let Some((moved, _)) = ours.iter().zip(theirs).find(|pair| !is_same(pair)) {
                    return Some(moved.name.to_string());
                }
                let last = ours.len().max(theirs.len());
                pending.extend(ours.iter().zip(theirs).zip(1..).map(|((a, b), number)| {
                    (a.type_index, b.type_index, is_last && number == last, &*a.name)
                }));
                // Extra fields at the very end make the datum too short or too long.
                is_last || ours.len() == theirs.len()
            }
            (Shape::Union(ours), Shape::Union(theirs)) => {
                pending.extend(ours.iter().zip(theirs).map(|(a, b)| (*a, *b, is_last, place)));
                true
            }
            (Shape::Array(a), Shape::Array(b)) | (Shape::Map(a), Shape::Map(b)) => {
                pending.push((*a, *b, false, place));
                true
            }
            (Shape::Enum { symbols: ours, .. }, Shape::Enum { symbols: theirs, .. }) => {
                ours.iter().zip(theirs).all(|(a, b)| a == b)
            }
            (Shape::Fixed(ours), Shape::Fixed(theirs)) => ours == theirs || is_last,
            (Shape::Float, Shape::Double) | (Shape::Double, Shape::Float) => is_last,
            (Shape::Int | Shape::Long, Shape::Int | Shape::Long)
            | (Shape::Bytes | Shape::Text { .. }, Shape::Bytes | Shape::Text { .. }) => true,
            (ours, theirs) => ours.keyword() == theirs.keyword(),
        };
        if !is_safe || seen.len() + pending.len() > COMPARED_MAX {
            return Some(place.to_owned());
        }
    }
    None
}
