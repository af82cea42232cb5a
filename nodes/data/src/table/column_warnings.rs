//! Warns of columns that may be misread, judging by the first rows.

use kailash_core::Error;

use super::{
    cells::CellBuffer,
    column::Column,
    number::NumberFormatSet,
    settings::{ColumnType, Inference, TableSettings},
};

const SAMPLE_ROWS: usize = 200;

/// Warns of numbers such as `1.250` that stay text, because other nodes take their point for a decimal point. Looks only
/// at the columns whose position `is_read` accepts.
pub(super) fn ambiguous_points(
    cells: &CellBuffer,
    columns: &[Column],
    settings: &TableSettings,
    delimiter: u8,
    is_read: impl Fn(usize) -> bool,
) -> Option<Error> {
    if delimiter == b','
        || settings.is_plain
        || settings.decimal == Some('.')
        || settings.inference == Inference::Series
    {
        return None;
    }
    let mut warning = None;
    for (index, column) in columns.iter().enumerate().filter(|(index, _)| is_read(*index)) {
        let mut texts = (0..cells.len().min(SAMPLE_ROWS)).map(|row| text(cells, row, index));
        let mut numbers = texts.clone().map(NumberFormatSet::matching).filter(|formats| !formats.is_empty());
        let formats = numbers.clone().fold(NumberFormatSet::ALL, NumberFormatSet::intersect);
        if formats == NumberFormatSet::for_decimal(b'.', false) {
            return None;
        }
        let name = column.name();
        let is_untyped =
            column.kind == ColumnType::Text && settings.types.iter().all(|(typed, _)| typed != name);
        // Instruments write three decimals in every row, but rarely between semicolons.
        if is_untyped
            && formats == NumberFormatSet::for_decimal(b'.', true)
            && (delimiter == b';' || numbers.any(|formats| formats == NumberFormatSet::ALL))
            && let Some(example) = texts.find(|text| NumberFormatSet::matching(text) == formats)
        {
            let message = format!(
                "the point of `{example}` in column `{name}` counts as a decimal point, but may separate thousands"
            );
            let hint = "set `infer_types: true`, and `decimal` to the decimal separator of the file";
            warning = warning.or_else(|| Some(Error::invalid("table.ambiguous", message).with_hint(hint)));
        }
    }
    warning
}

/// Warns of a column of zones beside times that count as UTC for lack of a zone.
pub(super) fn ignored_zones(
    cells: &CellBuffer,
    columns: &[Column],
    settings: &TableSettings,
) -> Option<Error> {
    let row = cells.len().checked_sub(1)?;
    let cell = |column: usize| text(cells, row, column);
    let mut times = columns.iter().filter_map(|column| column.times.as_ref());
    if settings.timezone.is_some() || !times.any(|times| times.assumes_utc(cell)) {
        return None;
    }
    columns.iter().enumerate().find_map(|(index, column)| {
        let name = column.name();
        let zone = cell(index);
        let is_zone = match name.to_lowercase().replace(['_', ' '], "").as_str() {
            "tz" | "tzcd" | "timezone" | "zeitzone" | "utcoffset" | "tzoffset" => true,
            "offset" => zone.starts_with(['+', '-']) && !zone.contains('.'),
            _ => false,
        };
        let is_utc = matches!(zone.trim_matches(['+', '0', ':']), "" | "Z" | "UTC" | "GMT");
        (is_zone && !is_utc).then(|| {
            let message = format!("times are read as UTC, although column `{name}` has `{zone:.40}`");
            Error::invalid("table.ambiguous", message).with_hint("set `timezone`")
        })
    })
}

fn text(cells: &CellBuffer, row: usize, column: usize) -> &str {
    std::str::from_utf8(cells.cell_bytes(row, column)).unwrap_or_default().trim()
}
