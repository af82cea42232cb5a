//! The target file of an append: locates its header and copies it, adding new columns if needed.
//!
//! Without new columns, the copy is byte-identical. With new columns, each row gains cells at its end. Quotes, line
//! endings and the lines above the header are preserved.

use std::{
    fs::File,
    io::{Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result, Text, Value};
use kailash_nodes_kit::{atomic::AtomicFile, files};

use super::{
    records::{RawRecord, RawRecordReader},
    table_file::CsvWriteOptions,
};
use crate::{
    encoding::Encoding,
    table::{Table, TableSettings},
};

/// Maximum number of lines searched for the header.
const MAX_LINES_ABOVE: u64 = 1000;
/// Number of lines searched for another header if the detected one shares no key with the row.
const TITLE_LINES: u64 = 20;

/// An existing CSV file that rows are appended to.
pub(super) struct ExistingFile {
    path: PathBuf,
    /// The column names, including generated names for columns that the header leaves unnamed.
    pub(super) columns: Vec<Text>,
    lines_above: u64,
    /// Whether a space follows each delimiter.
    is_spaced: bool,
}

impl ExistingFile {
    /// Inspects the file at `path`. `first` is the first row to append. Returns `None` if the file is missing or empty.
    ///
    /// # Errors
    /// Code `csv.append` if the file's delimiter or encoding differs from that of the new rows, or its header is
    /// ambiguous.
    pub(super) fn open(path: &Path, options: &CsvWriteOptions, first: &Value) -> Result<Option<Self>> {
        if !path.exists() || byte_order_mark(path)?.1 {
            return Ok(None);
        }
        let table = match open_table(path, options) {
            Err(error) if error.code() == "csv.empty" => return Ok(None),
            table => table?,
        };
        check_format(&table, path, options)?;
        let (lines_above, mut columns) = find_header(&table, path, options, first)?;
        let mut file = Self { path: path.to_owned(), columns: Vec::new(), lines_above, is_spaced: false };
        if options.headers {
            let rows = file.first_rows(options)?;
            file.is_spaced = rows.len() == 2 && rows.iter().all(RawRecord::has_spaces);
            let rows = if file.is_spaced { file.first_rows(options)? } else { rows };
            // The reader omits trailing columns that have neither a name nor cells.
            let width = rows.first().map_or(0, |header| header.cells.len());
            while columns.len() < width {
                let numbered = (2..).map(|number| Text::from(format!("_{number}")));
                let mut names = std::iter::once(Text::from("")).chain(numbered);
                let name = names.find(|name| !columns.contains(name));
                columns.extend(name);
            }
        }
        file.columns = columns;
        Ok(Some(file))
    }

    /// Returns the header and the first row below it.
    fn first_rows(&self, options: &CsvWriteOptions) -> Result<Vec<RawRecord>> {
        let mut records = self.records(options)?;
        let mut rows = Vec::new();
        records.forward_lines(self.lines_above, |_| Ok(()))?;
        while rows.len() < 2
            && let Some(record) = records.next()?
        {
            if !record.is_blank(options.rows.delimiter) {
                rows.push(record);
            }
        }
        Ok(rows)
    }

    /// Copies the file to `out`, pads its rows to the width of `columns`, and terminates its last line.
    pub(super) fn copy(
        &self,
        out: &mut AtomicFile,
        columns: &[Text],
        options: &CsvWriteOptions,
    ) -> Result<()> {
        let fail = |error| Error::io(&self.path, error);
        let mut file = files::open(&self.path)?;
        let line_feed = options.encoding.encode("\n")?;
        let has_line_break = ends_with(&mut file, &line_feed).map_err(fail)?;
        if !has_line_break {
            tracing::warn!(
                target: "kailash::data",
                path = %self.path.display(),
                "appending after a row without a line break, which may be cut off"
            );
        }
        let new = columns.get(self.columns.len()..).unwrap_or_default();
        if !new.is_empty() {
            return self.copy_widened(out, new, options);
        }
        // Half a character of UTF-16 would shift all that follows.
        let length = file.metadata().map_err(fail)?.len();
        file.rewind().map_err(fail)?;
        std::io::copy(&mut file.take(length - length % line_feed.len() as u64), out).map_err(fail)?;
        if !has_line_break {
            out.write_all(&options.encoding.encode(options.rows.line_end())?).map_err(fail)?;
        }
        Ok(())
    }

    fn copy_widened(&self, out: &mut AtomicFile, new: &[Text], options: &CsvWriteOptions) -> Result<()> {
        let fail = |error| Error::io(&self.path, error);
        out.write_all(&byte_order_mark(&self.path)?.0).map_err(fail)?;
        let mut write = |text: &[u8]| match std::str::from_utf8(text) {
            Ok(text) if !options.encoding.is_utf_8() => {
                out.write_all(&options.encoding.encode(text)?).map_err(fail)
            }
            _ => out.write_all(text).map_err(fail),
        };
        let width = self.columns.len();
        let delimiter = options.rows.delimiter;
        let line_end = options.rows.line_end();
        let separator = format!("{}{}", char::from(delimiter), if self.is_spaced { " " } else { "" });
        let names: String = new
            .iter()
            .map(|name| separator.clone() + &options.rows.format_name(name))
            .collect::<Vec<_>>()
            .concat();
        let mut records = self.records(options)?;
        records.forward_lines(self.lines_above, &mut write)?;
        let mut header: Option<Vec<u8>> = None;
        while let Some(record) = records.next()? {
            let (text, end) = record.text.split_at(record.end);
            write(text)?;
            let is_fence = record.cells.len() == 1 && text.starts_with(b"```");
            if record.is_blank(delimiter) || is_fence {
                // Not a row.
            } else if options.headers
                && header.as_ref().is_none_or(|first_header| first_header == text && self.header_can_repeat())
            {
                write(names.as_bytes())?;
                header = Some(text.to_owned());
            } else if record.has_text_from(width, delimiter) {
                let message = format!("the row has {} fields, the header {width}", record.cells.len());
                return Err(Error::invalid("csv.row", message)
                    .at(format!("{} line {}", self.path.display(), record.line))
                    .with_hint("fix the row before adding a column"));
            } else {
                let missing = (width + new.len()).saturating_sub(record.cells.len());
                write(separator.repeat(missing).as_bytes())?;
            }
            write(if end.is_empty() { line_end.as_bytes() } else { end })?;
        }
        Ok(())
    }

    /// Returns whether the reader treats a repeated header row as the header of a concatenated file.
    fn header_can_repeat(&self) -> bool {
        let is_plain = |name: &Text| {
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        };
        self.columns.len() > 1 && self.columns.iter().any(is_plain)
    }

    fn records(&self, options: &CsvWriteOptions) -> Result<RawRecordReader> {
        RawRecordReader::open(&self.path, options.encoding, options.rows.delimiter, self.is_spaced)
    }
}

/// Rejects compressed files and workbooks, where appended text would follow binary data.
pub(super) fn check_uncompressed(path: &Path) -> Result<()> {
    let has_compressed_extension = path.extension().is_some_and(|extension| {
        ["gz", "zst", "xlsx", "ods"].iter().any(|candidate| extension.eq_ignore_ascii_case(candidate))
    });
    let is_compressed = has_compressed_extension || (path.is_file() && files::is_compressed(path)?);
    if !is_compressed {
        return Ok(());
    }
    Err(Error::invalid("csv.append", "cannot append rows to a compressed file or a workbook")
        .at(path.display().to_string())
        .with_hint(
            "decompress it or save it as CSV, and append to that file, such as `log.csv`; compress it when it is complete",
        ))
}

/// Returns the byte order mark of the file at `path`, and whether the file is otherwise empty.
fn byte_order_mark(path: &Path) -> Result<(Vec<u8>, bool)> {
    let mut head = Vec::new();
    let fail = |error| Error::io(path, error);
    files::open(path)?.take(4).read_to_end(&mut head).map_err(fail)?;
    let length = head.len();
    let bom_len = Encoding::from_bom(&head).map_or(0, |(_, bom_len)| bom_len);
    head.truncate(bom_len);
    Ok((head, length == bom_len))
}

/// Opens the table as `CSVReader` does.
fn open_table(path: &Path, options: &CsvWriteOptions) -> Result<Table> {
    match Table::open(path, settings(options)) {
        Err(error) if error.code() == "table.ambiguous" => {
            let delimiter = Some(char::from(options.rows.delimiter));
            Table::open(path, TableSettings { delimiter, ..settings(options) })
        }
        opened => opened,
    }
}

fn settings(options: &CsvWriteOptions) -> TableSettings {
    let encoding = (!options.encoding.is_utf_8()).then(|| options.encoding.name());
    TableSettings {
        headers: options.headers,
        encoding,
        skip_invalid: true,
        has_escapes: options.rows.for_spreadsheets,
        ..TableSettings::default()
    }
}

fn check_format(table: &Table, path: &Path, options: &CsvWriteOptions) -> Result<()> {
    let mismatch = |name: &str, actual: &str, configured: &str| {
        Err(Error::invalid(
            "csv.append",
            format!("the file has {name} `{actual}`, but the new rows would use `{configured}`"),
        )
        .at(path.display().to_string())
        .with_hint(format!("set `{name}` to `{actual}`")))
    };
    let actual = table.format().delimiter();
    let configured = char::from(options.rows.delimiter);
    if table.columns().len() > 1 && actual != configured {
        return mismatch("delimiter", &actual.to_string(), &configured.to_string());
    }
    let configured = options.encoding.name();
    if let Some(actual) = table.format().encoding().filter(|actual| *actual != configured) {
        return mismatch("encoding", &actual, &configured);
    }
    // Any bytes are valid windows-1252, so UTF-8 is detected only when no encoding is declared.
    let undeclared = TableSettings { encoding: None, ..settings(options) };
    if !options.encoding.is_utf_8()
        && let Ok(table) = Table::open(path, undeclared)
        && table.format().encoding().as_deref() == Some("utf-8")
    {
        return mismatch("encoding", "utf-8", &configured);
    }
    Ok(())
}

/// Returns the number of lines above the header, and the column names.
///
/// An apparent title line can be a header with missing names. The keys of the first row resolve this.
fn find_header(
    table: &Table,
    path: &Path,
    options: &CsvWriteOptions,
    first: &Value,
) -> Result<(u64, Vec<Text>)> {
    let keys = first.as_map();
    let has_key = |name: &str| keys.is_some_and(|keys| keys.contains_key(name));
    let names =
        |table: &Table| -> Vec<Text> { table.columns().iter().map(|column| column.name().into()).collect() };
    let names_after = |lines| {
        let delimiter = Some(char::from(options.rows.delimiter));
        let settings = TableSettings { delimiter, skip_lines: Some(lines), ..settings(options) };
        Table::open(path, settings).map(|table| names(&table))
    };
    let detected = names(table);
    let at_top = names_after(0).unwrap_or_default();
    let count_matching = |names: &[Text]| names.iter().filter(|name| has_key(name)).count();
    let is_at_top = detected == at_top;
    let other_header =
        || (1..=TITLE_LINES).any(|lines| names_after(lines).is_ok_and(|names| count_matching(&names) > 0));
    match (count_matching(&detected), count_matching(&at_top)) {
        _ if !options.headers => return Ok((0, detected)),
        (0, 0) if keys.is_some() && (!is_at_top || other_header()) => {}
        (below_titles, first_line) if is_at_top || first_line > below_titles => return Ok((0, at_top)),
        _ => {
            let lines =
                (1..=MAX_LINES_ABOVE).find(|lines| names_after(*lines).is_ok_and(|names| names == detected));
            if let Some(lines) = lines {
                return Ok((lines, detected));
            }
        }
    }
    let message = "the table may have title lines above it, and no key of the row identifies its header";
    Err(Error::invalid("csv.append", message)
        .at(path.display().to_string())
        .with_hint("include a column of the file among the keys of the first row"))
}

fn ends_with(file: &mut File, end: &[u8]) -> std::io::Result<bool> {
    let mut last = vec![0; end.len()];
    if file.metadata()?.len() < end.len() as u64 {
        return Ok(false);
    }
    file.seek(SeekFrom::End(-(end.len() as i64)))?;
    file.read_exact(&mut last)?;
    Ok(last == end)
}
