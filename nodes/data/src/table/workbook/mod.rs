//! Workbook support (`.xlsx`, `.ods`, `.xls`): converts one sheet to comma-separated text for the table reader.
//!
//! Titles, empty rows, types and messages therefore follow the same rules as for CSV. Line `n` of the text is row `n`
//! of the sheet.

mod limits;
mod merged;
#[cfg(test)]
mod tests;
mod text;

use std::{
    fmt::Display,
    io::{BufReader, Cursor, Read, Seek},
};

use calamine::{
    Data, Dimensions, Ods, Reader, SheetType, SheetVisible, Sheets, Xls, XlsError, XlsOptions, Xlsx,
    XlsxError,
};
use kailash_core::{Error, Result, nearest};
use kailash_nodes_kit::files;

pub(super) use self::text::restore_line_breaks;
use self::{limits::WorkbookLimits, merged::MergeFiller, text::SheetText};
use super::{input::TableInput, settings::TableSettings};

/// A workbook sheet converted to text.
#[derive(Default)]
pub(super) struct ConvertedSheet {
    pub(super) text: Vec<u8>,
    /// The sheet name, if it was selected automatically from several.
    pub(super) picked: Option<String>,
    /// The decimal separator of the number cells, if one of them is ambiguous, such as `1.234`.
    pub(super) decimal: Option<char>,
    /// The index and the last line of each column that has a cell.
    pub(super) last_lines: Vec<(usize, u64)>,
    pub(super) warning: Option<Error>,
}

struct OpenWorkbook {
    sheets: Sheets<Cursor<Vec<u8>>>,
    /// The merged ranges of each sheet of an `.ods`.
    ods_ranges: Vec<Vec<Dimensions>>,
}

/// Reads the sheet named in `settings`, or the first visible one with a table. Returns `None` if `input` is not a
/// workbook. Blocks.
pub(super) fn read(input: &TableInput, settings: &TableSettings) -> Result<Option<ConvertedSheet>> {
    let sheet = match input {
        TableInput::Bytes(bytes, _) => read_from(Cursor::new(bytes), settings),
        TableInput::File(path) if path.is_file() => read_from(BufReader::new(files::open(path)?), settings),
        // A pipe can be read only once and is not seekable.
        TableInput::File(_) => Ok(None),
    };
    sheet.map_err(|error| error.at(input.path().display().to_string()))
}

fn read_from(mut source: impl Read, settings: &TableSettings) -> Result<Option<ConvertedSheet>> {
    let mut bytes = Vec::new();
    (&mut source).take(4).read_to_end(&mut bytes).map_err(damaged_error)?;
    if !files::is_workbook(&bytes) {
        return Ok(None);
    }
    let limits = WorkbookLimits::new(settings.max_bytes);
    source.take(limits.decompressed_bytes).read_to_end(&mut bytes).map_err(damaged_error)?;
    if bytes.len() as u64 > limits.decompressed_bytes {
        return Err(limits::too_large_error());
    }
    let mut workbook = open(bytes, limits)?;
    let sheets: Vec<_> = workbook
        .sheets
        .sheets_metadata()
        .iter()
        .filter(|sheet| sheet.typ == SheetType::WorkSheet)
        .cloned()
        .collect();
    let names = || sheets.iter().map(|sheet| sheet.name.as_str());
    let candidates: Vec<&str> = match &settings.sheet {
        Some(requested) => {
            let found = names().find(|name| name.to_lowercase() == requested.to_lowercase());
            vec![found.ok_or_else(|| unknown_sheet_error(requested, &names().collect::<Vec<_>>()))?]
        }
        None => {
            let visible = sheets.iter().filter(|sheet| sheet.visible == SheetVisible::Visible);
            visible.map(|sheet| sheet.name.as_str()).collect()
        }
    };
    let decimal = settings.decimal.unwrap_or(if settings.thousands == Some('.') { ',' } else { '.' });
    let mut chosen: Option<(&str, SheetText)> = None;
    for name in candidates {
        let mut text = SheetText::new(decimal, limits.text_bytes);
        // Without a header, the rows are the cells as they are stored.
        let ranges = if settings.headers { merged_ranges(&mut workbook, name)? } else { Vec::new() };
        let mut filler = MergeFiller::new(&mut text, ranges);
        write_cells(&mut workbook.sheets, name, &mut filler)?;
        filler.end_row()?;
        if !text.is_cover() {
            chosen = Some((name, text));
            break;
        }
        chosen = chosen.or((!text.is_empty()).then_some((name, text)));
    }
    let Some((name, text)) = chosen else {
        return Ok(Some(ConvertedSheet::default()));
    };
    Ok(Some(ConvertedSheet {
        picked: (settings.sheet.is_none() && sheets.len() > 1).then(|| name.to_owned()),
        decimal: text.has_ambiguous_numbers().then_some(decimal),
        last_lines: text.last_lines(),
        warning: text.repeated_number.map(repeated_number_warning),
        text: text.finish(),
    }))
}

