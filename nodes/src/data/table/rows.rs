//! The rows of a table as cells of text: finds the header, and leaves out rows that repeat it.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    io::{Cursor, Read},
    path::Path,
    sync::Arc,
};

use kailash_core::{Error, Result, Text};

use super::{
    cells::Cells,
    format::{Declared, TableFormat},
    input::{self, Input, Packing, Transcoder},
    last_row::LastRowCheck,
    layout::{Layout, Wanted},
    scanner::Scanner,
    settings::TableSettings,
    workbook,
};

/// Bytes by which the layout is recognised.
const SAMPLE_BYTES: usize = 64 << 10;

/// Where rows come from.
pub(super) struct Rows {
    scanner: Scanner,
    /// Read already, but not given.
    pub(super) waiting: VecDeque<Cells>,
    header: Option<Header>,
    is_fenced: bool,
    is_sheet: bool,
    last_row: Option<LastRowCheck>,
}

/// The header as it stands in the file, so that it is known again where files were joined.
struct Header(Vec<(Vec<u8>, bool)>);

impl Rows {
    /// Opens `input` and reads its header: the rows below it, the names of the columns, and what was recognised.
    pub(super) fn open(input: &Input, settings: &TableSettings) -> Result<(Self, Vec<Text>, TableFormat)> {
        let declared = Declared {
            delimiter: settings.delimiter.is_some(),
            encoding: settings.encoding.is_some(),
            skipped_lines: settings.skip_lines.is_some(),
        };
        let mut format = TableFormat { delimiter: b',', declared, ..TableFormat::default() };
        let (scanner, is_fenced) = scanner(input, settings, &mut format)?;
        let is_sheet = settings.is_sheet;
        let last_row =
            (!is_fenced && !is_sheet && !settings.is_plain).then(|| LastRowCheck::new(settings.is_rotated));
        let mut rows =
            Self { scanner, waiting: VecDeque::new(), header: None, is_fenced, is_sheet, last_row };
        let names = rows.columns(input.path(), settings, &mut format)?;
        Ok((rows, names, format))
    }

    /// How many bytes of text the rows so far took.
    pub(super) fn bytes_read(&self) -> u64 {
        self.scanner.bytes()
    }

    /// The names of the columns, from the header or counted.
    fn columns(
        &mut self,
        path: &Path,
        settings: &TableSettings,
        format: &mut TableFormat,
    ) -> Result<Vec<Text>> {
        let Some(mut cells) = self.next(Cells::default(), path)? else {
            if !settings.headers {
                return Ok(Vec::new());
            }
            let error = Error::invalid("csv.empty", "the file is empty, without a header");
            let error = error.at(format!("{} line 1", path.display()));
            return Err(error.with_hint("set `headers` to false if an empty file is fine"));
        };
        let is_used = |column: usize| {
            (0..cells.len().min(1000)).any(|row| {
                cells.row(row).get(column).is_some_and(|cell| cell.is_quoted)
                    || !cells.at(row, column).trim_ascii().is_empty()
            })
        };
        let mut width = cells.row(0).len();
        if !settings.headers {
            // The first row may lack its empty end.
            width = (0..cells.len().min(100)).map(|row| cells.row(row).len()).fold(width, usize::max);
        }
        // Some programs end each row with a delimiter. Without names, an empty cell may as well be meant.
        while settings.headers && !settings.is_plain && width > 1 && !is_used(width - 1) {
            width -= 1;
        }
        if !settings.headers {
            self.waiting.push_front(cells);
            return Ok((1..=width).map(|number| Text::from(number.to_string())).collect());
        }
        let mut names: Vec<Text> = Vec::with_capacity(width);
        let header: Vec<(Vec<u8>, bool)> =
            cells.row(0).iter().map(|cell| (cells.bytes(*cell).to_vec(), cell.is_quoted)).collect();
        let in_header: HashSet<&[u8]> = header.iter().map(|(bytes, _)| bytes.as_slice()).collect();
        let (mut taken, mut last_numbers) = (HashSet::new(), HashMap::new());
        for (bytes, is_quoted) in header.iter().take(width) {
            let text = std::str::from_utf8(bytes).map_err(|_| {
                Error::invalid("csv.utf8", "the header is not UTF-8")
                    .at(format!("{} line {}", path.display(), cells.line(0)))
                    .with_hint("set `encoding` to the one that the file is in, such as `windows-1252`")
            })?;
            let text = if *is_quoted || settings.is_plain { text } else { text.trim() };
            let mut name = Text::from(text);
            if taken.contains(&name) {
                let last_number = last_numbers.entry(text).or_insert(1_usize);
                while taken.contains(&name) || in_header.contains(name.as_bytes()) {
                    *last_number += 1;
                    name = Text::from(format!("{text}_{last_number}"));
                }
                format.renamed.push(name.clone());
            }
            taken.insert(name.clone());
            names.push(name);
        }
        self.header = Header::new(header).filter(|_| !settings.is_plain);
        cells.retain(|_, row| row > 0);
        self.waiting.push_front(cells);
        Ok(names)
    }

