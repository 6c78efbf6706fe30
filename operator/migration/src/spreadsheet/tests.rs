use super::*;

fn read(bytes: &[u8]) -> Result<Vec<Value>, String> {
    let options = Options { cluster: "fleet", ..Options::default() };
    import(bytes, &options).map(|it| it.objects).map_err(|it| it.join("\n"))
}

#[test]
fn a_file_gives_the_same_users_however_it_was_saved() {
    let rows =
        [["Serial No.", "Site", "Password"], ["PMP_0001", "Köln", "pä,ss"], ["007", "North 2", ""]];
    let mut results = Vec::new();
    for (separator, end) in [(",", "\n"), (";", "\r\n"), ("\t", "\r"), ("|", "\n\n")] {
        let lines = rows.map(|row| row.map(|cell| format!("\"{cell}\"")).join(separator));
        let text = lines.join(end);
        let utf16 =
            |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let variants: [Vec<u8>; 9] = [
            text.clone().into(),
            format!("\"Pumps, May\"{separator}{end}{separator}{end}{end}{text}").into(),
            text.replace(&format!("\"{separator}"), &format!("\"{separator} ")).into(),
            format!("\u{feff}{text}{end}").into(),
            format!("sep={separator}{end}{}", text.replace("Serial No.", "SERIAL_NO")).into(),
            encoding_rs::WINDOWS_1252.encode(&text).0.into(),
            utf16(&format!("\u{feff}{text}"), u16::to_le_bytes),
            utf16(&format!("\u{feff}{text}"), u16::to_be_bytes),
            utf16(&text, u16::to_le_bytes),
        ];
        results.extend(variants.map(|bytes| read(&bytes).unwrap()));
    }
    results.dedup();
    let [objects] = &results[..] else { panic!("{results:#?}") };
    let [secret, pump, numbered] = &objects[..] else { panic!("{objects:#?}") };
    assert_eq!(secret["stringData"]["password"], "pä,ss");
    assert_eq!(pump["spec"]["username"], "PMP_0001");
    assert_eq!(
        pump["spec"]["authentication"]["password"]["secretRef"]["name"],
        secret["metadata"]["name"]
    );
    assert_eq!(numbered["metadata"], json!({"name": "007", "labels": {"site": "North-2"}}));
}

#[test]
fn every_form_of_serial_number_is_kept_in_a_valid_manifest() {
    let serials = [
        "007",
        "no",
        "1e5",
        "AA:BB:CC:00",
        "aa-bb-cc-00",
        "Ü 1/2",
        "0x1F",
        "2027-01-05",
        "1234567890123450",
        &"9".repeat(100),
    ];
    let file = format!("serial,batch\n=\"0042\",1\n{},true", serials.join(",null\n"));
    let users =
        import(file.as_bytes(), &Options { cluster: "fleet", ..Options::default() }).unwrap();
    let parsed: Vec<Value> = serde_saphyr::from_multiple(&users.to_yaml()).unwrap();
    let admission = operator_api::admit::Admission::of::<operator_api::MqttUser>();
    let names = parsed
        .iter()
        .map(|it| admission.admit::<operator_api::MqttUser>(it, None).unwrap().username());
    assert_eq!(Vec::from_iter(names), [&["0042"][..], &serials].concat());
}

#[test]
fn an_error_names_the_row_and_the_cause() {
    for (file, expected) in [
        ("serial\na\n\nb\na\n", "row 5: the username \"a\" is also in row 2"),
        ("serial;site\n1,23457E+11;x\n", "row 2: the spreadsheet has rounded 1,23457E+11"),
        ("serial,site\na,x\n,y\n", "row 3: the username is empty"),
        ("serial,site\na,x,y\n", "row 2: it has 3 cells"),
        ("serial,site\na,\"x\nb,y\n", "row 2: a quoted cell continues"),
        ("serial\na#1\n", "row 2: username \"a#1\" contains + or #"),
        (
            "serial,site\na,x y\nb,x/y\n",
            "row 3: \"x/y\" and \"x y\" would both be the label site=x-y",
        ),
        ("serial,Passwort\na,x\n", "column \"Passwort\" may hold secrets"),
        ("serial,password\na,#NAME?\n", "row 2: the password"),
        ("serial|note\na|\"5 inch\nb|x\n", "row 2: a quoted cell continues"),
        ("a1,x\na2,y\n", "add a header row"),
        ("PK\u{3}\u{4}", "save it as CSV"),
        ("Pumps, north\n\nserial;site\na;x\na;y\n", "row 5: the username \"a\" is also in row 4"),
        ("Device;\nserial;site\na;x\n", "row 2: it looks like the header"),
        ("a1,pump\na2,device\na3,pump\n", "add a header row"),
        ("serial\n7\n89440000123456700000\n", "row 3: the spreadsheet seems to have rounded"),
        ("serial,password\na, x\n", "row 2: the password"),
        ("serial\n", "only a header row"),
    ] {
        let error = read(file.as_bytes()).unwrap_err();
        assert!(error.contains(expected), "{file:?}: {error}");
    }
}
