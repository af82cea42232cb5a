//! `kailash probe s7`.

use std::collections::BTreeMap;

use anyhow::Result;
use kailash_core::{Map, Value, value};

use super::{Findings, call, node_start};
use crate::terminal::term::aligned;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// PLC as HOST or HOST:PORT
    address: String,
    /// Memory to read: a data block such as DB1, or M, I or Q
    #[arg(long, default_value = "M", value_parser = byte_prefix)]
    area: String,
    /// First byte
    #[arg(long, default_value_t = 0)]
    start: u16,
    /// Number of bytes
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1000))]
    count: u16,
    /// Rack of the CPU
    #[arg(long, default_value_t = 0)]
    rack: u8,
    /// Slot of the CPU: 1 for an S7-1200 or S7-1500, and 2 for an S7-300
    #[arg(long, default_value_t = 1)]
    slot: u8,
    /// Kind of connection to take from those of the CPU [default: basic]
    #[arg(long, value_name = "TYPE", value_parser = ["basic", "op", "pg"])]
    connection_type: Option<String>,
}

/// Returns how the address of a byte in `area` begins.
fn byte_prefix(area: &str) -> Result<String, &'static str> {
    let area = area.to_ascii_uppercase();
    match area.strip_prefix("DB") {
        Some(number) if number.parse::<u16>().is_ok() => Ok(format!("{area}.DBB")),
        None if ["M", "I", "Q", "E", "A"].contains(&area.as_str()) => Ok(format!("{area}B")),
        _ => Err("expected a data block such as DB1, or M, I or Q"),
    }
}

impl Args {
    /// Returns the parameters of the node, other than its variables.
    fn settings(&self) -> Map {
        let mut settings = Map::with_capacity(4);
        settings.insert("address", self.address.as_str());
        settings.insert("rack", u64::from(self.rack));
        settings.insert("slot", u64::from(self.slot));
        if let Some(connection_type) = &self.connection_type {
            settings.insert("connection_type", connection_type.as_str());
        }
        settings
    }
}

pub(super) fn probe(args: &Args) -> Result<Findings> {
    let prefix = &args.area;
    let offsets = u32::from(args.start)..u32::from(args.start) + u32::from(args.count);
    let variable =
        |offset: u32| value!({"name": (offset.to_string()), "address": (format!("{prefix}{offset}"))});
    let mut config = args.settings();
    config.insert("variables", offsets.clone().map(variable).collect::<Value>());
    let readings = call("S7Read", config.into(), "readings")?;
    let bytes: BTreeMap<u32, u8> = readings.iter().filter_map(offset_and_byte).collect();

    let mut rows = vec![["address", "hex", "bits", "text", "Int", "DInt", "Real"].map(String::from)];
    rows.extend(offsets.map(|offset| row(prefix, offset, &bytes)));

    let mut node = node_start("S7Read", &args.settings())?;
    node.push("    variables:".to_owned());
    for offset in bytes.keys() {
        node.push(format!("      - {{name: byte_{offset}, address: {prefix}{offset}, type: Byte}}"));
    }
    Ok(Findings { report: aligned(rows), node: Some(node) })
}

fn offset_and_byte(reading: &Value) -> Option<(u32, u8)> {
    let offset = reading.get("name")?.as_str()?.parse().ok()?;
    Some((offset, u8::try_from(reading.get("value")?.as_u64()?).ok()?))
}

/// Shows a byte, and the numbers that would start there. One that the PLC refuses is a dash.
fn row(prefix: &str, offset: u32, bytes: &BTreeMap<u32, u8>) -> [String; 7] {
    let mut row: [String; 7] = Default::default();
    row[0] = format!("{prefix}{offset}");
    let following: Vec<u8> = (offset..offset + 4).map_while(|offset| bytes.get(&offset).copied()).collect();
    let Some(&byte) = following.first() else {
        row[1] = "-".to_owned();
        return row;
    };

    row[1] = format!("{byte:02X}");
    row[2] = format!("{byte:08b}");
    row[3] = String::from(if byte.is_ascii_graphic() { char::from(byte) } else { '.' });
    // A PLC puts longer values at even addresses.
    if !offset.is_multiple_of(2) {
        return row;
    }
    if let Some(word) = following.first_chunk::<2>() {
        row[4] = i16::from_be_bytes(*word).to_string();
    }
    if let Some(double_word) = following.first_chunk::<4>() {
        row[5] = i32::from_be_bytes(*double_word).to_string();
        row[6] = format!("{:?}", f32::from_be_bytes(*double_word));
    }
    row
}
