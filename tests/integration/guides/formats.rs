//! The tables of `guides/formats.md` agree with the constants in the code and with the frozen data sets.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

/// Format versions that are plain integers instead of a `FormatVersion`; `N` counts as `N.0`.
const INTEGER_VERSIONS: [&str; 3] = [
    "kailash-edge/plant/src/history/batch.rs#BATCH_FORMAT",
    "kailash-edge/insights/src/monitor/journal/entry.rs#VERSION",
    "kailash-edge/insights/src/warming/snapshot.rs#FORMAT",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the cells of each row of the table under `heading`, without backticks.
fn table(heading: &str) -> Vec<Vec<String>> {
    let guide = fs::read_to_string(root().join("guides/formats.md")).expect("the guide");
    let lines = guide.lines().skip_while(|line| *line != heading).skip_while(|line| !line.starts_with('|'));
    let cells =
        |line: &str| line.trim_matches('|').split('|').map(|cell| cell.trim().replace('`', "")).collect();
    let rows: Vec<_> = lines.take_while(|line| line.starts_with('|')).skip(2).map(cells).collect();
    assert!(!rows.is_empty(), "no table under {heading}");
    rows
}

/// Parses a cell `[1.0](../FILE "NAME")` into the version and its constant, as `FILE#NAME`.
fn parse_version_cell(cell: &str) -> (String, String) {
    let parts = || {
        let (number, link) = cell.strip_prefix('[')?.strip_suffix("\")")?.split_once("](../")?;
        Some((number.to_owned(), link.replace(" \"", "#")))
    };
    parts().unwrap_or_else(|| panic!("`{cell}` is not a number with a link to its constant"))
}

fn collect_sources(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() && !path.ends_with("tests") && !path.ends_with("target") {
            collect_sources(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

/// Returns every format version in the code, by `FILE#NAME`.
fn constants() -> BTreeMap<String, String> {
    let mut files = Vec::new();
    let mut constants = BTreeMap::new();
    for folder in
        ["src", "cli", "testing", "kailash-core", "kailash-runtime", "kailash-edge", "nodes", "host"]
    {
        collect_sources(&root().join(folder), &mut files);
    }
    for file in files {
        let text = fs::read_to_string(&file).expect("a source file");
        let declarations =
            text.lines().filter_map(|line| line.split_once("const ")?.1.strip_suffix(';')?.split_once(": "));
        for (name, rest) in declarations {
            let key = format!("{}#{name}", file.strip_prefix(root()).expect("in the project").display());
            if let Some(numbers) = rest.strip_prefix("FormatVersion = FormatVersion::new(") {
                constants.insert(key, numbers.trim_end_matches(')').replace(", ", "."));
            } else if INTEGER_VERSIONS.contains(&key.as_str()) {
                constants.insert(key, format!("{}.0", rest.split_once(" = ").expect("a value").1));
            }
        }
    }
    constants
}

/// Returns the formats in a data set, with their versions. The data sets of 0.1.0 predate this field of
/// `expected.json`.
fn formats_of(set: &str) -> Value {
    let data = root().join("tests/checks/released/data");
    let mut tar = Command::new("tar");
    let output =
        tar.arg("-xzOf").arg(data.join(format!("{set}.tar.gz"))).arg(format!("{set}/expected.json")).output();
    let output = output.expect("`tar` runs");
    assert!(
        output.status.success(),
        "there is no data set `{set}`: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let expected: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let first = fs::read(data.join("formats-0.1.0.json")).expect("the formats of 0.1.0");
    let first: Value = serde_json::from_slice(&first).expect("JSON");
    expected.get("formats").unwrap_or(&first[set]).clone()
}

#[test]
fn guide_lists_every_format_version_in_the_code() {
    let stored = table("## Stored formats");
    let messages = table("## Messages between processes");
    let mut unlisted = constants();
    let constants = constants();
    for row in stored.iter().chain(&messages) {
        let (number, constant) = parse_version_cell(&row[2]);
        assert_eq!(constants.get(&constant), Some(&number), "the number of `{}` in {constant}", row[0]);
        unlisted.remove(&constant);
    }
    assert!(unlisted.is_empty(), "guides/formats.md lacks {unlisted:?}");
}

#[test]
fn every_stored_format_has_a_frozen_data_set_of_its_current_version() {
    let mut sets = BTreeMap::new();
    let stored = table("## Stored formats");
    for row in &stored {
        let format = &row[0];
        let (number, _) = parse_version_cell(&row[2]);
        let mut frozen = Vec::new();
        for set in row[3].split(", ") {
            let formats = sets.entry(set).or_insert_with(|| formats_of(set));
            let number =
                formats[format].as_str().unwrap_or_else(|| panic!("the data set `{set}` has no `{format}`"));
            frozen.push(number.to_owned());
        }
        assert!(
            frozen.contains(&number),
            "`{format}` is {number}, its data sets have {frozen:?}: freeze a new one"
        );
    }
    for entry in fs::read_dir(root().join("tests/checks/released/data")).expect("the data sets") {
        let name = entry.expect("an entry").file_name().into_string().expect("a name");
        let set = name.strip_suffix(".tar.gz");
        assert!(set.is_none_or(|set| sets.contains_key(set)), "guides/formats.md does not name {name}");
    }
}
