//! Loads the price table for resource costs from TOML or from a tabular file such as CSV.

use std::path::Path;

use kailash_core::{Error, Result, Value};
use kailash_edge::resources::cost::PriceTable;
use kailash_host_base::unusable_files::UnusableFiles;
use kailash_nodes::data::table::{Inference, Table, TableSettings};

/// Loads the price table at `path`, or the example table. Blocks.
///
/// A tabular file has the fields of `[[prices]]` as its columns. Its version is the file name. Its date and source are
/// in the columns `date` and `source` of the first row.
///
/// # Errors
/// A file that cannot be read; code `resources.prices` for an invalid price table.
pub fn open(path: Option<&Path>) -> Result<PriceTable> {
    match path {
        Some(table) if !table.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("toml")) => {
            read_rows(table)
        }
        _ => PriceTable::open(path),
    }
}

/// Like [`open`], but replaces an unusable table with an empty one, because the example prices would yield wrong
/// savings.
pub(crate) fn open_or_empty(path: Option<&Path>, unusable: &UnusableFiles) -> Result<PriceTable> {
    match (open(path), path) {
        (Err(error), Some(path)) => {
            unusable.report(path, "the host has no prices", error);
            let version = "none".to_owned();
            let date = "1970-01-01".to_owned();
            let source = "the price table cannot be read".to_owned();
            Ok(PriceTable { version, date, source, prices: Vec::new() })
        }
        (table, _) => table,
    }
}

fn read_rows(path: &Path) -> Result<PriceTable> {
    let mut settings = TableSettings::default();
    settings.inference = Inference::Values;
    let mut table = Table::open(path, settings)?;
    table.format().warnings().iter().for_each(|warning| warn(1, warning));
    let mut document = toml::Table::new();
    let mut prices = Vec::new();
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    document.insert("version".to_owned(), name.into());
    while let Some(batch) = table.next_batch()? {
        for row in 0..batch.len() {
            let Value::Map(cells) = batch.row(row)? else { continue };
            let mut price = toml::Table::new();
            for (column, value) in cells.iter().filter(|(_, value)| !value.is_null()) {
                let value =
                    toml::Value::try_from(value).map_err(|error| invalid_table(path, error.to_string()))?;
                match column.as_str() {
                    "date" | "source" => _ = document.entry(column.as_str()).or_insert(value),
                    column => _ = price.insert(column.to_owned(), value),
                }
            }
            prices.push(toml::Value::from(price));
        }
        if let Some((count, first)) = batch.missing_markers() {
            warn(count, &first);
        }
    }
    document.insert("prices".to_owned(), prices.into());
    PriceTable::from_toml(&document.to_string())
        .map_err(|error| Error::from(error).at(path.display().to_string()))
}

/// Leaves out the hint, because a price table has no settings.
fn warn(count: u64, example: &Error) {
    tracing::warn!(target: "kailash::host::prices", count, %example, "the price table may be misread");
}

fn invalid_table(path: &Path, message: String) -> Error {
    Error::invalid("resources.prices", message).at(path.display().to_string())
}

#[cfg(test)]
mod tests {
    use kailash_edge::resources::cost::Provider;

    use super::*;

    #[test]
    fn prices_are_read_from_a_table_of_rows() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("prices.csv");
        let header = "provider;region;instance_type;cpu;memory;on_demand;spot;currency;date;source";
        let rows = "gcp;europe-west6;e2-small;2;2;0,0234;;CHF;2026-12-01;list\naws;eu;t3;2;4;0,05;0,02;CHF;;";
        std::fs::write(&path, format!("{header}\n{rows}\n")).unwrap();
        let table = open(Some(&path)).unwrap();
        assert_eq!(
            (table.date.as_str(), table.source.as_str(), table.prices.len()),
            ("2026-12-01", "list", 2)
        );
        let price = table.find(Provider::Gcp, "europe-west6", "e2-small").unwrap();
        assert_eq!((price.on_demand, price.spot), (0.0234, None));
        std::fs::write(&path, "provider,region\ngcp,x\n").unwrap();
        assert_eq!(open(Some(&path)).unwrap_err().code(), "resources.prices");
    }
}
