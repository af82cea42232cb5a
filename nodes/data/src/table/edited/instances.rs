//! Reads the table whose rows are the instances of a sub-flow.

use std::path::Path;

use kailash_core::{Error, Map, Result, Value, comparison::is_total_label, reading::is_missing_marker};

use super::{is_slip, plain_name, trim_cell};
use crate::table::{Table, TableSettings, number::NumberFormatSet};

/// More rows than a document may have nodes. The sub-flow refuses them, so the rest of a large file need not be read.
const MAX_ROWS: usize = 100_000;

/// Returns the rows as maps of those `columns` that they fill. The first of these is the key. Other columns may hold
/// notes. Blocks.
///
/// # Errors
/// The file cannot be read as a table, lacks the key, or has a row of totals; or a header repeats or nearly matches one
/// of the `columns`.
pub(crate) fn read_instances(path: &Path, columns: &[&str]) -> Result<Vec<Value>> {
    let mut table = Table::open(path, TableSettings::default())?;
    let headers: Vec<String> = table.columns().iter().map(|column| plain_name(column.name())).collect();
    let names = match_headers(&headers, columns)?;
    check_unused_headers(&headers, &names, columns)?;

    if let Some(doubt) = table.ambiguous_point(|column| names[column].is_some()) {
        let hint = "write `1200` or `1,2`, or save the table with commas between its columns";
        return Err(invalid(doubt.message().to_owned()).with_hint(hint));
    }

    let mut rows = Vec::new();
    while let Some(batch) = table.next_batch()?.filter(|_| rows.len() < MAX_ROWS) {
        for row in 0..batch.len() {
            let texts: Vec<&str> =
                (0..names.len()).map(|column| trim_cell(batch.text(row, column))).collect();
            if let Some(label) = total_label(&texts) {
                let error =
                    invalid(format!("the row `{label}` looks like a total, and not like an instance"));
                let hint = "remove the row; for an instance of that name, write the rows as a list in YAML";
                return Err(error.at(format!("line {}", batch.line(row))).with_hint(hint));
            }

            let mut cells = Map::new();
            for (name, text) in names.iter().zip(texts) {
                if let Some(name) = name.filter(|_| !text.is_empty()) {
                    cells.insert(name, text);
                }
            }
            rows.push(cells.into());
        }
    }
    Ok(rows)
}

fn invalid(message: String) -> Error {
    Error::invalid("subflow.rows", message)
}

/// Returns for each header the one of `columns` that it names, if any.
fn match_headers<'c>(headers: &[String], columns: &[&'c str]) -> Result<Vec<Option<&'c str>>> {
    let mut names = Vec::with_capacity(headers.len());
    for header in headers {
        let is_named = |name: &&str| {
            let name = plain_name(name);
            // Beside `Limit`, the column `Limit (old)` is a note.
            name == *header || (name == without_unit(header) && !headers.contains(&name))
        };
        let name = columns.iter().copied().find(is_named);

        // The reader numbers a second column of the same name.
        let numbered = format!("{header}_2");
        let is_numbered = headers.contains(&numbered) && !columns.contains(&numbered.as_str());
        if let Some(repeated) = name.filter(|_| names.contains(&name) || is_numbered) {
            return Err(invalid(format!("the table has the column `{repeated}` twice")));
        }
        names.push(name);
    }
    Ok(names)
}

