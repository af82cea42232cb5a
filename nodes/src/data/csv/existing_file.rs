//! The file that rows are added to: where its table begins, and a copy of it that has room for new columns.
//!
//! Without a new column the copy has the same bytes. With one, each row gets cells at its end and stays as it stands
//! otherwise: with its quotes, its line end, and the lines above the header.

use std::{
    fs::File,
    io::{Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result, Text, Value};

use super::{
    records::{Record, Records},
    table_file::Options,
};
use crate::data::{
    atomic::AtomicFile,
    encoding::Encoding,
    files,
    table::{Table, TableSettings},
};

/// Lines among which a header is looked for.
const MAX_LINES_ABOVE: u64 = 1000;
/// Lines among which another header is looked for if the one that was found has no key of the row.
const TITLE_LINES: u64 = 20;

/// A file with a table.
pub(super) struct ExistingFile {
    path: PathBuf,
    /// The names by which rows have their cells, also for columns that the header leaves unnamed.
    pub(super) columns: Vec<Text>,
    lines_above: u64,
    /// Whether a space stands behind each delimiter.
    is_spaced: bool,
}

impl ExistingFile {
    /// Looks at the file at `path`, to which `first` and other rows are to be added; `None` if it is not there or empty.
    ///
    /// # Errors
    /// Code `csv.append` if the file has another delimiter or encoding than the rows would get, or no certain header.
    pub(super) fn open(path: &Path, options: &Options, first: &Value) -> Result<Option<Self>> {
        if !path.exists() || byte_order_mark(path)?.1 {
            return Ok(None);
        }
        let table = recognised(path, options)?;
        check_format(&table, path, options)?;
        let (lines_above, mut columns) = header(&table, path, options, first)?;
        let mut file = Self { path: path.to_owned(), columns: Vec::new(), lines_above, is_spaced: false };
        if options.headers {
            let rows = file.first_rows(options)?;
            file.is_spaced = rows.len() == 2 && rows.iter().all(Record::has_spaces);
            let rows = if file.is_spaced { file.first_rows(options)? } else { rows };
            // The reader leaves out columns at the end that have neither a name nor cells.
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

    /// The header and the row below it.
    fn first_rows(&self, options: &Options) -> Result<Vec<Record>> {
        let (mut records, mut rows) = (self.records(options)?, Vec::new());
        records.pass_over(self.lines_above, |_| Ok(()))?;
        while rows.len() < 2
            && let Some(record) = records.next()?
        {
            if !record.is_blank(options.rows.delimiter) {
                rows.push(record);
            }
        }
        Ok(rows)
    }

    /// Writes the file to `out`, its rows as wide as `columns`, and ends its last line.
    pub(super) fn copy(&self, out: &mut AtomicFile, columns: &[Text], options: &Options) -> Result<()> {
        let new = columns.get(self.columns.len()..).unwrap_or_default();
        if !new.is_empty() {
            return self.copy_widened(out, new, options);
        }
        let fail = |error| Error::io(&self.path, error);
        let mut file = files::open(&self.path)?;
        std::io::copy(&mut file, out).map_err(fail)?;
        if !ends_with(&mut file, &options.encoding.encode("\n")?).map_err(fail)? {
            out.write_all(&options.encoding.encode(options.rows.line_end())?).map_err(fail)?;
        }
        Ok(())
    }

    fn copy_widened(&self, out: &mut AtomicFile, new: &[Text], options: &Options) -> Result<()> {
        let fail = |error| Error::io(&self.path, error);
        out.write_all(&byte_order_mark(&self.path)?.0).map_err(fail)?;
        let mut write = |text: &[u8]| match std::str::from_utf8(text) {
            Ok(text) if !options.encoding.is_utf_8() => {
                out.write_all(&options.encoding.encode(text)?).map_err(fail)
            }
            _ => out.write_all(text).map_err(fail),
        };
        let (width, delimiter, line_end) =
            (self.columns.len(), options.rows.delimiter, options.rows.line_end());
        let between = format!("{}{}", char::from(delimiter), if self.is_spaced { " " } else { "" });
        let names: String =
            new.iter().map(|name| between.clone() + &options.rows.name(name)).collect::<Vec<_>>().concat();
        let mut records = self.records(options)?;
        records.pass_over(self.lines_above, &mut write)?;
        let mut header: Option<Vec<u8>> = None;
        while let Some(record) = records.next()? {
            let (text, end) = record.text.split_at(record.end);
            write(text)?;
            let is_fence = record.cells.len() == 1 && text.starts_with(b"```");
            if record.is_blank(delimiter) || is_fence {
                // No row.
            } else if options.headers && header.as_ref().is_none_or(|one| one == text && self.can_repeat()) {
                write(names.as_bytes())?;
                header = Some(text.to_owned());
            } else if record.has_text_from(width, delimiter) {
                let message = format!("the row has {} fields, the header {width}", record.cells.len());
                return Err(Error::invalid("csv.row", message)
                    .at(format!("{} line {}", self.path.display(), record.line))
                    .with_hint("no column can be added before the row is mended"));
            } else {
                let missing = (width + new.len()).saturating_sub(record.cells.len());
                write(between.repeat(missing).as_bytes())?;
            }
            write(if end.is_empty() { line_end.as_bytes() } else { end })?;
        }
        Ok(())
    }

    /// Whether the reader takes a row with the text of the header for the header of a joined file.
    fn can_repeat(&self) -> bool {
        let is_plain = |name: &Text| {
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        };
        self.columns.len() > 1 && self.columns.iter().any(is_plain)
    }

    fn records(&self, options: &Options) -> Result<Records> {
        Records::open(&self.path, options.encoding, options.rows.delimiter, self.is_spaced)
    }
}

/// Refuses files in which rows of text would stand behind packed data.
pub(super) fn check_unpacked(path: &Path) -> Result<()> {
    let is_named_so = path.extension().is_some_and(|ending| {
        ["gz", "zst", "xlsx", "ods"].iter().any(|packed| ending.eq_ignore_ascii_case(packed))
    });
    let is_packed = is_named_so || (path.is_file() && files::is_packed(path)?);
    if !is_packed {
        return Ok(());
    }
    Err(Error::invalid("csv.append", "rows cannot be added to a packed file or a workbook")
        .at(path.display().to_string())
        .with_hint(
            "unpack it or save it as CSV, and append to that file, such as `log.csv`; pack that when it is complete",
        ))
}

/// The byte order mark of the file at `path`, and whether nothing follows it.
fn byte_order_mark(path: &Path) -> Result<(Vec<u8>, bool)> {
    let (mut head, fail) = (Vec::new(), |error| Error::io(path, error));
    files::open(path)?.take(4).read_to_end(&mut head).map_err(fail)?;
    let (length, mark) = (head.len(), Encoding::of_mark(&head).map_or(0, |(_, mark)| mark));
    head.truncate(mark);
    Ok((head, length == mark))
}

/// Opens the table as `CSVReader` does.
fn recognised(path: &Path, options: &Options) -> Result<Table> {
    match Table::open(path, settings(options)) {
        Err(error) if error.code() == "table.ambiguous" => {
            let delimiter = Some(char::from(options.rows.delimiter));
            Table::open(path, TableSettings { delimiter, ..settings(options) })
        }
        opened => opened,
    }
}

fn settings(options: &Options) -> TableSettings {
    let encoding = (!options.encoding.is_utf_8()).then(|| options.encoding.name());
    TableSettings { headers: options.headers, encoding, ..TableSettings::default() }
}

fn check_format(table: &Table, path: &Path, options: &Options) -> Result<()> {
    let differs = |name: &str, has: &str, wanted: &str| {
        Err(Error::invalid(
            "csv.append",
            format!("the file has {name} `{has}`, the rows would get `{wanted}`"),
        )
        .at(path.display().to_string())
        .with_hint(format!("set `{name}` to `{has}`")))
    };
    let (has, wanted) = (table.format().delimiter(), char::from(options.rows.delimiter));
    if table.columns().len() > 1 && has != wanted {
        return differs("delimiter", &has.to_string(), &wanted.to_string());
    }
    let wanted = options.encoding.name();
    if let Some(has) = table.format().encoding().filter(|has| *has != wanted) {
        return differs("encoding", &has, &wanted);
    }
    // Any bytes are text in windows-1252, so that only a look without it shows UTF-8.
    let undeclared = TableSettings { encoding: None, ..settings(options) };
    if !options.encoding.is_utf_8()
        && let Ok(table) = Table::open(path, undeclared)
        && table.format().encoding().as_deref() == Some("utf-8")
    {
        return differs("encoding", "utf-8", &wanted);
    }
    Ok(())
}

/// How many lines stand above the header, and the names in it.
///
/// What looks like a title can be a header that lacks names: the keys of the row decide.
fn header(table: &Table, path: &Path, options: &Options, first: &Value) -> Result<(u64, Vec<Text>)> {
    let keys = first.as_map();
    let has_key = |name: &str| keys.is_some_and(|keys| keys.contains_key(name));
    let names = |table: &Table| -> Vec<Text> {
        let name = |name: &str| match name.strip_prefix('\'') {
            // The mark is that of this writer.
            Some(unmarked) if !has_key(name) && options.rows.marks(unmarked) => Text::from(unmarked),
            _ => Text::from(name),
        };
        table.columns().iter().map(|column| name(column.name())).collect()
    };
    let below = |lines| {
        let delimiter = Some(char::from(options.rows.delimiter));
        let settings = TableSettings { delimiter, skip_lines: Some(lines), ..settings(options) };
        Table::open(path, settings).map(|table| names(&table))
    };
    let (found, at_top) = (names(table), below(0).unwrap_or_default());
    let known = |names: &[Text]| names.iter().filter(|name| has_key(name)).count();
    let is_at_top = found == at_top;
    let other_header = || (1..=TITLE_LINES).any(|lines| below(lines).is_ok_and(|names| known(&names) > 0));
    match (known(&found), known(&at_top)) {
        _ if !options.headers => return Ok((0, found)),
        (0, 0) if keys.is_some() && (!is_at_top || other_header()) => {}
        (below_titles, first_line) if is_at_top || first_line > below_titles => return Ok((0, at_top)),
        _ => {
            let lines = (1..=MAX_LINES_ABOVE).find(|lines| below(*lines).is_ok_and(|names| names == found));
            if let Some(lines) = lines {
                return Ok((lines, found));
            }
        }
    }
    let message = "lines may stand above the table, and no key of the row shows which one names its columns";
    Err(Error::invalid("csv.append", message)
        .at(path.display().to_string())
        .with_hint("give the first row a key that is a column of the file"))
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
