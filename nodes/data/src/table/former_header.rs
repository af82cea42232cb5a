//! Reads a followed file that has lost its header, as by `copytruncate`, with that of the file before it.

use std::path::Path;

use kailash_core::{Result, Text, Value, value};

use super::{Table, TableSettings, header_change::starts_like_value};

/// What is known about the header of a file when it is opened. The values are those of [`Table::header`].
#[derive(Clone, Debug)]
pub(crate) enum FormerHeader {
    /// The file has its own header.
    Unused,
    /// No row was read yet. This header applies if the file begins with data.
    Offered(Value),
    /// The stored position counts the rows of a file without a header.
    InUse(Value),
}

impl FormerHeader {
    /// Opens the table at `path` with its own header, or with this one. Blocks.
    pub(crate) fn open(&self, path: &Path, settings: TableSettings) -> Result<Table> {
        let header = match self {
            Self::Unused => return Table::open(path, settings),
            Self::InUse(header) => return Table::open(path, with_header(settings, header)),
            Self::Offered(header) => header,
        };

        let names = names_of(header);
        let is_known =
            |name: &str| !name.is_empty() && names.iter().any(|known| known.eq_ignore_ascii_case(name));
        let own = Table::open(path, settings.clone());
        let has_known_name =
            own.as_ref().is_ok_and(|table| table.columns().iter().any(|column| is_known(column.name())));
        // Where years or positions are names, the next header looks like data.
        if has_known_name || names.iter().any(|name| starts_like_value(name.as_bytes())) {
            return own;
        }

        match Table::open(path, with_header(settings, header)) {
            Ok(table) if table.begins_with_data() => Ok(table),
            _ => own,
        }
    }
}

fn names_of(header: &Value) -> Vec<Text> {
    let names = header.get("names").and_then(Value::as_list).unwrap_or_default();
    names.iter().filter_map(Value::as_str).map(Text::from).collect()
}

/// The delimiter is kept too, because a row such as `08:02;5,5` does not show it.
fn with_header(settings: TableSettings, header: &Value) -> TableSettings {
    let delimiter = header.get("delimiter").and_then(Value::as_str).and_then(|text| text.chars().next());
    TableSettings {
        former_names: Some(names_of(header)),
        delimiter: settings.delimiter.or(delimiter),
        skip_lines: Some(0),
        ..settings
    }
}

impl Table {
    /// Returns the present names of the columns and the delimiter, in the form in which a flow stores them.
    pub(crate) fn header(&self) -> Value {
        let names: Value = self.columns().iter().map(|column| Value::from(column.name())).collect();
        value!({"names": names, "delimiter": (self.format().delimiter().to_string())})
    }

    /// Returns whether the first row has a cell for each column, and a number or a time in one of them.
    fn begins_with_data(&self) -> bool {
        let Some(cells) = self.first_rows() else { return false };
        let width = self.columns().len();
        let count = cells.row(0).len();

        count >= width
            && (width..count).all(|column| cells.cell_bytes(0, column).trim_ascii().is_empty())
            && (0..width).any(|column| starts_like_value(cells.cell_bytes(0, column)))
    }
}
