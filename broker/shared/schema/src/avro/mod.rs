//! The Avro format: one datum, with or without a single-object header.
//!
//! `apache-avro` parses the schema and decides type promotion. Its reader and writer resolve all
//! names for each datum, are unmetered, and share a process-wide depth limit. So [`read`] and
//! [`write`] use a type [`type_table`] instead.

mod ambiguity;
mod compatibility;
mod parse;
mod read;
mod type_table;
mod write;

use std::any::Any;

use broker_config::SchemaText;
use broker_sql::{Meter, Value};

use crate::avro_protobuf_helpers::{invalid, or_json};
use crate::format::{CanRead, CompileError, Format, ValidationError};
use type_table::Table;

/// The single-object marker, which precedes the schema fingerprint.
const SINGLE_OBJECT: [u8; 2] = [0xC3, 0x01];
/// The first bytes of a container file.
const CONTAINER: &[u8] = b"Obj\x01";

#[derive(Debug)]
struct Avro {
    table: Table,
    /// The fingerprints accepted in a single-object header.
    fingerprints: [[u8; 8]; 2],
    /// Those of all versions of the schema.
    known: Vec<[u8; 8]>,
}

pub(crate) fn compile(text: &SchemaText) -> Result<Box<dyn Format>, CompileError> {
    let table = parse::parse_table(&text.source)?;
    let fingerprints =
        [false, true].map(|keeps_braces| table.fingerprint(keeps_braces).to_le_bytes());
    Ok(Box::new(Avro { table, fingerprints, known: Vec::new() }))
}

/// Makes each version reject the headers of the others, instead of reading them as data.
pub(crate) fn share_fingerprints<'a>(versions: impl Iterator<Item = &'a mut Box<dyn Format>>) {
    let all = versions.filter_map(|it| (&mut **it as &mut dyn Any).downcast_mut::<Avro>());
    let mut all = Vec::from_iter(all);
    let known = Vec::from_iter(all.iter().flat_map(|it| it.fingerprints));
    all.iter_mut().for_each(|it| it.known.clone_from(&known));
}

impl Avro {
    fn read<const KEEPS: bool>(
        &self,
        payload: &[u8],
        meter: &Meter,
    ) -> Result<Value, ValidationError> {
        let object = payload.strip_prefix(&SINGLE_OBJECT).and_then(<[u8]>::split_first_chunk::<8>);
        let datum =
            object.and_then(|(named, datum)| self.fingerprints.contains(named).then_some(datum));
        if datum.is_none() && object.is_some_and(|(named, _)| self.known.contains(named)) {
            return Err(invalid("has the single-object header of another version"));
        }
        // A plain datum can start with any bytes, so other markers only explain a failure.
        read::read_datum::<KEEPS>(&self.table, datum.unwrap_or(payload), meter).map_err(
            |violation| {
                if datum.is_some() || meter.was_exceeded() {
                    violation
                } else if payload.starts_with(CONTAINER) {
                    invalid("is an Avro container file, but must be a single datum")
                } else if object.is_some() {
                    invalid("has the single-object header of another schema")
                } else {
                    or_json(payload, "Avro", violation)
                }
            },
        )
    }
}

impl Format for Avro {
    fn check(&self, _: &str, payload: &[u8], meter: &Meter) -> Result<(), ValidationError> {
        self.read::<false>(payload, meter).map(drop)
    }

    fn decode(&self, _: &str, payload: &[u8], meter: &Meter) -> Result<Value, ValidationError> {
        self.read::<true>(payload, meter)
    }

    fn encode(&self, value: &Value, meter: &Meter) -> Result<Vec<u8>, ValidationError> {
        write::write_datum(&self.table, value, meter)
    }

    fn misreads(&self, writer: &dyn Format) -> Option<String> {
        ambiguity::misread_field(&self.table, &(writer as &dyn Any).downcast_ref::<Self>()?.table)
    }

    fn reads(&self, writer: &dyn Format) -> CanRead {
        match (writer as &dyn Any).downcast_ref::<Self>() {
            Some(writer) => compatibility::check_readable(&self.table, &writer.table),
            None => CanRead::No("only one of the versions is Avro".into()),
        }
    }
}
