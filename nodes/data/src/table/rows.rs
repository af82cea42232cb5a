//! Reads the rows of a table as text cells. Parses the header and skips rows that repeat it.

use std::{
    collections::VecDeque,
    io::{Cursor, Read},
    path::Path,
    sync::Arc,
};

use kailash_core::{Error, Result, Text};

use super::{
    cells::CellBuffer,
    format::{DeclaredSettings, TableFormat},
    header_change::{HeaderDetector, LaterHeaders, RowRole},
    input::{self, CompressionFormat, TableInput},
    last_row::LastRowCheck,
    layout::{LayoutSettings, TextLayout, is_annotation},
    names,
    position::PositionOffsets,
    scanner::RowScanner,
    settings::TableSettings,
    transcoder::Transcoder,
    workbook,
};

/// Number of bytes sampled to detect the layout.
pub(super) const SAMPLE_BYTES: usize = 64 << 10;

/// Reads the data rows of a table.
pub(super) struct BodyReader {
    pub(super) scanner: RowScanner,
    /// Rows that were read but not yet returned.
    pub(super) pending: VecDeque<CellBuffer>,
    /// The rows of the header, if repetitions are detectable.
    header: Vec<HeaderRow>,
    /// The number of header rows that are still to be skipped.
    header_rows_left: usize,
    /// Whether this is a response of InfluxDB, which starts each of its tables with annotations and a header.
    is_annotated: bool,
    is_fenced: bool,
    is_sheet: bool,
    last_row: Option<LastRowCheck>,
    pub(super) offsets: Option<PositionOffsets>,
    detector: Option<HeaderDetector>,
    /// Rows that begin with another header. No further rows are read until it is adopted.
    pub(super) next_header: Option<CellBuffer>,
    /// The warnings about later headers, with their lines.
    pub(super) warnings: VecDeque<(u64, Error)>,
}

/// A raw row of the header, used to recognize repeated headers in concatenated files.
pub(super) struct HeaderRow(Vec<(Vec<u8>, bool)>);

impl BodyReader {
    /// Opens `input` and reads its header. Returns the reader, the column names and the detected format.
    pub(super) fn open(
        input: &TableInput,
        settings: &TableSettings,
    ) -> Result<(Self, Vec<Text>, TableFormat)> {
        let declared = DeclaredSettings {
            delimiter: settings.delimiter.is_some(),
            encoding: settings.encoding.is_some(),
            skipped_lines: settings.skip_lines.is_some(),
        };
        let mut format = TableFormat { delimiter: b',', declared, ..TableFormat::default() };
        let OpenedText { mut scanner, is_fenced, offsets } = open_scanner(input, settings, &mut format)?;
        scanner.invalid.skip.invalid = settings.skip_invalid;
        scanner.invalid.skip.incomplete = settings.skip_incomplete && !settings.is_sheet;
        scanner.has_cr_endings = settings.has_cr_endings;
        let is_sheet = settings.is_sheet;
        let last_row = (!is_fenced && !is_sheet && !settings.is_plain).then(LastRowCheck::default);
        let mut rows = Self {
            scanner,
            pending: VecDeque::new(),
            header: Vec::new(),
            header_rows_left: 0,
            is_annotated: false,
            is_fenced,
            is_sheet,
            last_row,
            offsets: None,
            detector: None,
            next_header: None,
            warnings: VecDeque::new(),
        };
        let first = rows.next(CellBuffer::default(), input.path())?;
        if first.is_none() && settings.accepts_empty {
            return Ok((rows, Vec::new(), format));
        }
        // Otherwise a row of data would take the place of the header.
        let first_line = first.as_ref().map_or(u64::MAX, |cells| cells.line(0));
        if settings.headers
            && let Some(header) = rows.scanner.invalid.take_up_to(first_line)
        {
            return Err(header
                .error
                .with_hint("repair the header, or set `skip_lines` if it is further down"));
        }
        rows.pending.extend(first);
        let names = rows.read_column_names(input.path(), settings, &mut format)?;
        rows.offsets = offsets;
        Ok((rows, names, format))
    }

