//! Workbook support (`.xlsx`, `.ods`, `.xls`): converts one sheet to comma-separated text for the table reader.
//!
//! Titles, empty rows, types and messages therefore follow the same rules as for CSV. Line `n` of the text is row `n`
//! of the sheet.

mod limits;
#[cfg(test)]
mod tests;
mod text;

use std::{
    fmt::Display,
    io::{BufReader, Cursor, Read, Seek},
};

use calamine::{
    Data, Ods, Reader, SheetType, SheetVisible, Sheets, Xls, XlsError, XlsOptions, Xlsx, XlsxError,
};
use kailash_core::{Error, Result, nearest};
use kailash_nodes_kit::files;

pub(super) use self::text::restore_line_breaks;
use self::{limits::WorkbookLimits, text::SheetText};
use super::{input::TableInput, settings::TableSettings};

/// A workbook sheet converted to text.
pub(super) struct ConvertedSheet {
    pub(super) text: Vec<u8>,
    /// The sheet name, if it was selected automatically from several.
    pub(super) picked: Option<String>,
    /// The decimal separator of the number cells, if one of them is ambiguous, such as `1.234`.
    pub(super) decimal: Option<char>,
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

fn read_from<R: Read + Seek>(mut source: R, settings: &TableSettings) -> Result<Option<ConvertedSheet>> {
    let mut head = Vec::new();
    (&mut source).take(4).read_to_end(&mut head).map_err(damaged_error)?;
    if !files::is_workbook(&head) {
        return Ok(None);
    }
    let limits = WorkbookLimits::new(settings.max_bytes);
    let mut workbook = open(source, &head, limits)?;
    let sheets: Vec<_> = workbook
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
        write_cells(&mut workbook, name, &mut text)?;
        if !text.is_cover() {
            chosen = Some((name, text));
            break;
        }
        chosen = chosen.or((!text.is_empty()).then_some((name, text)));
    }
    let Some((name, text)) = chosen else {
        return Ok(Some(ConvertedSheet { text: Vec::new(), picked: None, decimal: None }));
    };
    Ok(Some(ConvertedSheet {
        picked: (settings.sheet.is_none() && sheets.len() > 1).then(|| name.to_owned()),
        decimal: text.has_ambiguous_numbers().then_some(decimal),
        text: text.finish(),
    }))
}

fn open<R: Read + Seek>(mut source: R, head: &[u8], limits: WorkbookLimits) -> Result<Sheets<R>> {
    if head == files::COMPOUND_FILE_MAGIC {
        source.rewind().map_err(damaged_error)?;
        if matches!(Xlsx::new(&mut source), Err(XlsxError::Password)) {
            return Err(encrypted_error());
        }
        source.rewind().map_err(damaged_error)?;
        let mut options = XlsOptions::default();
        options.max_cells = limits.max_cells();
        return Xls::new_with_options(source, options).map(Sheets::Xls).map_err(|error| match error {
            XlsError::Password => encrypted_error(),
            XlsError::CellLimitExceeded { .. } => limits::too_large_error(),
            other => damaged_error(other),
        });
    }
    let mut archive = zip::ZipArchive::new(&mut source).map_err(damaged_error)?;
    limits.check_archive(&mut archive)?;
    let has = |name: &str| archive.index_for_name(name).is_some();
    let is_ods = has("content.xml");
    let is_xlsx = has("[Content_Types].xml") && !has("xl/workbook.bin");
    if is_ods {
        limits.check_ods_cells(archive.by_name("content.xml").map_err(damaged_error)?)?;
    }
    source.rewind().map_err(damaged_error)?;
    match (is_ods, is_xlsx) {
        (true, _) => Ods::new(source).map(Sheets::Ods).map_err(damaged_error),
        (_, true) => Xlsx::new(source).map(Sheets::Xlsx).map_err(damaged_error),
        _ => Err(Error::invalid(
            "table.format",
            "the file is a ZIP archive, but not an .xlsx or .ods workbook",
        )
        .with_hint("extract it, or save the sheet as .xlsx or CSV")),
    }
}

fn write_cells<R: Read + Seek>(workbook: &mut Sheets<R>, name: &str, text: &mut SheetText) -> Result<()> {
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
