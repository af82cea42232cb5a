//! Summary statistics over the results of `FileSearch`.

use kailash_core::{Map, Value, value};

/// Number of largest files listed in the summary.
const MAX_LARGEST_FILES: usize = 5;

/// Counters of a search.
#[derive(Debug, Default)]
pub(super) struct ScanCounts {
    pub(super) directories: usize,
    pub(super) found: usize,
    pub(super) matching: usize,
    pub(super) access_errors: usize,
}

impl ScanCounts {
    pub(super) fn to_value(&self) -> Value {
        value!({
            "total_directories_scanned": (self.directories),
            "total_files_found": (self.found),
            "total_files_matching": (self.matching),
            "access_errors": (self.access_errors),
            "broken_symlinks": 0,
        })
    }
}

/// Summarizes `files`, the descriptions that the search produced.
pub(super) fn summary(files: &[Value], counts: &ScanCounts) -> Value {
    let size = |file: &Value| file.get("size_mb").and_then(Value::as_f64).unwrap_or_default();
    let total: f64 = files.iter().map(size).sum();
    let bounds = [("small", 1.0), ("medium", 50.0), ("large", 500.0), ("very_large", f64::INFINITY)];
    let mut sizes: Map = bounds.iter().map(|(name, _)| ((*name).into(), 0.into())).collect();
    for file in files {
        if let Some((name, _)) = bounds.iter().find(|(_, bound)| size(file) < *bound) {
            increment(&mut sizes, name);
        }
    }
    let mut largest: Vec<&Value> = files.iter().collect();
    largest.sort_by(|a, b| size(b).total_cmp(&size(a)));
    let top = largest.into_iter().take(MAX_LARGEST_FILES);
    let largest: Value =
        top.map(|file| value!({"size_mb": (size(file)), "path": (file.get("path").cloned())})).collect();
    #[expect(clippy::cast_precision_loss, reason = "the average is only for display")]
    let average = total / files.len().max(1) as f64;
    value!({
        "total_files_discovered": (files.len()),
        "total_errors": (counts.access_errors),
        "total_size_mb": total,
        "average_file_size_mb": average,
        "extension_distribution": (distribution(files, "extension", "")),
        "mime_type_distribution": (distribution(files, "mime_type", "unknown")),
        "size_distribution": sizes,
        "largest_files": largest,
        "discovery_stats": (counts.to_value()),
    })
}

/// Counts the files for each value of `field`. Files without the field count as `fallback`.
fn distribution(files: &[Value], field: &str, fallback: &str) -> Value {
    let mut counts = Map::new();
    for file in files {
        let name = match file.get(field) {
            None => fallback,
            Some(value) => value.as_str().unwrap_or("null"),
        };
        increment(&mut counts, name);
    }
    counts.into()
}

fn increment(counts: &mut Map, name: &str) {
    let previous = counts.get(name).and_then(Value::as_i64).unwrap_or_default();
    counts.insert(name, previous + 1);
}