    /// Returns the number of text bytes read so far.
    pub(super) fn bytes_read(&self) -> u64 {
        self.scanner.bytes()
    }

    /// Reads the column names from the header, or numbers the columns if there is none.
    fn read_column_names(
        &mut self,
        path: &Path,
        settings: &TableSettings,
        format: &mut TableFormat,
    ) -> Result<Vec<Text>> {
        let Some(cells) = self.next(CellBuffer::default(), path)? else {
            if !settings.headers {
                return Ok(Vec::new());
            }
            let error = Error::invalid("csv.empty", "the file is empty, without a header");
            let error = error.at(format!("{} line 1", path.display()));
            return Err(error.with_hint("set `headers` to false to accept an empty file"));
        };
        let Some(names) = &settings.former_names else {
            return self.start_at_header(cells, path, settings, format);
        };

        self.detector = Some(HeaderDetector::new(settings.later_headers, names, &cells));
        self.pending.push_front(cells);
        Ok(names.clone())
    }

    /// Continues with `cells`, which begin with the header if there is one. Returns the column names.
    pub(super) fn start_at_header(
        &mut self,
        cells: CellBuffer,
        path: &Path,
        settings: &TableSettings,
        format: &mut TableFormat,
    ) -> Result<Vec<Text>> {
        let detects_headers =
            settings.headers && !settings.is_plain && settings.later_headers != LaterHeaders::Never;
        let (names, rows) = if detects_headers
            && settings.header_rows.is_none()
            && HeaderDetector::is_replaced_at_once(settings.later_headers, &cells)
        {
            // Otherwise the two would be joined, like the names of groups and of their columns.
            names::read(&cells.copy_first(1), settings, format, path)?
        } else {
            names::read(&cells, settings, format, path)?
        };

        let detector = detects_headers.then(|| HeaderDetector::new(settings.later_headers, &names, &cells));
        let is_detectable = HeaderRow::new(&cells, 0).is_detectable()
            || detector.as_ref().is_some_and(|detector| detector.recognizes_repetitions(&cells));
        self.header.clear();
        if rows > 0 && !settings.is_plain && is_detectable {
            self.header = (0..rows.min(cells.len())).map(|row| HeaderRow::new(&cells, row)).collect();
            self.is_annotated = is_influx_header(&cells, 0);
        }
        if !self.is_annotated {
            self.detector = detector;
        }

        self.header_rows_left = rows;
        self.pending.push_front(cells);
        Ok(names)
    }

    /// Reads the next rows, skipping repeated headers. Returns `None` at the end, and before another header.
    pub(super) fn next(&mut self, mut buffer: CellBuffer, path: &Path) -> Result<Option<CellBuffer>> {
        loop {
            let mut cells = match self.pending.pop_front() {
                Some(cells) => cells,
                None if self.next_header.is_some() => return Ok(None),
                None => {
                    let mut cells = std::mem::take(&mut buffer);
                    self.scanner.read(&mut cells, path)?;
                    if cells.len() == 0 {
                        return Ok(None);
                    }
                    if let Some(last_row) = &mut self.last_row {
                        last_row.check(&mut cells, &mut self.scanner.invalid, path)?;
                    }
                    if self.is_sheet {
                        workbook::restore_line_breaks(&mut cells.text);
                    }
                    cells
                }
            };
            if self.is_fenced {
                cells.retain(|cells, row| {
                    !(cells.row(row).len() == 1 && cells.cell_bytes(row, 0).starts_with(b"```"))
                });
            }
            self.split_at_next_header(&mut cells, path);
            self.remove_headers(&mut cells, path)?;
            if cells.len() > 0 {
                return Ok(Some(cells));
            }
        }
    }

