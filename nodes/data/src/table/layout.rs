//! Detects the layout of a text table: its delimiter and the line on which it starts.
//!
//! Each delimiter is tried on a sample of the file. A delimiter is ruled out if the header lacks it or if it yields
//! irregular rows. If two remain, the one that yields more numbers and dates wins.

mod titles;

use std::{io::Cursor, path::Path};

use kailash_core::{Error, Result};

use self::titles::find_header;
pub(super) use self::titles::is_annotation;
use super::{
    cells::{CellBuffer, CellSpan},
    number::NumberFormatSet,
    scanner::{CsvDialect, RowScanner},
    time::{DateFormatSet, is_time_of_day},
};

/// The delimiters that can be detected.
const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];

/// Maximum number of rows inspected.
const SAMPLE_ROWS: usize = 200;

/// The layout of a text table.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TextLayout {
    pub(super) dialect: CsvDialect,
    /// The number of bytes and lines above the table.
    pub(super) skipped: (usize, u64),
    /// Whether the table is enclosed in a Markdown code fence.
    pub(super) is_fenced: bool,
}

/// The layout settings that are known before detection.
#[derive(Clone, Copy, Debug)]
pub(super) struct LayoutSettings {
    pub(super) delimiter: Option<u8>,
    pub(super) skip_lines: Option<u64>,
    /// Whether a row names the columns. Without a header, titles cannot be distinguished from rows.
    pub(super) has_header: bool,
    /// Whether spaces after delimiters are preserved.
    pub(super) is_plain: bool,
    /// Whether to use only the rules that stored positions rely on. Their results must never change.
    pub(super) is_basic: bool,
}

impl TextLayout {
    /// Detects the layout of the file `path`, which starts with `sample`.
    ///
    /// # Errors
    /// Code `table.ambiguous` if two delimiters fit equally well.
    pub(super) fn detect(
        sample: &[u8],
        is_complete: bool,
        settings: LayoutSettings,
        path: &Path,
    ) -> Result<Self> {
        let mut offset = 0;
        let mut line = 0;
        let mut delimiter = settings.delimiter;
        let mut is_fenced = false;
        if let Some(lines) = settings.skip_lines {
            offset = after_lines(sample, lines);
            line = lines;
        } else {
            let (first, next_line) = first_line(sample);
            if let Some(declared) = separator_line(first) {
                offset = next_line;
                line = 1;
                delimiter = delimiter.or(Some(declared));
            } else if first.starts_with(b"```") {
                offset = next_line;
                line = 1;
                is_fenced = true;
            }
        }
        let table = sample.get(offset..).unwrap_or_default();
        let candidates: Vec<DelimiterCandidate> = match delimiter {
            Some(delimiter) => vec![DelimiterCandidate::evaluate(table, is_complete, delimiter, settings)],
            None => DELIMITERS
                .map(|delimiter| DelimiterCandidate::evaluate(table, is_complete, delimiter, settings))
                .into(),
        };
        let chosen = choose(&candidates, path)?;
        // Spaces also stand between words, so they are the last resort.
        let spaces =
            (!settings.is_basic && delimiter.is_none() && chosen.width == 1 && chosen.typed_fraction < 0.9)
                .then(|| DelimiterCandidate::evaluate(table, is_complete, b' ', settings));
        let chosen = spaces.as_ref().filter(|spaces| spaces.has_columns_of_values(table)).unwrap_or(chosen);
        if settings.skip_lines.is_none() && chosen.lines_above > 0 {
            offset += after_lines(table, chosen.lines_above);
            line += chosen.lines_above;
        }
        Ok(Self { dialect: chosen.dialect, skipped: (offset, line), is_fenced })
    }
}

/// A delimiter, and statistics of the sample when parsed with it.
struct DelimiterCandidate {
    dialect: CsvDialect,
    /// The number of lines above the header.
    lines_above: u64,
    /// The number of cells in the header.
    width: usize,
    /// The number of rows inspected below the header.
    rows: usize,
    /// Whether there are rows above the header.
    has_titles: bool,
    /// Whether the header row is unambiguous.
    has_clear_header: bool,
    /// Whether this delimiter leaves quotes or spaces in unexpected positions.
    is_suspicious: bool,
    /// The fraction of rows that are as wide as the header.
    regular_fraction: f64,
    /// The fraction of cells that are numbers, dates or empty.
    typed_fraction: f64,
}