/// Refuses a header that seems to mean one of the `columns` that the table lacks, whose var would keep its default
/// unnoticed. Also refuses a table without its key.
fn check_unused_headers(headers: &[String], names: &[Option<&str>], columns: &[&str]) -> Result<()> {
    let missing: Vec<&str> = columns.iter().copied().filter(|name| !names.contains(&Some(*name))).collect();
    for (header, _) in headers.iter().zip(names).filter(|(_, name)| name.is_none()) {
        let is_meant = |name: &&str| is_slip(name, without_unit(header)) || has_words(header, name);
        if let Some(meant) = missing.iter().copied().find(is_meant) {
            let error = invalid(format!("the sub-flow has no var for the column `{header}`"));
            return Err(error.with_hint(format!("did you mean `{meant}`? If it holds notes, call it `note`")));
        }
    }

    if let Some(key) = columns.first().filter(|key| missing.contains(key)) {
        let error = invalid(format!("the table has no column `{key}`, but `{}`", headers.join("`, `")));
        let hint = "set `key` to the column that names each instance, or put an empty line below a title";
        return Err(error.with_hint(hint));
    }
    Ok(())
}

/// Returns a plain `header` without a closing part in brackets, such as the unit of `limit_(°c)`.
fn without_unit(header: &str) -> &str {
    match header.split_once(['(', '[', '（']) {
        Some((name, rest)) if rest.ends_with([')', ']', '）']) => name.trim_end_matches('_'),
        _ => header,
    }
}

/// Returns whether the words of `name` stand in `header`, as `limit` does in `max._limit`.
fn has_words(header: &str, name: &str) -> bool {
    let spaced = |text: &str| format!(" {} ", text.replace(|symbol: char| !symbol.is_alphanumeric(), " "));
    spaced(header).contains(&spaced(&plain_name(name)))
}

/// Returns the label of a row that has only a word such as `Total` beside its numbers. In lower case, that word is
/// usually the name of a meter.
fn total_label<'t>(texts: &[&'t str]) -> Option<&'t str> {
    let is_word = |text: &&str| !is_missing_marker(text) && NumberFormatSet::matching(text).is_empty();
    let mut words = texts.iter().copied().filter(is_word);
    let label = words.next()?;
    if words.next().is_none() && is_total_label(label) && label.contains(char::is_uppercase) {
        return Some(label);
    }
    None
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
        for header in ["limt", "Limt (°C)", "Limit °C", "Max. limit", "limit_c"] {
            let error = read(&format!("name,{header}\nhall,80\n")).unwrap_err();
            assert!(error.hint().unwrap().starts_with("did you mean `limit`?"), "{header}");
        }
        for headers in ["limit,limit", "Limit (°C),Limit (°F)"] {
            let error = read(&format!("name,{headers}\nhall,80,90\n")).unwrap_err();
            assert_eq!(error.message(), "the table has the column `limit` twice");
        }
    }

    #[test]
    fn unit_in_a_header_and_a_title_change_nothing() {
        for text in [
            "Name,Limit (°C)\n1.10,80\n007,90\n",
            "Name,Limit [°C]\n1.10,80\n007,90\n",
            "Name,Limit (old),Limit\n1.10,1,80\n007,2,90\n",
            "Presses of the hall\n\nName,Limit\n1.10,80\n\n007,90\n,\n",
        ] {
            let expected = value!([{"name": "1.10", "limit": "80"}, {"name": "007", "limit": "90"}]);
            assert_eq!(Value::list(read(text).unwrap()), expected, "{text}");
        }
    }

    #[test]
    fn table_without_its_key_is_refused_with_its_columns() {
        let error = read("press,limit\nhall,80\n").unwrap_err();

        assert_eq!(error.message(), "the table has no column `name`, but `press`, `limit`");
    }

    #[test]
    fn row_of_totals_is_refused_with_its_line() {
        for text in ["name,limit\nhall,80\nTotal,80\n", "note;name;limit\nnew;hall;1,5\nSumme:;;1,5\n"] {
            assert_eq!(read(text).unwrap_err().place(), Some("line 3"), "{text}");
        }
    }

    #[test]
    fn meter_may_be_called_total() {
        for text in ["name,unit_id\nhall,1\ntotal,2\n", "name,address\nhall,plc-1\nTotal,plc-2\n"] {
            assert_eq!(read(text).unwrap().len(), 2, "{text}");
        }
    }
}