    /// Passes over all rows up to the later header on `line`, and over that header. Returns whether it was found.
    pub(super) fn skip_to_header(&mut self, line: u64, path: &Path, settings: &TableSettings) -> bool {
        loop {
            while self.next_quietly(path).is_some() {}
            let Some(cells) = self.next_header.take_if(|cells| cells.line(0) <= line) else { return false };

            let is_wanted = cells.line(0) == line;
            if self.start_at_header(cells, path, settings, &mut TableFormat::default()).is_err() {
                return false;
            }
            if is_wanted {
                return true;
            }
        }
    }

    /// Like [`BodyReader::next`], for reading ahead. Damage is reported when the rows themselves are read.
    pub(super) fn next_quietly(&mut self, path: &Path) -> Option<CellBuffer> {
        while self.scanner.invalid.take_up_to(u64::MAX).is_some() {}
        self.warnings.clear();
        self.offsets = None;
        self.next(CellBuffer::default(), path).ok().flatten()
    }

    /// Holds back the rows from another header on.
    fn split_at_next_header(&mut self, cells: &mut CellBuffer, path: &Path) {
        let Some(detector) = &mut self.detector else { return };
        let mut from = 0;
        while let Some((row, role)) = detector.next_unusual_row(cells, from) {
            from = row + 1;

            let is_within_header = row < self.header_rows_left;
            let is_repeated =
                || !is_within_header && self.header.iter().any(|header| header.is_repeated(cells, row));
            let (message, hint) = match role {
                RowRole::Header if !is_repeated() => (
                    "another header starts here, and names the columns of the rows below",
                    "if the row is data, set `plain`",
                ),
                RowRole::Doubtful if !is_within_header && !is_repeated() => (
                    "the row is read as data, but looks like another header",
                    "if the columns have changed, let the writer begin a new file",
                ),
                _ => continue,
            };

            let line = cells.line(row);
            let warning = Error::invalid("table.header", message).with_hint(hint);
            self.warnings.push_back((line, warning.at(format!("{} line {line}", path.display()))));
            if role == RowRole::Header {
                self.next_header = Some(cells.split_off(row));
                return;
            }
        }
    }

    fn remove_headers(&mut self, cells: &mut CellBuffer, path: &Path) -> Result<()> {
        let leading = self.header_rows_left.min(cells.len());
        self.header_rows_left -= leading;
        cells.retain(|cells, row| {
            let is_header = row < leading
                || self.header.iter().any(|header| header.is_repeated(cells, row))
                || (self.is_annotated && is_annotation(cells, row));
            if let Some(offsets) = &mut self.offsets {
                offsets.add(cells, row, !is_header);
            }
            !is_header
        });
        if self.is_annotated
            && let Some(row) = (0..cells.len()).find(|row| is_influx_header(cells, *row))
        {
            return Err(Error::invalid("table.header", "a table with other columns starts here")
                .at(format!("{} line {}", path.display(), cells.line(row)))
                .with_hint("export one measurement, or select the same columns for all with `keep()`"));
        }
        Ok(())
    }
}

fn is_influx_header(cells: &CellBuffer, row: usize) -> bool {
    cells.cell_bytes(row, 1) == b"result" && cells.cell_bytes(row, 2) == b"table"
}

impl HeaderRow {
    pub(super) fn new(cells: &CellBuffer, row: usize) -> Self {
        Self(cells.row(row).iter().map(|cell| (cells.bytes(*cell).to_vec(), cell.is_quoted)).collect())
    }

    /// Returns whether repetitions are detectable. That requires a name that needs no quotes, because this crate's
    /// writers quote a data row that equals the header.
    pub(super) fn is_detectable(&self) -> bool {
        let is_plain = |text: &[u8]| {
            !text.is_empty() && text.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
        };
        self.0.len() > 1 && self.0.iter().any(|(text, _)| is_plain(text))
    }