impl DelimiterCandidate {
    fn evaluate(text: &[u8], is_complete: bool, delimiter: u8, settings: LayoutSettings) -> Self {
        let scan = |is_spaced| {
            let dialect = CsvDialect { delimiter, is_spaced };
            let mut scanner = RowScanner::new(Box::new(Cursor::new(text.to_vec())), dialect, 1);
            let mut cells = CellBuffer::default();
            // A sample may end inside a quoted cell. An unclosed quote is reported later, when the rows are read.
            if scanner.read(&mut cells, Path::new("")).is_err() || (!is_complete && cells.len() > 1) {
                cells.pop_row();
            }
            (dialect, cells, scanner.has_odd_quotes())
        };
        let unpadded = scan(false);
        let (_, cells, _) = &unpadded;
        let has_padding = if delimiter == b' ' { is_aligned(cells, settings) } else { is_spaced(cells) };
        let (dialect, cells, is_suspicious) =
            if !settings.is_plain && has_padding { scan(true) } else { unpadded };
        let is_first = settings.skip_lines.is_some() || !settings.has_header;
        let (header, has_clear_header) =
            if is_first { (0, true) } else { find_header(&cells, settings.is_basic) };
        let width = cells.row(header).len();
        let rows = (header + 1..cells.len()).take(SAMPLE_ROWS);
        let mut regular = 0;
        let mut typed = 0;
        let mut total = 0;
        for row in rows.clone() {
            regular += usize::from(cells.row(row).len() == width);
            total += cells.row(row).len();
            typed +=
                cells.row(row).iter().filter(|cell| is_typed(cells.bytes(**cell), settings.is_basic)).count();
        }
        let fraction = |count: usize, denominator: usize| {
            if denominator == 0 { 1.0 } else { count as f64 / denominator as f64 }
        };
        Self {
            dialect,
            lines_above: cells.line(header).saturating_sub(1),
            width,
            rows: rows.len(),
            has_titles: header > 0,
            has_clear_header,
            is_suspicious: is_suspicious
                || has_spaces_in_header_only(&cells, header)
                || cells.row(header).iter().any(|cell| !cell.is_quoted && cells.bytes(*cell).contains(&b'"')),
            regular_fraction: fraction(regular, rows.len()),
            typed_fraction: fraction(typed, total),
        }
    }

    /// Returns whether spaces split `text` into columns, unlike those in names, addresses and phone numbers.
    fn has_columns_of_values(&self, text: &[u8]) -> bool {
        let has_measurements =
            text.windows(3).any(|bytes| matches!(bytes, [b'0'..=b'9', b'.' | b',' | b':', b'0'..=b'9']));
        let is_typed = match self.width {
            0 | 1 => false,
            _ if self.dialect.is_spaced => self.typed_fraction > 0.3,
            2 => has_measurements && self.typed_fraction > 0.7,
            _ => self.typed_fraction > if has_measurements { 0.3 } else { 0.6 },
        };
        is_typed && self.rows > 1 && self.regular_fraction > 0.9 && !self.is_suspicious
    }
}

