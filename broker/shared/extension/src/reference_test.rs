//! Tests that the ABI reference and the C header match [`crate::abi`].

use crate::abi::{DUNLIN, Field, Hook, IMPORTS, Number, VERSION_EXPORT, Verdict};

const PAGE: &str = include_str!("../../../../docs/reference/extension-abi.md");
const HEADER: &str = include_str!("../../../../sdk/c/dunlin.h");

/// The part of the page below this heading.
fn section(heading: &str) -> &'static str {
    let rest = PAGE.split_once(&format!("\n## {heading}\n")).unwrap().1;
    rest.split("\n## ").next().unwrap()
}

/// The code at the start of each row of a section's tables.
fn first_cells(heading: &str) -> Vec<&'static str> {
    section(heading)
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next())
        .collect()
}

/// Name and signature of the ABI's own imports.
fn own_imports() -> Vec<(&'static str, String)> {
    IMPORTS.iter().filter(|it| it.1 == DUNLIN).map(|it| (it.2, it.3.to_owned())).collect()
}

/// A signature as [`IMPORTS`] writes it. `letters` gives those of one parameter or of the result.
fn signature(parameters: &str, result: &str, letters: fn(&str) -> &'static str) -> String {
    let parameters: String = parameters.split(',').map(|it| letters(it.trim())).collect();
    format!("{parameters}:{}", letters(result.trim()))
}

#[test]
fn the_docs_and_c_header_list_the_number_of_each_constant() {
    let kinds: [(&str, &str, Vec<&str>); 3] = [
        ("Verdicts", "DUNLIN_VERDICT_", Verdict::ALL.iter().map(|it| it.name()).collect()),
        ("Fields", "DUNLIN_FIELD_", Field::ALL.iter().map(|it| it.name()).collect()),
        ("Numbers", "DUNLIN_NUMBER_", Number::ALL.iter().map(|it| it.name()).collect()),
    ];
    for (heading, prefix, names) in kinds {
        let wanted: Vec<(usize, String)> = names.into_iter().map(Into::into).enumerate().collect();
        let rows = section(heading).lines().filter_map(|line| {
            let (number, rest) = line.strip_prefix("| ")?.split_once(" | `")?;
            Some((number.parse::<usize>().ok()?, rest.split('`').next()?.to_owned()))
        });
        assert_eq!(Vec::from_iter(rows), wanted);
        let constants = HEADER.lines().filter_map(|line| {
            let (name, rest) = line.trim().strip_prefix(prefix)?.split_once(" = ")?;
            Some((rest.split(',').next()?.parse::<usize>().ok()?, name.to_lowercase()))
        });
        assert_eq!(Vec::from_iter(constants), wanted);
    }
}

#[test]
fn the_docs_and_c_header_list_the_version_and_each_hook() {
    let hooks = Vec::from_iter(Hook::ALL.iter().map(|hook| hook.name()));
    assert_eq!(first_cells("Hooks"), hooks);
    assert_eq!(first_cells("Exports")[0], VERSION_EXPORT);
    assert!(HEADER.contains(&format!(" * {}. */", hooks.join(", "))));
    assert!(HEADER.contains(&format!("export_name({VERSION_EXPORT:?})")));
}

#[test]
fn the_docs_list_each_import_with_its_types() {
    let letters = |text: &str| match text {
        "" => "",
        _ if text.starts_with('[') => "ii",
        _ if text.ends_with("i64") => "I",
        _ => "i",
    };
    let functions = first_cells("Imports").into_iter().map(|cell| {
        let (name, rest) = cell.split_once('(').unwrap();
        let (parameters, result) = rest.split_once(')').unwrap();
        (name, signature(parameters, result, letters))
    });
    assert_eq!(Vec::from_iter(functions), own_imports());
    for (_, _, name, _) in IMPORTS.iter().filter(|it| it.1 != DUNLIN) {
        assert!(section("WASI").contains(&format!("`{name}`")), "{name}");
    }
}

#[test]
fn the_header_declares_each_import_with_its_types() {
    let letters = |text: &str| match text {
        "void" => "",
        _ if text.starts_with("int64_t") => "I",
        _ => "i",
    };
    let functions = HEADER.split("\nDUNLIN_IMPORT(").skip(1).map(|text| {
        let (name, rest) = text.split_once(')').unwrap();
        let (result, rest) = rest.split_once(&format!("dunlin_{name}(")).unwrap();
        (name, signature(rest.split_once(");").unwrap().0, result, letters))
    });
    assert_eq!(Vec::from_iter(functions), own_imports());
}
