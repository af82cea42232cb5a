//! Rejects workbooks that would expand beyond the memory limit, before calamine loads them.

use std::io::{self, BufReader, Read, Seek};

use kailash_core::{Error, ErrorKind, Result, Retry};
use quick_xml::events::{BytesStart, Event};

use super::damaged_error;

/// Maximum text size of a sheet over a stream connection. `max_bytes` does not apply there, but the text is still held
/// in memory.
const MAX_STREAM_TEXT_BYTES: u64 = 256 << 20;
/// Approximate size ratio of a table in XML to the same table in CSV.
const XML_PER_TEXT_BYTE: u64 = 8;
/// The memory that calamine uses for an `.ods` or `.xls` cell, including its formula.
const CELL_BYTES: u64 = 56;
/// An upper estimate of the memory that calamine uses for an `.xlsx` style, without its texts.
const STYLE_BYTES: u64 = 512;

#[derive(Clone, Copy, Debug)]
pub(super) struct WorkbookLimits {
    /// The maximum size of a sheet as comma-separated text.
    pub(super) text_bytes: u64,
    /// The maximum size of the XML, and of the cells in memory.
    pub(super) decompressed_bytes: u64,
}

impl WorkbookLimits {
    pub(super) fn new(max_bytes: u64) -> Self {
        let text_bytes = if max_bytes == u64::MAX { MAX_STREAM_TEXT_BYTES } else { max_bytes };
        Self { text_bytes, decompressed_bytes: text_bytes.saturating_mul(XML_PER_TEXT_BYTE) }
    }

    /// Returns the maximum number of cells to load at once, including empty ones.
    pub(super) fn max_cells(self) -> usize {
        usize::try_from(self.decompressed_bytes / CELL_BYTES).unwrap_or(usize::MAX)
    }

    /// Decompresses every entry and counts its bytes, because the sizes stated in an archive may be false.
    pub(super) fn check_archive<R: Read + Seek>(self, archive: &mut zip::ZipArchive<R>) -> Result<()> {
        let mut remaining = self.decompressed_bytes;
        for index in 0..archive.len() {
            let part = archive.by_index(index).map_err(damaged_error)?;
            if part.size() > remaining {
                return Err(too_large_error());
            }
            let bytes = io::copy(&mut part.take(remaining.saturating_add(1)), &mut io::sink())
                .map_err(damaged_error)?;
            remaining = remaining.checked_sub(bytes).ok_or_else(too_large_error)?;
            let name =
                archive.name_for_index(index).and_then(Result::ok).unwrap_or_default().to_ascii_lowercase();
            if name.ends_with("sharedstrings.xml") || name.ends_with("styles.xml") {
                self.check_xlsx_tables(archive.by_index(index).map_err(damaged_error)?)?;
            }
        }
        Ok(())
    }

    /// Checks the estimated memory use of the shared strings or styles of an `.xlsx`. Each takes five bytes of XML.
    fn check_xlsx_tables(self, part: impl Read) -> Result<()> {
        let mut reader = quick_xml::Reader::from_reader(BufReader::new(part));
        reader.config_mut().check_end_names = false;
        let mut buffer = Vec::new();
        let mut bytes = 0;
        let mut longest_text = 0;
        while bytes <= self.decompressed_bytes {
            buffer.clear();
            match reader.read_event_into(&mut buffer) {
                Ok(Event::Start(element) | Event::Empty(element)) => match element.local_name().as_ref() {
                    "si" => bytes += CELL_BYTES,
                    "font" | "fill" | "border" => bytes += STYLE_BYTES,
                    // Each style has a copy of its font's name and of its number format.
                    "xf" => bytes += STYLE_BYTES + 2 * longest_text,
                    "name" | "numFmt" => longest_text = longest_text.max(element.len() as u64),
                    _ => {}
                },
                // Calamine stops at the same error, and reports it if it needs that much of the part.
                Ok(Event::Eof) | Err(_) => return Ok(()),
                Ok(_) => {}
            }
        }
        Err(too_large_error())
    }

    /// Checks the estimated memory use of all sheets in the `content.xml` of an `.ods`. One attribute there can repeat
    /// a cell a million times.
    pub(super) fn check_ods_cells(self, content: impl Read) -> Result<()> {
        let mut reader = quick_xml::Reader::from_reader(BufReader::new(content));
        reader.config_mut().expand_empty_elements = true;
        let mut buffer = Vec::new();
        let mut size = OdsSize::default();
        loop {
            buffer.clear();
            let start = reader.buffer_position();
            match reader.read_event_into(&mut buffer).map_err(damaged_error)? {
                Event::Start(element) => match element.name().as_ref() {
                    "table:table" => size.begin_sheet(),
                    "table:table-row" => size.begin_row(repeats(&element, "table:number-rows-repeated")),
                    "table:table-cell" | "table:covered-table-cell" => {
                        let has_value = element.attributes().flatten().any(|attribute| {
                            attribute.key.as_ref().starts_with("office:")
                                || attribute.key.as_ref() == "table:formula"
                        });
                        size.begin_cell(repeats(&element, "table:number-columns-repeated"), has_value);
                    }
                    _ => {}
                },
                Event::Eof => return Ok(()),
                _ => {}
            }
            size.add_xml(reader.buffer_position() - start);
            if size.bytes() > self.decompressed_bytes {
                return Err(too_large_error());
            }
        }
    }
}

pub(super) fn repeats(element: &BytesStart<'_>, attribute: &str) -> u64 {
    let found = element.attributes().flatten().find(|candidate| candidate.key.as_ref() == attribute);
    found.and_then(|attribute| attribute.value.parse().ok()).unwrap_or(1)
}

/// A running size estimate: the used cell ranges of the sheets, and the content of repeated cells.
#[derive(Default)]
struct OdsSize {
    cells_of_earlier_sheets: u64,
    rows: u64,
    columns: u64,
    used_rows: u64,
    used_columns: u64,
    row_repeats: u64,
    /// The number of extra copies of the current cell.
    copies: u64,
    copied_bytes: u64,
}

impl OdsSize {
    fn begin_sheet(&mut self) {
        *self = Self {
            cells_of_earlier_sheets: self.cells(),
            copied_bytes: self.copied_bytes,
            ..Self::default()
        };
    }

    fn begin_row(&mut self, repeats: u64) {
        self.rows = self.rows.saturating_add(repeats);
        self.row_repeats = repeats;
        self.columns = 0;
        self.copies = 0;
    }

    fn begin_cell(&mut self, repeats: u64, has_value: bool) {
        self.columns = self.columns.saturating_add(repeats);
        self.copies = 0;
        if has_value {
            self.used_rows = self.rows;
            self.used_columns = self.used_columns.max(self.columns);
            self.copies = repeats.saturating_mul(self.row_repeats).saturating_sub(1);
        }
    }

    fn add_xml(&mut self, bytes: u64) {
        self.copied_bytes = self.copied_bytes.saturating_add(bytes.saturating_mul(self.copies));
    }

    fn cells(&self) -> u64 {
        self.cells_of_earlier_sheets.saturating_add(self.used_rows.saturating_mul(self.used_columns))
    }

    fn bytes(&self) -> u64 {
        self.cells().saturating_mul(CELL_BYTES).saturating_add(self.copied_bytes)
    }
}

pub(super) fn too_large_error() -> Error {
    Error::new(ErrorKind::Limit, "table.workbook_size", "the workbook is too large to decompress in memory")
        .with_retry(Retry::Never)
        .with_hint("save the sheet as CSV, which can be streamed at any size, or raise `max_bytes`")
}
