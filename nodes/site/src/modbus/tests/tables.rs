//! Tests the reading of register tables, as people type them and as vendors publish them.

use kailash_core::{Result, Value, from_value, value};

use crate::{
    modbus::{
        register::Register,
        register_config::{RegisterConfig, RegisterDefaults},
        value_format::ByteOrder,
    },
    table_file::read_rows,
};

fn read_with(layout: &Value, table: &str) -> Result<Vec<Register>> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, table).unwrap();
    let defaults =
        RegisterDefaults { numbering: None, order: ByteOrder::Abcd, unit_id: 1, has_broadcast: false };
    read_rows::<RegisterConfig>(file.path(), &from_value(layout).unwrap(), defaults)
}

fn read(table: &str) -> Result<Vec<Register>> {
    read_with(&value!({}), table)
}

#[test]
fn table_of_a_vendor_is_read_through_its_layout() {
    let layout = value!({
        "columns": {"name": "Signal", "address": "Register", "type": "Format", "scale": "Gain"},
        "ignore_columns": ["No."],
        "cells": {"type": {"UINT": "uint16", "Long": "int32"}, "scale": {"10": 0.1, "N/A": null}},
        "skip_rows": ["reserved"],
        "skip_headings": true,
    });
    let expected = read("name,address,type,scale\nVoltage,1,uint16,0.1\nEnergy,4,int32,\n").unwrap();
    let header = "No.,Signal,Register,Type,Format,Gain\n";
    let rows =
        format!("1,Voltage,1,RO,uint,10\n2,Reserved,2-3,,,\nCounters\n{header}3,Energy,4,RO,LONG,N/A\n");

    for start in
        [header.to_owned(), format!("{header}Grid,,,,,\n"), format!("Meter 3000\n\n{header},Grid,,,,\n")]
    {
        assert_eq!(read_with(&layout, &(start.clone() + &rows)).unwrap(), expected, "{start}");
    }
}

#[test]
fn layout_hides_no_column_that_it_does_not_name() {
    let layout = value!({"columns": {"name": "Signal"}});
    for (table, message) in [
        ("Signal,address,Gain\nvoltage,1,10\n", "a register has no `gain`"),
        ("name,address\nvoltage,1\n", "the table has no column `Signal`"),
    ] {
        assert_eq!(read_with(&layout, table).unwrap_err().message(), message);
    }
}

#[test]
fn headers_and_cells_are_read_as_people_type_them() {
    let expected = read("name,address,scale,unit_id\nvoltage,1,0.1,7\n").unwrap();

    for table in [
        "name,address,scale,unit_id\nvoltage,1.0,0.1,7.0\n",
        "NAME,Address,Scale,Unit-ID\nvoltage,1,0.1,7\n",
        "name ; address ; scale ; Unit  ID\n voltage\u{a0}; 1 ; 0,1 ; 7\u{200b}\n",
    ] {
        assert_eq!(read(table).unwrap(), expected, "{table}");
    }
}

#[test]
fn error_names_the_column_and_the_cell() {
    for (table, message) in [
        ("name,address,scale\nvoltage,1,n/a\n", "`scale` is `n/a`, not a number"),
        ("name,address,bit\nvoltage,1,300\n", "`bit` is `300`, not a whole number within its range"),
        ("name,address,type\nvoltage,1,Huge\n", "`type` is `Huge`, which is not known"),
        ("name,address\ncurrent,1\nvoltage,\n", "the row has no `address`"),
        ("name,address,scale,Scale\nvoltage,1,1,0.1\n", "two columns are called `scale`"),
        ("name,address,\nvoltage,1,0.1\n", "column 3 has no header"),
    ] {
        assert_eq!(read(table).unwrap_err().message(), message);
    }
}

#[test]
fn cell_of_a_vendor_may_stand_for_several_keys() {
    let layout = value!({"cells": {"type": {"string[6]": {"type": "string", "length": 6}}}});

    let registers = read_with(&layout, "name,address,type\nserial,800,string[6]\n").unwrap();

    assert_eq!(registers, read("name,address,type,length\nserial,800,string,6\n").unwrap());
}

#[test]
fn repeated_names_of_a_vendor_get_their_address() {
    let layout = value!({"columns": {"name": "Signal"}});

    let registers = read_with(&layout, "Signal,address\nVoltage,26\nCurrent,27\nVoltage,259\n").unwrap();

    assert_eq!(registers, read("name,address\nVoltage_26,26\nCurrent,27\nVoltage_259,259\n").unwrap());
}
