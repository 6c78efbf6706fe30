//! Writes archives in the format of `emqx ctl data export`.

use flate2::Compression;
use flate2::write::GzEncoder;
use operator_emqx::{Term, parse_terms};
use operator_migration::Location;

const CONF: &str = "authentication = [{mechanism = password_based, backend = built_in_database}]
    authorization {no_match = deny, sources = [{type = built_in_database}]}";

/// Erlang's external format. A list after the atom `map` has the entries of a map.
fn encode(term: &Term) -> Vec<u8> {
    let sized = |tag, length: usize, rest: &[u8]| {
        [&[tag][..], &(length as u32).to_be_bytes(), rest].concat()
    };
    let all = |terms: &[Term]| Vec::from_iter(terms.iter().flat_map(encode));
    match term {
        Term::Atom(name) => [&[119, name.len() as u8], name.as_bytes()].concat(),
        Term::Integer(number) => [&[110, 8, 0][..], &number.to_le_bytes()].concat(),
        Term::Bytes(bytes) => sized(109, bytes.len(), bytes),
        Term::List(items) if items.first() == Some(&Term::Atom("map".into())) => {
            sized(116, items.len() / 2, &all(&items[1..]))
        }
        Term::List(items) => [sized(108, items.len(), &all(items)), vec![106]].concat(),
        Term::Tuple(items) => sized(105, items.len(), &all(items)),
        _ => unreachable!(),
    }
}

/// A table's file, from rows in Erlang's syntax.
pub(crate) fn table(rows: &str) -> Vec<u8> {
    let rows = parse_terms(
        &format!("{{log_header}}. {{schema, name, []}}. {rows}"),
        Location::of_file(""),
    )
    .unwrap();
    let items = rows.iter().flat_map(|(row, _)| {
        let term = [vec![131], encode(row)].concat();
        let digest = vec![0; if term.len() >= 65_528 { 16 } else { 0 }];
        [&(term.len() as u32).to_be_bytes()[..], b"bWLA", &digest, &term].concat()
    });
    b"\x01\x02\x03\x04cXM\x0b".iter().copied().chain(items).collect()
}

/// An export with these tables, whose built-in database has the users and their rules.
pub(crate) fn archive(tables: &[(&str, Vec<u8>)]) -> Vec<u8> {
    archive_of("5.8.0", CONF, tables)
}

pub(crate) fn archive_of(version: &str, conf: &str, tables: &[(&str, Vec<u8>)]) -> Vec<u8> {
    let mut builder = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    let meta = format!("edition = ce\nversion = {version:?}");
    let files = [("META.hocon", &*meta), ("cluster.hocon", conf)];
    let files = files.map(|(name, text)| (name.to_owned(), text.as_bytes()));
    for (name, content) in
        files.into_iter().chain(tables.iter().map(|(name, it)| (format!("mnesia/{name}"), &it[..])))
    {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, format!("export/{name}"), content).unwrap();
    }
    builder.into_inner().unwrap().finish().unwrap()
}