    /// The next rows, without those that repeat the header; `None` at the end.
    pub(super) fn next(&mut self, mut memory: Cells, path: &Path) -> Result<Option<Cells>> {
        loop {
            let mut cells = match self.waiting.pop_front() {
                Some(cells) => cells,
                None => {
                    let mut cells = std::mem::take(&mut memory);
                    self.scanner.read(&mut cells, path)?;
                    if cells.len() == 0 {
                        return Ok(None);
                    }
                    if let Some(last_row) = &mut self.last_row {
                        let lacks_line_break =
                            self.scanner.is_at_end() && !matches!(cells.text.last(), Some(b'\n' | b'\r'));
                        last_row.check(&mut cells, lacks_line_break, path)?;
                    }
                    if self.is_sheet {
                        workbook::restore_line_breaks(&mut cells.text);
                    }
                    cells
                }
            };
            if self.is_fenced {
                cells.retain(|cells, row| {
                    !(cells.row(row).len() == 1 && cells.at(row, 0).starts_with(b"```"))
                });
            }
            if let Some(header) = &self.header {
                cells.retain(|cells, row| !header.is_repeated(cells, row));
            }
            if cells.len() > 0 {
                return Ok(Some(cells));
            }
        }
    }
}

impl Header {
    /// A header that can be known again: our writers quote a row of the same texts otherwise, if a name has no need of quotes.
    fn new(cells: Vec<(Vec<u8>, bool)>) -> Option<Self> {
        let is_plain = |text: &[u8]| {
            !text.is_empty() && text.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
        };
        (cells.len() > 1 && cells.iter().any(|(text, _)| is_plain(text))).then_some(Self(cells))
    }

    fn is_repeated(&self, cells: &Cells, row: usize) -> bool {
        let same = |(cell, (text, is_quoted)): (&super::cells::Cell, &(Vec<u8>, bool))| {
            cell.is_quoted == *is_quoted && cells.bytes(*cell) == text
        };
        let row = cells.row(row);
        row.len() == self.0.len() && row.iter().zip(&self.0).all(same)
    }
}

/// A scanner that stands at the first line of the table, and whether that stands between lines of backticks.
fn scanner(input: &Input, settings: &TableSettings, format: &mut TableFormat) -> Result<(Scanner, bool)> {
    let (packing, source) = input.open()?;
    let failed = |error| input::failure(input.path(), error);
    let source = input::unpacked(packing, source, settings.max_bytes);
    let mut text = Transcoder::new(source, settings.declared_encoding()?, Arc::clone(&format.encoding));
    let (mut sample, mut piece, mut is_whole) = (Vec::new(), vec![0; SAMPLE_BYTES], false);
    // Of a pipe, two lines must do: more may never come.
    let is_file = packing != Packing::Plain
        || match input {
            Input::Bytes(..) => true,
            Input::File(path) => std::fs::metadata(path).is_ok_and(|metadata| metadata.is_file()),
        };
    let lines_above = settings.skip_lines.unwrap_or(0);
    loop {
        let lines = memchr::memchr_iter(b'\n', &sample).count() as u64;
        if lines > lines_above + 1 && (!is_file || sample.len() >= SAMPLE_BYTES) {
            break;
        }
        if sample.len() >= SAMPLE_BYTES && lines_above == 0 {
            break;
        }
        let count = text.read(&mut piece).map_err(failed)?;
        is_whole = count == 0;
        if is_whole {
            break;
        }
        sample.extend_from_slice(piece.get(..count).unwrap_or_default());
    }
    if sample.iter().take(1024).any(|byte| *byte == 0) {
        return Err(Error::invalid("table.format", "the file is not text")
            .at(input.path().display().to_string())
            .with_hint("save it as CSV"));
    }
    let wanted = Wanted {
        delimiter: settings.delimiter_byte()?,
        skip_lines: settings.skip_lines.or(settings.is_plain.then_some(0)),
        has_header: settings.headers,
        is_plain: settings.is_plain,
    };
    let layout = Layout::of(&sample, is_whole, wanted, input.path())?;
    let (skipped, lines) = layout.skipped;
    (format.delimiter, format.skipped_lines) = (layout.marks.delimiter, lines);
    sample.drain(..skipped);
    Ok((Scanner::new(Box::new(Cursor::new(sample).chain(text)), layout.marks, lines + 1), layout.is_fenced))
}
