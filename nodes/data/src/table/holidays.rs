//! Reads a list of holidays: one date a row, with or without a header and names.

use std::path::Path;

use jiff::civil::Date;
use kailash_core::{
    Error, Result,
    time_text::{DateOrder, ParsedTime},
};

use super::{
    Table, TableSettings,
    edited::{read_settled, trim_cell},
};

const ORDERS: [DateOrder; 3] = [DateOrder::YearFirst, DateOrder::DayFirst, DateOrder::MonthFirst];
const MAX_UNPACKED_BYTES: u64 = 16 << 20;
const MAX_DATE_BYTES: usize = 40;
const HINT: &str = "write each holiday on a line of its own, as in `2026-12-25`";

/// More days in a row are a calendar in which another column marks the holidays.
const MAX_DAYS_IN_A_ROW: usize = 80;

/// What a text means in each of the [`ORDERS`].
type DateReadings = [Option<Date>; ORDERS.len()];

/// Reads the dates of a text file or a workbook, and returns them ascending and distinct. Blocks, also while
/// the file is being saved.
///
/// # Errors
/// Those of [`Table::open`]; `table.value` unless each row has one date; `table.ambiguous` if no row shows the order
/// of day and month; `table.stale` for a file that stays empty or keeps changing.
pub fn read_holidays(path: &Path) -> Result<Vec<Date>> {
    read_settled(path, || read_dates(path))
}

fn read_dates(path: &Path) -> Result<Vec<Date>> {
    let refusal = |code: &'static str, line: u64, message: String| {
        Error::invalid(code, message).at(format!("{} line {line}", path.display())).with_hint(HINT)
    };
    // The detection of a header could take the first holiday for one.
    let settings =
        TableSettings { headers: false, max_bytes: MAX_UNPACKED_BYTES, ..TableSettings::default() };
    let mut table = Table::open(path, settings)?;
    let mut rows = Vec::new();
    let mut orders: Vec<usize> = (0..ORDERS.len()).collect();
    while let Some(batch) = table.next_batch()? {
        for row in 0..batch.len() {
            let cells = (0..batch.columns().len()).map(|column| trim_cell(batch.text(row, column)));
            let cells: Vec<_> = cells.filter(|cell| !cell.is_empty()).collect();
            let text = cells.join(" ");
            // A title may name a year. With other numbers, the row may be a mistyped date.
            let is_header = rows.is_empty() && numbers(&text).all(|number| number.len() == 4);
            if text.is_empty() || is_header || is_comment(&text) {
                continue;
            }
            let line = batch.line(row);
            let invalid = |problem: &str| refusal("table.value", line, format!("`{text:.80}` {problem}"));
            let readings = row_date(&cells, &text).map_err(invalid)?;
            orders.retain(|order| readings[*order].is_some());
            if orders.is_empty() {
                return Err(invalid("has another order of day, month and year than the rows above"));
            }
            rows.push((line, readings));
        }
    }
    let mut dates = Vec::new();
    for (line, readings) in rows {
        let mut meanings = orders.iter().filter_map(|order| readings[*order]);
        let Some(date) = meanings.next() else { continue };
        if let Some(other) = meanings.find(|other| *other != date) {
            return Err(refusal("table.ambiguous", line, format!("the date may be {date} or {other}")));
        }
        dates.push((date, line));
    }
    dates.sort_unstable();
    dates.dedup_by_key(|(date, _)| *date);
    let runs = dates.chunk_by(|day, next| day.0.tomorrow().ok() == Some(next.0));
    match runs.max_by_key(|run| run.len()) {
        None => Err(refusal("table.value", 1, "the file has no date".to_owned())),
        Some(run) if run.len() > MAX_DAYS_IN_A_ROW => {
            let message =
                format!("{} days in a row start here, but the file must list only holidays", run.len());
            Err(refusal("table.value", run[0].1, message))
        }
        Some(_) => Ok(dates.iter().map(|(date, _)| *date).collect()),
    }
}

/// Spreadsheets write `#REF!`, `#NAME?` or `#N/A` for a date that they cannot compute.
fn is_comment(text: &str) -> bool {
    let word = text.split(' ').next().unwrap_or_default();
    word.starts_with('#') && !word.ends_with(['!', '?']) && word != "#N/A"
}

fn numbers(text: &str) -> impl Iterator<Item = &str> {
    text.split(|symbol: char| !symbol.is_ascii_digit()).filter(|number| !number.is_empty())
}

