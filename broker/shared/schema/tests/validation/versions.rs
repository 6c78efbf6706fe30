//! Tests of schema versions and their compatibility.

use super::*;

/// Each version accepts numbers up to its maximum.
fn versioned(compatibility: &str, versions: &[(u32, u32)]) -> Schema {
    let tables = versions.iter().map(|(number, maximum)| {
        let source = format!("{{type: number, maximum: {maximum}}}");
        format!("[[versions]]\nversion = {number}\njson_schema.source = {source:?}\n")
    });
    schema("s", "in", &[&format!("compatibility = {compatibility:?}"), &tables.collect::<String>()])
}

#[test]
fn a_message_counts_for_the_highest_active_version_that_it_fits() {
    let schema = versioned("none", &[(2, 20), (3, 10), (1, 30)]);
    let fits = |schema: &Schema, payload: &str| schema.check("in", payload.as_bytes());
    assert_eq!(["5", "15", "25"].map(|it| fits(&schema, it).unwrap()), [Some(3), Some(2), Some(1)]);
    assert!(fits(&schema, "35").unwrap_err().problem.ends_with(" 10"));

    let mut spec = schema.spec().clone();
    spec.versions[2].retired = true;
    assert!(fits(&Schema::compile(&spec).unwrap(), "25").is_err());
}

#[test]
fn the_reason_is_that_of_a_version_that_can_read_the_payload() {
    let mut spec = spec("s", "in", &[READING]);
    let json = self::spec("s", "in", &[UP_TO_200]).versions.remove(0);
    spec.versions.push(broker_config::SchemaVersion { version: 2, ..json });
    // A string in the place of the number.
    let violation = Schema::compile(&spec).unwrap().check("in", b"\x0a\x01a").unwrap_err();
    assert_eq!(violation.field.redacted(), "t");
}

#[test]
fn an_old_device_gets_the_reason_of_its_own_version() {
    let mut spec = spec("s", "in", &[UP_TO_200]);
    let renamed = "versions = [{ version = 2, json_schema.source = 'required: [celsius]' }]";
    spec.versions.append(&mut self::spec("s", "in", &[renamed]).versions);
    let violation = Schema::compile(&spec).unwrap().check("in", HOT.as_bytes()).unwrap_err();
    assert_eq!(violation.to_string(), TOO_HOT);
}

#[test]
fn each_compatibility_level_checks_its_direction() {
    let levels = ["none", "backward", "forward", "full"];
    let accepts =
        |new| levels.map(|level| versioned(level, &[(1, 20), (2, new)]).check_compat(None).is_ok());
    assert_eq!(accepts(20), [true; 4]);
    assert_eq!(accepts(30), [true, true, false, false]);
    assert_eq!(accepts(10), [true, false, true, false]);

    let error =
        versioned("backward", &[(2, 10), (1, 20)]).check_compat(None).unwrap_err().to_string();
    let start = "versions[0].json_schema: version 2 is not backward compatible with version 1: ";
    assert!(error.starts_with(start) && error.contains("maximum"), "{error}");
}

#[test]
fn only_a_transitive_level_checks_beyond_the_adjacent_version() {
    let fields = ["int32 t = 1;", "reserved 1; reserved \"t\";", "string t = 1;"];
    let tables = (1..).zip(fields).map(|(number, field)| {
        let source = format!("syntax = \"proto3\"; message M {{ {field} }}");
        format!("[[versions]]\nversion = {number}\nprotobuf = {{ allow_unknown_fields = true, source = {source:?} }}\n")
    });
    let tables: String = tables.collect();
    for way in ["backward", "forward", "full"] {
        let with = |level: &str| {
            let schema = schema("s", "in", &[&format!("compatibility = {level:?}"), &tables]);
            schema.check_compat(None).err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert!(!with(way).contains("with version 1"), "{}", with(way));
        let error = with(&format!("{way}_transitive"));
        assert!(error.contains("version 3") && error.contains("with version 1"), "{error}");
    }
}

#[test]
fn a_new_version_number_is_compared_with_the_active_schema_and_a_correction_is_not() {
    let in_effect = versioned("backward", &[(5, 20)]);
    let accepts =
        |versions: &[_]| versioned("backward", versions).check_compat(Some(&in_effect)).is_ok();
    assert!(accepts(&[(5, 10)]) && accepts(&[(6, 30)]) && accepts(&[(4, 10), (5, 20)]));
    assert!(!accepts(&[(6, 10)]), "the edit removes the old version");
    assert!(!accepts(&[(5, 10), (6, 10)]), "the edit corrects it");
    assert!(!accepts(&[(1, 10)]), "the edit counts from the start");
}

#[test]
fn a_misspelt_keyword_of_an_active_version_is_a_warning_at_every_level() {
    let versions = "versions = [\
        { version = 1, json_schema.source = 'maximun: 1', retired = true }, \
        { version = 2, json_schema.source = 'maximun: 1' }]";
    for level in ["compatibility = 'none'", "compatibility = 'full'"] {
        let warnings = schema("s", "in", &[level, versions]).check_compat(None).unwrap();
        let [warning] = warnings.try_into().unwrap();
        assert!(warning.starts_with("version 2: maximun is not a keyword"), "{warning}");
    }
}

#[test]
fn a_change_that_only_may_break_a_reader_is_a_warning() {
    let versions = "versions = [\
        { version = 1, json_schema.source = 'type: object' }, \
        { version = 2, json_schema.source = '{type: object, properties: {unit: {type: string}}}' }]";
    let [warning] = schema("s", "in", &[versions]).check_compat(None).unwrap().try_into().unwrap();
    assert!(warning.starts_with("version 2 may not be backward compatible with version 1"));
}