fn open(bytes: Vec<u8>, limits: WorkbookLimits) -> Result<OpenWorkbook> {
    let mut source = Cursor::new(bytes);
    let mut ods_ranges = Vec::new();
    if source.get_ref().starts_with(files::COMPOUND_FILE_MAGIC) {
        if matches!(Xlsx::new(&mut source), Err(XlsxError::Password)) {
            return Err(encrypted_error());
        }
        source.rewind().map_err(damaged_error)?;
        let mut options = XlsOptions::default();
        options.max_cells = limits.max_cells();
        let sheets =
            Xls::new_with_options(source, options).map(Sheets::Xls).map_err(|error| match error {
                XlsError::Password => encrypted_error(),
                XlsError::CellLimitExceeded { .. } => limits::too_large_error(),
                other => damaged_error(other),
            })?;
        return Ok(OpenWorkbook { sheets, ods_ranges });
    }
    align_entry_times(source.get_mut())?;
    let mut archive = zip::ZipArchive::new(&mut source).map_err(damaged_error)?;
    limits.check_archive(&mut archive)?;
    let has = |name: &str| archive.index_for_name(name).is_some();
    let is_ods = has("content.xml");
    let is_xlsx = has("[Content_Types].xml") && !has("xl/workbook.bin");
    if is_ods {
        limits.check_ods_cells(archive.by_name("content.xml").map_err(damaged_error)?)?;
        ods_ranges = merged::ods_ranges(archive.by_name("content.xml").map_err(damaged_error)?)?;
    }
    source.rewind().map_err(damaged_error)?;
    let sheets = match (is_ods, is_xlsx) {
        (true, _) => Ods::new(source).map(Sheets::Ods).map_err(damaged_error),
        (_, true) => Xlsx::new(source).map(Sheets::Xlsx).map_err(damaged_error),
        _ => Err(Error::invalid(
            "table.format",
            "the file is a ZIP archive, but not an .xlsx or .ods workbook",
        )
        .with_hint("extract it, or save the sheet as .xlsx or CSV")),
    }?;
    Ok(OpenWorkbook { sheets, ods_ranges })
}

/// Copies the time of each ZIP entry from its central header to its local one. Some programs write different times,
/// which calamine refuses.
fn align_entry_times(bytes: &mut [u8]) -> Result<()> {
    const CENTRAL_OFFSET: u64 = 12;
    const LOCAL_OFFSET: u64 = 10;
    const LENGTH: usize = 4;
    let entries = zip::ZipArchive::new(Cursor::new(&*bytes)).map_err(damaged_error)?.metadata();
    for index in 0..entries.len() {
        let entry = entries.entry(index).map_err(damaged_error)?;
        let from = entry.central_header_start().saturating_add(CENTRAL_OFFSET) as usize;
        let to = entry.header_start().saturating_add(LOCAL_OFFSET) as usize;
        if from.max(to).saturating_add(LENGTH) <= bytes.len() {
            bytes.copy_within(from..from + LENGTH, to);
        }
    }
    Ok(())
}

fn merged_ranges(workbook: &mut OpenWorkbook, name: &str) -> Result<Vec<Dimensions>> {
    match &mut workbook.sheets {
        Sheets::Xlsx(sheets) => sheets.merge_cells_by_sheet_name(name).map_err(damaged_error),
        Sheets::Xls(sheets) => sheets.merge_cells_by_sheet_name(name).map_err(damaged_error),
        sheets => {
            let index = sheets.sheets_metadata().iter().position(|sheet| sheet.name == name);
            Ok(index.and_then(|index| workbook.ods_ranges.get(index)).cloned().unwrap_or_default())
        }
    }
}

fn write_cells<R: Read + Seek>(
    workbook: &mut Sheets<R>,
    name: &str,
    text: &mut MergeFiller<'_>,
) -> Result<()> {
    let Sheets::Xlsx(workbook) = workbook else {
        let range = workbook.worksheet_range(name).map_err(damaged_error)?;
        let (top, left) = range.start().unwrap_or_default();
        return range
            .used_cells()
            .try_for_each(|(row, column, value)| text.push((top + row as u32, left + column as u32), value));
    };
    // Read cell by cell: a range would allocate every empty cell between two distant ones.
    let mut cells = workbook.worksheet_cells_reader(name).map_err(damaged_error)?;
    while let Some(cell) = cells.next_cell_with_formula_metadata().map_err(damaged_error)? {
        let value = Data::from(cell.value);
        if cell.formula.is_some() && value == Data::Empty {
            let message = format!("the formula in cell {} has no stored result", text::cell_name(cell.pos));
            return Err(Error::invalid("table.formula", message)
                .with_hint("open the workbook in a spreadsheet program and save it"));
        }
        text.push(cell.pos, &value)?;
    }
    Ok(())
}

fn repeated_number_warning(cell: (u32, u32)) -> Error {
    let message = format!(
        "the number in a merged cell is repeated in each of its rows, first in {}",
        text::cell_name(cell)
    );
    Error::invalid("table.merged", message).with_hint("unmerge the cell if a sum must count it once")
}

fn unknown_sheet_error(requested: &str, names: &[&str]) -> Error {
    let hint = match nearest(requested, names.iter().copied()) {
        Some(suggestion) => format!("did you mean `{suggestion}`?"),
        None => format!("the workbook has `{}`", names.join("`, `")),
    };
    Error::missing("table.sheet", format!("there is no sheet `{requested}`")).with_hint(hint)
}

fn encrypted_error() -> Error {
    Error::invalid("table.format", "the workbook is encrypted").with_hint("save it without a password")
}

fn damaged_error(cause: impl Display) -> Error {
    Error::invalid("table.format", format!("the workbook cannot be read: {cause}"))
        .with_hint("check that the file is complete, or save it again as .xlsx, .ods or CSV")
}