/// Returns the only date in `cells`, or what is wrong with them. `text` is the cells with spaces between them.
fn row_date(cells: &[&str], text: &str) -> Result<DateReadings, &'static str> {
    let mut dates = cells.iter().filter_map(|cell| leading_date(cell));
    // A delimiter splits a date such as `Dec 25, 2026`.
    let split_date = || leading_date(text).filter(|_| numbers(text).take(3).any(|number| number.len() == 4));
    let (readings, rest) = dates.next().or_else(split_date).ok_or("has no valid date")?;
    // A name such as `1 May` has one number, and the end of a range or a time of day has more.
    let rest_numbers = numbers(rest).filter(|number| number.bytes().any(|digit| digit != b'0')).count();
    let is_name =
        rest_numbers == 0 || (rest_numbers == 1 && rest.contains(char::is_alphabetic) && !rest.contains(':'));
    let is_midnight = rest.trim_start_matches([' ', 'T']).starts_with("00:00") && rest_numbers <= 2;
    if !(is_name || is_midnight) || dates.any(|other| other.0 != readings) {
        return Err("has a second date or a time of day");
    }
    Ok(readings)
}

/// Returns the date with which `text` starts, and the text after it.
fn leading_date(text: &str) -> Option<(DateReadings, &str)> {
    let ends = text.match_indices([' ', '\t', ';', ':', 'T']).map(|(end, _)| end).chain([text.len()]);
    ends.take_while(|end| *end <= MAX_DATE_BYTES).find_map(|end| {
        let (date, rest) = text.split_at(end);
        let readings = ORDERS.map(|order| match ParsedTime::parse(date, order)? {
            ParsedTime::Local(time) => Some(time.date()),
            ParsedTime::Instant(_) => None,
        });
        readings.iter().any(Option::is_some).then_some((readings, rest))
    })
}

#[cfg(test)]
mod tests {
    use jiff::{ToSpan, civil::date};

    use super::*;

    fn read(bytes: impl AsRef<[u8]>) -> Result<Vec<Date>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        read_dates(file.path())
    }

    #[test]
    fn holidays_are_read_as_people_save_them() {
        for text in [
            "2026-05-01\n2026-12-25",
            "date\r\n2026-12-25\r\n\r\n2026-05-01\r\n2026-05-01\r\n",
            "01.05.2026;1. Mai\r\n25.12.2026;Weihnachten, erster Tag\r\n;\r\n",
            "Feiertage 2026\nDatum;Name\n1.5.26;Maifeiertag\n25.12.26;Weihnachten\n",
            "id,name,day\n1,\"Labour, Day\",05/01/2026\n2,Christmas,12/25/2026\n",
            "Fête du Travail\t01/05/2026\nNoël\t25/12/2026\n",
            "# plant 2\n2026-05-01 Labour Day\n# 2026-06-01\n2026-12-25  # Christmas\n",
            "# plant 2\ndate,name\n2026-05-01,Labour Day\n2026-12-25,Christmas\n",
            "2026-05-01\n2026-12-25,Christmas\n",
            "May 1, 2026\nDecember 25, 2026\n",
            "1 May 2026\n25 Dec 2026\n25 Dec 2026\n",
            "20260501\n20261225\n",
            "2026-05-01T00:00:00+02:00\n2026-12-25 00:00:00\n",
        ] {
            let marked = format!("\u{feff}{text}");
            let utf16: Vec<_> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [text.as_bytes(), marked.as_bytes(), &utf16] {
                let dates = read(bytes).map_err(|error| error.to_string());
                assert_eq!(dates, Ok(vec![date(2026, 5, 1), date(2026, 12, 25)]), "{text}");
            }
        }
    }

    #[test]
    fn doubtful_holidays_are_refused_with_line_and_cause() {
        let year: String =
            date(2026, 1, 1).series(1.day()).take(365).map(|day| format!("{day},0\n")).collect();
        for (text, line, cause) in [
            ("", 1, "no date"),
            ("1.5.2026;May Day\n25.12.20", 2, "ends within a row"),
            ("2026-02-30\n2026-12-25\n", 1, "no valid date"),
            ("date,name\n2026-05-01,May Day\n,Easter\n", 3, "no valid date"),
            ("2026-05-01,May Day\n#REF!,Easter\n", 2, "no valid date"),
            ("date\n46143\n", 2, "no valid date"),
            ("01/01/2026\n01/05/2026\n", 2, "2026-05-01 or 2026-01-05"),
            ("25/12/2026\n12/26/2026\n", 2, "another order"),
            ("from;to\n24.12.2026;26.12.2026\n", 2, "second date"),
            ("24.12.2026 - 26.12.2026\n", 1, "second date"),
            ("2026-12-24T23:00:00Z\n", 1, "time of day"),
            (&year, 1, "365 days in a row"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.place().unwrap().ends_with(&format!("line {line}")), "{text}: {error}");
            assert!(error.message().contains(cause), "{text}: {error}");
        }
    }
}
