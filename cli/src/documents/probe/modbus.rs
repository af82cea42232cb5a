//! `kailash probe modbus`.

use anyhow::Result;
use kailash_core::{Map, Value, value};

use super::{Findings, call, node_start};
use crate::terminal::term::aligned;

const ORDERS: [&str; 4] = ["ABCD", "CDAB", "BADC", "DCBA"];

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Machine as HOST or HOST:PORT, or a serial port
    address: String,
    /// Id of the unit
    #[arg(long, default_value_t = 1)]
    unit: u8,
    /// Table to read
    #[arg(long, default_value = "holding", value_parser = ["holding", "input", "coil", "discrete"])]
    table: String,
    /// First address, counted from 0: 40001 in a manual is 0 of `holding`, and 30001 is 0 of `input`
    #[arg(long, default_value_t = 0)]
    start: u16,
    /// Number of addresses
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1000))]
    count: u16,
    /// Speed, data bits, parity and stop bits of a serial port [default: 9600 8N1]
    #[arg(long, value_name = "SETTINGS")]
    serial: Option<String>,
    /// Speak RTU over TCP, as through a serial converter
    #[arg(long)]
    rtu: bool,
    /// Speak Modbus ASCII
    #[arg(long, conflicts_with = "rtu")]
    ascii: bool,
}

impl Args {
    /// Returns the parameters of the node, other than its registers.
    fn settings(&self) -> Map {
        let protocol = match (self.rtu, self.ascii) {
            (true, _) => Some("rtu"),
            (_, true) => Some("ascii"),
            _ => None,
        };
        let settings = value!({
            "address": (self.address.as_str()),
            "serial": (self.serial.as_deref()),
            "protocol": protocol,
            "unit_id": (u64::from(self.unit)),
            "numbering": 0,
        });
        let mut settings = settings.into_map().unwrap_or_default();
        settings.retain(|_, value| !value.is_null());
        settings
    }
}

pub(super) fn probe(args: &Args) -> Result<Findings> {
    let table = args.table.as_str();
    let addresses = (args.start..=u16::MAX).take(args.count.into());
    let register = |address: u16| value!({"name": (address.to_string()), "address": address, "table": table});
    let mut config = args.settings();
    config.insert("registers", addresses.clone().map(register).collect::<Value>());
    let readings = call("ModbusRead", config.into(), "readings")?;
    let values: Vec<(u16, Value)> = addresses
        .zip(readings.iter().map(|reading| reading.get("value").cloned().unwrap_or_default()))
        .collect();
    let report = match table {
        "coil" | "discrete" => {
            let rows = values.iter().map(|(address, bit)| {
                [address.to_string(), bit.as_bool().map_or("-".into(), |bit| bit.to_string())]
            });
            aligned(std::iter::once(["address".into(), "value".into()]).chain(rows))
        }
        _ => word_table(&values),
    };
    let mut node = node_start("ModbusRead", &args.settings())?;
    node.push("    registers:".to_owned());
    let present = values.iter().filter(|(_, value)| !value.is_null());
    node.extend(present.map(|(address, _)| {
        format!("      - {{name: {table}_{address}, table: {table}, address: {address}}}")
    }));
    Ok(Findings { report, node: Some(node) })
}

/// Shows each register alone, and together with the next in each order. One that the unit refuses is a dash.
fn word_table(values: &[(u16, Value)]) -> Vec<String> {
    let word = |index: usize| values.get(index).and_then(|(_, word)| u16::try_from(word.as_u64()?).ok());
    let header = ["address", "hex", "int16", "text", "order", "uint32", "int32", "float32"].map(String::from);
    let mut rows = vec![header];
    for (index, (address, _)) in values.iter().enumerate() {
        let first_row = rows.len();
        let pair = word(index).zip(word(index + 1));
        for (order, bits) in ORDERS.into_iter().zip(pair.into_iter().flat_map(in_each_order)) {
            let numbers =
                [bits.to_string(), bits.cast_signed().to_string(), format!("{:?}", f32::from_bits(bits))];
            let [unsigned, signed, float] = numbers;
            rows.push([
                String::new(),
                String::new(),
                String::new(),
                String::new(),
                order.into(),
                unsigned,
                signed,
                float,
            ]);
        }
        rows.resize(rows.len().max(first_row + 1), Default::default());
        let alone = word(index).map_or(["-".into(), String::new(), String::new()], |word| {
            let text =
                word.to_be_bytes().map(|byte| if byte.is_ascii_graphic() { char::from(byte) } else { '.' });
            [format!("{word:04X}"), word.cast_signed().to_string(), String::from_iter(text)]
        });
        rows[first_row][0] = address.to_string();
        rows[first_row][1..4].clone_from_slice(&alone);
    }
    aligned(rows)
}

/// Returns the numbers that two words are in the `ORDERS`.
fn in_each_order((first, second): (u16, u16)) -> [u32; 4] {
    let sent = u32::from(first) << 16 | u32::from(second);
    [sent, sent.rotate_left(16), sent.rotate_left(16).swap_bytes(), sent.swap_bytes()]
}
