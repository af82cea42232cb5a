//! Reads the points of a machine from a CSV file or a workbook.

use std::{
    collections::{BTreeMap, HashMap},
    path::Path,
};

use kailash_core::{Error, Map, Result, Value, from_value, nearest, node::Role, reading::parse_number};
use kailash_nodes_data::table::{
    Table, TableSettings,
    edited::{plain_name, read_settled, trim_cell},
};
use schemars::JsonSchema;
use serde::{Deserialize, de::DeserializeOwned};

use crate::machine::Point;

/// Columns for people.
const IGNORED_COLUMNS: [&str; 5] = ["description", "comment", "note", "unit", "access"];

/// A point as a config or a row describes it.
pub(crate) trait PointConfig: DeserializeOwned + 'static {
    type Point: Point;
    /// The settings of a node that apply to all its points.
    type Defaults: Copy + Send + Sync + 'static;

    /// Its keys, which are also the columns of a table.
    const KEYS: &'static [&'static str];
    /// The columns that the usual tool exports, each with its key, if it has one.
    const EXPORTED_COLUMNS: &'static [(&'static str, Option<&'static str>)] = &[];

    fn resolve(&self, defaults: Self::Defaults) -> Result<Self::Point>;

    /// Resolves the references among all `points` of a node.
    fn link(_points: &mut [Self::Point]) -> Result<()> {
        Ok(())
    }
}

/// How to read the table of a vendor as it is. Capitals do not matter in headers and cells.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct FileLayout {
    /// The header of the column for a key, such as `{address: Register}`.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    columns: BTreeMap<String, String>,
    /// The headers of further columns that have no effect.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    ignore_columns: Vec<String>,
    /// For a key, what the texts in its column stand for, such as `{type: {UINT: uint16}}`. Null is an empty cell, and
    /// a map sets several keys.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    cells: BTreeMap<String, BTreeMap<String, Value>>,
    /// The names or types whose rows are skipped, such as `Reserved`. An empty text skips the rows without a name.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    skip_rows: Vec<String>,
    /// Whether to skip rows that have only one text, or that repeat the header.
    #[serde(default)]
    skip_headings: bool,
    /// The number of lines above the header.
    skip_lines: Option<u64>,
    /// The sheet of a workbook [default: the first with a table].
    #[schemars(transform = Role::Data)]
    sheet: Option<String>,
}

/// Returns the point of each row. Blocks, also while the file is being saved.
pub(crate) fn read_points<C: PointConfig>(
    path: &Path,
    layout: &FileLayout,
    defaults: C::Defaults,
) -> Result<Vec<C::Point>> {
    read_settled(path, || read_rows::<C>(path, layout, defaults))
}

pub(crate) fn read_rows<C: PointConfig>(
    path: &Path,
    layout: &FileLayout,
    defaults: C::Defaults,
) -> Result<Vec<C::Point>> {
    let mut settings = TableSettings::default();
    settings.sheet.clone_from(&layout.sheet);
    settings.skip_lines = layout.skip_lines;
    let mut table = Table::open(path, settings)?;
    let headers: Vec<String> = table.columns().iter().map(|column| plain_name(column.name())).collect();
    let keys = layout.keys::<C>(&headers).map_err(|error| error.at(path.display().to_string()))?;

    let mut rows = Vec::new();
    while let Some(batch) = table.next_batch()? {
        for row in 0..batch.len() {
            let texts: Vec<&str> =
                (0..headers.len()).map(|column| trim_cell(batch.text(row, column))).collect();
            let mut cells = Vec::new();
            for (key, text) in keys.iter().zip(&texts) {
                if let Some(key) = key
                    && !text.is_empty()
                {
                    cells.push((*key, *text));
                }
            }
            if cells.is_empty()
                || layout.skips(&cells)
                || layout.skip_headings && is_heading(&texts, &headers)
            {
                continue;
            }

            let cells = cells.into_iter().map(|(key, text)| (key, text.to_owned())).collect();
            rows.push(PointRow { line: batch.line(row), cells });
        }
    }

    // In a user's own table, a repeated name is a mistake.
    if *layout != FileLayout::default() {
        tell_names_apart(&mut rows);
    }

    let mut points = Vec::with_capacity(rows.len());
    for row in &rows {
        let point = layout.read_row::<C>(row).and_then(|config| config.resolve(defaults));
        points.push(point.map_err(|error| error.at(format!("{} line {}", path.display(), row.line)))?);
    }
    Ok(points)
}

