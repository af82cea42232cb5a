//! `kailash data conflicts`: the versions of each conflict side by side, and the commands that settle it.

use std::{collections::BTreeSet, io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::{Map, Text};
use kailash_edge::sync::{Conflict, ConflictVersion};
use serde::Serialize;

use super::client::{CommandLines, DataClient};
use crate::terminal::{
    exit::exit_with,
    term::{columns, err, one_line, padded, width},
    text::{escaped, json_text},
    warning::warn,
};

/// The width of the longest timestamp. No column is cut below it, even if lines then wrap.
const MIN_CELL_WIDTH: usize = 24;
const MAX_LABEL_WIDTH: usize = 24;

#[derive(Serialize)]
struct CollectionConflict {
    collection: String,
    #[serde(flatten)]
    conflict: Conflict,
}

pub(super) async fn show(client: &DataClient, collection: Option<&str>) -> Result<ExitCode> {
    let names = match collection {
        Some(name) => vec![name.to_owned()],
        None => client.names(|_| true).await?,
    };
    let mut found = Vec::new();
    let mut code = ExitCode::SUCCESS;
    for name in names {
        match client.all_pages(&name, "conflicts", "").await {
            Ok(conflicts) => found.extend(
                conflicts
                    .into_iter()
                    .map(|conflict| CollectionConflict { collection: name.clone(), conflict }),
            ),
            Err(refusal) if collection.is_some() => return Err(refusal.into()),
            Err(refusal) if refusal.issues.iter().all(|issue| issue.code == "data.zone") => {
                warn(&format!("`{name}` is skipped, because its entries must not reach this host"))?;
            }
            Err(refusal) => {
                refusal.print()?;
                code = ExitCode::FAILURE;
            }
        }
    }
    if found.is_empty() && code == ExitCode::SUCCESS && !client.prints_json {
        writeln!(err(), "there are no conflicts")?;
    }
    let blocks: Vec<_> = found.iter().map(|conflict| conflict.lines(&client.commands, width())).collect();
    exit_with(client.print(&found, blocks.join(&String::new())).map(drop), code)
}

/// Returns the lines that show a conflict of a collection or a device.
#[cfg(feature = "sql")]
pub(crate) fn conflict_lines(owner: &str, conflict: Conflict, commands: &CommandLines) -> Vec<String> {
    CollectionConflict { collection: owner.to_owned(), conflict }.lines(commands, width())
}

impl CollectionConflict {
    fn lines(&self, commands: &CommandLines, width: usize) -> Vec<String> {
        let Conflict { key, id, versions, .. } = &self.conflict;
        let mut lines = side_by_side(&self.rows(), width.saturating_sub(2));
        lines.push("keep one version:".to_owned());
        let command = |version| commands.resolve(&self.collection, key, self.name_of(version), id);
        lines.extend(versions.iter().map(|version| format!("  {}", command(version))));
        let heading = escaped(&format!("{key} in {}: {} versions", self.collection, versions.len()));
        [heading].into_iter().chain(lines.iter().map(|line| format!("  {line}"))).collect()
    }

    /// Returns what `--keep` takes: the host, unless it has several versions.
    fn name_of<'v>(&self, version: &'v ConflictVersion) -> &'v str {
        let is_unique = self.conflict.versions.iter().filter(|other| other.host == version.host).count() == 1;
        if is_unique { &version.host } else { &version.id }
    }

    /// Returns rows of a label and one cell for each version.
    fn rows(&self) -> Vec<Vec<String>> {
        let versions = &self.conflict.versions;
        let row = |label: &str, cell: &dyn Fn(&ConflictVersion) -> String| -> Vec<String> {
            [one_line(&escaped(label), MAX_LABEL_WIDTH)]
                .into_iter()
                .chain(versions.iter().map(cell))
                .collect()
        };
        let mut rows = vec![row("host", &|version| escaped(&version.host))];
        if versions.iter().any(|version| self.name_of(version) != version.host.as_str()) {
            rows.push(row("version", &|version| escaped(&version.id)));
        }
        rows.push(row("time", &|version| version.timestamp.to_string()));
        if versions.iter().any(|version| version.is_clock_ahead) {
            rows.push(row("clock", &|version| if version.is_clock_ahead { "ahead" } else { "" }.to_owned()));
        }
        rows.push(row("shown", &|version| if version.is_shown { "yes" } else { "no" }.to_owned()));
        let value = |version: &ConflictVersion| match version.is_deleted {
            true => "(deleted)".to_owned(),
            false => json_text(&version.value),
        };
        rows.push(row("value", &value));
        for field in differing_fields(versions) {
            let cell = |version: &ConflictVersion| {
                version.value.get(field).map_or_else(|| "(absent)".to_owned(), json_text)
            };
            rows.push(row(&format!(".{field}"), &cell));
        }
        rows
    }
}

