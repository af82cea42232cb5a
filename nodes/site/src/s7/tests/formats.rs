//! Tests addresses, data types and tag tables.

use kailash_core::{Result, Value, from_value, value};
use proptest::prelude::*;

use crate::{
    s7::{
        address::S7Address,
        data_type::S7Format,
        variable::{S7Variable, VariableConfig},
    },
    table_file::{FileLayout, PointConfig, read_rows},
};

fn resolve(address: &str, data_type: Option<&str>) -> Result<S7Variable> {
    from_value::<VariableConfig>(&value!({"name": "x", "address": address, "type": data_type}))
        .unwrap()
        .resolve(())
}

#[test]
fn addresses_are_read_as_the_tools_of_siemens_show_them() {
    for (text, expected) in [
        ("%DB1.DBD20", "DB1.DBD20"),
        ("P#DB10.DBX4.0", "DB10.DBX4.0"),
        ("db1.dbw 2", "DB1.DBW2"),
        ("%M10.3", "M10.3"),
        ("EW64", "IW64"),
        ("A0.7", "Q0.7"),
        ("Z5", "C5"),
    ] {
        assert_eq!(S7Address::parse(text).unwrap().to_string(), expected);
    }
    for text in [
        "",
        "M10",
        "M10.8",
        "MW10.1",
        "DB0.DBB0",
        "DB1.DBX4",
        "DB1.Speed",
        "MB+1",
        "MB9999999",
        "IW64:P",
        "Ü1",
    ] {
        assert_eq!(S7Address::parse(text), None, "{text}");
    }
}

#[test]
fn doubtful_variable_is_refused() {
    for (address, data_type, problem) in [
        ("DB1.DBD20", None, "needs a `type`"),
        ("DB1.DBW20", Some("Real"), "does not fit"),
        ("DB1.DBD20", Some("LReal"), "does not fit"),
        ("M10.3", Some("Int"), "does not fit"),
        ("MB10", Some("Bool"), "does not fit"),
        ("DB1.DBX0.0", Some("String[255]"), "unknown type"),
        ("\"Tank\".Level", Some("Real"), "no address"),
    ] {
        let error = resolve(address, data_type).unwrap_err();
        assert!(error.message().contains(problem), "{error}");
    }
}

#[test]
fn values_have_their_bytes() {
    let cases: [(&str, &[u8], Value); 9] = [
        ("S5Time", &[0x21, 0x27], value!(127.0)),
        ("Time", &[0xFF, 0xFF, 0xFF, 0xFF], value!(-0.001)),
        ("LTime", &[0, 0, 0, 0, 0x59, 0x68, 0x2F, 0], value!(1.5)),
        ("LTOD", &[0, 0, 0, 0, 0, 0, 0, 1], value!("00:00:00.000000001")),
        ("LDT", &[0, 0, 0, 0, 0x3B, 0x9A, 0xCA, 0], value!("1970-01-01T00:00:01")),
        ("DT", &[0x99, 0x12, 0x31, 0x23, 0x59, 0x58, 0x12, 0x36], value!("1999-12-31T23:59:58.123")),
        ("DTL", &[0x07, 0xB2, 1, 1, 5, 0, 0, 0, 0, 0, 0, 0], value!("1970-01-01T00:00:00")),
        ("Char", &[0xB0], value!("°")),
        ("String[4]", &[4, 2, b'o', b'k'], value!("ok")),
    ];
    for (name, bytes, value) in cases {
        let format = S7Format::parse(name).unwrap();

        assert_eq!(format.decode(bytes), Some(value.clone()), "{name}");
        assert_eq!(format.encode(&value).unwrap(), bytes, "{name}");
    }
}

#[test]
fn bytes_of_another_type_are_no_value() {
    let cases: [(&str, &[u8]); 6] = [
        ("Real", &[0x7F, 0xC0, 0, 0]),
        ("DTL", &[0; 12]),
        ("TOD", &[0x05, 0x26, 0x5C, 0]),
        ("S5Time", &[0, 0x1A]),
        ("String[2]", &[8, 3, b'a', b'b', b'c']),
        ("String[2]", &[1, 2, b'a', b'b']),
    ];
    for (name, bytes) in cases {
        assert_eq!(S7Format::parse(name).unwrap().decode(bytes), None, "{name}");
    }
}

#[test]
fn tag_table_of_tia_portal_is_read_as_exported() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let table = "Name;Path;Data Type;Logical Address;Comment;Hmi Visible;BelongsToUnit\nx;Default tag table;Bool;%M10.0;Pump;True;Unit_1\n";
    std::fs::write(&file, table).unwrap();

    let variables = read_rows::<VariableConfig>(file.path(), &FileLayout::default(), ()).unwrap();
    assert_eq!(variables, [resolve("M10.0", None).unwrap()]);
}

proptest! {
    #[test]
    fn value_that_was_read_can_be_written_and_read_again(
        name in prop::sample::select(&["LInt", "LReal", "Time", "S5Time", "Date", "TOD", "LDT", "DT", "DTL", "WChar", "String[9]"][..]),
        bytes in prop::collection::vec(prop_oneof![0..10_u8, any::<u8>()], 12),
    ) {
        let format = S7Format::parse(name).unwrap();
        if let Some(value) = format.decode(&bytes) {
            prop_assert_eq!(format.decode(&format.encode(&value).unwrap()), Some(value));
        }
    }
}