/// A row that describes a point.
struct PointRow<'k> {
    line: u64,
    /// The cells that are not empty, by the key of their column.
    cells: BTreeMap<&'k str, String>,
}

/// Appends its address to each name that several rows have. None keeps the bare name, which could mean any of them.
fn tell_names_apart(rows: &mut [PointRow<'_>]) {
    let mut counts: HashMap<String, usize> = HashMap::new();
    for name in rows.iter().filter_map(|row| row.cells.get("name")) {
        *counts.entry(name.clone()).or_default() += 1;
    }

    for row in rows {
        if let (Some(name), Some(address)) = (row.cells.get("name"), row.cells.get("address"))
            && counts[name] > 1
        {
            let name = format!("{name}_{address}");
            row.cells.insert("name", name);
        }
    }
}

/// A heading may fill all the cells that it spans.
fn is_heading(texts: &[&str], headers: &[String]) -> bool {
    let mut filled = texts.iter().filter(|text| !text.is_empty());
    let first = filled.next();
    filled.all(|text| Some(text) == first)
        || texts.iter().zip(headers).all(|(text, header)| plain_name(text) == *header)
}

fn is_same(listed: &str, text: &str) -> bool {
    trim_cell(listed).to_lowercase() == text.to_lowercase()
}

impl FileLayout {
    /// Refuses a setting for a key that a point does not have.
    pub(crate) fn check<C: PointConfig>(&self) -> Result<()> {
        for key in self.columns.keys().chain(self.cells.keys()) {
            if !C::KEYS.contains(&key.as_str()) {
                return Err(Error::invalid("config.invalid", format!("a {} has no `{key}`", C::Point::NOUN))
                    .with_hint(format!("the keys are {}", C::KEYS.join(", "))));
            }
        }
        Ok(())
    }

    /// Returns the key of each column, if it has one.
    fn keys<C: PointConfig>(&self, headers: &[String]) -> Result<Vec<Option<&str>>> {
        let invalid = |message: String| Error::invalid(C::Point::CONFIG_CODE, message);
        for header in self.columns.values() {
            if !headers.contains(&plain_name(header)) {
                return Err(invalid(format!("the table has no column `{header}`"))
                    .with_hint(format!("its columns are {}", headers.join(", "))));
            }
        }

        let mut keys = Vec::new();
        for (position, header) in headers.iter().enumerate() {
            let key = self.key::<C>(header, position)?;
            if let Some(name) = key
                && keys.contains(&key)
            {
                return Err(
                    invalid(format!("two columns are called `{name}`")).with_hint("remove one of them")
                );
            }
            keys.push(key);
        }
        Ok(keys)
    }

    /// Refuses a column that would have no effect, such as a factor under another name.
    fn key<C: PointConfig>(&self, header: &str, position: usize) -> Result<Option<&str>> {
        if let Some((key, _)) = self.columns.iter().find(|(_, mapped)| plain_name(mapped) == header) {
            return Ok(Some(key));
        }
        let is_ignored = self.ignore_columns.iter().any(|ignored| plain_name(ignored) == header);
        if is_ignored || IGNORED_COLUMNS.contains(&header) {
            return Ok(None);
        }

        // Another column may have been chosen for the key of this one.
        let unless_mapped = |key: &&str| !self.columns.contains_key(*key);
        if let Some(key) = C::KEYS.iter().find(|key| **key == header) {
            return Ok(Some(*key).filter(unless_mapped));
        }
        if let Some((_, key)) = C::EXPORTED_COLUMNS.iter().find(|(exported, _)| *exported == header) {
            return Ok(key.filter(unless_mapped));
        }

        let invalid = |message: String| Error::invalid(C::Point::CONFIG_CODE, message);
        if header.is_empty() {
            return Err(invalid(format!("column {} has no header", position + 1))
                .with_hint("call it `note` if it is for people"));
        }
        let keys = match nearest(header, C::KEYS.iter().copied()) {
            Some(key) => format!("did you mean `{key}`?"),
            None => format!("the keys are {}.", C::KEYS.join(", ")),
        };
        Err(invalid(format!("a {} has no `{header}`", C::Point::NOUN)).with_hint(format!(
            "{keys} `file_layout` can map the column in `columns`, or list it in `ignore_columns`"
        )))
    }

    fn skips(&self, cells: &[(&str, &str)]) -> bool {
        let cell = |key: &str| cells.iter().find(|cell| cell.0 == key).map(|cell| cell.1);
        self.skip_rows.iter().any(|skipped| {
            is_same(skipped, cell("name").unwrap_or_default())
                || cell("type").is_some_and(|text| is_same(skipped, text))
        })
    }

    fn read_row<C: PointConfig>(&self, row: &PointRow<'_>) -> Result<C> {
        let cells = &row.cells;
        let invalid = |message: String| Error::invalid(C::Point::CONFIG_CODE, message);
        let mut fields = Map::with_capacity(cells.len());
        let mut implied = Vec::new();
        for (key, text) in cells {
            let mut replacements = self.cells.get(*key).into_iter().flatten();
            match replacements.find(|(listed, _)| is_same(listed, text)) {
                Some((_, Value::Null)) => {}
                Some((_, Value::Map(several))) => implied.extend(several.iter()),
                Some((_, replacement)) => drop(fields.insert(*key, replacement.clone())),
                None => drop(fields.insert(*key, field(key, text))),
            }
        }
        for (key, value) in implied {
            fields.insert(key.clone(), value.clone());
        }

        for key in ["name", "address"] {
            if fields.get(key).is_none() {
                return Err(invalid(format!("the row has no `{key}`"))
                    .with_hint("`skip_headings` and `skip_rows` of `file_layout` leave out such rows"));
            }
        }

        from_value(&fields.into()).map_err(|error| {
            let Some((key, text)) = error.place().and_then(|key| cells.get_key_value(key)) else {
                return error;
            };
            let invalid = |problem: &str| invalid(format!("`{key}` is `{text}`, {problem}"));
            match *key {
                "scale" | "offset" => invalid("not a number").with_hint("write it like `0.001` or `1000`"),
                "length" | "bit" | "unit_id" => invalid("not a whole number within its range"),
                _ => invalid("which is not known")
                    .with_hint(format!("{}; `cells` of `file_layout` can map it", error.message())),
            }
        })
    }
}

fn field(key: &str, text: &str) -> Value {
    // Programs write whole numbers with a point if their column has an empty cell.
    let whole = text.strip_suffix(".0").filter(|digits| digits.parse::<i128>().is_ok());
    let number = whole.unwrap_or(text);
    match key {
        "name" | "scale_factor" => text.into(),
        "address" => number.into(),
        "invalid" => number.split(['|', ';']).map(|marker| Value::from(marker.trim())).collect(),
        "table" | "type" | "byte" => text.to_lowercase().into(),
        "order" => text.to_uppercase().into(),
        // `0,001` is a usual factor. `1,000` could be one or a thousand, so it stays text and is refused.
        _ if text.split_once(',').is_some_and(|(whole, rest)| {
            rest.len() == 3 && !whole.trim_start_matches('-').starts_with('0')
        }) =>
        {
            text.into()
        }
        _ => parse_number(&number.replace(',', ".")).unwrap_or_else(|| text.into()),
    }
}
