//! Reads the table whose rows are the instances of a sub-flow.

use std::path::Path;

use kailash_core::{Error, Map, Result, Value};

use super::{is_slip, plain_name, trim_cell};
use crate::table::{Table, TableSettings};

/// More rows than a document may have nodes. The sub-flow refuses them, so the rest of a large file need not be read.
const MAX_ROWS: usize = 100_000;

/// Returns the rows as maps of those `columns` that they fill. Other columns may hold notes. Blocks.
///
/// # Errors
/// The file cannot be read as a table, or a header repeats or nearly matches one of the `columns`.
pub(crate) fn read_instances(path: &Path, columns: &[&str]) -> Result<Vec<Value>> {
    let mut table = Table::open(path, TableSettings::default())?;
    let headers: Vec<String> = table.columns().iter().map(|column| plain_name(column.name())).collect();

    let mut names = Vec::with_capacity(headers.len());
    for header in &headers {
        let name = columns.iter().find(|name| plain_name(name) == *header);
        // The var would otherwise keep its default, unnoticed.
        let is_meant = |name: &&&str| is_slip(name, header) && !headers.contains(&plain_name(name));
        if let Some(meant) = columns.iter().find(is_meant).filter(|_| name.is_none()) {
            let error =
                Error::invalid("subflow.rows", format!("the sub-flow has no var for the column `{header}`"));
            return Err(error.with_hint(format!("did you mean `{meant}`?")));
        }

        // The reader numbers a second column of the same name.
        let numbered = format!("{header}_2");
        let is_numbered = headers.contains(&numbered) && !columns.contains(&numbered.as_str());
        if name.is_some() && (names.contains(&name) || is_numbered) {
            return Err(Error::invalid("subflow.rows", format!("the table has the column `{header}` twice")));
        }
        names.push(name);
    }

    if let Some(doubt) = table.ambiguous_point(|column| names[column].is_some()) {
        let hint = "write `1200` or `1,2`, or save the table with commas between its columns";
        return Err(Error::invalid("subflow.rows", doubt.message().to_owned()).with_hint(hint));
    }

    let mut rows = Vec::new();
    while let Some(batch) = table.next_batch()?.filter(|_| rows.len() < MAX_ROWS) {
        for row in 0..batch.len() {
            let mut cells = Map::new();
            for (column, name) in names.iter().enumerate() {
                let text = trim_cell(batch.text(row, column));
                if let Some(name) = name.filter(|_| !text.is_empty()) {
                    cells.insert(*name, text);
                }
            }
            rows.push(cells.into());
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn read(text: &str) -> Result<Vec<Value>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        read_instances(file.path(), &["name", "unit_id", "limit"])
    }

    #[test]
    fn headers_match_as_people_write_them() {
        let rows =
            read("\u{feff}Name;Unit ID;Limit;Remark\r\nhall ;1;80,5;new\r\n\r\ncellar;2;;\r\n").unwrap();

        assert_eq!(
            Value::list(rows),
            value!([{"name": "hall", "unit_id": "1", "limit": "80,5"}, {"name": "cellar", "unit_id": "2"}])
        );
    }

    #[test]
    fn point_that_may_separate_thousands_is_refused_only_where_it_counts() {
        assert!(read("name;limit\nhall;1.200\n").unwrap_err().message().contains("`1.200`"));
        assert!(read("name;limit;price\nhall;1.25;1.200\n").is_ok());
        assert!(read("name,limit\nhall,1.200\n").is_ok());
    }

    #[test]
    fn misspelt_or_repeated_column_is_refused() {
        assert_eq!(read("name,limt\nhall,80\n").unwrap_err().hint(), Some("did you mean `limit`?"));
        assert!(read("name,limit,limit\nhall,80,90\n").unwrap_err().message().contains("twice"));
    }
}