/// Returns the members in which the versions that are maps differ. The host lists them only for the type `map`.
fn differing_fields(versions: &[ConflictVersion]) -> BTreeSet<&Text> {
    let maps: Vec<&Map> = versions.iter().filter_map(|version| version.value.as_map()).collect();
    let differs = |field: &&Text| maps.windows(2).any(|pair| pair[0].get(field) != pair[1].get(field));
    maps.iter().flat_map(|map| map.keys()).filter(differs).collect()
}

/// Aligns `rows`, whose first cells are labels, and cuts the other cells so that a line fits `width`.
fn side_by_side(rows: &[Vec<String>], width: usize) -> Vec<String> {
    let count = rows.first().map_or(0, Vec::len);
    let widest = |at: usize| rows.iter().map(|row| columns(&row[at])).max().unwrap_or(0);
    let share = width.saturating_sub(widest(0)) / count.saturating_sub(1).max(1);
    let limit = share.saturating_sub(2).max(MIN_CELL_WIDTH);
    let widths: Vec<usize> = (0..count).map(|at| widest(at).min(limit)).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| padded(&one_line(cell, limit), *width));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    let is_cut = (0..count).any(|at| widest(at) > limit);
    let note = is_cut.then(|| "values are cut off; `--json` prints them whole".to_owned());
    rows.iter().map(line).chain(note).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    fn version(id: &str, host: &str, second: u8, value: &Json, flags: &[&str]) -> Json {
        json!({
            "id": id, "host": host, "timestamp": format!("2026-01-01T12:00:{second:02}.25Z"), "value": value,
            "is_deleted": value.is_null(), "is_shown": flags.contains(&"shown"), "is_clock_ahead": flags.contains(&"ahead"),
        })
    }

    fn render(key: &str, versions: &[Json], host_options: &[&str]) -> Vec<String> {
        let conflict = json!({ "key": key, "id": "5f2c09a41be7", "fields": [], "versions": versions });
        let conflict = serde_json::from_value(conflict).unwrap();
        let host_options = host_options.iter().copied().map(str::to_owned).collect();
        let commands = CommandLines { program: "kailash".to_owned(), command: "data", host_options };
        CollectionConflict { collection: "products".to_owned(), conflict }.lines(&commands, 80)
    }

    #[test]
    fn versions_stand_side_by_side_with_their_differing_fields() {
        let versions = [
            version("a.1", "van", 9, &json!({ "cents": 18, "name": "Bolt" }), &["ahead"]),
            version("b.1", "shop", 3, &json!({ "cents": 25, "m": 8, "name": "Bolt" }), &["shown"]),
        ];
        let expected = [
            "bolt m8 in products: 2 versions",
            r#"  host    van                         shop"#,
            r#"  time    2026-01-01T12:00:09.25Z     2026-01-01T12:00:03.25Z"#,
            r#"  clock   ahead"#,
            r#"  shown   no                          yes"#,
            r#"  value   {"cents":18,"name":"Bolt"}  {"cents":25,"m":8,"name":"Bolt"}"#,
            r#"  .cents  18                          25"#,
            r#"  .m      (absent)                    8"#,
            "  keep one version:",
            "    kailash data resolve products 'bolt m8' --keep van --id 5f2c09a41be7 --url http://shop:8470",
            "    kailash data resolve products 'bolt m8' --keep shop --id 5f2c09a41be7 --url http://shop:8470",
        ];
        assert_eq!(render("bolt m8", &versions, &["--url", "http://shop:8470"]), expected);
    }

    #[test]
    fn odd_key_is_escaped_and_two_versions_of_one_host_are_named_by_id() {
        let long = json!(format!("\u{9b}{}", "x".repeat(60)));
        let versions =
            [version("a.1", "van", 1, &long, &[]), version("b.4", "van", 2, &Json::Null, &["shown"])];
        let expected = [
            r"-a\n\u{1b}b in products: 2 versions",
            r"  host     van                                van",
            r"  version  a.1                                b.4",
            r"  time     2026-01-01T12:00:01.25Z            2026-01-01T12:00:02.25Z",
            r"  shown    no                                 yes",
            r#"  value    "\u009bxxxxxxxxxxxxxxxxxxxxxxxxx…  (deleted)"#,
            r"  values are cut off; `--json` prints them whole",
            r"  keep one version:",
            r"    kailash data resolve --keep a.1 --id 5f2c09a41be7 -- products $'-a\012\033b'",
            r"    kailash data resolve --keep b.4 --id 5f2c09a41be7 -- products $'-a\012\033b'",
        ];
        assert_eq!(render("-a\n\u{1b}b", &versions, &[]), expected);
    }
}
