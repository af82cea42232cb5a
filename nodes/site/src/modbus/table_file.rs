//! Reads the registers of a machine from a CSV file or a workbook.

use std::path::Path;

use kailash_core::{Error, Map, Result, Value, comparison::parse_number, from_value, nearest};
use kailash_nodes_data::table::{
    Table, TableSettings,
    edited::{plain_name, read_settled, trim_cell},
};

use super::register::{Register, RegisterConfig, RegisterDefaults};

const COLUMNS: [&str; 11] =
    ["name", "address", "table", "type", "length", "bit", "scale", "offset", "invalid", "order", "unit_id"];
/// Columns for people.
const IGNORED_COLUMNS: [&str; 5] = ["description", "comment", "note", "unit", "access"];

/// Returns the register of each row. Blocks, also while the file is being saved.
pub(super) fn read_registers(path: &Path, defaults: RegisterDefaults) -> Result<Vec<Register>> {
    read_settled(path, || read_rows(path, defaults))
}

fn read_rows(path: &Path, defaults: RegisterDefaults) -> Result<Vec<Register>> {
    let mut table = Table::open(path, TableSettings::default())?;
    let names: Vec<String> = table.columns().iter().map(|column| plain_name(column.name())).collect();
    check_columns(&names).map_err(|error| error.at(path.display().to_string()))?;

    let mut registers = Vec::new();
    while let Some(batch) = table.next_batch()? {
        for row in 0..batch.len() {
            let mut cells = Vec::new();
            for (column, name) in names.iter().enumerate() {
                let text = trim_cell(batch.text(row, column));
                if !text.is_empty() && COLUMNS.contains(&name.as_str()) {
                    cells.push((name.as_str(), text));
                }
            }

            if !cells.is_empty() {
                let register = read_row(&cells).and_then(|config| config.resolve(defaults));
                let place = || format!("{} line {}", path.display(), batch.line(row));
                registers.push(register.map_err(|error| error.at(place()))?);
            }
        }
    }
    Ok(registers)
}

/// Refuses a column that would have no effect, such as a factor under another name.
fn check_columns(names: &[String]) -> Result<()> {
    let invalid = |message: String| Error::invalid("modbus.register", message);
    for (position, name) in names.iter().enumerate() {
        if IGNORED_COLUMNS.contains(&name.as_str()) {
            continue;
        }
        if names[..position].contains(name) {
            return Err(invalid(format!("two columns are called `{name}`")).with_hint("remove one of them"));
        }
        if name.is_empty() {
            return Err(invalid(format!("column {} has no header", position + 1))
                .with_hint("call it `note` if it is for people"));
        }
        if !COLUMNS.contains(&name.as_str()) {
            let hint = match nearest(name, COLUMNS) {
                Some(column) => format!("did you mean `{column}`?"),
                None => format!(
                    "the columns are {}; {} are ignored",
                    COLUMNS.join(", "),
                    IGNORED_COLUMNS.join(", ")
                ),
            };
            return Err(invalid(format!("a register has no `{name}`")).with_hint(hint));
        }
    }
    Ok(())
}

/// Reads the `cells` of a row that are not empty, each with the name of its column.
fn read_row(cells: &[(&str, &str)]) -> Result<RegisterConfig> {
    for column in ["name", "address"] {
        if cells.iter().all(|(name, _)| *name != column) {
            return Err(Error::invalid("modbus.register", format!("the row has no `{column}`")));
        }
    }

    let fields: Map = cells.iter().map(|(name, text)| ((*name).into(), field(name, text))).collect();
    from_value(&fields.into()).map_err(|error| {
        let Some((column, text)) = cells.iter().find(|(name, _)| error.place() == Some(name)) else {
            return error;
        };
        let invalid =
            |problem: &str| Error::invalid("modbus.register", format!("`{column}` is `{text}`, {problem}"));
        match *column {
            "scale" | "offset" => invalid("not a number").with_hint("write it like `0.001` or `1000`"),
            "length" | "bit" | "unit_id" => invalid("not a whole number within its range"),
            _ => invalid("which is not known").with_hint(error.message()),
        }
    })
}

fn field(name: &str, text: &str) -> Value {
    // Programs write whole numbers with a point if their column has an empty cell.
    let text = if name == "name" { text } else { text.strip_suffix(".0").unwrap_or(text) };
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

#[cfg(test)]
mod tests {
    use super::{super::value_format::ByteOrder, *};

    fn read(table: &str) -> Result<Vec<Register>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, table).unwrap();
        read_rows(file.path(), RegisterDefaults { numbering: None, order: ByteOrder::Abcd, unit_id: 1 })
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
}