    pub(super) fn is_repeated(&self, cells: &CellBuffer, row: usize) -> bool {
        let same = |(cell, (text, is_quoted)): (&super::cells::CellSpan, &(Vec<u8>, bool))| {
            cell.is_quoted == *is_quoted && cells.bytes(*cell) == text
        };
        let row = cells.row(row);
        row.len() == self.0.len() && row.iter().zip(&self.0).all(same)
    }
}

struct OpenedText {
    scanner: RowScanner,
    /// Whether the table is in a Markdown code fence.
    is_fenced: bool,
    offsets: Option<PositionOffsets>,
}

/// Opens a scanner at the first line of the table.
fn open_scanner(
    input: &TableInput,
    settings: &TableSettings,
    format: &mut TableFormat,
) -> Result<OpenedText> {
    let (compression, source) = input.open()?;
    let io_error = |error| input::read_error(input.path(), error);
    let source = match &settings.growth {
        Some(growth) => growth.open(input.path())?,
        None => input::decompress(compression, source, settings.max_bytes),
    };
    let mut text = Transcoder::new(source, settings.declared_encoding()?, Arc::clone(&format.encoding));
    let mut sample = Vec::new();
    let mut chunk = vec![0; SAMPLE_BYTES];
    let mut is_complete = false;
    // For a pipe, two lines must suffice, because more may never arrive.
    let is_file = compression != CompressionFormat::Uncompressed || input.can_reopen();
    let lines_above = settings.skip_lines.unwrap_or(0);
    loop {
        let lines = memchr::memchr_iter(b'\n', &sample).count() as u64;
        if lines > lines_above + 1 && (!is_file || sample.len() >= SAMPLE_BYTES) {
            break;
        }
        if sample.len() >= SAMPLE_BYTES && lines_above == 0 {
            break;
        }
        let count = input::defer_cut_off(text.read(&mut chunk)).map_err(io_error)?;
        is_complete = count == 0;
        if is_complete {
            break;
        }
        sample.extend_from_slice(chunk.get(..count).unwrap_or_default());
    }
    // In a file, zero bytes without other control characters are damage. Those of a device may never end.
    let head = sample.get(..1024).unwrap_or(&sample);
    if head.contains(&0) && (!is_file || head.iter().any(|byte| (1..b'\t').contains(byte))) {
        return Err(Error::invalid("table.format", "the file is not text")
            .at(input.path().display().to_string())
            .with_hint("save it as CSV"));
    }
    let layout_settings = LayoutSettings {
        delimiter: settings.delimiter_byte()?,
        skip_lines: settings.skip_lines.or(settings.is_plain.then_some(0)),
        has_header: settings.headers,
        is_plain: settings.is_plain,
        is_basic: false,
    };
    // A half-written line says nothing about the layout.
    let settled = match settings.growth.is_some() && is_complete {
        true => &sample[..memchr::memrchr2(b'\n', b'\r', &sample).map_or(0, |end| end + 1)],
        false => &sample,
    };
    let layout = TextLayout::detect(settled, is_complete, layout_settings, input.path())?;
    let (skipped, lines) = layout.skipped;
    format.delimiter = layout.dialect.delimiter;
    format.skipped_lines = lines;
    let offsets = (settings.has_position && settings.headers && !settings.is_plain).then(|| {
        if settings.former_names.is_some() {
            return PositionOffsets::without_header();
        }
        let basic = LayoutSettings { is_basic: true, ..layout_settings };
        let basic = TextLayout::detect(settled, is_complete, basic, input.path());
        PositionOffsets::new(settled, basic.as_ref().unwrap_or(&layout), lines)
    });
    sample.drain(..skipped);
    let scanner = RowScanner::new(Box::new(Cursor::new(sample).chain(text)), layout.dialect, lines + 1);
    Ok(OpenedText { scanner, is_fenced: layout.is_fenced, offsets })
}