/// Chooses the best delimiter. A single-column table gets the comma.
fn choose<'a>(candidates: &'a [DelimiterCandidate], path: &Path) -> Result<&'a DelimiterCandidate> {
    let Some(first) = candidates.first() else { return Err(Error::internal("no delimiter was tried")) };
    // If the first line has no comma, the table has one column, unless that line is clearly a title.
    let is_likely = |candidate: &&DelimiterCandidate| {
        candidate.width > 1
            && (candidate.has_clear_header || candidate.dialect.delimiter == first.dialect.delimiter)
    };
    let mut plausible: Vec<&DelimiterCandidate> = candidates.iter().filter(is_likely).collect();
    if plausible.iter().any(|candidate| !candidate.is_suspicious) {
        plausible.retain(|candidate| !candidate.is_suspicious);
    }
    if plausible.iter().any(|candidate| !candidate.has_titles && candidate.regular_fraction > 0.9) {
        plausible.retain(|candidate| !candidate.has_titles);
    }
    let max = plausible.iter().map(|candidate| candidate.regular_fraction).fold(0.0, f64::max);
    plausible.retain(|candidate| candidate.regular_fraction > max - 0.1);
    let max = plausible.iter().map(|candidate| candidate.typed_fraction).fold(0.0, f64::max);
    // More numeric cells alone do not outweigh commas that split every row like the header, unless the commas are
    // punctuation, as in `Smith, Ann`.
    let is_regular_comma = |candidate: &DelimiterCandidate| {
        candidate.dialect.delimiter == b','
            && !candidate.dialect.is_spaced
            && candidate.regular_fraction > 0.99
    };
    plausible.retain(|candidate| candidate.typed_fraction > max - 0.05 || is_regular_comma(candidate));
    match plausible[..] {
        [] => Ok(first),
        [candidate] => Ok(candidate),
        [best, other, ..] => {
            let name = |candidate: &DelimiterCandidate| {
                char::from(candidate.dialect.delimiter).escape_default().to_string()
            };
            let best = name(best);
            let other = name(other);
            let message = format!("`delimiter: \"{best}\"` and `delimiter: \"{other}\"` both fit the file");
            Err(Error::invalid("table.ambiguous", message)
                .at(path.display().to_string())
                .with_hint("set `delimiter` to the intended one"))
        }
    }
}

/// Returns whether the empty cells between single spaces are padding: the header has some, or they make rows uneven.
fn is_aligned(cells: &CellBuffer, settings: LayoutSettings) -> bool {
    let mut rows =
        (0..cells.len()).filter(|row| !cells.cell_bytes(*row, 0).starts_with(b"#")).map(|row| cells.row(row));
    let has_gap = |row: &[CellSpan]| row.iter().any(|cell| !cell.is_quoted && cells.bytes(*cell).is_empty());
    let first = rows.next().unwrap_or_default();
    // A comment with a word for each column is the header.
    let words = cells.row(0).iter().filter(|cell| !cells.bytes(**cell).is_empty()).count();
    let header =
        if !settings.is_basic && words == first.len() && !has_gap(first) { cells.row(0) } else { first };
    (settings.has_header && has_gap(header)) || rows.any(|row| row.len() != first.len() && has_gap(row))
}

/// Returns whether a space follows each delimiter in the first two rows.
fn is_spaced(cells: &CellBuffer) -> bool {
    let has_spaces = |row: usize| {
        let mut others = cells.row(row).iter().skip(1).peekable();
        others.peek().is_some() && others.all(|cell| !cell.is_quoted && cells.bytes(*cell).starts_with(b" "))
    };
    cells.len() > 1 && has_spaces(0) && has_spaces(1)
}

/// Returns whether spaces follow delimiters in the header but not in the next row, as with `Amount, EUR` above `12,50`.
fn has_spaces_in_header_only(cells: &CellBuffer, header: usize) -> bool {
    let is_spaced = |cell: &CellSpan| cells.bytes(*cell).starts_with(b" ");
    let names = cells.row(header);
    let values = cells.row(header + 1);
    names.iter().skip(1).any(is_spaced) && values.len() > 1 && !values.iter().skip(1).any(is_spaced)
}

fn is_typed(text: &[u8], is_basic: bool) -> bool {
    let Ok(text) = std::str::from_utf8(text) else { return false };
    let text = text.trim();
    text.is_empty()
        || !NumberFormatSet::matching(text).is_empty()
        || !DateFormatSet::matching(text).is_empty()
        || (!is_basic && is_time_of_day(text))
}

/// Parses the delimiter from a line such as `sep=;`, which Excel reads and writes.
fn separator_line(line: &[u8]) -> Option<u8> {
    match line {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', delimiter] if delimiter.is_ascii() => Some(*delimiter),
        _ => None,
    }
}

