//! Reads the registers of a machine from a CSV file or a workbook.

use std::path::Path;

use kailash_core::{Error, Map, Result, Value, comparison::parse_number, from_value, nearest};
use kailash_nodes_data::table::{Table, TableSettings};

use super::register::{Register, RegisterConfig, RegisterDefaults};

const COLUMNS: [&str; 11] =
    ["name", "address", "table", "type", "length", "bit", "scale", "offset", "invalid", "order", "unit_id"];
/// Columns for people.
const IGNORED_COLUMNS: [&str; 5] = ["description", "comment", "note", "unit", "access"];

/// Returns the register of each row. Blocks.
pub(super) fn read_registers(path: &Path, defaults: RegisterDefaults) -> Result<Vec<Register>> {
    let mut table = Table::open(path, TableSettings::default())?;
    let names = table.columns().iter().map(|column| column.name().trim().to_lowercase().replace(' ', "_"));
    let names: Vec<String> = names.collect();
    // A factor under another name would otherwise be ignored silently.
    if let Some(name) =
        names.iter().find(|name| ![&COLUMNS[..], &IGNORED_COLUMNS].concat().contains(&name.as_str()))
    {
        let hint = match nearest(name, COLUMNS) {
            Some(column) => format!("did you mean `{column}`?"),
            None => {
                format!("the columns are {}; {} are ignored", COLUMNS.join(", "), IGNORED_COLUMNS.join(", "))
            }
        };
        let error = Error::invalid("modbus.register", format!("a register has no `{name}`"));
        return Err(error.at(path.display().to_string()).with_hint(hint));
    }
    let mut registers = Vec::new();
    while let Some(batch) = table.next_batch()? {
        for row in 0..batch.len() {
            let cells = names.iter().enumerate().map(|(column, name)| (name, batch.text(row, column).trim()));
            let cells = cells.filter(|(name, text)| !text.is_empty() && COLUMNS.contains(&name.as_str()));
            let fields: Map = cells.map(|(name, text)| (name.into(), field(name, text))).collect();
            if !fields.is_empty() {
                let register =
                    from_value::<RegisterConfig>(&fields.into()).and_then(|config| config.resolve(defaults));
                registers.push(
                    register
                        .map_err(|error| error.at(format!("{} line {}", path.display(), batch.line(row))))?,
                );
            }
        }
    }
    Ok(registers)
}

fn field(name: &str, text: &str) -> Value {
    match name {
        "name" | "address" | "invalid" => text.into(),
        "table" | "type" => text.to_lowercase().into(),
        "order" => text.to_uppercase().into(),
        // `0,001` is a usual factor. `1,000` could be one or a thousand, so it stays text and is refused.
        _ if text.split_once(',').is_some_and(|(whole, rest)| {
            rest.len() == 3 && !whole.trim_start_matches('-').starts_with('0')
        }) =>
        {
            text.into()
        }
        _ => parse_number(&text.replace(',', ".")).unwrap_or_else(|| text.into()),
    }
}