/// Returns the first line without its ending, and the offset of the next line.
fn first_line(text: &[u8]) -> (&[u8], usize) {
    let end = text.iter().position(|byte| matches!(byte, b'\n' | b'\r')).unwrap_or(text.len());
    let next_line = end + if text.get(end..).is_some_and(|rest| rest.starts_with(b"\r\n")) { 2 } else { 1 };
    (text.get(..end).unwrap_or_default(), next_line.min(text.len()))
}

/// Returns the offset after the first `lines` lines.
fn after_lines(text: &[u8], lines: u64) -> usize {
    (0..lines).fold(0, |offset, _| offset + first_line(text.get(offset..).unwrap_or_default()).1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(text: &str) -> Result<(char, u64)> {
        let settings = LayoutSettings {
            delimiter: None,
            skip_lines: None,
            has_header: true,
            is_plain: false,
            is_basic: false,
        };
        let layout = TextLayout::detect(text.as_bytes(), true, settings, "t.csv".as_ref())?;
        Ok((char::from(layout.dialect.delimiter), layout.skipped.1))
    }

    #[test]
    fn delimiter_is_detected() {
        for (text, delimiter) in [
            ("id,name\n1,a\n", ','),
            ("id;city;amount\r\n1;Wien;1250\r\n", ';'),
            ("Ort;Betrag\nWien;89,90\nGraz;7,25\n", ';'),
            ("Datum;Betrag, EUR\n01.02.2024;12,50\n", ';'),
            ("a\tb\n1,5\t2,5\n", '\t'),
            ("note\na;b\nc;d\n", ','),
            ("name,tags\nann,a;b\nbob,c;d\n", ','),
            ("text\nhello\n", ','),
            ("name;note\nann;a, b\nbob;c, d\n", ';'),
            ("id;\"b,c\"\n1;\"x,y\"\n", ';'),
            ("id;name\na,b;c\nx;1,5\n", ';'),
            ("Last, First\tAge\nSmith, Ann\t7\nDoe, Bob\t8\n", '\t'),
        ] {
            assert_eq!(layout(text).unwrap(), (delimiter, 0), "{text}");
        }
        for (text, other) in [("a;b,c;d\nx;y,z;w\n", ';'), ("x|y,z\n1|2,a\n3|4,b\n", '|')] {
            let error = layout(text).unwrap_err();
            let both = format!("`delimiter: \",\"` and `delimiter: \"{other}\"`");
            assert!(error.message().contains(&both), "{error}");
        }
    }

    #[test]
    fn lines_above_the_header_are_skipped() {
        for (text, lines_above) in [
            ("sep=;\nid;name\n1;Ann\n", 1),
            ("Account statement\nIBAN;CH00\n\nDate;Text;Amount\n01.02.2024;Coffee;-4.50\n", 3),
            ("Report,\n,\ntime,value\n2024-01-01,1\n2024-01-02,2\n", 2),
            ("# Exported: 2016\n# Source: x\nname,city\nann,Wien\n", 2),
            ("Report\nname,age\nann,7\nbob,8\n", 1),
            ("```csv\na,b\n1,2\n```\n", 1),
            ("Person,,Values\nid,name,value\n1,a,10\n2,b,20\n", 1),
        ] {
            assert_eq!(layout(text).unwrap().1, lines_above, "{text}");
        }
    }

    #[test]
    fn header_with_a_missing_column_is_not_a_title() {
        for text in [
            "a,b\n1,2,3\n4,5,6\n",
            "name,age\nSmith, John,42\nDoe, Jane,37\n",
            "text\nhello, world\nfoo, bar\n",
            "id,name,note\n1,Ann\n2,Bob\n3,Cy\n",
            "name,,score\nAnn,x,absent\nBob,y,5\n",
            "name,,score\nAnn,x,absent\nBob,y,\nCy,z,\n",
            "name,,\nAnn,x,absent\nBob,y,5\n",
            "who\nAnn;n/a\nBob;5\nCy;7\n",
            "who\nAnn;absent\nBob;5\nCy;7\n",
            "who\nAnn,n/a\nBob,5\nCy,7\n",
        ] {
            assert_eq!(layout(text).unwrap(), (',', 0), "{text}");
        }
    }
}
